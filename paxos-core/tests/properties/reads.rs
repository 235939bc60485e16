//! Quorum reads and lease reads.

use clocks::{Duration, Instant};
use paxos_core::multi::{Entry, ReadState, Role, Survey};

use crate::cluster::{Cluster, Node, TIMEOUT, member};

const LEASE: Duration = Duration::from_millis(500);
const DRIFT_PPM: u32 = 10_000;

/// Sends one query from `index` to the others, and delivers their replies.
pub(crate) fn ask(cluster: &mut Cluster, survey: &mut Survey, index: usize) {
    let mut buffer = [0; Survey::FRAME_BYTES_MIN];
    let mut envelopes = Vec::new();
    while let Some(frame) = survey
        .poll_frame(&mut buffer, &cluster.nodes[index])
        .expect("room")
    {
        envelopes.push((member(index), frame.to, frame.bytes.to_vec()));
    }
    cluster.deliver(envelopes);
    for other in 0..cluster.nodes.len() {
        if other == index || cluster.down.contains(member(other)) {
            continue;
        }
        for (from, to, bytes) in cluster.outbox(other) {
            if to == member(index) {
                survey.handle_frame(cluster.now, from, &bytes, &cluster.nodes[index]);
            }
            cluster.deliver(vec![(from, to, bytes)]);
        }
    }
}

#[test]
fn a_survey_waits_for_what_was_acknowledged_elsewhere() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(2));
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.settle();
    assert_eq!(cluster.applied[0], [Entry::Command(7)]);
    // The third member missed the write, and learns of it from the first reply.
    cluster.down = quorum::MemberSet::single(member(0));
    let mut survey = Survey::new(1);
    let mut read = survey.read(cluster.now, &cluster.nodes[2]);
    assert_eq!(
        survey.read_state(&mut read, &cluster.nodes[2]),
        ReadState::Pending
    );
    ask(&mut cluster, &mut survey, 2);
    assert_eq!(
        survey.read_state(&mut read, &cluster.nodes[2]),
        ReadState::Pending
    );
    cluster.down = quorum::MemberSet::EMPTY;
    cluster.pass(TIMEOUT.as_millis() * 2);
    assert_eq!(cluster.applied[2], [Entry::Command(7)]);
    assert_eq!(
        survey.read_state(&mut read, &cluster.nodes[2]),
        ReadState::Ready
    );
}

#[test]
fn a_survey_completes_despite_an_abandoned_proposal() {
    let mut cluster = Cluster::led_by(3, 0);
    // Only the third member accepts this, and the next leader does not hear of it.
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    let envelopes = cluster.outbox(0);
    let third = envelopes.into_iter().filter(|(_, to, _)| *to == member(2));
    cluster.deliver(third.collect());
    cluster.persist(2);
    cluster.down = [member(0), member(2)].into_iter().collect();
    cluster.restart(1);
    cluster.down = quorum::MemberSet::single(member(0));
    // The second member becomes leader without the third's promise. The first has restarted without
    // the slot.
    cluster.journals[0].truncate(1);
    cluster.restart(0);
    cluster.down = quorum::MemberSet::single(member(2));
    cluster.lead(1);
    cluster.down = quorum::MemberSet::single(member(0));
    let mut survey = Survey::new(1);
    let mut read = survey.read(cluster.now, &cluster.nodes[1]);
    ask(&mut cluster, &mut survey, 1);
    assert_eq!(
        survey.read_state(&mut read, &cluster.nodes[1]),
        ReadState::Pending
    );
    // There are no new proposals.
    for _ in 0..5 {
        cluster.pass(TIMEOUT.as_millis());
        survey.handle_timeout(cluster.now, &mut cluster.nodes[1]);
        ask(&mut cluster, &mut survey, 1);
    }
    assert_eq!(
        survey.read_state(&mut read, &cluster.nodes[1]),
        ReadState::Ready
    );
}

/// When the lease of a leader ends: the first time after `now` at which it is not fresh.
fn end(node: &Node, now: Instant) -> Option<Instant> {
    let mut times = (now.as_micros()..).map(Instant::from_micros);
    let end = times.find(|time| !node.is_fresh(*time));
    end.filter(|end| *end > now)
}

fn leased_cluster(count: usize) -> Cluster {
    let mut cluster = Cluster::new(count);
    let now = cluster.now;
    let enable_lease = |node: Node| node.with_lease(now, LEASE, DRIFT_PPM);
    cluster.nodes = std::mem::take(&mut cluster.nodes)
        .into_iter()
        .map(enable_lease)
        .collect();
    cluster.lead(0);
    cluster
}

