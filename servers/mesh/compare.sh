#!/usr/bin/env bash
# Measures the writes of three nodes of mesh and of three nodes of kv on this machine, in turns, with redis-benchmark.
# Needs cargo, redis-tools and Linux. MESH and KV name other programs, RUNS how often to measure, REQUESTS how many
# requests a run with pipelining has.
set -euo pipefail
cd "$(dirname "$0")/../.."

for tool in redis-benchmark redis-cli; do
  command -v "$tool" >/dev/null || { echo "compare.sh: $tool is missing: install redis-tools" >&2; exit 1; }
done
if [ -z "${MESH:-}" ] || [ -z "${KV:-}" ]; then cargo build --profile lto --bin mesh --bin kv; fi
mesh="${MESH:-${CARGO_TARGET_DIR:-target}/lto/mesh}"
kv="${KV:-${CARGO_TARGET_DIR:-target}/lto/kv}"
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

"$mesh" init --dir "$directory/m1" --id 1 >/dev/null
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

# One run of three clients with 16 connections each. They write at the leader of kv, and at one node of mesh or at all three.
# The clock stops when the last writes can be read at every node, so a backlog of copies counts.
run() {
  local store="$1" nodes="$2" depth="$3" each="$4" first=$base ports=() clients=() leader
  [ "$store" = kv ] && first=$((base + 20))
  leader="$(redis-cli -p $((base + 21)) info raft | tr -d '\r' | sed -n 's/^raft_leader_id://p')"
  for client in 0 1 2; do
    if [ "$store" = kv ]; then ports+=($((first + leader))); else ports+=($((first + 1 + client % nodes))); fi
  done
  local before start mark="$RANDOM$RANDOM"
  before="$(ticks "$store")" start="$(date +%s%N)"
  for client in 0 1 2; do
    { redis-benchmark -p "${ports[client]}" -t set -r 100000 -c 16 -P "$depth" -d 64 -n "$each" --csv &&
      redis-cli -p "${ports[client]}" set "mark$client" "$mark"; } >"$directory/client$client.log" 2>&1 &
    clients+=($!)
  done
  for client in "${clients[@]}"; do wait "$client" || { cat "$directory"/client*.log >&2; exit 1; }; done
  for id in 1 2 3; do
    until [ "$(printf 'readonly\nmget mark0 mark1 mark2\n' | redis-cli -p $((first + id)) | grep -c "^$mark")" = 3 ]; do sleep 0.01; done
  done
  echo "$((3 * each * 1000000000 / ($(date +%s%N) - start))) $((($(ticks "$store") - before) * 10000000 / (3 * each)))"
}

median() { cut -d' ' -f"$2" "$directory/$1" | sort -n | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }

echo "SET of 64 bytes on 48 connections, medians"
printf '%-20s %26s %30s\n' "" "writes per second" "ns of processor for each"
printf '%9s %10s %9s %9s %6s %13s %9s %6s\n' "in flight" "mesh nodes" mesh kv ratio mesh kv ratio
for depth in 16 1; do
  each=$((${REQUESTS:-900000} / 3))
  [ "$depth" = 1 ] && each=$((each / 10))
  for _ in $(seq "${RUNS:-5}"); do
    run kv 1 "$depth" "$each" >>"$directory/kv-$depth"
    for nodes in 1 3; do run mesh "$nodes" "$depth" "$each" >>"$directory/mesh-$depth-$nodes"; done
  done
  for nodes in 1 3; do
    own="mesh-$depth-$nodes"
    echo "$depth $nodes $(median "$own" 1) $(median "kv-$depth" 1) $(median "$own" 2) $(median "kv-$depth" 2)" |
      awk '{ printf "%9d %10d %9d %9d %6.1f %13d %9d %6.1f\n", $1, $2, $3, $4, $3 / $4, $5, $6, $6 / $5 }'
  done
done
