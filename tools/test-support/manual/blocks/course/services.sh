ready() { for id in "$@"; do eventually curl 127.0.0.1:900$id/ready; done; }

@page examples/services/README.md
@run cargo build
@run keys.backup
prints 'hello world' curl 127.0.0.1:8003/keys/greeting
test -s keys.backup
stop

rm -r n[1-3]
@run node $n --wait
ready 1 2 3
stop

rm -r n[1-3]
@page docs/certificates.md
@run new_authority()
@page examples/services/README.md
@run new_authority
ready 1 2 3
stop

service-locks --id 1 --dir locks --listen 127.0.0.1:7001 --http 127.0.0.1:8001 \
  --admin 127.0.0.1:9001 --bootstrap 1=127.0.0.1:7001 &
ready 1
@run locks/printer
stop

@run service-counters --id
prints '^1$' eventually curl 127.0.0.1:8014/counters/visits
