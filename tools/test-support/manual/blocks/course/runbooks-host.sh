PATH=$PROGRAMS:$PATH
@page docs/runbook-host.md

# As under systemd, a host does not see the operator's files.
service-counters() { confined h$2 "$PROGRAMS/service-counters" "$@"; }

# Each write adds one. `check N` finds all acknowledged ones at a host.
count=0
write() {
  count=$((count + 1))
  eventually curl -X POST 127.0.0.1:801$1/counters/visits -H "Idempotency-Key: $count"
}
check() { prints "^$count$" eventually curl 127.0.0.1:801$1/counters/visits; }
crash() { kill -KILL $(cat h$1.pid) && wait $(cat h$1.pid) || true; }

restore() {
@run before-restore
  cp -r $backup partial && rm partial/shard-7.*
  lacking="h1 restore partial --as successor --dry-run"
  prints 'lacks 1 .*: shard-7;' echo "$(quorate $lacking 2>&1)"
  quorate $lacking --allow-missing-groups
  rm -r partial
@run --dry-run
@run do quorate h$n restore
@run with a backup has
  for field in '"restore": "restored"' '"missing_groups": \[\]' '"intent": "successor"'; do
    prints "$field" quorate h2 status --json
  done
  check 2
  write 3
}

@run start_host() {
@run start_in_maintenance() {
@run create --group
write 1
@run quorate h$n ok-to-stop
write 2
eventually quorate h3 ok-to-stop
crash 3
@run h3.lost
check 3
eventually quorate h1 ok-to-stop

@run h1 backup
@run h9 restore
@run h9 status
check 9
crash 9
check 1
stop
restore

stop
@run h3 salvage
restore

@run 127.0.0.1:711
@run quorate h1 add $n
eventually prints '^3 +127.0.0.1:7113' quorate h2 status
check 1

eventually quorate h3 ok-to-stop
crash 3
eventually prints '^3 +\S+ +no ' quorate h1 status
write 1
@run remove 3
check 4
