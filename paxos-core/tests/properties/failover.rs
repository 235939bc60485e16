//! Fast failover on the transport's evidence, and what false evidence must not do.

use clocks::Duration;
use paxos_core::Ballot;
use paxos_core::multi::Role;

use crate::cluster::{Cluster, TIMEOUT, member};

/// A group that member 0 leads. The others have granted it a lease.
fn leased(count: usize) -> (Cluster, Option<Ballot>) {
    let mut cluster = Cluster::new(count).with_leases(Duration::from_millis(500));
    cluster.lead(0);
    cluster.pass(3 * TIMEOUT.as_millis());
    let ballot = cluster.nodes[0].ballot();
    (cluster, ballot)
}

fn report(cluster: &mut Cluster, observers: &[usize], waived: Option<Ballot>) {
    for index in observers {
        cluster.nodes[*index].handle_peer_down(cluster.now, member(0), waived);
    }
    cluster.settle();
}

/// Runs drivers that call `fail_over`. Returns the members other than 0 that have campaigned.
fn pass(cluster: &mut Cluster, millis: u64) -> Vec<usize> {
    let mut candidates = Vec::new();
    for _ in 0..millis {
        let next = cluster.now.saturating_add(Duration::from_millis(1));
        for (index, node) in cluster.nodes.iter_mut().enumerate().skip(1) {
            node.fail_over(next);
            if node.role() != Role::Follower && !candidates.contains(&index) {
                candidates.push(index);
            }
        }
        cluster.pass(1);
    }
    candidates
}

#[test]
fn only_the_first_in_rank_replaces_a_dead_leader() {
    for count in [3, 5] {
        let (mut cluster, waived) = leased(count);
        cluster.down.insert(member(0));
        report(&mut cluster, &Vec::from_iter(1..count), waived);
        assert_eq!(pass(&mut cluster, 7), [1]);
        assert_eq!(cluster.nodes[1].role(), Role::Leader);
        assert_eq!(pass(&mut cluster, 500), [1]);
    }
}

#[test]
fn member_whose_evidence_comes_late_campaigns_itself() {
    let (mut cluster, waived) = leased(3);
    cluster.down.insert(member(0));
    report(&mut cluster, &[1], waived);
    assert_eq!(pass(&mut cluster, 10), []);
    report(&mut cluster, &[2], waived);
    assert_eq!(pass(&mut cluster, 20), [2]);
    assert_eq!(cluster.nodes[2].role(), Role::Leader);
}

#[test]
fn evidence_does_not_shorten_a_lease_that_its_ballot_has_not_waived() {
    let (mut cluster, earlier) = leased(3);
    cluster.nodes[0].resign();
    cluster.settle();
    cluster.lead(0);
    cluster.pass(2 * TIMEOUT.as_millis());
    cluster.down.insert(member(0));
    for waived in [None, earlier] {
        report(&mut cluster, &[1, 2], waived);
        assert_eq!(pass(&mut cluster, 100), []);
        assert!(cluster.nodes[0].is_fresh(cluster.now));
    }
}

/// A proxy resets and refuses the connections of a minority, in one direction or in both.
#[test]
fn evidence_of_a_minority_does_not_depose_the_leader() {
    for cut in [&[(0, 1), (0, 2)][..], &[(1, 0), (2, 0)], &[(0, 1), (1, 0)]] {
        let (mut cluster, waived) = leased(5);
        cluster.cut = Vec::from_iter(cut.iter().map(|(from, to)| (member(*from), member(*to))));
        for _ in 0..50 {
            report(&mut cluster, &[1, 2], waived);
            assert_eq!(pass(&mut cluster, 23), []);
        }
        assert_eq!(cluster.nodes[0].role(), Role::Leader);
    }
}

/// Each follower loses the leader in turn, and hears it again before the other loses it.
#[test]
fn proposal_undoes_the_evidence_of_a_flapping_follower() {
    let (mut cluster, waived) = leased(3);
    for index in [1, 2, 1, 2, 1, 2] {
        cluster.cut = vec![(member(0), member(index)), (member(index), member(0))];
        report(&mut cluster, &[index], waived);
        assert_eq!(pass(&mut cluster, 20), []);
        cluster.cut.clear();
        cluster.nodes[0].propose(7).expect("it leads");
        cluster.settle();
    }
    // Without a proposal in between, the evidence of both adds up.
    cluster.down.insert(member(0));
    report(&mut cluster, &[1], waived);
    assert_eq!(pass(&mut cluster, 20), []);
    report(&mut cluster, &[2], waived);
    assert_ne!(pass(&mut cluster, 20), []);
}

#[test]
fn member_probes_three_times_for_as_long_as_its_rank_says() {
    for (index, sixteenths) in [(1, 1), (2, 3), (4, 7)] {
        let mut cluster = Cluster::led_by(5, 0);
        let (mut now, node) = (cluster.now, &mut cluster.nodes[index]);
        node.handle_peer_down(now, member(3), None);
        assert!(node.poll_timeout().saturating_since(now) >= TIMEOUT);
        for _ in 0..3 {
            // The second report arrives during the probe, and does not count.
            node.handle_peer_down(now, member(0), None);
            node.handle_peer_down(now, member(0), None);
            now = now.saturating_add(Duration::from_micros(6_250 * sixteenths));
            assert_eq!(node.poll_timeout(), now);
            node.handle_timeout(now);
        }
        node.handle_peer_down(now, member(0), None);
        assert!(node.poll_timeout().saturating_since(now) >= TIMEOUT);
    }
}

#[test]
fn campaign_begins_exactly_when_the_probe_ends() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(0));
    report(&mut cluster, &[1, 2], None);
    for (micros, role) in [(6_249, Role::Follower), (6_250, Role::Candidate)] {
        cluster.nodes[1].fail_over(clocks::Instant::from_micros(micros));
        assert_eq!(cluster.nodes[1].role(), role);
    }
}
