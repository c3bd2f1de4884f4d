# A CQS cluster: two API nodes behind HAProxy, two Redis servers, three Cassandra nodes, Prometheus.
#
#   docker compose -f deploy/compose/compose.yaml up --build --detach --wait
#   aws sqs list-queues --endpoint-url http://127.0.0.1:9324          Prometheus: http://127.0.0.1:9090
#
# Ports are published on loopback only, because auth is open: anyone who reaches the load balancer may do anything. To
# admit other machines, set CQS_AUTH=signed and a CQS_MASTER_KEY that is the same on all API nodes (docs/guides/cluster.md).
# Prometheus then needs their CQS_METRICS_TOKEN (../prometheus/README.md).
name: cqs

x-cassandra: &cassandra
  image: cassandra:5.0
  # Sync the commit log before acknowledging a write; CQS refuses the image's default of every ten seconds. Paxos v2
  # needs fewer round trips for each send to a FIFO queue.
  #
  # Each node repairs its ranges about every two hours, so that Cassandra frees the space of deleted messages. The
  # random pause keeps the nodes apart, and is all that follows a repair that failed.
  command:
    - bash
    - -c
    - >-
      while sleep $$((300 + RANDOM % 600)); do sh /cqs-repair.sh cqs nodetool && sleep 6600; done &
      sed -i -e 's/^commitlog_sync: .*/commitlog_sync: batch\npaxos_variant: v2/'
      -e '/^commitlog_sync_period: /d' -e '/^paxos_variant: /d' /opt/cassandra/conf/cassandra.yaml
      && exec docker-entrypoint.sh cassandra -f
  configs: [{source: repair, target: /cqs-repair.sh}]
  environment: &cassandra-environment
    CASSANDRA_CLUSTER_NAME: cqs
    CASSANDRA_DC: dc1
    CASSANDRA_ENDPOINT_SNITCH: GossipingPropertyFileSnitch
    CASSANDRA_SEEDS: cassandra-1
    MAX_HEAP_SIZE: 1G
    HEAP_NEWSIZE: 200M
  healthcheck:
    test: ["CMD-SHELL", "cqlsh -e 'SELECT now() FROM system.local'"]
    interval: 5s
    timeout: 10s
    retries: 60
  restart: unless-stopped

x-redis: &redis
  image: redis:7-alpine
  # A cache: nothing is written to disk, and nothing is evicted.
  command: redis-server --save "" --appendonly no --maxmemory 1gb --maxmemory-policy noeviction
  healthcheck:
    test: ["CMD", "redis-cli", "ping"]
    interval: 5s
    timeout: 3s
    retries: 12
  restart: unless-stopped

x-api: &api
  # Built by the service schema; no registry has it.
  image: cqs
  pull_policy: never
  environment: &api-environment
    CQS_HOST: 0.0.0.0
    CQS_OPEN_TO_NETWORK: "true"
    CQS_REDIS: redis://redis-1:6379,redis://redis-2:6379
    CQS_REDIS_MEMORY: 800MB
    CQS_CASSANDRA: cassandra-1,cassandra-2,cassandra-3
    CQS_CASSANDRA_DATACENTER: dc1
  depends_on:
    schema: {condition: service_completed_successfully}
    redis-1: {condition: service_healthy}
    redis-2: {condition: service_healthy}
  healthcheck:
    test: ["CMD", "python", "-c", "from urllib.request import urlopen; urlopen('http://127.0.0.1:9324/ready')"]
    interval: 5s
    timeout: 5s
    retries: 12
  ulimits: {nofile: 20000}
  stop_grace_period: 20s
  restart: unless-stopped

services:
  cassandra-1:
    <<: *cassandra
    volumes: ["cassandra-1:/var/lib/cassandra"]
  cassandra-2:
    <<: *cassandra
    volumes: ["cassandra-2:/var/lib/cassandra"]
    depends_on: {cassandra-1: {condition: service_healthy}}
  cassandra-3:
    <<: *cassandra
    volumes: ["cassandra-3:/var/lib/cassandra"]
    depends_on: {cassandra-2: {condition: service_healthy}}

  redis-1: *redis
  redis-2: *redis

  schema:
    image: cqs
    pull_policy: build
    build:
      context: ../..
      dockerfile: deploy/compose/Dockerfile
    command: schema apply --cassandra cassandra-1 --replicas dc1=3
    depends_on: {cassandra-3: {condition: service_healthy}}

  api-1:
    <<: *api
    hostname: api-1
    volumes: ["api-1:/var/lib/cqs"]
    environment: {<<: *api-environment, CQS_NODE_NAME: api-1}
  api-2:
    <<: *api
    hostname: api-2
    volumes: ["api-2:/var/lib/cqs"]
    environment: {<<: *api-environment, CQS_NODE_NAME: api-2}

  balancer:
    image: haproxy:3.0-alpine
    ports: ["127.0.0.1:9324:9324"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    # Not only when they are healthy: it checks that itself, and serves with one node if the other does not start.
    depends_on: [api-1, api-2]
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
    restart: unless-stopped

configs:
  repair: {file: ../systemd/cqs-repair.sh}

volumes:
  # A node notes there which keyspace it has served, and so refuses one that was lost.
  api-1: {}
  api-2: {}
  cassandra-1: {}
  cassandra-2: {}
  cassandra-3: {}
