# Three processes of each core on tokio. The crates' tests kill and replace them.
@page raft-core/examples/event_loop/README.md
@replace --bootstrap => --bootstrap < <(while echo set colour red; do sleep 0.2; done) > raft-1.log &
@replace raft-2 --join 127.0.0.1:7001 => raft-2 --join 127.0.0.1:7001 2> raft-2.log &
@replace raft-3 --join 127.0.0.1:7001 => raft-3 --join 127.0.0.1:7001 2> raft-3.log &
@run raft_tokio --
eventually grep joined raft-2.log
eventually grep joined raft-3.log
eventually grep 'was Some("red")' raft-1.log

@page paxos-core/examples/three_nodes/README.md
@replace --bootstrap => --bootstrap < <(while echo set colour red; do sleep 0.2; done) > paxos-1.log &
@replace paxos-2 --join 127.0.0.1:7011 => paxos-2 --join 127.0.0.1:7011 2> paxos-2.log &
@replace paxos-3 --join 127.0.0.1:7011 => paxos-3 --join 127.0.0.1:7011 2> paxos-3.log &
@run paxos_tokio --
eventually grep joined paxos-2.log
eventually grep joined paxos-3.log
eventually grep 'was Some("red")' paxos-1.log
