PATH=$PROGRAMS:$PATH
@page servers/kv/README.md
@run $kv init

# The server that takes the export.
kv init --dir other --id 1 --listen 127.0.0.1:6379 --peer-listen 127.0.0.1:6380
kv serve --dir other &
eventually redis-cli -p 6379 set ready 1
@page servers/kv/docs/operations.md
@run kv backup
prints hello redis-cli -p 6379 get greeting

eventually prints '^3 +voter' kv status --member 127.0.0.1:7001
prints hello eventually redis-cli -p 7003 get greeting
@page servers/kv/docs/runbook.md
@run --to nightly.kv
@run --as copy
@run -p 7051
prints 'is a copy of' kv status --member 127.0.0.1:7051
stop
@run kv recover --dir n3
@run --as successor --accept-data-loss
@run before-recovery
@run ok-to-stop --member 127.0.0.1:7003
prints 'is a successor of' kv status --member 127.0.0.1:7001
prints hello eventually redis-cli -c -p 7002 get greeting
stop
@run before-restore
@run ok-to-stop --member 127.0.0.1:7001
eventually redis-cli -c -p 7003 set restored 1
prints hello eventually redis-cli -c -p 7002 get greeting
stop

@page docs/certificates.md
@run new_authority()
@page servers/kv/docs/operations.md
@run new_authority
# Prometheus is not run, but its targets answer.
@save prometheus.yml scrape_configs
for target in $(grep -o '127[0-9.:]*' prometheus.yml); do
  curl --cacert ca.pem "https://$target/metrics" > metrics
  grep '^kv_certificate_expiry_timestamp_seconds ' metrics
done
