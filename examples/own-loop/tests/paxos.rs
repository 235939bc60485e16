//! Three boards on Multi-Paxos.

#[path = "../src/group.rs"]
mod group;
mod scenarios;

use own_loop::paxos as board;

#[test]
fn both_loops_are_the_same_program() {
    let raft = include_str!("../src/raft.rs");
    let paxos = include_str!("../src/paxos.rs");
    assert_eq!(raft.replace("raft_driver", "paxos_driver"), paxos);
}
