# Three nodes with an archive: an S3 store, or PostgreSQL with STARCITE_ARCHIVE_ADAPTER=postgres.
#   docker compose -f tools/package/compose.integration.yaml -p starcite-it up -d --build
#   docker compose -f tools/package/compose.integration.yaml -p starcite-it down -v --remove-orphans
x-node: &node
  # Only `a` builds the image. With the containerd image store, concurrent builds of one name fail.
  image: starcite
  pull_policy: never
  # The server sizes its budgets for events and sessions from this limit.
  mem_limit: ${NODE_MEMORY:-2g}
  depends_on:
    postgres: { condition: service_healthy }
    bucket: { condition: service_completed_successfully }
x-settings: &settings
  STARCITE_AUTH_MODE: none
  # Each core needs memory. Without this a node uses nearly all cores of the host.
  STARCITE_CORES: ${NODE_CORES:-1}
  CLUSTER_NODES: a@a,b@b,c@c
  # For tests alone: every reader of this file knows it.
  SECRET_KEY_BASE: integration-tests-integration-tests
  STARCITE_ARCHIVE_ADAPTER: ${STARCITE_ARCHIVE_ADAPTER:-s3}
  STARCITE_ARCHIVE_LAYOUT: ${STARCITE_ARCHIVE_LAYOUT:-packed}
  STARCITE_S3_BUCKET: starcite
  STARCITE_S3_ENDPOINT: http://s3:8333
  STARCITE_S3_REGION: us-east-1
  STARCITE_S3_ACCESS_KEY_ID: integration
  STARCITE_S3_SECRET_ACCESS_KEY: integration
  STARCITE_S3_PATH_STYLE: "true"
  DATABASE_URL: postgres://starcite:integration@postgres/starcite
services:
  a:
    <<: *node
    build:
      context: ../..
      dockerfile: tools/package/Dockerfile
    environment: { <<: *settings, NODE_NAME: a }
    ports: ["127.0.0.1:4001:4000"]
  b:
    <<: *node
    environment: { <<: *settings, NODE_NAME: b }
    ports: ["127.0.0.1:4002:4000"]
  c:
    <<: *node
    environment: { <<: *settings, NODE_NAME: c }
    ports: ["127.0.0.1:4003:4000"]
  postgres:
    image: postgres:19
    environment: { POSTGRES_USER: starcite, POSTGRES_PASSWORD: integration, POSTGRES_DB: starcite }
    healthcheck:
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "starcite"]
      interval: 1s
      retries: 60
  s3:
    image: chrislusf/seaweedfs:4.48
    command: ["server", "-dir=/data", "-s3", "-master.telemetry=false"]
    environment: { AWS_ACCESS_KEY_ID: integration, AWS_SECRET_ACCESS_KEY: integration }
  bucket:
    image: curlimages/curl:8.23.0
    command: >-
      --fail --silent --show-error --retry 60 --retry-delay 1 --retry-all-errors
      --aws-sigv4 aws:amz:us-east-1:s3 --user integration:integration
      -X PUT http://s3:8333/starcite
    depends_on: [s3]
