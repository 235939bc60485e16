# Each program on a machine whose own name is 127.0.1.1, as on Debian, says so.
for id in 1 2 3; do ip address add 10.0.0.$id/32 dev lo; done

# machine ID COMMAND...
machine() {
  for other in 1 2 3; do
    if [ $other = $1 ]; then echo "127.0.1.1 node$1"; else echo "10.0.0.$other node$other"; fi
  done > hosts-$1
  exec unshare -m sh -c 'mount --bind "$0" /etc/hosts && exec "$@"' hosts-$1 "${@:2}"
}
names() { eventually prints "loopback address 127.0.1.1:$1" "${@:2}"; }
# The body of an answer with any status.
body() { command curl --no-progress-meter "$@"; }
PATH=$PROGRAMS:$PATH

members=1=node1:7001,2=node2:7002,3=node3:7003
service() {
  machine $2 $1 --id $2 --dir $1-$2 --http 127.0.0.1:800$2 --admin 127.0.0.1:900$2 --insecure \
    --bootstrap $members "${@:3}"
}

service service-kv 1 2> kv.log &
service service-counters 2 2> counters.log &
for id in 1 2; do
  eventually prints 'alarm="loopback"} 1' curl 127.0.0.1:900$id/metrics
done
names 7001 quorate service-kv-1 status
names 7002 quorate service-counters-2 status
names 7001 body -X PUT 127.0.0.1:8001/keys/a -d b
names 7002 body -X POST 127.0.0.1:9002/shards
grep 'listening for peers at 127.0.1.1:7001' kv.log
stop

# The cure.
for id in 1 2 3; do service service-kv $id --listen 0.0.0.0:700$id & done
eventually curl -X PUT 127.0.0.1:8001/keys/a -d b
prints 'alarm="loopback"} 0' curl 127.0.0.1:9001/metrics
stop

# In the servers, node 1 listens at its network address, and node 2 at its name.
kv init --dir k1 --id 1 --listen 10.0.0.1:7001 --peer-listen 10.0.0.1:8001 --insecure
kv serve --dir k1 --insecure &
(machine 2 kv join --dir k2 --id 2 --listen node2:7002 --peer-listen node2:8002 \
  --member node1:7001 --insecure) 2> join.log
names 8002 cat join.log
# These machines share their loopback interface, so node 1 would reach node 2 there.
stop
machine 2 kv serve --dir k2 --insecure &
names 8002 redis-cli -h 127.0.1.1 -p 7002 raft.status
names 8002 command redis-cli -h 127.0.1.1 -p 7002 set a b
stop

machine 2 mesh serve --dir m2 --id 2 --listen node2:7002 --peer-listen node2:8002 \
  --join node1:8001 2> mesh.log &
names 8002 cat mesh.log
stop

machine 2 cache serve --id 2 --listen node2:7002 --memory 8MiB --cluster shop \
  --node 1=node1:7001 2> cache.log &
names 7002 cat cache.log
names 7002 redis-cli -h 127.0.1.1 -p 7002 info
