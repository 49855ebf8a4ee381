# A cluster of 3 nodes with TLS, authentication and an audit log on each node.
#
#   docker compose -f deploy/compose-secure.yaml up -d --build
#   docker compose -f deploy/compose-secure.yaml run --rm kvctl status
#
# The service kvctl acts as the user root. docs/deployment.md shows how to connect from the host.
x-image: &image
  image: flotilla
  # The service certs builds the image for all services. It is never taken from a registry.
  pull_policy: never

x-node: &node
  <<: *image
  restart: unless-stopped
  # Time to transfer leaderships and flush.
  stop_grace_period: 15s
  depends_on:
    certs:
      condition: service_completed_successfully

x-environment: &environment
  FLOTILLA_JOIN: n1:7101,n2:7101,n3:7101
  FLOTILLA_BOOTSTRAP_EXPECT: "3"
  FLOTILLA_TLS_DIR: /certs
  FLOTILLA_AUTH_DEFAULT: "on"
  # `require` also refuses users who have only a password.
  FLOTILLA_TLS_CLIENT_AUTH: ${FLOTILLA_TLS_CLIENT_AUTH:-optional}
  FLOTILLA_AUDIT_LOG: /var/lib/flotilla/audit.log

x-root: &root
  <<: *image
  healthcheck:
    disable: true
  environment:
    KVCTL_ENDPOINTS: n1:7101,n2:7101,n3:7101
    KVCTL_TLS_DIR: /authority
  volumes: ["authority:/authority"]

services:
  # Makes the certificates once. The nodes get neither the authority's key nor root's.
  certs:
    <<: *image
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: {OPTIMIZE: "${FLOTILLA_OPTIMIZE:-true}"}
    # New volumes belong to root.
    user: root
    healthcheck:
      disable: true
    volumes: ["authority:/authority", "node-certs:/certs"]
    entrypoint: ["/bin/sh", "-ec"]
    command:
      - |
        [ -f /authority/root.crt ] ||
          kvctl cert create --dir /authority --hosts n1,n2,n3,localhost,127.0.0.1
        chown -R 7100 /authority
        cp -p /authority/ca.crt /authority/node.crt /authority/node.key /certs
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n1:7101
    volumes: ["secure-n1:/var/lib/flotilla", "node-certs:/certs:ro"]
    ports:
      - "127.0.0.1:${FLOTILLA_N1_PORT:-7101}:7101"
      - "127.0.0.1:${FLOTILLA_N1_HTTP_PORT:-7201}:7201"
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n2:7101
    volumes: ["secure-n2:/var/lib/flotilla", "node-certs:/certs:ro"]
    ports:
      - "127.0.0.1:${FLOTILLA_N2_PORT:-7102}:7101"
      - "127.0.0.1:${FLOTILLA_N2_HTTP_PORT:-7202}:7201"
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      FLOTILLA_ADVERTISE: n3:7101
    volumes: ["secure-n3:/var/lib/flotilla", "node-certs:/certs:ro"]
    ports:
      - "127.0.0.1:${FLOTILLA_N3_PORT:-7103}:7101"
      - "127.0.0.1:${FLOTILLA_N3_HTTP_PORT:-7203}:7201"
  # Stores that authentication is on, also if it was turned off before this start.
  init:
    <<: *root
    restart: on-failure
    depends_on: [n1, n2, n3]
    entrypoint: ["/bin/sh", "-c"]
    command:
      - |
        for attempt in $$(seq 60); do
          kvctl auth enable && exit 0
          sleep 1
        done
        exit 1
  kvctl:
    <<: *root
    profiles: [tools]
    entrypoint: [kvctl]
    command: [status]

# The other compose files have the same project name, and must not share the nodes' volumes.
volumes:
  secure-n1:
  secure-n2:
  secure-n3:
  authority:
  node-certs:
