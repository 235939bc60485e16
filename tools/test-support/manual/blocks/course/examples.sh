@page learn/lab/README.md
@run partition
@page learn/exercises/README.md
# The exercise is unsolved.
@replace -- clock => -- clock || test $? = 1
@run exercises
@page examples/treasury/README.md
@run --lie thief

# Each starts one node, which ends with its input. The crates' tests and `package` start three.
@page drivers/raft-driver/README.md
@run typed_map
rm -r map-1
@page drivers/paxos-driver/README.md
@run paxos_map

@page examples/leaderless/README.md
@replace run counters/0 => run counters/0 &
@run init counters
"$PROGRAMS/leaderless" run counters/1 &
"$PROGRAMS/leaderless" run counters/2 <<< 'add a 5' > answers &
eventually grep -x 5 answers

@page docs/certificates.md
@run new_authority()
@run new_authority ca.pem orders
openssl verify -CAfile ca.pem -verify_hostname node-3.cluster-orders n3.pem
@run both.pem
openssl verify -CAfile both.pem n3.pem n3-2.pem
openssl verify -CAfile ca2.pem -verify_hostname node-3.cluster-orders n3-2.pem
