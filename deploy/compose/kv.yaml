# Three nodes on one machine: docker compose -f deploy/compose/kv.yaml up
# Then, from the same machine: redis-cli -c -p 7001 set greeting hello
#
# The nodes find each other by name, and clients are sent to the published ports of 127.0.0.1. For
# clients on other machines set KV_HOST to the name or address of this one before the first start,
# publish the ports there, and replace INSECURE with TLS_DIR and PASSWORD_FILE (see
# ../quorate-node).
name: quorate-kv

x-node: &node
  build: ../..
  read_only: true
  security_opt: ["no-new-privileges:true"]
  # With on-failure, Docker would not start the nodes after a reboot.
  restart: unless-stopped
  stop_grace_period: 15s
  tmpfs: [/tmp]
  command: [quorate-node, serve]
  healthcheck:
    test: [CMD, curl, -sf, "http://127.0.0.1:9100/readyz"]
    interval: 5s
x-environment: &environment
  SERVER: kv
  INSECURE: 1
  SEEDS: n1:7001 n2:7002 n3:7003
  CLIENT_HOST: ${KV_HOST:-127.0.0.1}

services:
  n1:
    <<: *node
    environment: { <<: *environment, ID: 1, HOST: n1, PORT: 7001, PEER_PORT: 8001, BOOTSTRAP_IF_EMPTY: /n2 /n3 }
    ports: ["127.0.0.1:7001:7001"]
    volumes: ["n1:/data", "n2:/n2:ro", "n3:/n3:ro"]
  n2:
    <<: *node
    environment: { <<: *environment, ID: 2, HOST: n2, PORT: 7002, PEER_PORT: 8002 }
    ports: ["127.0.0.1:7002:7002"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment: { <<: *environment, ID: 3, HOST: n3, PORT: 7003, PEER_PORT: 8003 }
    ports: ["127.0.0.1:7003:7003"]
    volumes: ["n3:/data"]

volumes: { n1: {}, n2: {}, n3: {} }
