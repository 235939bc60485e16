//! The exact thresholds of the timeouts' backoff. The election timeout is 500 to 1,000 ms.

use clocks::Duration;

use super::*;
use crate::compiled;

fn double(node: &mut Node) {
    let leader = node.leader.take();
    node.note_late(true);
    node.apply_backoff();
    node.leader = leader;
}

#[test]
fn timeouts_double_up_to_sixteen_times_their_length() {
    let node: &mut Node = &mut follower().node;
    assert_eq!(node.silence_cutoff(), at(99_500));
    for factor in [2, 4, 8, 16, 16] {
        double(node);
        assert_eq!(u64::from(node.backoff_factor()), factor);
        assert_eq!(node.silence_cutoff(), at(100_000 - 1_000 * factor));
    }
    node.reset_backoff();
    assert_eq!(node.backoff_factor(), 1);
    assert!(node.election.timeout < Duration::from_secs(1));
}

#[test]
fn late_answer_counts_only_without_a_leader_and_without_fixed_timeouts() {
    let node: &mut Node = &mut follower().node;
    node.note_late(true);
    node.apply_backoff();
    node.config = Config::builder(NodeId::new(1))
        .fixed_timeouts()
        .build()
        .unwrap();
    double(node);
    assert_eq!(node.backoff_factor(), 1);
}

#[test]
fn only_voter_adapts_to_the_round_trip_of_its_learner() {
    // The check-quorum timeout is 2 s at the start.
    for (silence, has_answer, factor) in [
        (500, true, 1),
        (501, true, 2),
        (1_999, true, 2),
        (2_000, true, 4),
        (2_000, false, 2),
    ] {
        let node: &mut Node = &mut leader().node;
        double(node);
        peer(node).heard_at = at(100_000 - silence);
        node.sending.backoff.has_answer = has_answer;
        node.adapt_backoff();
        assert_eq!(node.backoff_factor(), factor, "{silence} ms");
    }
}

#[test]
fn start_times_of_rounds_are_an_eighth_of_the_longer_timeout_apart() {
    let node: &mut Node = &mut leader().node;
    double(node);
    for (now, recorded) in [(at(100_249), NOW), (at(100_250), at(100_250))] {
        node.now = now;
        node.open_heartbeat_round();
        let leader = leading(node);
        assert_eq!(leader.round_starts.start_time(leader.round), Some(recorded));
    }
}

#[test]
fn read_timeout_doubles_while_the_leader_is_heard_and_halves_after_a_quick_reply() {
    if !compiled::READS {
        return;
    }
    let late = edited(&follower(), |node| {
        add_read(node, Stage::Requested);
        node.election.started = at(99_501);
    });
    let excuses: [Edit; 4] = [
        |node| node.election.started = at(99_500),
        |node| node.config.has_fixed_timeouts = true,
        |node| node.reads.batches_mut()[0].stage = Stage::Gathering,
        |node| node.reads.batches_mut()[0].deadline = at(100_001),
    ];
    for excuse in excuses {
        let node: &mut Node = &mut edited(&late, excuse).node;
        node.back_off_reads();
        assert_eq!(node.backoff_factor(), 1);
    }

    let node: &mut Node = &mut late.clone().node;
    for seconds in [2, 4, 8, 16, 16] {
        node.back_off_reads();
        assert_eq!(node.read_timeout(), Duration::from_secs(seconds));
    }
    for (left, factor) in [(11_999, 16), (12_000, 8)] {
        node.decay_read_backoff(at(100_000 + left));
        assert_eq!(node.backoff_factor(), factor);
    }
}

#[test]
fn heartbeat_that_ends_the_backoff_records_the_start_of_its_round() {
    let node: &mut Node = &mut leader().node;
    double(node);
    node.now = at(100_001);
    node.on_heartbeat_timeout();
    assert_eq!(node.backoff_factor(), 1);
    let leader = leading(node);
    assert_eq!(
        leader.round_starts.start_time(leader.round),
        Some(at(100_001))
    );
}
