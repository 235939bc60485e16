//! Leases over one-way links: a leader that can send, but hears too few members.

use clocks::Duration;
use paxos_core::multi::{Entry, Role};

use crate::table::{Node, PATIENCE, Table, member};

const LEASE: Duration = Duration::from_millis(500);

fn lend(table: &mut Table, index: usize) {
    let node = table.nodes[index].clone();
    table.nodes[index] = node.with_lease(table.now, LEASE, 100);
}

/// A group that the first member leads, with leases.
fn lent(count: usize) -> Table {
    let mut table = Table::new(count);
    (0..count).for_each(|index| lend(&mut table, index));
    table.lead(0);
    table.pass(2 * PATIENCE.as_millis());
    table
}

/// From now on the first member hears only the second, or no member at all.
fn deafen(table: &mut Table, hears_one: bool) {
    let first = 1 + usize::from(hears_one);
    let unheard = first..table.nodes.len();
    table.cut = unheard.map(|from| (member(from), member(0))).collect();
}

/// The milliseconds until another member leads. Checks that the old leader's lease has ended by
/// then.
fn wait_for_another(table: &mut Table) -> Option<u64> {
    let leads = |node: &Node| node.role() == Role::Leader;
    (0..10_000).find(|_| {
        table.pass(1);
        let is_replaced = table.nodes[1..].iter().any(leads);
        assert!(!is_replaced || !table.nodes[0].is_fresh(table.now));
        is_replaced
    })
}

/// Each of its heartbeats renewed the lease at its followers, so none of them could take over.
#[test]
fn a_leader_that_heard_too_few_held_its_followers_by_their_leases() {
    for (count, hears_one) in [(3, false), (5, false), (5, true)] {
        let mut table = Table::led_by(count, 0);
        deafen(&mut table, hears_one);
        let without = wait_for_another(&mut table).expect("nobody is bound");

        let mut table = lent(count);
        deafen(&mut table, hears_one);
        let waited = wait_for_another(&mut table).expect("a quorum hears each other");
        // Its own lease must expire first, and then the last one that the followers granted.
        let longest = without + 2 * LEASE.as_millis() + 3 * PATIENCE.as_millis();
        assert!(waited <= longest, "{waited} ms instead of {without}");

        let next = (1..count).find(|index| table.nodes[*index].role() == Role::Leader);
        let next = next.expect("it was waited for");
        table.nodes[next].propose(7).expect("it leads");
        table.settle();
        assert_eq!(table.applied[next].last(), Some(&Entry::Command(7)));
    }
}

#[test]
fn a_leader_that_fell_silent_leads_on_when_it_hears_enough_members() {
    let mut table = lent(3);
    let ballot = table.nodes[0].ballot();
    table.away = [member(1), member(2)].into_iter().collect();
    table.pass(4 * LEASE.as_millis());
    // It sends only election heartbeats. A proposal would renew the lease.
    table.nodes[0].propose(7).expect("it leads");
    table.persist(0);
    assert!(
        table
            .letters(0)
            .iter()
            .all(|(_, _, frame)| frame[0] == 0x41)
    );
    // After a restart they wait out a lease, so no other member can lead yet.
    for index in 1..3 {
        table.restart(index);
        lend(&mut table, index);
    }
    table.away = quorum::MemberSet::EMPTY;
    table.pass(3 * PATIENCE.as_millis());
    assert_eq!(table.nodes[0].ballot(), ballot);
    assert!(table.nodes[0].is_fresh(table.now));
    assert_eq!(table.applied[2], [Entry::Command(7)]);
}
