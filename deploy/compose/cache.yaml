# Three nodes on one machine: docker compose -f deploy/compose/cache.yaml up
# Then, from the same machine: redis-cli -p 7201 set greeting hello
name: quorate-cache

x-node: &node
  build: ../..
  read_only: true
  security_opt: ["no-new-privileges:true"]
  # With on-failure, Docker would not start the nodes after a reboot.
  restart: unless-stopped
  stop_grace_period: 15s
  # A node remembers nothing, and refuses names that do not resolve, so it is given those that do.
  command:
    - sh
    - -euc
    - |
      until getent hosts n$$ID; do sleep 1; done
      for id in 1 2 3; do
        if [ $$id != $$ID ] && getent hosts n$$id; then set -- "$$@" --node $$id=n$$id:7001; fi
      done
      exec cache serve --insecure --cluster compose --memory ${CACHE_MEMORY:-64MiB} \
        --id $$ID --listen n$$ID:7001 "$$@"
  healthcheck:
    test: [CMD-SHELL, "redis-cli -e -h n$$ID -p 7001 ping"]
    interval: 5s

services:
  n1:
    <<: *node
    environment: { ID: 1 }
    ports: ["127.0.0.1:7201:7001"]
  n2:
    <<: *node
    environment: { ID: 2 }
    ports: ["127.0.0.1:7202:7001"]
  n3:
    <<: *node
    environment: { ID: 3 }
    ports: ["127.0.0.1:7203:7001"]
