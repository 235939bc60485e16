//! Upgrades with a full stop: all nodes of a released service are killed, and today's programs
//! take their directories. `cargo xtask full-stop` runs these tests for each release.

use super::{Map, reserve_ports, variable};

/// Leaves two directories with a snapshot and a log after it, and a third that is far behind.
fn write_and_stop(map: &mut Map) {
    map.kill_under_writes(0);
    map.outrun(0);
    for command in map.group.submit_batch(1) {
        let outcome = map.group.nodes[1].line();
        map.note(&command, &outcome);
    }
    map.execute(2, "last=write");
    for node in &mut map.group.nodes[1..] {
        node.0.crash();
    }
}

fn upgrade(name: &str) {
    let _ports = reserve_ports();
    let mut map = Map::start(&variable(&format!("{name}_RELEASED")));
    write_and_stop(&mut map);
    let today = variable(&format!("{name}_TODAY"));
    (0..3).for_each(|index| map.group.restart(index, &today));
    (0..3).for_each(|index| map.check(index));
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn raft_servers_lose_no_acknowledged_write() {
    upgrade("TYPED_MAP");
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn paxos_servers_lose_no_acknowledged_write() {
    upgrade("PAXOS_MAP");
}
