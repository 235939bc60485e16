#!/bin/bash
# Runs raft-core's safety mutants against the trace checker and against the simulator's oracles, on
# the same runs. Prints the step at which each noticed, or "-". Mutant 0 is the unchanged code.
# `cargo xtask proof` builds the checker, and `cargo xtask mutation` the simulator with the mutants.
#
#     [STEPS=N] [SIMULATOR=PATH] tools/proof/Raft/mutants.sh [NUMBER...]
set -u
cd "$(dirname "$0")/../../.." || exit
simulator=${SIMULATOR:-target/museum/build/release/simulator}
checker=tools/proof/.lake/build/bin/check-raft
for program in "$simulator" "$checker"; do
  [ -x "$program" ] || { echo "$program is missing: see the top of $0" >&2; exit 2; }
done

trace() { timeout 600 "$simulator" trace-raft --steps "${STEPS:-200000}" "$@"; }
first_failure() { grep -om1 '[0-9]* in all' | cut -d' ' -f1 | grep . || echo -; }
safety_mutants() {
  grep -l '^Kind: safety' tools/simulator/museum/*.mutant | xargs grep -L '^paxos-core/' |
    sed 's|.*/||; s|-.*||' | sort -n
}

echo "mutant checker all-oracles five-properties"
for number in ${*:-0 $(safety_mutants)}; do
  export MUSEUM_MUTANT=$number
  echo "$number" \
    "$(trace 2> /dev/null | "$checker" --partial 2>&1 | first_failure)" \
    "$(trace --oracles all 2>&1 > /dev/null | first_failure)" \
    "$(trace --oracles properties 2>&1 > /dev/null | first_failure)"
done
