//! Rolling upgrades from the releases on `node-io`, which share today's handshake. They also have
//! the typed servers, `examples/typed_map.rs` and its twin in `paxos-driver`.

use super::dialect::{Typed, Untyped};
use super::{Log, Map, Service, for_each_order};

/// The programs do not show when a wiped node has its vote again, so no other is killed after it.
fn upgrade<S: Service>(released: &str, today: &str, [first, second, last]: [usize; 3]) {
    // Today's program joins nodes of the release, and gets a snapshot from them.
    let mut service = S::start(released);
    service.kill_under_writes(first);
    service.outrun(first);
    service.group().wipe(first);
    service.restart_for_snapshot(first, today);
    drop(service);

    let mut service = S::start(released);
    service.kill_under_writes(first);
    service.outrun(first);
    service.restart(first, today);
    // This node opens a journal and a snapshot of the release.
    service.kill_under_writes(second);
    service.restart(second, today);
    // The release follows a leader that runs today's program, first from its own directory. Then it
    // joins with an empty one, as a node does that is rolled back.
    service.kill_under_writes(last);
    service.restart(last, released);
    service.kill_under_writes(last);
    service.outrun(last);
    service.group().wipe(last);
    service.restart_for_snapshot(last, released);

    service.kill_under_writes(last);
    service.restart(last, today);
    (0..3).for_each(|index| service.check(index));
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn tcp_nodes_exchange_snapshots_and_lose_no_acknowledged_write() {
    for_each_order("MAP", upgrade::<Map<Untyped>>);
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn udp_nodes_agree_on_the_log_and_lose_no_committed_entry() {
    for_each_order("UDP", upgrade::<Log>);
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn raft_servers_exchange_snapshots_and_lose_no_acknowledged_write() {
    for_each_order("TYPED_MAP", upgrade::<Map<Typed>>);
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn paxos_servers_exchange_snapshots_and_lose_no_acknowledged_write() {
    for_each_order("PAXOS_MAP", upgrade::<Map<Typed>>);
}
