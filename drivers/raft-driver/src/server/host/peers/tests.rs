//! What one host concludes from the heartbeats of another, and from their absence.

use super::*;

const FIRST: NodeId = NodeId::new(1);
const SECOND: NodeId = NodeId::new(2);
const TIMEOUT: Duration = Duration::from_micros(100);
const DISK: u64 = 77;

fn pair() -> (Peers, Peers) {
    (
        Peers::new(FIRST, 11, TIMEOUT),
        Peers::new(SECOND, 22, TIMEOUT),
    )
}

/// Delivers a heartbeat at time zero. Returns whether the receiver has to wake its groups.
fn beat(from: &Peers, to: &mut Peers, cluster: Option<u64>) -> bool {
    to.note_heard(Instant::ZERO, from.own);
    to.handle_heartbeat(from.own, cluster, &from.heartbeat(to.own, DISK, 0));
    to.poll_changed().contains(&from.own)
}

#[test]
fn only_a_heartbeat_shows_with_which_directory_a_host_runs() {
    let (mut first, second) = pair();
    let [began, later] = [1, 2].map(Instant::from_micros);
    beat(&second, &mut first, Some(7));
    first.note_heard(later, SECOND);
    assert_eq!(first.disk_after(SECOND, began), None);

    first.handle_heartbeat(SECOND, None, &second.heartbeat(FIRST, DISK + 1, 0));
    assert_eq!(first.disk_after(SECOND, began), Some(DISK + 1));
}

#[test]
fn only_an_echo_shows_that_a_host_is_in_reach_or_empty() {
    let (mut first, mut second) = pair();
    assert!(first.is_in_reach(FIRST) && !first.is_down(FIRST));
    assert!(first.is_down(SECOND));
    beat(&second, &mut first, None);
    assert!(!first.is_down(SECOND));
    assert_eq!(
        (first.is_in_reach(SECOND), first.empty_disk(SECOND)),
        (false, None)
    );

    beat(&first, &mut second, None);
    for (cluster, empty_disk, has_heard_cluster) in [
        (None, Some(DISK), false),
        (Some(7), None, true),
        (Some(7), None, true),
        (None, Some(DISK), true),
    ] {
        beat(&second, &mut first, cluster);
        assert!(first.is_in_reach(SECOND));
        assert_eq!(first.empty_disk(SECOND), empty_disk);
        assert_eq!(first.has_heard_cluster, has_heard_cluster);
    }

    let mut unfit = second.heartbeat(FIRST, DISK, 0);
    unfit.is_unfit = true;
    first.handle_heartbeat(SECOND, None, &unfit);
    assert!(first.is_down(SECOND) && !first.is_in_reach(SECOND));
    assert!(first.reachable().eq([SECOND]));
}

#[test]
fn a_failure_a_return_and_a_restart_are_each_reported_once() {
    let (mut first, mut second) = pair();
    assert!(!first.note_down(Instant::ZERO, SECOND));
    beat(&second, &mut first, None);
    for (micros, is_up, changes) in [(99, true, 0), (100, false, 1), (101, false, 0)] {
        first.handle_timeout(Instant::from_micros(micros));
        assert_eq!(
            (first.is_up(SECOND), first.poll_changed().len()),
            (is_up, changes)
        );
    }
    assert_eq!(first.heartbeat(SECOND, DISK, 0).echo, 0);

    for start in [22, 23] {
        second.start = start;
        assert!(beat(&second, &mut first, None));
        assert!(!beat(&second, &mut first, None));
    }
    assert!(first.note_down(Instant::from_micros(399), SECOND));
    assert!(!first.note_down(Instant::from_micros(400), SECOND));
    assert_eq!(first.poll_changed(), [SECOND]);
}

#[test]
fn a_heartbeat_names_32_stops_for_four_timeouts_and_more_wake_all_groups() {
    let (mut first, mut second) = pair();
    beat(&second, &mut first, None);
    for (stops, wakes_all) in [(32, false), (33, true)] {
        (0..stops).for_each(|group| second.note_stopped(Instant::ZERO, group));
        assert_eq!(beat(&second, &mut first, None), wakes_all);
    }
    for (micros, named) in [(400, (1..=32).rev().collect()), (401, Vec::<u32>::new())] {
        second.handle_timeout(Instant::from_micros(micros));
        assert_eq!(second.heartbeat(FIRST, DISK, 0).stopped, named);
    }
}

#[test]
fn hosts_that_are_down_are_forgotten_once_512_are_known() {
    let (mut peers, _) = pair();
    peers.note_heard(Instant::ZERO, SECOND);
    for host in (1..512).map(|count| NodeId::new(1000 + count)) {
        peers.note_heard(Instant::ZERO, host);
        peers.note_down(Instant::ZERO, host);
    }
    assert_eq!(peers.peers.len(), 512);
    peers.note_heard(Instant::ZERO, NodeId::new(3));
    assert!(peers.peers.keys().map(|host| host.value()).eq([2, 3]));
}
