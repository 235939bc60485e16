#!/usr/bin/env bash
# Measures a group of three nodes on this machine with redis-benchmark: every SET is synced by a majority
# before it is acknowledged. Needs cargo and redis-tools. KV names another program, RUNS how often to measure,
# REQUESTS how many requests a run has with and without pipelining, PROTOCOL how the group agrees.
# `bench.sh streams` measures XADD beside SET. `bench.sh memory` gives a million keys of 100 bytes to the group and to
# a redis-server, and compares what their processes hold.
set -euo pipefail
cd "$(dirname "$0")/../.."

for tool in redis-benchmark redis-cli; do
  command -v "$tool" >/dev/null || { echo "bench.sh: $tool is missing: install redis-tools" >&2; exit 1; }
done
if [ -z "${KV:-}" ]; then
  cargo build --profile lto --bin kv
  KV="${CARGO_TARGET_DIR:-target}/lto/kv"
fi
runs="${RUNS:-5}"
pipelined="${REQUESTS:-600000}"
single=$((pipelined / 6))
base="${PORT:-7400}"
directory="$(mktemp -d "${TMPDIR:-/tmp}/kv-bench-XXXXXX")"
processes=()
# Ends what was started here and removes its data, however this ends.
clean_up() {
  for process in "${processes[@]}"; do kill "$process" 2>/dev/null || true; done
  wait 2>/dev/null || true
  rm -rf "$directory"
}
trap clean_up EXIT

for id in 1 2 3; do
  place=(--dir "$directory/n$id" --id "$id" --listen "127.0.0.1:$((base + id))"
    --peer-listen "127.0.0.1:$((base + 10 + id))")
  if [ "$id" = 1 ]; then "$KV" init "${place[@]}" --protocol "${PROTOCOL:-raft}"; else
    "$KV" join "${place[@]}" --member "127.0.0.1:$((base + 1))"
  fi
  RUST_LOG="${RUST_LOG:-warn}" "$KV" serve --dir "$directory/n$id" 2>"$directory/n$id.log" &
  processes+=($!)
  until redis-cli -p $((base + id)) info raft 2>/dev/null | grep -q '^raft_leader_id:[0-9]'; do sleep 0.1; done
done
# Both newcomers have a vote before anything is measured.
until [ "$(redis-cli -p $((base + 1)) raft.status | grep -c ' Voter ')" = 3 ]; do sleep 0.1; done
leader="$(redis-cli -p $((base + 1)) info raft | tr -d '\r' | sed -n 's/^raft_leader_id://p')"
port=$((base + leader))

measure() {
  local command="$1" lines=""
  for _ in $(seq "$runs"); do
    # Without -q the last line is the table's; -q would add progress to an error.
    lines+="$($command -p "$port" --csv "${@:2}" | tail -1)"$'\n'
  done
  printf '%-62s' "$command ${2:-}"
  printf '%s' "$lines" | tr -d '"' | sort -t, -k2 -n |
    awk -F, '{ rate[NR] = $2; p50[NR] = $5; p99[NR] = $7 }
      END { m = int((NR + 1) / 2);
            printf "%10d %10d %10d %8.1f %8.1f\n", rate[1], rate[m], rate[NR], p50[m], p99[m] }'
}

# Resident memory of a process in MiB: now, and the most so far.
resident() { awk '/^VmRSS/ { now = $2 } /^VmHWM/ { most = $2 } END { print now / 1024, most / 1024 }' "/proc/$1/status"; }

# Writes 100,000 keys to a port, from a number on.
fill() {
  awk -v first="$2" 'BEGIN { for (n = first; n < first + 100000; n++) printf "SET key:%012d %0100d\r\n", n, n }' |
    redis-cli -p "$1" --pipe >/dev/null 2>&1
}

if [ "${1:-}" = memory ]; then
  redis-server --bind 127.0.0.1 --port "$base" --save "" --dir "$directory" >"$directory/redis.log" &
  processes+=($!)
  until redis-cli -p "$base" ping >/dev/null 2>&1; do kill -0 "${processes[3]}"; sleep 0.1; done
  for first in $(seq 0 100000 900000); do
    fill "$base" "$first"
    # On a busy machine another node may lead by now.
    until fill "$port" "$first"; do
      sleep 1
      port=$((base + 1 + (port - base) % 3))
    done
  done
  for id in 0 1 2 3; do
    until [ "$(redis-cli -p $((base + id)) dbsize)" = 1000000 ]; do sleep 0.1; done
  done
  # A snapshot that is being written comes to its end.
  while sleep 3 && compgen -G "$directory/n*/saving.tmp" >/dev/null; do :; done
  printf '%-20s%10s%10s%10s\n' "MiB" now ratio "at most"
  for place in 3 0 1 2; do resident "${processes[$place]}"; done |
    awk 'NR == 1 { floor = $1 } { printf "%-20s%10d%10.2f%10d\n", NR == 1 ? "redis-server" : "kv, node " NR - 1, $1, $1 / floor, $2 }'
  exit
fi

printf '%-62s%10s %10s %10s %8s %8s\n' "per second; milliseconds of the median run" least median most p50 p99
if [ "${1:-}" = streams ]; then
  for flight in "-P 16 -n $pipelined" "-P 1 -n $single"; do
    measure "redis-benchmark -t set -r 100000 -c 50 -d 64 $flight"
    measure "redis-benchmark -c 50 $flight" XADD mystream "*" field "$(printf %064d 0)"
  done
  # Nothing was refused.
  [ "$(redis-cli -p "$port" xlen mystream)" -ge $((runs * (pipelined + single))) ]
  exit
fi
measure "redis-benchmark -t set -r 100000 -c 50 -P 16 -d 64 -n $pipelined"
measure "redis-benchmark -t set -r 100000 -c 50 -P 1 -d 64 -n $single"
measure "redis-benchmark -t get -r 100000 -c 50 -P 16 -d 64 -n $pipelined"
measure "redis-benchmark -t get -r 100000 -c 50 -P 1 -d 64 -n $single"
if command -v python3 >/dev/null; then python3 servers/kv/transactions.py "$port" "$runs"; fi
