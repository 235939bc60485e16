//! The rules of pending replies. Each test fails if its rule is removed.
//!
//! Covered elsewhere: only the two newest non-members get replies (`laws`, `bounded_work`), and the
//! candidate's configuration decides which votes count (`histories_membership`, D-54).

use clocks::Duration;
use quorum::NodeId;
use raft_core::{Change, Ready, Transmit};

use crate::support::World;
use crate::support::past::{Past, commands, identity};
use crate::support::solo::{Msg, ack, append, chunk, reject};

#[test]
fn progress_and_refusal_travel_in_one_message() {
    let mut solo = Past::new(2).log(&[1]).start();
    solo.hear(1, 1, &append((1, 1), 0, 1, &commands(2, &[1])));
    solo.hear(1, 1, &append((7, 1), 0, 2, &[]));
    assert!(solo.store());
    assert_eq!(solo.sends(), [(1, 1, reject(2, 2, 7, (2, 1)))]);
    solo.hear(1, 1, &append((7, 1), 0, 3, &[]));
    solo.hear(1, 1, &append((2, 1), 0, 4, &commands(3, &[1])));
    assert!(solo.store());
    assert_eq!(solo.sends(), [(1, 1, reject(3, 4, 7, (2, 1)))]);
}

#[test]
fn refusal_is_not_lost_while_the_term_is_being_stored() {
    let mut solo = Past::new(2).log(&[1]).start();
    solo.hear(1, 3, &append((7, 2), 0, 1, &[]));
    assert_eq!(solo.sends(), []);
    solo.hear(1, 3, &append((1, 1), 0, 2, &[]));
    assert_eq!(solo.drain().sent, [(1, 3, reject(1, 2, 7, (1, 1)))]);
}

#[test]
fn leader_that_is_a_non_member_is_answered() {
    let mut solo = Past::new(2).term(1).start();
    let outcome = solo.say(9, 1, append((0, 0), 0, 1, &commands(1, &[1])));
    assert_eq!(outcome.sent, [(9, 1, ack(1, 1))]);
    assert_eq!(solo.raft.leader(), Some(NodeId::new(9)));
}

#[test]
fn pending_acknowledgement_is_reset_with_the_term() {
    let mut solo = Past::new(2).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 0, 9, &commands(2, &[1, 1])));
    // Only what the new leader's append covers is verified.
    let outcome = solo.say(3, 2, append((1, 1), 0, 1, &[]));
    assert_eq!(outcome.sent, [(3, 2, ack(1, 1))]);
    // A rejection pending for the old leader is not sent to the new one.
    let mut solo = Past::new(2).log(&[1]).start();
    solo.hear(1, 1, &append((7, 1), 0, 1, &[]));
    assert_eq!(
        solo.say(3, 2, append((1, 1), 0, 1, &[])).sent,
        [(3, 2, ack(1, 1))]
    );
}

#[test]
fn round_does_not_wait_for_the_disk_and_entries_do() {
    let mut solo = Past::new(2).log(&[1]).start();
    solo.hear(1, 1, &append((1, 1), 0, 5, &commands(2, &[1])));
    assert_eq!(solo.sends(), [(1, 1, ack(1, 5))]);
    let write = solo.take_write().unwrap();
    solo.hear(1, 1, &append((2, 1), 0, 6, &[]));
    assert_eq!(solo.sends(), [(1, 1, ack(1, 6))]);
    solo.finish_write(write);
    assert_eq!(solo.sends(), [(1, 1, ack(2, 6))]);
}

#[test]
fn grant_follows_from_the_durable_vote_at_the_time_of_sending() {
    let mut solo = Past::new(2).term(3).start();
    solo.hear(1, 4, &Msg::Vote { last: (0, 0) });
    assert!(solo.store());
    // Before the reply is sent, a later candidate gets the next term's vote.
    solo.hear(3, 5, &Msg::Vote { last: (0, 0) });
    assert_eq!(solo.sends(), [], "the new term is not stored");
    assert!(solo.store());
    let mut sent = solo.sends();
    sent.sort_by_key(|(to, _, _)| *to);
    let expected = [(1, 5, Msg::VoteReply(false)), (3, 5, Msg::VoteReply(true))];
    assert_eq!(sent, expected);
}

#[test]
fn vote_of_a_durable_term_is_answered_when_the_vote_is_durable_too() {
    let mut solo = Past::new(2).term(4).start();
    solo.hear(1, 4, &Msg::Vote { last: (0, 0) });
    assert_eq!(solo.sends(), [], "neither a grant nor a refusal");
    assert!(solo.store());
    assert_eq!(solo.sends(), [(1, 4, Msg::VoteReply(true))]);
}

#[test]
fn pre_vote_reply_names_the_attempt_and_the_latest_one() {
    let mut solo = Past::new(2).log(&[2]).start();
    let ask = |last, attempt| Msg::PreVote { last, attempt };
    solo.hear(1, 2, &ask((1, 1), 7));
    solo.hear(1, 2, &ask((1, 2), 8));
    solo.hear(3, 2, &ask((1, 1), 3));
    let mut sent = solo.sends();
    sent.sort_by_key(|(to, _, _)| *to);
    let reply = |attempt, granted| Msg::PreVoteReply { attempt, granted };
    assert_eq!(sent, [(1, 2, reply(8, true)), (3, 2, reply(3, false))]);
}

