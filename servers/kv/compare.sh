#!/usr/bin/env bash
# Measures three kv processes and three etcd processes on this machine, one group after the other, each synced by a
# majority, with as many connections, writes in flight and bytes. kv is measured with redis-benchmark (see bench.sh), etcd
# with h2load, which sends it the puts of its own protocol, all of one key. Needs cargo, redis-tools, etcd-server,
# etcd-client and nghttp2-client. RUNS says how often to measure.
set -euo pipefail
cd "$(dirname "$0")/../.."

for tool in redis-benchmark redis-cli etcd etcdctl h2load; do
  command -v "$tool" >/dev/null ||
    { echo "compare.sh: $tool is missing: install redis-tools, etcd-server, etcd-client, nghttp2-client" >&2; exit 1; }
done
runs="${RUNS:-3}"
base="${PORT:-7500}"
directory="$(mktemp -d "${TMPDIR:-/tmp}/kv-compare-XXXXXX")"
processes=()
# Ends what was started here and removes its data, however this ends.
clean_up() {
  for process in "${processes[@]}"; do kill "$process" 2>/dev/null || true; done
  wait 2>/dev/null || true
  rm -rf "$directory"
}
trap clean_up EXIT

echo "kv"
RUNS="$runs" REQUESTS="${REQUESTS:-300000}" servers/kv/bench.sh

echo
echo "etcd $(etcd --version | sed -n 's/^etcd Version: //p')"
cluster=""
for id in 1 2 3; do cluster+="n$id=http://127.0.0.1:$((base + 10 + id)),"; done
endpoints=""
for id in 1 2 3; do
  endpoints+="127.0.0.1:$((base + id)),"
  etcd --name "n$id" --data-dir "$directory/n$id" \
    --listen-client-urls "http://127.0.0.1:$((base + id))" --advertise-client-urls "http://127.0.0.1:$((base + id))" \
    --listen-peer-urls "http://127.0.0.1:$((base + 10 + id))" \
    --initial-advertise-peer-urls "http://127.0.0.1:$((base + 10 + id))" \
    --initial-cluster "${cluster%,}" >"$directory/n$id.log" 2>&1 &
  processes+=($!)
done
export ETCDCTL_API=3
etcdctl() { command etcdctl --endpoints="${endpoints%,}" "$@"; }
until etcdctl endpoint health >/dev/null 2>&1; do sleep 0.2; done
leader="$(etcdctl endpoint status | awk -F', ' '$5 == "true" { print $1 }')"
# A message of gRPC: its length, then the key `bench` and a value of 64 bytes.
printf '\0\0\0\0I\n\005bench\022@%064d' 0 >"$directory/put"
written=0
for flight in 16 1; do
  count=$((flight == 16 ? 100000 : 20000))
  for _ in $(seq "$runs"); do
    h2load -n "$count" -c 50 -m "$flight" -d "$directory/put" -H 'content-type: application/grpc' -H 'te: trailers' \
      "http://$leader/etcdserverpb.KV/Put" | sed -n "s/^finished in [^,]*, \([0-9.]*\) req.*/put, 50 connections, $flight in flight on each: \1 per second/p"
    written=$((written + count))
  done
done
etcdctl get bench -w json | grep -q "\"version\":$written[,}]" || { echo "compare.sh: etcd has refused some" >&2; exit 1; }
