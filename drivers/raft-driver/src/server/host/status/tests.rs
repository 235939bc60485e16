//! When a host claims to be ready, and what it exports.

use super::*;

type Edit = fn(&mut Status);

/// Host 1 of four, of which the last is down.
fn serving() -> Status {
    let peer = |id| Peer {
        id,
        address: String::new(),
        incarnation: None,
        is_up: id < 4,
        is_drained: false,
        has_catalog: true,
        replicas: 1,
    };
    Status {
        has_joined: true,
        is_formed: true,
        hosts: (1..=4).map(peer).collect(),
        leading: 1,
        ..Status::new(1)
    }
}

fn sample(status: &Status, name: &str) -> u64 {
    let text = status.to_prometheus();
    let prefix = format!("raft_{name} ");
    let value = text.lines().find_map(|line| line.strip_prefix(&prefix));
    value.unwrap().parse().unwrap()
}

#[test]
fn readiness_of_the_host_and_of_the_catalog_and_leadership_are_told_apart() {
    let edits: [(Edit, [u64; 3]); 10] = [
        (|_| {}, [1, 1, 1]),
        (|status| status.has_joined = false, [0, 1, 1]),
        (|status| status.is_formed = false, [0, 1, 1]),
        (|status| status.is_cut_off = true, [0, 1, 1]),
        (|status| status.stop = Some(Stop::Shutdown), [0, 1, 1]),
        (|status| status.id = 4, [0, 1, 1]),
        (|status| status.hosts[1].is_up = false, [1, 0, 1]),
        (
            |status| status.catalog = Some(server::Status::new(quorum::NodeId::new(1))),
            [1, 0, 1],
        ),
        (|status| status.leading = 0, [1, 1, 0]),
        (Status::expire, [0, 0, 0]),
    ];
    for (edit, expected) in edits {
        let mut status = serving();
        edit(&mut status);
        let names = ["host_ready", "host_catalog_ready", "is_leader"];
        assert_eq!(
            names.map(|name| sample(&status, name)),
            expected,
            "{status:?}"
        );
        assert_eq!(sample(&status, "host_slowdown"), 1);
    }
}

#[test]
fn the_status_of_a_stopped_host_does_not_expire() {
    let stopped = Status {
        stop: Some(Stop::Shutdown),
        ..serving()
    };
    let mut later = stopped.clone();
    later.expire();
    assert_eq!(later, stopped);
}
