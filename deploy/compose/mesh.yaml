# Three nodes on one machine. Found the mesh once, and then start it:
#   docker compose -f deploy/compose/mesh.yaml run --rm n1 mesh init --dir /data --id 1
#   docker compose -f deploy/compose/mesh.yaml up
# Then, from the same machine: redis-cli -p 7101 incr visits
#
# A node that has lost its volume needs a new --id, and --join with another node's address.
name: quorate-mesh

x-node: &node
  build: ../..
  read_only: true
  security_opt: ["no-new-privileges:true"]
  # With on-failure, Docker would not start the nodes after a reboot.
  restart: unless-stopped
  stop_grace_period: 15s
  healthcheck:
    test: [CMD, redis-cli, -e, -p, "7001", ping]
    interval: 5s

services:
  n1:
    <<: *node
    command: >-
      mesh serve --insecure --dir /data --listen 0.0.0.0:7001 --peer-listen 0.0.0.0:8001
      --id 1 --peer-announce n1:8001
    ports: ["127.0.0.1:7101:7001"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    command: >-
      mesh serve --insecure --dir /data --listen 0.0.0.0:7001 --peer-listen 0.0.0.0:8001
      --id 2 --peer-announce n2:8001 --join n1:8001
    ports: ["127.0.0.1:7102:7001"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    command: >-
      mesh serve --insecure --dir /data --listen 0.0.0.0:7001 --peer-listen 0.0.0.0:8001
      --id 3 --peer-announce n3:8001 --join n1:8001
    ports: ["127.0.0.1:7103:7001"]
    volumes: ["n3:/data"]

volumes: { n1: {}, n2: {}, n3: {} }
