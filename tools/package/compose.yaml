# One node: docker compose -f tools/package/compose.yaml up --build
services:
  starcite:
    build:
      context: ../..
      dockerfile: tools/package/Dockerfile
    environment:
      # Anyone who reaches the port has full access, so it is published on this machine only.
      STARCITE_AUTH_MODE: none
      # Each core needs memory. Without this a node uses nearly all cores of the host.
      STARCITE_CORES: ${NODE_CORES:-1}
    ports: ["127.0.0.1:4000:4000"]
    volumes: [{ type: volume, source: data, target: /data }]
    # The server sizes its budgets for events and sessions from this limit.
    mem_limit: ${NODE_MEMORY:-2g}
    stop_grace_period: 90s
    restart: unless-stopped
volumes:
  data:
