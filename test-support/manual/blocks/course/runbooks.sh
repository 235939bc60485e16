PATH=$PROGRAMS:$PATH

@page docs/runbook-service.md
@run node() {
for n in 1 2 3; do node $n --bootstrap 1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003 & done
eventually curl -X PUT 127.0.0.1:8003/keys/greeting -d hello
@run /backup
@run --as copy
@run 9009/status
eventually prints '"copy of' curl 127.0.0.1:9009/status
prints hello eventually curl 127.0.0.1:8003/keys/greeting
stop
@run --inspect
@run $lost --dry-run
@run $lost &
@run before-recovery
@run 9003/ok-to-stop
eventually prints '"successor of' curl 127.0.0.1:9001/status
prints hello eventually curl 127.0.0.1:8001/keys/greeting
stop
@run $members --dry-run
@run before-restore
@run 9001/ok-to-stop
prints hello eventually curl 127.0.0.1:8002/keys/greeting
stop

@page docs/runbook-host.md
@run host() {
for n in 1 2 3; do host $n --bootstrap 1=127.0.0.1:7011,2=127.0.0.1:7012,3=127.0.0.1:7013 & done
eventually curl -X POST 127.0.0.1:9011/shards
eventually curl -X POST 127.0.0.1:8013/counters/visits -H 'Idempotency-Key: 1'
for n in 1 2; do eventually curl 127.0.0.1:901$n/ok-to-stop; done
@run /backup
@run --as copy
@run 9019/status
prints '"copy of' curl 127.0.0.1:9019/status
stop
@run --salvage
@run --dry-run
@run before-restore
@run 9011/ok-to-stop
prints '"successor of' curl 127.0.0.1:9012/status
prints '^1$' eventually curl 127.0.0.1:8012/counters/visits
