# `simulate` and `shrink` exit with 1 when they find the injected bug.
@page tools/simulator/README.md
@replace -- simulate => -- simulate --seeds 20
@replace --seeds 20 --seed 42 => --seed 42
@replace --seeds 20 --sabotage reports-early => --sabotage reports-early && exit 1 || test $? = 1
@run --differing
@replace -o bug.txt => -o bug.txt || test $? = 1
@run shrink
test -s bug.svg
@replace 100000 => 20
@run determinism
@page tools/simulator/CONTRACT.md
@replace tickets => tickets -- simulate --seeds 20
@run tickets

@page docs/invariants.md
@replace 10000 => 20
@replace forges-grants => forges-grants && exit 1 || test $? = 1
@run forges-grants
@replace 10000 => 20
@run paxos-simulate
@replace 10000 => 20
@run drivers --seeds
@page docs/fuzzing.md
@replace -- byzantine => -- byzantine --inputs 20000
@run --traitor
