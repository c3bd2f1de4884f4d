# A CQS pair: two servers behind HAProxy, and a PostgreSQL (docs/guides/pair.md).
#
#   docker compose -f deploy/compose/pair.yaml up --build --detach --wait
#   aws sqs list-queues --endpoint-url http://127.0.0.1:9324
#   docker compose -f deploy/compose/pair.yaml kill server-a          server-b serves within seconds
#
# The one PostgreSQL here stands for yours, which needs a synchronous standby on another machine. Only HAProxy's port is
# published, and only on loopback, because auth is open. To admit other machines, set CQS_AUTH=signed and a
# CQS_MASTER_KEY that is the same on both servers.
name: cqs-pair

# A standby never answers /ready with 200, so a health check by that alone would keep `up --wait` from ending. The
# image's own check takes a standby for healthy.
x-server: &server
  image: cqs
  environment: &server-environment
    CQS_HOST: 0.0.0.0
    CQS_OPEN_TO_NETWORK: "true"
    CQS_POSTGRES: postgresql://cqs@postgres/cqs
    PGPASSWORD: &password ${PGPASSWORD:-cqs}
  depends_on:
    postgres: {condition: service_healthy}
  ulimits: {nofile: 20000}
  stop_grace_period: 20s
  restart: unless-stopped

services:
  postgres:
    image: postgres:17-alpine
    environment: {POSTGRES_USER: cqs, POSTGRES_PASSWORD: *password}
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      # By TCP: while the image creates the database, a server answers on the Unix socket only.
      test: ["CMD", "pg_isready", "--host=127.0.0.1", "--username=cqs"]
      interval: 2s
      timeout: 5s
      retries: 60
    restart: unless-stopped

  server-a:
    <<: *server
    pull_policy: build
    build:
      context: ../..
      dockerfile: deploy/compose/Dockerfile
    environment: {<<: *server-environment, CQS_NODE_NAME: server-a}
  server-b:
    <<: *server
    # Built by server-a; no registry has it.
    pull_policy: never
    environment: {<<: *server-environment, CQS_NODE_NAME: server-b}

  balancer:
    image: haproxy:3.0-alpine
    ports: ["127.0.0.1:9324:9324"]
    environment: {LISTEN: ":9324", SERVER_A: "server-a:9324", SERVER_B: "server-b:9324"}
    volumes: ["../pair/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    depends_on: [server-a, server-b]
    restart: unless-stopped

volumes:
  postgres: {}