#[test]
fn no_other_member_leads_during_a_lease() {
    let mut cluster = leased_cluster(3);
    let until = end(&cluster.nodes[0], cluster.now).expect("it leads, and all is applied");
    assert!(cluster.nodes[0].is_fresh(cluster.now) && !cluster.nodes[0].is_fresh(until));
    let shortest = cluster.now.saturating_add(LEASE);
    assert!(until < shortest, "its clock may be slow");
    assert!(until > cluster.now.saturating_add(Duration::from_millis(480)));
    cluster.down.insert(member(0));
    while cluster.nodes[1..]
        .iter()
        .all(|node| node.role() != Role::Leader)
    {
        assert!(!cluster.nodes[1].campaign(cluster.now) || until <= cluster.now);
        cluster.pass(1);
    }
    assert!(until <= cluster.now, "two members could answer reads");
}

#[test]
fn a_lease_is_renewed_as_long_as_a_quorum_answers() {
    let mut cluster = leased_cluster(3);
    for _ in 0..50 {
        cluster.pass(TIMEOUT.as_millis());
        assert!(cluster.nodes[0].is_fresh(cluster.now));
    }
    cluster.down = [member(1), member(2)].into_iter().collect();
    cluster.pass(LEASE.as_millis());
    assert!(!cluster.nodes[0].is_fresh(cluster.now));
}

#[test]
fn a_restarted_member_honours_the_lease_that_it_may_have_granted() {
    let mut cluster = leased_cluster(3);
    let until = end(&cluster.nodes[0], cluster.now).expect("it leads");
    for index in 1..3 {
        cluster.restart(index);
        let node = cluster.nodes[index].clone();
        cluster.nodes[index] = node.with_lease(cluster.now, LEASE, DRIFT_PPM);
    }
    cluster.down.insert(member(0));
    assert!(!cluster.nodes[1].campaign(cluster.now));
    while cluster.nodes[1..]
        .iter()
        .all(|node| node.role() != Role::Leader)
    {
        cluster.pass(1);
    }
    assert!(until <= cluster.now);
}

#[test]
fn unbounded_clock_drift_allows_a_stale_lease_read() {
    // This is why the drift must be bounded: the lease expires for the others while the leader's
    // clock stands still.
    let mut cluster = leased_cluster(3);
    let until = end(&cluster.nodes[0], cluster.now).expect("it leads");
    let (now, leader) = (cluster.now, cluster.nodes[0].clone());
    cluster.down.insert(member(0));
    cluster.pass(2_000);
    let next = (1..3).find(|index| cluster.nodes[*index].role() == Role::Leader);
    let next = next.expect("the old lease has ended for the others");
    cluster.nodes[next].propose(7).expect("it leads");
    cluster.settle();
    assert_eq!(cluster.applied[next].last(), Some(&Entry::Command(7)));
    assert_eq!(end(&leader, now), Some(until));
    assert!(
        now < until,
        "by its own clock it would serve a read that misses the 7"
    );
}

#[test]
fn a_restarted_leader_has_no_lease_to_wait_out() {
    let mut cluster = leased_cluster(1);
    cluster.restart(0);
    let node = cluster.nodes[0].clone();
    cluster.nodes[0] = node.with_lease(cluster.now, LEASE, DRIFT_PPM);
    cluster.lead(0);
}

/// It used the end of the local log from when the query was made, not from when the read arrived.
#[test]
fn a_read_that_joins_a_query_waits_for_newer_local_votes() {
    let mut cluster = Cluster::led_by(3, 0);
    let mut survey = Survey::new(1);
    let _ = survey.read(cluster.now, &cluster.nodes[2]);
    // The query has not been sent. The leader and this member accept a command, and only the leader
    // knows that it is chosen.
    cluster.down.insert(member(1));
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    cluster.persist(2);
    let envelopes = cluster.outbox(2);
    cluster.deliver(envelopes);
    cluster.apply(0);
    assert_eq!(cluster.applied[0], [Entry::Command(7)]);
    let mut read = survey.read(cluster.now, &cluster.nodes[2]);
    // The member that replies has missed the command.
    cluster.down = quorum::MemberSet::single(member(0));
    ask(&mut cluster, &mut survey, 2);
    let state = survey.read_state(&mut read, &cluster.nodes[2]);
    assert_eq!(state, ReadState::Pending);
}
