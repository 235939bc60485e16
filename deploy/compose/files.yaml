# Three servers on one machine, with S3 at http://127.0.0.1:9001. Choose the admin key, and keep it:
#   export FILES_KEY_ID=admin FILES_SECRET=$(openssl rand -hex 20)
#   docker compose -f deploy/compose/files.yaml up
name: quorate-files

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
  SERVER: files
  INSECURE: 1
  SEEDS: n1:9001 n2:9001 n3:9001
  PORT: 9001
  PEER_PORT: 9101
  AWS_ACCESS_KEY_ID: ${FILES_KEY_ID:?choose the id of the admin key}
  AWS_SECRET_ACCESS_KEY: ${FILES_SECRET:?choose the secret of the admin key}

services:
  n1:
    <<: *node
    environment: { <<: *environment, ID: 1, HOST: n1, BOOTSTRAP_IF_EMPTY: /n2 /n3 }
    ports: ["127.0.0.1:9001:9001"]
    volumes: ["n1:/data", "n2:/n2:ro", "n3:/n3:ro"]
  n2:
    <<: *node
    environment: { <<: *environment, ID: 2, HOST: n2 }
    ports: ["127.0.0.1:9002:9001"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment: { <<: *environment, ID: 3, HOST: n3 }
    ports: ["127.0.0.1:9003:9001"]
    volumes: ["n3:/data"]

volumes: { n1: {}, n2: {}, n3: {} }
