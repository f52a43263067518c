# Three nodes behind a balancer at port 4000. The nodes share a secret:
#   export SECRET_KEY_BASE=$(openssl rand -hex 32)
#   docker compose -f tools/package/compose.cluster.yaml up --build
x-node: &node
  # Only `a` builds the image. With the containerd image store, concurrent builds of one name fail.
  image: starcite
  pull_policy: never
  # The server sizes its budgets for events and sessions from this limit.
  mem_limit: ${NODE_MEMORY:-2g}
  stop_grace_period: 90s
  restart: unless-stopped
x-settings: &settings
  # Anyone who reaches the port has full access, so it is published on this machine only.
  STARCITE_AUTH_MODE: none
  # Each core needs memory. Without this a node uses nearly all cores of the host.
  STARCITE_CORES: ${NODE_CORES:-1}
  CLUSTER_NODES: a@a,b@b,c@c
  SECRET_KEY_BASE: ${SECRET_KEY_BASE:?create one with openssl rand -hex 32}
services:
  a:
    <<: *node
    build:
      context: ../..
      dockerfile: tools/package/Dockerfile
    environment: { <<: *settings, NODE_NAME: a }
    volumes: [{ type: volume, source: a, target: /data }]
  b:
    <<: *node
    environment: { <<: *settings, NODE_NAME: b }
    volumes: [{ type: volume, source: b, target: /data }]
  c:
    <<: *node
    environment: { <<: *settings, NODE_NAME: c }
    volumes: [{ type: volume, source: c, target: /data }]
  balancer:
    image: haproxy:3.5-alpine
    volumes:
      - type: bind
        source: ./haproxy.cfg
        target: /usr/local/etc/haproxy/haproxy.cfg
        read_only: true
    ports: ["127.0.0.1:4000:4000"]
    depends_on: [a, b, c]
    restart: unless-stopped
volumes:
  a:
  b:
  c:
