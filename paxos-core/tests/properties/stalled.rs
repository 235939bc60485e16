//! Members of a log whose storage hangs or fails.

use clocks::Duration;
use paxos_core::multi::{ReadState, Role, Slot};
use quorum::MemberSet;

use crate::table::{Table, WINDOW, member};

/// The default persist timeout, a quarter more, and a few rounds for the election.
const TAKEOVER_MS: u64 = 14_000;

fn with_timeout(mut table: Table, timeout: Duration) -> Table {
    let nodes = table.nodes.into_iter();
    table.nodes = nodes
        .map(|node| node.with_persist_timeout(timeout))
        .collect();
    table
}

#[test]
fn a_leader_whose_disk_hangs_steps_down_and_can_lead_again_later() {
    for lease in [Duration::ZERO, Duration::from_millis(300)] {
        let mut table = Table::new(3).with_leases(lease);
        table.lead(0);
        table.hung.insert(member(0));
        table.nodes[0].propose(1).expect("it leads");
        table.pass(10_000);
        assert_eq!(table.nodes[0].role(), Role::Leader, "a slow write is fine");
        table.pass(TAKEOVER_MS - 10_000);
        assert!(table.nodes[0].is_stalled());
        assert_eq!(table.nodes[0].role(), Role::Follower);
        assert!(table.chooses(2));

        table.hung = MemberSet::EMPTY;
        table.nodes[0].handle_persist_abandoned();
        table.pass(500);
        assert!(!table.nodes[0].is_stalled());
        assert_eq!(table.applied[0], table.applied[1]);
        table.nodes.iter_mut().for_each(|node| node.resign());
        table.settle();
        table.lead(0);
    }
}

#[test]
fn a_candidate_that_cannot_store_its_ballot_does_not_block_the_election() {
    let mut table = Table::new(3);
    table.full.insert(member(2));
    assert!(table.nodes[2].campaign(table.now));
    table.pass(TAKEOVER_MS);
    assert!(table.chooses(1));
    assert_eq!(table.nodes[2].role(), Role::Follower);
    assert!(!table.nodes[2].campaign(table.now), "it is stalled");
}

#[test]
fn a_follower_whose_write_is_late_does_not_campaign() {
    let mut table = Table::led_by(3, 0);
    table.full.insert(member(1));
    assert!(table.chooses(1));
    table.away.insert(member(0));
    // The third member knows of no leader, and never campaigns because its timers do not run.
    table.restart(2);
    for _ in 0..2_000 {
        table.now = table.now.saturating_add(Duration::from_millis(1));
        table.nodes[1].handle_timeout(table.now);
        table.settle();
        assert_eq!(table.nodes[1].role(), Role::Follower);
    }
    assert!(!table.nodes[1].is_stalled());
}

#[test]
fn a_stalled_leader_that_no_other_member_can_replace_still_serves_reads() {
    for count in [1, 2] {
        let mut table = with_timeout(Table::led_by(count, 0), Duration::ZERO);
        table.full.insert(member(0));
        assert!(!table.chooses(1));
        assert!(table.nodes[0].is_stalled());
        let ticket = table.nodes[0].read().expect("it leads");
        table.settle();
        assert_eq!(table.nodes[0].read_state(&ticket), ReadState::Ready);
    }
}

#[test]
fn a_leader_that_cannot_compact_its_full_window_steps_down() {
    let mut table = with_timeout(Table::led_by(3, 0), Duration::from_secs(1));
    for command in 0..WINDOW as u32 {
        table.pass(1_500);
        table.nodes[0].propose(command).expect("it still leads");
    }
    table.pass(900);
    assert_eq!(table.nodes[0].role(), Role::Leader);
    for index in [1, 2] {
        table.nodes[index].compact(Slot::new(WINDOW as u64));
    }
    for _ in 0..1_500 {
        table.pass(1);
        assert!(!table.nodes[0].is_stalled());
    }
    assert_eq!(table.nodes[0].role(), Role::Follower);
    assert!(table.chooses(100));
}

#[test]
fn a_candidate_can_resign() {
    let mut table = Table::new(3).with_leases(Duration::from_millis(300));
    table.letters(0);
    assert!(table.nodes[0].campaign(table.now));
    table.nodes[0].resign();
    assert_eq!(table.nodes[0].role(), Role::Follower);
    assert_eq!(table.letters(0), [], "its ballot is not stored");
}

#[test]
fn a_leader_does_not_count_on_a_stalled_follower() {
    let mut table = with_timeout(Table::new(5), Duration::from_secs(1));
    table.lead(0);
    table.pass(1_000);
    // The leader reaches members 1 and 2 only. Members 2, 3 and 4 are a healthy quorum.
    for other in [3, 4] {
        table.cut.push((member(0), member(other)));
        table.cut.push((member(other), member(0)));
    }
    table.hung.insert(member(1));
    table.nodes[0].propose(1).expect("it leads");
    table.pass(3_000);
    assert!(table.chooses(2));
}

#[test]
fn the_persist_timeout_is_counted_in_rounds_from_the_last_successful_write() {
    for (timeout, rounds) in [(0, 4), (950, 10), (1_000, 10), (1 << 40, 65_534)] {
        let mut table = with_timeout(Table::new(1), Duration::from_millis(timeout));
        table.lead(0);
        table.pass(2_000);
        table.full.insert(member(0));
        table.nodes[0].propose(1).expect("it leads");
        // One reading ends one round, however late it is.
        for round in 0..=rounds {
            assert!(!table.nodes[0].is_stalled(), "after {round} rounds");
            table.now = table.now.saturating_add(Duration::from_secs(60));
            table.pass(1);
        }
        assert!(table.nodes[0].is_stalled());
        table.full = MemberSet::EMPTY;
        table.pass(1_000);
        assert!(table.chooses(2));
    }
}

#[test]
fn a_stalled_follower_that_no_other_member_can_replace_still_grants_leases() {
    let table = Table::new(2).with_leases(Duration::from_millis(300));
    let mut table = with_timeout(table, Duration::ZERO);
    table.lead(0);
    table.full.insert(member(1));
    table.nodes[0].propose(1).expect("it leads");
    table.pass(3_000);
    assert!(table.nodes[1].is_stalled());
    // The lease lapses once.
    table.now = table.now.saturating_add(Duration::from_secs(1));
    table.pass(2_000);
    assert!(table.nodes[0].is_fresh(table.now));
}

#[test]
fn the_wait_for_a_snapshot_was_charged_to_the_next_write() {
    let mut table = with_timeout(Table::led_by(3, 0), Duration::from_secs(1));
    for command in 0..WINDOW as u32 {
        table.nodes[0].propose(command).expect("it leads");
    }
    table.pass(900);
    for node in &mut table.nodes {
        node.compact(Slot::new(WINDOW as u64));
    }
    table.hung.insert(member(0));
    table.nodes[0].propose(100).expect("there is room");
    table.pass(800);
    assert!(!table.nodes[0].is_stalled());
}
