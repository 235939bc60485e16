#!/usr/bin/env bash
# Measures the writes of three nodes of mesh and of three nodes of kv on this machine, in turns, with redis-benchmark.
# Needs cargo, redis-tools and Linux. MESH and KV name other programs, RUNS how often to measure, REQUESTS how many
# requests a run with pipelining has.
set -euo pipefail
cd "$(dirname "$0")/../.."

for tool in redis-benchmark redis-cli; do
  command -v "$tool" >/dev/null || { echo "compare.sh: $tool is missing: install redis-tools" >&2; exit 1; }
done
if [ -z "${MESH:-}" ] || [ -z "${KV:-}" ]; then cargo build --release --bin mesh --bin kv; fi
mesh="${MESH:-${CARGO_TARGET_DIR:-target}/release/mesh}"
kv="${KV:-${CARGO_TARGET_DIR:-target}/release/kv}"
base="${PORT:-7500}"
directory="$(mktemp -d "${TMPDIR:-/tmp}/mesh-compare-XXXXXX")"
declare -A processes=([mesh]="" [kv]="")
# Ends what was started here and removes its data, however this ends.
trap 'kill ${processes[mesh]} ${processes[kv]} 2>/dev/null; wait; rm -rf "$directory"' EXIT

# Waits until a node's answer has so many lines with a word.
await() {
  for _ in $(seq 1200); do
    [ "$(redis-cli -p "$1" $2 2>/dev/null | grep -c "$3")" = "$4" ] && return
    sleep 0.1
  done
  echo "compare.sh: the node at port $1 is not ready" >&2
  cat "$directory"/*.log >&2
  exit 1
}

for id in 1 2 3; do
  "$mesh" serve --dir "$directory/m$id" --id "$id" --listen "127.0.0.1:$((base + id))" \
    --peer-listen "127.0.0.1:$((base + 10 + id))" --join "127.0.0.1:$((base + 11))" >"$directory/m$id.log" 2>&1 &
  processes[mesh]+=" $!"
  place=(--dir "$directory/k$id" --id "$id" --listen "127.0.0.1:$((base + 20 + id))" --peer-listen "127.0.0.1:$((base + 30 + id))")
  if [ "$id" = 1 ]; then "$kv" init "${place[@]}"; else "$kv" join "${place[@]}" --member "127.0.0.1:$((base + 21))"; fi >/dev/null
  RUST_LOG=warn "$kv" serve --dir "$directory/k$id" 2>"$directory/k$id.log" &
  processes[kv]+=" $!"
  await $((base + 20 + id)) "info raft" '^raft_leader_id:[0-9]' 1
done
await $((base + 21)) raft.status ' Voter ' 3
await $((base + 1)) mesh.nodes level 2

# The processor time of a store's three processes, in hundredths of a second.
ticks() { for process in ${processes[$1]}; do cat "/proc/$process/stat"; done | awk '{ sum += $14 + $15 } END { print sum }'; }

# One run. The clock stops when the last write can be read at every node, so a backlog of copies counts.
run() {
  local store="$1" depth="$2" requests="$3" first=$base port=$((base + 1))
  if [ "$store" = kv ]; then
    first=$((base + 20))
    port=$((first + $(redis-cli -p $((first + 1)) info raft | tr -d '\r' | sed -n 's/^raft_leader_id://p')))
  fi
  local before start mark="$RANDOM$RANDOM"
  before="$(ticks "$store")" start="$(date +%s%N)"
  redis-benchmark -p "$port" -t set -r 100000 -c 50 -P "$depth" -d 64 -n "$requests" --csv >/dev/null 2>"$directory/run.log" ||
    { cat "$directory/run.log" >&2; exit 1; }
  redis-cli -p "$port" set mark "$mark" >/dev/null
  for id in 1 2 3; do
    until printf 'readonly\nget mark\n' | redis-cli -p $((first + id)) | grep -q "^$mark"; do sleep 0.01; done
  done
  echo "$((requests * 1000000000 / ($(date +%s%N) - start))) $((($(ticks "$store") - before) * 10000000 / requests))"
}

median() { cut -d' ' -f"$2" "$directory/$1" | sort -n | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }

echo "SET of 64 bytes on 50 connections, medians"
printf '%9s %28s %30s\n' "" "writes per second" "ns of processor for each"
printf '%9s %10s %10s %6s %12s %10s %6s\n' "in flight" mesh kv ratio mesh kv ratio
for depth in 16 1; do
  requests="${REQUESTS:-1000000}"
  [ "$depth" = 1 ] && requests=$((requests / 10))
  for _ in $(seq "${RUNS:-5}"); do
    for store in mesh kv; do run "$store" "$depth" "$requests" >>"$directory/$store-$depth"; done
  done
  echo "$depth $(median "mesh-$depth" 1) $(median "kv-$depth" 1) $(median "mesh-$depth" 2) $(median "kv-$depth" 2)" |
    awk '{ printf "%9d %10d %10d %6.1f %12d %10d %6.1f\n", $1, $2, $3, $2 / $3, $4, $5, $5 / $4 }'
done