#[test]
fn vote_and_pre_vote_answers_do_not_replace_each_other() {
    let mut solo = Past::new(2).term(4).start();
    let (last, attempt, granted) = ((0, 0), 2, true);
    solo.hear(1, 4, &Msg::Vote { last });
    solo.hear(1, 4, &Msg::PreVote { last, attempt });
    let mut sent = solo.drain().sent;
    sent.sort_by_key(|(_, _, msg)| matches!(msg, Msg::VoteReply(_)));
    let reply = Msg::PreVoteReply { attempt, granted };
    assert_eq!(sent, [(1, 4, reply), (1, 4, Msg::VoteReply(true))]);
}

#[test]
fn every_stale_sender_is_told_the_term() {
    let mut solo = Past::new(2).voters(&[1, 2, 3, 4, 5]).term(9).start();
    for peer in [1, 3, 4, 5] {
        solo.hear(peer, 4, &append((0, 0), 0, 1, &[]));
        solo.hear(peer, 4, &Msg::Vote { last: (0, 0) });
        solo.hear(peer, 4, &chunk((9, 4), b"x", 1));
    }
    let taught = [1, 3, 4, 5].map(|peer| (peer, 9, Msg::VoteReply(false)));
    assert_eq!(solo.sends(), taught, "once each");
}

#[test]
fn lost_acknowledgement_is_repeated_when_the_append_is() {
    let mut solo = Past::new(2).log(&[1]).start();
    let request = append((1, 1), 0, 1, &commands(2, &[1]));
    solo.say(1, 1, request.clone());
    for _ in 0..3 {
        assert_eq!(solo.say(1, 1, request.clone()).sent, [(1, 1, ack(2, 1))]);
    }
}

#[test]
fn busy_member_blocks_no_other_and_loses_nothing() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4, 5]).establish();
    solo.raft.propose(b"x").unwrap();
    assert!(solo.store());
    let busy = [NodeId::new(2), NodeId::new(4)];
    let mut sent = Vec::new();
    while let Some(Transmit { to, .. }) = solo.raft.poll_transmit(solo.now, Ready::Except(&busy)) {
        sent.push(to.value());
    }
    assert_eq!(sent, [3, 5]);
    solo.raft.propose(b"y").unwrap();
    let only = [NodeId::new(4)];
    let transmit = solo
        .raft
        .poll_transmit(solo.now, Ready::Only(&only))
        .unwrap();
    let Msg::Append { entries, .. } = Msg::of(&transmit.message) else {
        panic!("an append");
    };
    assert_eq!(
        (transmit.to.value(), entries.len()),
        (4, 2),
        "a batch by itself"
    );
    let rest: Vec<u64> = solo.sends().iter().map(|(to, _, _)| *to).collect();
    assert_eq!(rest.len(), 3, "{rest:?}");
    // The same for votes and answers.
    let mut solo = Past::new(1).start();
    solo.raft.campaign(solo.now).unwrap();
    solo.hear(2, 0, &Msg::pre_vote((0, 0), 1));
    let all_busy = [2, 3].map(NodeId::new);
    assert!(
        solo.raft
            .poll_transmit(solo.now, Ready::Except(&all_busy))
            .is_none()
    );
    assert_eq!(solo.sends().len(), 3);
}

#[test]
fn sends_start_with_another_member_each_time() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4, 5]).establish();
    let mut first = Vec::new();
    for number in 0..8_u8 {
        solo.raft.propose(&[number]).unwrap();
        let transmit = solo.raft.poll_transmit(solo.now, Ready::All).unwrap();
        first.push(transmit.to.value());
    }
    first.sort();
    assert_eq!(first, [2, 2, 3, 3, 4, 4, 5, 5]);
}

/// Runs an election, replication, a membership change and a snapshot, dropping frame number `lost`.
/// Returns the number of frames.
fn history_without_frame(lost: usize) -> usize {
    let past = |id| Past::new(id).voters(&[1, 2, 3]);
    let mut world = World::of(&[past(1), past(2), past(3), past(4).members(vec![])]);
    let mut frames = 0;
    let mut act = 0;
    for millis in 0..700_u64 {
        world.now = world.now.saturating_add(Duration::from_millis(1));
        let now = world.now;
        for id in world.ids() {
            world.raft(id).handle_timeout(now).unwrap();
        }
        match (millis, world.leader()) {
            (300, Some(leader)) => {
                for number in 0..12_u8 {
                    world.raft(leader).propose(&[number; 900]).unwrap();
                }
                act += 1;
            }
            (330, Some(leader)) => world.compact_if_possible(leader),
            (340, Some(leader)) => {
                let change = [Change::AddVoter(identity(4))];
                world.raft(leader).force_change(&change).unwrap();
                act += 1;
            }
            _ => {}
        }
        for _ in 0..10_000 {
            for id in world.ids() {
                world.drain(id);
            }
            let Some(frame) = world.wire.pop_front() else {
                break;
            };
            frames += 1;
            if frames - 1 != lost {
                world.deliver(&frame);
            }
        }
    }
    assert_eq!(act, 2, "a leader in time, without frame {lost}");
    let expected = world.host(1).applied.clone();
    assert_eq!(expected.len(), 12, "without frame {lost}");
    for id in 2..=4 {
        assert_eq!(world.host(id).applied, expected, "without frame {lost}");
    }
    let leader = world.leader().unwrap();
    assert!(!world.raft(leader).is_joint(), "without frame {lost}");
    frames
}

/// Every message is retried by some timer or response, so the result is the same whichever frame is
/// lost.
#[slow]
#[test]
fn any_single_frame_may_be_lost() {
    let frames = history_without_frame(usize::MAX);
    assert!(frames > 60, "{frames}");
    for lost in 0..frames {
        history_without_frame(lost);
    }
}
