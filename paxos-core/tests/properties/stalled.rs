//! Members of a log whose storage hangs or fails.

use clocks::Duration;
use paxos_core::multi::{ReadState, Role, Slot};
use quorum::MemberSet;

use crate::cluster::{Cluster, WINDOW, member};

/// The default persist timeout, a quarter more, and a few rounds for the election.
const TAKEOVER_MS: u64 = 14_000;

fn with_timeout(mut cluster: Cluster, timeout: Duration) -> Cluster {
    let nodes = cluster.nodes.into_iter();
    cluster.nodes = nodes
        .map(|node| node.with_persist_timeout(timeout))
        .collect();
    cluster
}

#[test]
fn a_leader_whose_disk_hangs_steps_down_and_can_lead_again_later() {
    for lease in [Duration::ZERO, Duration::from_millis(300)] {
        let mut cluster = Cluster::new(3).with_leases(lease);
        cluster.lead(0);
        cluster.hung.insert(member(0));
        cluster.nodes[0].propose(1).expect("it leads");
        cluster.pass(10_000);
        assert_eq!(
            cluster.nodes[0].role(),
            Role::Leader,
            "a slow write is fine"
        );
        cluster.pass(TAKEOVER_MS - 10_000);
        assert!(cluster.nodes[0].is_stalled());
        assert_eq!(cluster.nodes[0].role(), Role::Follower);
        assert!(cluster.chooses(2));

        cluster.hung = MemberSet::EMPTY;
        cluster.nodes[0].handle_persist_abandoned();
        cluster.pass(500);
        assert!(!cluster.nodes[0].is_stalled());
        assert_eq!(cluster.applied[0], cluster.applied[1]);
        cluster.nodes.iter_mut().for_each(|node| node.resign());
        cluster.settle();
        cluster.lead(0);
    }
}

#[test]
fn a_candidate_that_cannot_store_its_ballot_does_not_block_the_election() {
    let mut cluster = Cluster::new(3);
    cluster.full.insert(member(2));
    assert!(cluster.nodes[2].campaign(cluster.now));
    cluster.pass(TAKEOVER_MS);
    assert!(cluster.chooses(1));
    assert_eq!(cluster.nodes[2].role(), Role::Follower);
    assert!(!cluster.nodes[2].campaign(cluster.now), "it is stalled");
}

#[test]
fn a_follower_whose_write_is_late_does_not_campaign() {
    for is_late in [true, false] {
        let mut cluster = Cluster::led_by(3, 0);
        if is_late {
            cluster.full.insert(member(1));
        }
        assert!(cluster.chooses(1));
        cluster.down.insert(member(0));
        // The third member knows of no leader, and never campaigns because its timers do not run.
        cluster.restart(2);
        let mut has_campaigned = false;
        for _ in 0..2_000 {
            cluster.now = cluster.now.saturating_add(Duration::from_millis(1));
            cluster.nodes[1].handle_timeout(cluster.now);
            cluster.settle();
            has_campaigned |= cluster.nodes[1].role() != Role::Follower;
        }
        assert_eq!(has_campaigned, !is_late);
        assert!(!cluster.nodes[1].is_stalled());
    }
}

#[test]
fn a_stalled_leader_that_no_other_member_can_replace_still_serves_reads() {
    for count in [1, 2] {
        let mut cluster = with_timeout(Cluster::led_by(count, 0), Duration::ZERO);
        cluster.full.insert(member(0));
        assert!(!cluster.chooses(1));
        assert!(cluster.nodes[0].is_stalled());
        let ticket = cluster.nodes[0].read().expect("it leads");
        cluster.settle();
        assert_eq!(cluster.nodes[0].read_state(&ticket), ReadState::Ready);
    }
}

