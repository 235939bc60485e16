//! When exactly a follower campaigns. Its election timeout is 100 to 200 ms, and the heartbeat
//! interval 20 ms.

use quorum::NodeId;
use raft_core::{Role, Standing};

use crate::support::past::{Past, seats};
use crate::support::solo::{Msg, Solo, append};
use crate::wire_golden::handshake;

const LEADER: NodeId = NodeId::new(2);
const WHOLE_TIMEOUT: std::ops::RangeInclusive<u64> = 100_000..=200_000;

/// How many microseconds pass until the node campaigns, if it hears nothing.
fn wait_micros(solo: &Solo) -> u64 {
    let mut alone = solo.clone();
    while alone.raft.role() == Role::Follower {
        alone.wake();
    }
    alone.now.saturating_since(solo.now).as_micros()
}

/// The follower has evidence that its leader of term 2, which has waived its lease, is down.
fn bereft(past: Past) -> Solo {
    let (mut solo, mut waiver) = (past.start(), handshake());
    waiver[1] = 4;
    solo.say(2, 2, append((0, 0), 0, 1, &[]));
    solo.raft.handle_frame(solo.now, LEADER, &waiver).unwrap();
    solo.raft.handle_peer_down(solo.now, LEADER);
    solo.drain();
    solo
}

fn grant(solo: &mut Solo, to: u64) {
    let sent = solo.say(to, solo.term(), Msg::pre_vote((0, 0), 1)).to(to);
    assert_eq!(sent, [Msg::pre_vote_reply(1, true)]);
}

#[test]
fn evidence_leaves_an_eighth_of_a_heartbeat_and_a_quarter_for_each_earlier_candidate() {
    let wait = |past| wait_micros(&bereft(past));
    for (id, micros) in [(1, 2_500), (3, 7_500), (4, 12_500)] {
        assert_eq!(wait(Past::new(id).voters(&[1, 2, 3, 4])), micros);
    }
    assert_eq!(wait(Past::new(1).priority(2)), 102_500);

    let with_first = |standing| seats(&[(1, standing), (2, Standing::Voter), (3, Standing::Voter)]);
    assert_eq!(
        wait(Past::new(3).members(with_first(Standing::Learner))),
        2_500
    );
    #[cfg(feature = "witnesses")]
    assert_eq!(
        wait(Past::new(3).members(with_first(Standing::Witness))),
        2_500
    );
    let learner = bereft(Past::new(1).members(with_first(Standing::Learner)));
    let wait = learner
        .raft
        .poll_timeout()
        .map(|at| at.saturating_since(learner.now));
    assert!(
        wait.is_none_or(|wait| wait.as_millis() > 200),
        "a learner sets no timer"
    );
}

#[test]
fn follower_yields_once_and_only_to_an_earlier_candidate() {
    let mut solo = bereft(Past::new(3).voters(&[1, 2, 3, 4]));
    grant(&mut solo, 4);
    assert_eq!(wait_micros(&solo), 7_500);
    grant(&mut solo, 1);
    assert!(WHOLE_TIMEOUT.contains(&wait_micros(&solo)));
    solo.tick(200);
    solo.drain();
    grant(&mut solo, 1);
    assert_eq!(solo.raft.role(), Role::PreCandidate);
}

#[test]
fn follower_does_not_yield_in_a_later_term() {
    let mut solo = bereft(Past::new(3));
    solo.say(1, 3, Msg::VoteReply(false));
    grant(&mut solo, 1);
    assert_eq!(wait_micros(&solo), 7_500);
}

#[test]
fn leader_that_is_heard_again_restores_the_whole_timeout() {
    let mut solo = bereft(Past::new(3));
    solo.say(2, 2, append((0, 0), 0, 2, &[]));
    assert!(WHOLE_TIMEOUT.contains(&wait_micros(&solo)));
}

#[test]
fn evidence_repeats_only_a_pre_vote_that_evidence_has_started() {
    for is_hurried in [true, false] {
        let mut solo = bereft(Past::new(3));
        if !is_hurried {
            solo.say(2, 2, append((0, 0), 0, 2, &[]));
        }
        solo.tick(200);
        assert_eq!(solo.drain().sent.len(), 2);
        solo.raft.handle_peer_down(solo.now, LEADER);
        assert_eq!(solo.drain().sent.is_empty(), !is_hurried);
    }
}

#[test]
fn granting_a_vote_restarts_the_whole_timeout() {
    let mut solo = Past::new(3).term(2).start();
    solo.pass(1_000);
    assert_eq!(wait_micros(&solo), 0);
    let sent = solo.say(1, 2, Msg::Vote { last: (0, 0) }).to(1);
    assert_eq!(sent, [Msg::VoteReply(true)]);
    assert!(WHOLE_TIMEOUT.contains(&wait_micros(&solo)));
}
