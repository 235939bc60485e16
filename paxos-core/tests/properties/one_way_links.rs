//! Leases over one-way links: a leader that can send, but hears too few members.

use clocks::Duration;
use paxos_core::multi::{Entry, Role};

use crate::cluster::{Cluster, Node, TIMEOUT, member};

const LEASE: Duration = Duration::from_millis(500);

fn enable_lease(cluster: &mut Cluster, index: usize) {
    let node = cluster.nodes[index].clone();
    cluster.nodes[index] = node.with_lease(cluster.now, LEASE, 100);
}

/// A group that the first member leads, with leases.
fn leased_cluster(count: usize) -> Cluster {
    let mut cluster = Cluster::new(count);
    (0..count).for_each(|index| enable_lease(&mut cluster, index));
    cluster.lead(0);
    cluster.pass(2 * TIMEOUT.as_millis());
    cluster
}

/// From now on the first member hears only the second, or no member at all.
fn cut_inbound_links(cluster: &mut Cluster, hears_one: bool) {
    let first = 1 + usize::from(hears_one);
    let unheard = first..cluster.nodes.len();
    cluster.cut = unheard.map(|from| (member(from), member(0))).collect();
}

/// The milliseconds until another member leads. Checks that the old leader's lease has ended by
/// then.
fn wait_for_another(cluster: &mut Cluster) -> Option<u64> {
    let leads = |node: &Node| node.role() == Role::Leader;
    (0..10_000).find(|_| {
        cluster.pass(1);
        let is_replaced = cluster.nodes[1..].iter().any(leads);
        assert!(!is_replaced || !cluster.nodes[0].is_fresh(cluster.now));
        is_replaced
    })
}

/// Each of its heartbeats renewed the lease at its followers, so none of them could take over.
#[test]
fn a_leader_that_hears_no_quorum_stops_renewing_its_lease() {
    for (count, hears_one) in [(3, false), (5, false), (5, true)] {
        let mut cluster = Cluster::led_by(count, 0);
        cut_inbound_links(&mut cluster, hears_one);
        let without = wait_for_another(&mut cluster).expect("there are no leases");

        let mut cluster = leased_cluster(count);
        cut_inbound_links(&mut cluster, hears_one);
        let waited = wait_for_another(&mut cluster).expect("a quorum hears each other");
        // Its own lease must expire first, and then the last one that the followers granted.
        let longest = without + 2 * LEASE.as_millis() + 3 * TIMEOUT.as_millis();
        assert!(waited <= longest, "{waited} ms instead of {without}");

        let next = (1..count).find(|index| cluster.nodes[*index].role() == Role::Leader);
        let next = next.expect("a new leader");
        cluster.nodes[next].propose(7).expect("it leads");
        cluster.settle();
        assert_eq!(cluster.applied[next].last(), Some(&Entry::Command(7)));
    }
}

#[test]
fn a_silenced_leader_resumes_when_it_hears_a_quorum_again() {
    let mut cluster = leased_cluster(3);
    let ballot = cluster.nodes[0].ballot();
    cluster.down = [member(1), member(2)].into_iter().collect();
    cluster.pass(4 * LEASE.as_millis());
    // It sends only election heartbeats. A proposal would renew the lease.
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    assert!(
        cluster
            .outbox(0)
            .iter()
            .all(|(_, _, frame)| frame[0] == 0x41)
    );
    // After a restart they wait out a lease, so no other member can lead yet.
    for index in 1..3 {
        cluster.restart(index);
        enable_lease(&mut cluster, index);
    }
    cluster.down = quorum::MemberSet::EMPTY;
    cluster.pass(3 * TIMEOUT.as_millis());
    assert_eq!(cluster.nodes[0].ballot(), ballot);
    assert!(cluster.nodes[0].is_fresh(cluster.now));
    assert_eq!(cluster.applied[2], [Entry::Command(7)]);
}
