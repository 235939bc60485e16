# Three nodes on one machine: docker compose -f servers/kv/compose.yaml up
# Then, from the same machine: redis-cli -c -p 7001 set greeting hello
#
# The nodes find each other by name, and clients are sent to the published ports of 127.0.0.1. For clients on other machines set
# KV_HOST to the name or address of this one, publish the ports there, and replace --insecure by certificates and a password.
x-node: &node
  image: kv
  build:
    context: ../..
    dockerfile_inline: |
      FROM rust:1-bookworm AS build
      COPY . /source
      RUN cd /source && cargo build --profile lto --bin kv
      FROM debian:bookworm-slim
      COPY --from=build /source/target/lto/kv /usr/local/bin/kv
  # Every complete data directory has a file kv.redb.
  command:
    - sh
    - -euc
    - |
      if [ ! -e /data/kv.redb ]; then
        set -- --insecure --dir /data --id $$ID --listen 0.0.0.0:700$$ID --peer-listen 0.0.0.0:800$$ID \
          --announce $$KV_HOST:700$$ID --peer-announce n$$ID:800$$ID
        if [ $$ID = 1 ]; then kv init "$$@"; else kv join "$$@" --member n1:7001; fi
      fi
      exec kv serve --insecure --dir /data
  # With on-failure, Docker would not start the nodes after a reboot. This also restarts a node that was removed from its group,
  # so stop that one: docker compose stop n3
  restart: unless-stopped
  stop_grace_period: 15s

services:
  n1:
    <<: *node
    environment: { ID: 1, KV_HOST: "${KV_HOST:-127.0.0.1}" }
    ports: ["127.0.0.1:7001:7001"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    depends_on: [n1]
    environment: { ID: 2, KV_HOST: "${KV_HOST:-127.0.0.1}" }
    ports: ["127.0.0.1:7002:7002"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    depends_on: [n1]
    environment: { ID: 3, KV_HOST: "${KV_HOST:-127.0.0.1}" }
    ports: ["127.0.0.1:7003:7003"]
    volumes: ["n3:/data"]

volumes: { n1: {}, n2: {}, n3: {} }
