//! How reads share rounds with each other, with heartbeats, and with other members' requests.

use std::assert_matches;

use crate::support::past::{Past, commands};
use crate::support::readers::{read, ready, replies, round};
use crate::support::solo::{Msg, ack, append};

/// Reads start extra rounds. A follower that responds late must still count for check-quorum.
#[test]
fn slow_follower_counts_for_check_quorum_despite_reads() {
    let mut solo = Past::new(1).log(&[1]).establish();
    let term = solo.term();
    let mut sent = std::collections::VecDeque::new();
    for step in 0..800 {
        solo.tick(1);
        let _ = solo.raft.read(solo.now);
        let rounds = solo.drain().sent;
        let rounds = rounds.iter().filter_map(|(_, _, msg)| match msg {
            Msg::Append { round, .. } => Some(*round),
            _ => None,
        });
        sent.push_back(rounds.max());
        // One answers at once until it dies, the other after 150 ms.
        if let (Some(Some(round)), ..200) = (sent.back(), step) {
            solo.say(2, term, ack(2, *round));
        }
        if sent.len() > 150
            && let Some(Some(round)) = sent.pop_front()
        {
            solo.say(3, term, ack(2, round));
        }
        solo.ended();
    }
    assert!(solo.raft.is_leader());
}

/// Requests from many members do not each start a round.
#[test]
fn requests_of_many_members_share_rounds() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4, 5]).log(&[1]).establish();
    let term = solo.term();
    let mut rounds = std::collections::BTreeSet::new();
    for peer in [2, 3, 4, 5] {
        let (nonce, number) = (peer, 0);
        let outcome = solo.say(peer, term, Msg::ReadRequest { nonce, number });
        rounds.extend(outcome.sent.iter().filter_map(|(_, _, msg)| match msg {
            Msg::Append { round, .. } => Some(*round),
            _ => None,
        }));
    }
    assert_eq!(rounds.len(), 2, "{rounds:?}");
}

/// Batched reads can also use the next heartbeat's round.
#[test]
fn heartbeat_round_serves_batched_reads() {
    let mut solo = Past::new(1).log(&[1]).establish();
    for _ in 0..2 {
        let _ = read(&mut solo);
        solo.drain();
    }
    let (nonce, number, term) = (5, 0, solo.term());
    solo.say(3, term, Msg::ReadRequest { nonce, number });
    solo.tick(20);
    let round = round(&solo.drain().sent);
    let sent = solo.say(2, term, ack(2, round)).sent;
    assert_eq!(replies(&sent), [(3, 0, 2)]);
}

/// C-34: a read was released by one answer too few.
#[test]
fn read_needs_answers_from_a_whole_quorum() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4, 5]).log(&[1]).establish();
    let ticket = read(&mut solo);
    let (round, term) = (round(&solo.drain().sent), solo.term());
    solo.say(2, term, ack(2, round));
    solo.say(2, term, ack(2, round));
    assert_eq!(solo.ended(), []);
    solo.say(3, term, ack(2, round));
    assert_eq!(solo.ended(), [ready(ticket, 2)]);
}

/// All batch slots are taken. The last batch proceeds as soon as an outcome is fetched.
#[test]
fn fetched_outcome_unblocks_the_last_batch() {
    let mut solo = Past::new(1).log(&[1]).establish();
    solo.raft.propose(b"x").unwrap();
    solo.store();
    let (term, earlier) = (solo.term(), round(&solo.sends()));
    solo.hear(2, term, &ack(3, earlier));
    let first = read(&mut solo);
    let earlier = round(&solo.sends());
    solo.hear(2, term, &ack(3, earlier));
    let _ = read(&mut solo);
    let second = round(&solo.sends());
    let _ = read(&mut solo);
    assert_eq!(solo.sends(), [], "the first is not delivered yet");
    while solo.raft.poll_committed().is_some() {}
    assert_eq!(solo.raft.poll_read(), Some(ready(first, 3)));
    assert!(round(&solo.sends()) > second);
}

/// The same on a follower, which then asks its leader without waiting for a timer.
#[test]
fn fetched_outcome_lets_a_follower_send_the_next_request() {
    let mut solo = Past::new(2).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 1, 1, &[]));
    // Each reply names an entry that has not arrived, so its batch stays in use.
    loop {
        let _ = read(&mut solo);
        let [Msg::ReadRequest { nonce, number }] = solo.drain().to(1)[..] else {
            break;
        };
        let index = 2;
        solo.say(1, 1, Msg::read_reply(nonce, number, index));
    }
    solo.say(1, 1, append((1, 1), 2, 1, &commands(2, &[1])));
    assert!(solo.raft.poll_read().is_some());
    assert_matches!(solo.drain().to(1)[..], [Msg::ReadRequest { .. }]);
}
