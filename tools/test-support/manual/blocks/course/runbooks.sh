# The runbook of a service, for two services: the page's own, which calls `start`, here on Paxos,
# and the map of the front page, which calls `bootstrap` on Raft. As under systemd, service-kv does
# not see the operator's files.
PATH=$PROGRAMS:$PATH
@page docs/runbook-service.md

# Each write has a new key. `check N` reads all acknowledged ones at a node.
write() { eventually put $1 $((written + 1)) && written=$((written + 1)); }
check() { for key in $(seq $written); do prints "value-$key" eventually get $1 $key; done; }
says() { prints "$2" quorate n$1 status; }
crash() { for n in "$@"; do kill -KILL $(cat n$n.pid) && wait $(cat n$n.pid) || true; done; }

# Begins in an empty folder, with the page's functions.
begin() {
  stop && cd "$(mktemp -d)" && written=0
@run address() { echo 127.0.0.1:700
@run start_in_maintenance() {
  put() { curl -X PUT 127.0.0.1:800$1/keys/$2 -d value-$2; }
  get() { curl 127.0.0.1:800$1/keys/$2; }
}
start_all() {
@run for n in 1 2 3; do start_node $n; done
}
await_cluster() {
@run n1 verify
  write 1
}

restart_and_replace_a_disk() {
@run quorate n$n ok-to-stop
  write 2
  crash 3
@run n3.lost
  check 3
  eventually quorate n1 ok-to-stop
}

recover() {
@run n3 inspect
@run n3 recover
@run before-recovery
@run n3 ok-to-stop
  says 1 '^a successor of'
  check 1
  write 2
}

back_up() {
@run n1 backup
}

restore() {
  stop
@run before-restore
@run $members --dry-run
@run do quorate n$n restore
@run do quorate n$n status
  for n in 1 2 3; do says $n '^the start with a backup has restored'; done
  check 2
  write 3
}

drill() {
@run n9 restore
@run n9 status
  says 9 '^a copy of'
  check 9
  crash 9
  check 1
}

replace_a_machine() {
  eventually quorate n3 ok-to-stop
  crash 3
  write 1
@run remove 3
  check 4
}

move() {
@run 127.0.0.1:710
}

begin
service-kv() { confined n$2 "$PROGRAMS/service-kv" --protocol paxos "$@"; }
start_all
@run n1 create
await_cluster
restart_and_replace_a_disk
back_up
drill
restore
move
# Node 3 has the last write, so it may stand for the node with the longest log.
recover
replace_a_machine

# The map has fixed addresses and directories, and reads its commands from its input.
begin
start_node() {
  mkdir -p n$1 && ln -sfn n$1 map-$1 && rm -f in$1 && mkfifo in$1
  "$PROGRAMS/examples/typed_map" $1 <> in$1 >> out$1 &
  echo $! > n$1.pid
}
ask() { : > out$1 && echo "$2" > in$1 && eventually test -s out$1 && grep ^Ok out$1; }
put() { ask $1 $2=value-$2; }
get() { ask $1 $2; }
start_all
await_cluster
@page README.md
@run quorate map-1 status
test -s map.backup
@page docs/runbook-service.md
restart_and_replace_a_disk
write 3
stop
recover
back_up
restore

# The steps for `bootstrap` that need other addresses than the map has.
begin
start_node() {
  local list=1=$(address 1),2=$(address 2),3=$(address 3)
  case $1 in
    4) list=1=$(address 1),2=$(address 2),4=$(address 4) ;;
    9) list=9=$(address 9) ;;
  esac
  confined n$1 "$PROGRAMS/service-kv" --id $1 --dir n$1 --http 127.0.0.1:800$1 \
    --admin 127.0.0.1:900$1 --bootstrap $list &
  echo $! > n$1.pid
}
start_all
await_cluster
back_up
drill
move
@run quorate n1 ready
eventually says 2 '^3 +127.0.0.1:7103'
replace_a_machine
