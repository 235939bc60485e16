//! The window of a broadcast, and sessions against a naive model.

use std::iter::from_fn;

use proof_kit::Random;
use proof_kit::random::Stream;
use replication_core::causal::*;

use crate::support::{TIMEOUT, at, member};

type Chat = Broadcast<char, 3, 2>;

fn work(chat: &mut Chat) -> Vec<Transmit<char, 3>> {
    while chat.poll_deliver().is_some() {}
    chat.handle_persisted(at(0), &chat.delivered().clone());
    from_fn(|| chat.poll_transmit()).collect()
}

#[test]
fn a_slow_member_pushes_the_sender_back_until_it_answers_or_is_excluded() {
    let mut chat = Chat::new(member(0), TIMEOUT).unwrap();
    assert_eq!(
        ['a', 'b', 'c'].map(|it| chat.broadcast(it)),
        [Ok(1), Ok(2), Err(Full('c'))]
    );
    assert_eq!(chat.poll_transmit(), None, "nothing is stored yet");
    assert_eq!(work(&mut chat).len(), 4);
    let ack = |count| Message::Ack(Dense::from_counters([count, 0, 0]));
    chat.handle_message(member(1), &ack(2)).unwrap();
    assert_eq!(chat.broadcast('c'), Err(Full('c')));
    assert_eq!(chat.lagging().iter().collect::<Vec<_>>(), [member(2)]);
    chat.handle_message(member(2), &ack(1)).unwrap();
    assert_eq!(
        ['c', 'd'].map(|it| chat.broadcast(it)),
        [Ok(3), Err(Full('d'))]
    );
    chat.exclude(member(2));
    assert_eq!(chat.broadcast('d'), Ok(4));
}

#[test]
fn messages_that_no_correct_member_sends_are_refused() {
    let mut chat = Chat::new(member(0), TIMEOUT).unwrap();
    let data = |counters| {
        let (origin, stamp) = (member(1), Dense::from_counters(counters));
        Message::Data(Stamped {
            origin,
            stamp,
            payload: 'a',
        })
    };
    assert_eq!(
        chat.handle_message(member(3), &data([0, 1, 0])),
        Err(Refused::Stranger)
    );
    assert_eq!(
        chat.handle_message(member(1), &data([0, 3, 0])),
        Err(Refused::Beyond)
    );
    assert_eq!(
        chat.handle_message(member(1), &data([1, 1, 0])),
        Err(Refused::Forgotten)
    );
    assert_eq!(Ok(chat), Chat::new(member(0), TIMEOUT));
    assert_eq!(Chat::new(member(3), TIMEOUT), Err(Refused::Stranger));
}

const FOUR: [Guarantees; 4] = [
    Guarantees::READ_YOUR_WRITES,
    Guarantees::MONOTONIC_READS,
    Guarantees::WRITES_FOLLOW_READS,
    Guarantees::MONOTONIC_WRITES,
];

/// A client moves at random among three servers that hold sets of writes. Returns which guarantees
/// were violated.
fn wander(guarantees: Guarantees, seed: u64) -> [bool; 4] {
    let mut chance = Random::new(seed, Stream::Workload);
    // A write is a bit: 20 for each server.
    let mut servers = [0_u64; 3];
    let vector = |set: u64| {
        Dense::from_counters(
            [0, 1, 2].map(|it| u64::from((set >> (20 * it) & 0xf_ffff).count_ones())),
        )
    };
    let (mut session, mut read, mut written) = (Session::<3>::new(guarantees), 0, 0);
    let mut broken = [false; 4];
    for _ in 0..20 {
        let (at, choice) = (chance.index(3), chance.below(4));
        let (here, delivered) = (servers[at], vector(servers[at]));
        let number = delivered.counters()[at] + 1;
        let next = 1 << (20 * at as u64 + number - 1);
        let (lacks_read, lacks_written) = (read & !here != 0, written & !here != 0);
        let breaks = match choice {
            0 => [lacks_written, lacks_read, false, false],
            _ => [false, false, lacks_read, lacks_written],
        };
        let must_wait = (0..4).any(|it| breaks[it] && guarantees.contains(FOUR[it]));
        match choice {
            0 => assert_eq!(session.can_read(&delivered), !must_wait, "seed {seed}"),
            1 => assert_eq!(session.can_write(&delivered), !must_wait, "seed {seed}"),
            2 => servers[at] |= next,
            _ => servers[at] |= servers[chance.index(3)],
        }
        if choice > 1 || must_wait {
            continue;
        }
        (0..4).for_each(|it| broken[it] |= breaks[it]);
        if choice == 0 {
            read |= here;
            session.handle_read(&delivered);
        } else {
            (servers[at], written) = (here | next, written | next);
            session.handle_written(member(at), number);
        }
    }
    broken
}

#[test]
fn a_session_keeps_exactly_the_guarantees_that_it_asks_for() {
    for choice in 0..16 {
        let is_chosen = [0, 1, 2, 3].map(|it| choice >> it & 1 == 1);
        let chosen = (0..4).filter(|it| is_chosen[*it]);
        let guarantees = chosen.fold(Guarantees::NONE, |all, it| all | FOUR[it]);
        let runs: Vec<_> = (0..100).map(|seed| wander(guarantees, seed)).collect();
        let is_kept = [0, 1, 2, 3].map(|it| runs.iter().all(|broken| !broken[it]));
        assert_eq!(is_kept, is_chosen);
        assert_eq!(guarantees == Guarantees::ALL, choice == 15);
    }
}

#[test]
fn a_repeated_answer_does_not_repeat_the_messages_that_it_lacks() {
    let mut chat = Chat::new(member(0), TIMEOUT).unwrap();
    chat.broadcast('a').unwrap();
    work(&mut chat);
    chat.handle_timeout(at(100));
    work(&mut chat);
    let resent = [(); 2].map(|()| {
        chat.handle_message(member(1), &Message::Answer(Dense::new()))
            .unwrap();
        work(&mut chat).len()
    });
    assert_eq!(resent, [1, 0]);
}
