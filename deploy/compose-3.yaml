# A cluster of 3 nodes, each with a named volume.
#
#   docker compose -f deploy/compose-3.yaml up -d --build
#   docker compose -f deploy/compose-3.yaml exec n1 kvctl status
#
# `docker-compose` 1.29 works as well.
# From the host: kvctl --endpoints 127.0.0.1:7101 to 127.0.0.1:7103; any node serves any request.
# With `--profile monitoring`, Prometheus on 127.0.0.1:9090 scrapes every node.
x-node: &node
  image: flotilla
  # n1 builds the image for all services. It is never taken from a registry.
  pull_policy: never
  restart: unless-stopped
  # Time to transfer leaderships and flush.
  stop_grace_period: 15s

x-environment: &environment
  FLOTILLA_JOIN: n1:7101,n2:7101,n3:7101
  FLOTILLA_BOOTSTRAP_EXPECT: "3"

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
    volumes: ["n3:/var/lib/flotilla"]
    ports:
      - "127.0.0.1:${FLOTILLA_N3_PORT:-7103}:7101"
      - "127.0.0.1:${FLOTILLA_N3_HTTP_PORT:-7203}:7201"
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
  prometheus:
