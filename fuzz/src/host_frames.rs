//! Hosts of many groups, given damaged packets, restarts and an operator's calls in any order.

use std::time::Duration;

use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Settings, Stop};
use raft_driver::testing::Hosts;

use crate::Bytes;
use crate::server_frames::{IN_FLIGHT_BYTES_MAX, Map, damage};

const OPERATIONS_MAX: usize = 32;
const HOSTS: usize = 3;
const GROUPS: [&str; 3] = ["a", "b", "c"];

/// Reads `data` as calls, crashes and hostile bytes for three hosts.
///
/// # Panics
///
/// When a host or a replica panics, finds an invariant of its own broken, never waits, or floods
/// its peers.
pub fn host_frames(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mut hosts = Hosts::new(HOSTS as u64, 0, |id| {
        let builder = Host::builder("fuzz", id, "").kind("map", |_| Ok(Map::default()));
        builder.settings(Settings::new().snapshot_log_bytes_min(8 << 10))
    });
    let created = hosts.host(1).create::<Map>(GROUPS[0], Placement::any(3));
    hosts.block_on(created).expect("healthy hosts");
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        operate(&mut hosts, operation, &mut bytes);
        hosts.run_for(Duration::ZERO);
        check(&hosts);
    }
    hosts.run_for(Duration::from_millis(300));
    check(&hosts);
}

fn check(hosts: &Hosts) {
    let groups = (hosts.running().into_iter()).flat_map(|id| hosts.host(id).groups());
    let of_replicas = groups.filter_map(|group| group.status?.stop);
    let of_hosts = (1..=HOSTS as u64).filter_map(|id| hosts.stop_reason(id));
    for stop in of_hosts.chain(of_replicas) {
        let is_bug = matches!(stop, Stop::Panicked(_) | Stop::Internal(_));
        assert!(!is_bug, "{stop} {hosts:?}");
    }
    let in_flight: usize = hosts.frames().map(|(_, _, frame)| frame.len()).sum();
    assert!(in_flight <= IN_FLIGHT_BYTES_MAX, "{in_flight} bytes");
}

fn host(bytes: &mut Bytes<'_>) -> u64 {
    1 + bytes.below(HOSTS) as u64
}

fn operate(hosts: &mut Hosts, operation: u8, bytes: &mut Bytes<'_>) {
    let id = host(bytes);
    match operation % 16 {
        0 => hosts.run_for(Duration::from_millis(4 * u64::from(bytes.u8()))),
        // One hop, so that the answers are in flight.
        1..=3 => hosts.run_for(Duration::from_micros(100)),
        4..=7 if hosts.running().contains(&id) => call(&hosts.host(id), bytes),
        8..=11 => {
            let chosen = bytes.below(hosts.frames().count().max(1));
            let frame = hosts.frames().nth(chosen);
            if let Some((from, to, mut frame)) = frame.map(|it| (it.0, it.1, it.2.to_vec())) {
                damage(&mut frame, bytes);
                hosts.inject(from, to, &frame);
            }
        }
        12 => {
            let (from, len) = (host(bytes), bytes.below(100));
            hosts.inject(from, id, bytes.take(len));
        }
        13 => hosts.kill(id),
        14 => {
            hosts.wipe(id);
            hosts.restart(id);
        }
        // A peer that lies can leave a directory that its host refuses.
        _ => drop(hosts.try_restart(id)),
    }
}

fn call(at: &Host, bytes: &mut Bytes<'_>) {
    let name = GROUPS[bytes.below(GROUPS.len())];
    match bytes.below(10) {
        0 | 1 => drop(at.create::<Map>(name, Placement::any(1 + bytes.below(HOSTS)))),
        2 => drop(at.destroy(name)),
        3 => drop(at.move_member(name, host(bytes), host(bytes))),
        4 => drop(at.drain(host(bytes))),
        5 => drop(at.rebalance()),
        _ => {
            let command = (bytes.u8() % 8, "x".repeat(16 * usize::from(bytes.u8())));
            drop(at.group::<Map>(name).map(|group| group.execute(&command)));
        }
    }
}