#[test]
fn a_leader_that_cannot_compact_its_full_window_steps_down() {
    let mut cluster = with_timeout(Cluster::led_by(3, 0), Duration::from_secs(1));
    for command in 0..WINDOW as u32 {
        cluster.pass(1_500);
        cluster.nodes[0].propose(command).expect("it still leads");
    }
    cluster.pass(900);
    assert_eq!(cluster.nodes[0].role(), Role::Leader);
    for index in [1, 2] {
        cluster.nodes[index].compact(Slot::new(WINDOW as u64));
    }
    for _ in 0..1_500 {
        cluster.pass(1);
        assert!(!cluster.nodes[0].is_stalled());
    }
    assert_eq!(cluster.nodes[0].role(), Role::Follower);
    assert!(cluster.chooses(100));
}

#[test]
fn a_candidate_can_resign() {
    let mut cluster = Cluster::new(3).with_leases(Duration::from_millis(300));
    cluster.outbox(0);
    assert!(cluster.nodes[0].campaign(cluster.now));
    cluster.nodes[0].resign();
    assert_eq!(cluster.nodes[0].role(), Role::Follower);
    assert_eq!(cluster.outbox(0), [], "its ballot is not stored");
}

#[test]
fn a_leader_does_not_count_on_a_stalled_follower() {
    let mut cluster = with_timeout(Cluster::new(5), Duration::from_secs(1));
    cluster.lead(0);
    cluster.pass(1_000);
    // The leader reaches members 1 and 2 only. Members 2, 3 and 4 are a healthy quorum.
    for other in [3, 4] {
        cluster.cut.push((member(0), member(other)));
        cluster.cut.push((member(other), member(0)));
    }
    cluster.hung.insert(member(1));
    cluster.nodes[0].propose(1).expect("it leads");
    cluster.pass(3_000);
    assert!(cluster.chooses(2));
}

#[test]
fn the_persist_timeout_is_counted_in_rounds_from_the_last_successful_write() {
    for (timeout, rounds) in [(0, 4), (950, 10), (1_000, 10), (1 << 40, 65_534)] {
        let mut cluster = with_timeout(Cluster::new(1), Duration::from_millis(timeout));
        cluster.lead(0);
        cluster.pass(2_000);
        cluster.full.insert(member(0));
        cluster.nodes[0].propose(1).expect("it leads");
        // One reading ends one round, however late it is.
        for round in 0..=rounds {
            assert!(!cluster.nodes[0].is_stalled(), "after {round} rounds");
            cluster.now = cluster.now.saturating_add(Duration::from_secs(60));
            cluster.pass(1);
        }
        assert!(cluster.nodes[0].is_stalled());
        cluster.full = MemberSet::EMPTY;
        cluster.pass(1_000);
        assert!(cluster.chooses(2));
    }
}

#[test]
fn a_stalled_follower_that_no_other_member_can_replace_still_grants_leases() {
    let cluster = Cluster::new(2).with_leases(Duration::from_millis(300));
    let mut cluster = with_timeout(cluster, Duration::ZERO);
    cluster.lead(0);
    cluster.full.insert(member(1));
    cluster.nodes[0].propose(1).expect("it leads");
    cluster.pass(3_000);
    assert!(cluster.nodes[1].is_stalled());
    // The lease lapses once.
    cluster.now = cluster.now.saturating_add(Duration::from_secs(1));
    cluster.pass(2_000);
    assert!(cluster.nodes[0].is_fresh(cluster.now));
}

#[test]
fn the_wait_for_a_snapshot_is_not_charged_to_the_next_write() {
    let mut cluster = with_timeout(Cluster::led_by(3, 0), Duration::from_secs(1));
    for command in 0..WINDOW as u32 {
        cluster.nodes[0].propose(command).expect("it leads");
    }
    cluster.pass(900);
    for node in &mut cluster.nodes {
        node.compact(Slot::new(WINDOW as u64));
    }
    cluster.hung.insert(member(0));
    cluster.nodes[0].propose(100).expect("there is room");
    cluster.pass(800);
    assert!(!cluster.nodes[0].is_stalled());
    cluster.pass(500);
    assert!(cluster.nodes[0].is_stalled());
}
