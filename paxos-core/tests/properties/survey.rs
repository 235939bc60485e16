//! The queries and the timer of quorum reads, step by step. Member 2 reads.

use clocks::{BufferTooSmall, Duration};
use paxos_core::multi::{ReadState, Survey};

use crate::cluster::{Cluster, Envelope, TIMEOUT, member};

fn queries(survey: &mut Survey, cluster: &Cluster) -> Vec<Envelope> {
    let (mut envelopes, mut buffer) = (Vec::new(), [0; 33]);
    while let Some(frame) = survey.poll_frame(&mut buffer, &cluster.nodes[2]).unwrap() {
        envelopes.push((member(2), frame.to, frame.bytes.to_vec()));
    }
    envelopes
}

/// Lets member 1 answer these queries.
fn answer(survey: &mut Survey, cluster: &mut Cluster, queries: &[Envelope]) {
    cluster.deliver(queries.to_vec());
    for (from, _, bytes) in cluster.outbox(1) {
        survey.handle_frame(cluster.now, from, &bytes, &cluster.nodes[2]);
    }
}

#[test]
fn read_during_a_query_needs_the_answer_to_the_next_one() {
    use ReadState::{Pending, Ready};
    let cluster = &mut Cluster::led_by(3, 0);
    // The number of the second query wraps.
    let survey = &mut Survey::new(0xffff_fffe);
    let early = survey.read(cluster.now, &cluster.nodes[2]);
    let refused = survey.poll_frame(&mut [0; 32], &cluster.nodes[2]).err();
    assert_eq!(refused, Some(BufferTooSmall));
    let first = queries(survey, cluster);
    let late = survey.read(cluster.now, &cluster.nodes[2]);
    let states = |survey: &Survey, cluster: &Cluster| {
        [early, late].map(|mut ticket| survey.read_state(&mut ticket, &cluster.nodes[2]))
    };
    assert_eq!(states(survey, cluster), [Pending, Pending]);

    answer(survey, cluster, &first);
    let second = queries(survey, cluster);
    answer(survey, cluster, &first);
    assert_eq!(states(survey, cluster), [Ready, Pending]);
    answer(survey, cluster, &second);
    assert_eq!(states(survey, cluster), [Ready, Ready]);
}

#[test]
fn query_is_repeated_at_each_timeout_until_it_is_answered() {
    let (cluster, survey) = (&mut Cluster::led_by(3, 0), &mut Survey::new(1));
    let _ticket = survey.read(cluster.now, &cluster.nodes[2]);
    let lost = queries(survey, cluster);
    let deadline = cluster.now.saturating_add(TIMEOUT);
    assert_eq!(survey.poll_timeout(), Some(deadline));
    let early = deadline.saturating_sub(Duration::from_micros(1));
    survey.handle_timeout(early, &mut cluster.nodes[2]);
    assert_eq!(queries(survey, cluster), []);
    survey.handle_timeout(deadline, &mut cluster.nodes[2]);
    assert_eq!(queries(survey, cluster), lost);

    answer(survey, cluster, &lost);
    survey.handle_timeout(deadline.saturating_add(TIMEOUT), &mut cluster.nodes[2]);
    assert_eq!(survey.poll_timeout(), None);
    assert_eq!(queries(survey, cluster), []);
}
