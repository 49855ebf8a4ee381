# A cluster of 5 nodes in 3 zones, each with a named volume. Once it has formed, `init` makes a
# keyspace, `fleet`, of 8 shards, each with replicas in all 3 zones.
#
#   docker compose -f deploy/compose-5.yaml up -d --build
#   docker compose -f deploy/compose-5.yaml exec n1 kvctl status
#   docker compose -f deploy/compose-5.yaml exec n1 kvctl shard list --keyspace fleet
#
# `docker-compose` 1.29 works as well.
# From the host: kvctl --endpoints 127.0.0.1:7101 to 127.0.0.1:7105; any node serves any request.
# With `--profile monitoring`, Prometheus on 127.0.0.1:9090 scrapes every node.
x-node: &node
  image: flotilla
  # n1 builds the image for all services. It is never taken from a registry.
  pull_policy: never
  restart: unless-stopped
  # Time to transfer leaderships and flush.
  stop_grace_period: 15s

x-environment: &environment
  FLOTILLA_JOIN: n1:7101,n2:7101,n3:7101,n4:7101,n5:7101
  FLOTILLA_BOOTSTRAP_EXPECT: "5"

services:
  n1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: {OPTIMIZE: "${FLOTILLA_OPTIMIZE:-true}"}
    hostname: n1
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n1:7101
      FLOTILLA_LABELS: zone=a
    volumes: ["n1:/var/lib/flotilla"]
    ports:
      - "127.0.0.1:${FLOTILLA_N1_PORT:-7101}:7101"
      - "127.0.0.1:${FLOTILLA_N1_HTTP_PORT:-7201}:7201"
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n2:7101
      FLOTILLA_LABELS: zone=a
    volumes: ["n2:/var/lib/flotilla"]
    ports:
      - "127.0.0.1:${FLOTILLA_N2_PORT:-7102}:7101"
      - "127.0.0.1:${FLOTILLA_N2_HTTP_PORT:-7202}:7201"
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n3:7101
      FLOTILLA_LABELS: zone=b
    volumes: ["n3:/var/lib/flotilla"]
    ports:
      - "127.0.0.1:${FLOTILLA_N3_PORT:-7103}:7101"
      - "127.0.0.1:${FLOTILLA_N3_HTTP_PORT:-7203}:7201"
  n4:
    <<: *node
    hostname: n4
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n4:7101
      FLOTILLA_LABELS: zone=b
    volumes: ["n4:/var/lib/flotilla"]
    ports:
      - "127.0.0.1:${FLOTILLA_N4_PORT:-7104}:7101"
      - "127.0.0.1:${FLOTILLA_N4_HTTP_PORT:-7204}:7201"
  n5:
    <<: *node
    hostname: n5
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n5:7101
      FLOTILLA_LABELS: zone=c
    volumes: ["n5:/var/lib/flotilla"]
    ports:
      - "127.0.0.1:${FLOTILLA_N5_PORT:-7105}:7101"
      - "127.0.0.1:${FLOTILLA_N5_HTTP_PORT:-7205}:7201"
  # Ends when the keyspace is there; harmless when it was there before.
  init:
    image: flotilla
    pull_policy: never
    restart: "no"
    depends_on: [n1, n2, n3, n4, n5]
    environment:
      KVCTL_ENDPOINTS: n1:7101,n2:7101,n3:7101,n4:7101,n5:7101
    entrypoint: ["/bin/sh", "-c"]
    command:
      - |
        for attempt in $$(seq 60); do
          kvctl keyspace show fleet >/dev/null 2>&1 && exit 0
          kvctl keyspace create fleet --partitioning hash --shards 8 --replicas 3 --apart zone &&
            exit 0
          sleep 1
        done
        exit 1
  prometheus:
    profiles: [monitoring]
    build: prometheus
    image: flotilla-prometheus
    pull_policy: never
    volumes: ["prometheus:/var/lib/prometheus"]
    ports: ["127.0.0.1:${FLOTILLA_PROMETHEUS_PORT:-9090}:9090"]

volumes:
  n1:
  n2:
  n3:
  n4:
  n5:
  prometheus:
