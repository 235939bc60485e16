//! A frame that the server loses in a burst costs round trips, and not a heartbeat interval.

use std::time::Duration;

use super::{SECOND, add, trio};

const LATENCY: Duration = Duration::from_micros(500);

#[test]
fn lost_frame_costs_round_trips_and_no_heartbeat() {
    let mut cluster = trio();
    cluster.set_latency(LATENCY, LATENCY);
    let leader = cluster.leader();
    add(&mut cluster, leader, 1).unwrap();
    cluster.run_for(SECOND);
    let node = cluster.handle(leader);

    // Each command has a frame of its own. The bursts begin at different times between heartbeats.
    for burst in 0..24 {
        let mut calls = Vec::new();
        for command in 0..8 {
            let is_lost = command == burst % 4;
            cluster.set_loss(if is_lost { 1.0 } else { 0.0 });
            let in_flight = cluster.frames().count();
            calls.push(node.execute(&1));
            cluster.run_for(LATENCY / 10);
            assert_eq!(cluster.frames().count() == in_flight, is_lost);
        }
        cluster.run_for(10 * LATENCY);
        let waiting = calls.iter().filter(|call| !call.is_finished());
        assert_eq!(waiting.count(), 0, "burst {burst} waits for a heartbeat");
        cluster.run_for(23 * LATENCY);
    }
    assert_eq!(cluster.assert_converged_by(|sum| sum.0), 1 + 24 * 8);
}
