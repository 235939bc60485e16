# deploy/compose/kv.yaml for the volumes that this file has made before, which belong to root:
# docker compose -f servers/kv/compose.yaml up
services:
  n1:
    extends: { file: ../../deploy/compose/kv.yaml, service: n1 }
    user: "0:0"
  n2:
    extends: { file: ../../deploy/compose/kv.yaml, service: n2 }
    user: "0:0"
  n3:
    extends: { file: ../../deploy/compose/kv.yaml, service: n3 }
    user: "0:0"

volumes: { n1: {}, n2: {}, n3: {} }
