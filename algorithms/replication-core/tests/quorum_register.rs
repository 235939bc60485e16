//! Step-by-step tests of the ABD and sloppy registers.

use std::iter::from_fn;

use quorum::systems::{Sizes, Threshold};
use replication_core::MemberSet;
use replication_core::quorum_register::sloppy::{self, Quorums, StandIn};
use replication_core::quorum_register::*;

use crate::support::{TIMEOUT, at, member};

const ME: Writer = Writer(7);
const SIZES: Sizes = Sizes { read: 2, write: 2 };

fn version(counter: u64, value: char) -> Version<char> {
    let tag = Tag {
        counter,
        writer: ME,
    };
    Version { tag, value }
}

fn held(number: u64, version: Option<Version<char>>) -> Message<char> {
    let round = Round { writer: ME, number };
    Message::Held {
        round,
        version,
        is_stored: true,
    }
}

fn sent(poll: impl FnMut() -> Option<Transmit<char>>) -> Vec<(usize, Message<char>)> {
    from_fn(poll)
        .map(|it| (it.to.index(), it.message))
        .collect()
}

fn strict() -> Client<char, Threshold, Threshold> {
    Client::new(ME, SIZES.among(MemberSet::first(3)).unwrap(), TIMEOUT)
}

/// Three owners and two stand-ins.
fn sloppy() -> sloppy::Client<char> {
    let quorums = Quorums::new(MemberSet::first(3), MemberSet::first(5), SIZES);
    sloppy::Client::new(ME, quorums.unwrap(), TIMEOUT)
}

#[test]
fn a_read_takes_one_round_if_a_write_quorum_has_stored_the_value() {
    let (mut client, new) = (strict(), Some(version(2, 'b')));
    client.read(at(0), at(999)).unwrap();
    (0..2).for_each(|from| client.handle_message(at(0), member(from), &held(1, new)));
    assert_eq!(client.poll_outcome(), Some(Outcome::Read(Some('b'))));

    client.read(at(0), at(999)).unwrap();
    client.handle_message(at(0), member(0), &held(2, new));
    client.handle_message(at(0), member(1), &held(2, Some(version(1, 'a'))));
    assert_eq!(client.poll_outcome(), None);
    let store = Message::Store(version(2, 'b'));
    assert_eq!(sent(|| client.poll_transmit()), [(1, store), (2, store)]);
}

#[test]
fn a_write_that_timed_out_keeps_its_tag_to_itself() {
    let mut client = strict();
    for (number, value) in [(1, 'a'), (2, 'b')] {
        client.write(at(0), value, at(10)).unwrap();
        assert_eq!(client.write(at(0), 'x', at(10)), Err(Busy('x')));
        (0..2).for_each(|from| client.handle_message(at(0), member(from), &held(number, None)));
        assert_eq!(
            client.poll_transmit().unwrap().message,
            Message::Store(version(number, value))
        );
        client.handle_timeout(at(10));
        assert_eq!(client.poll_outcome(), Some(Outcome::TimedOut));
    }
}

#[test]
fn the_last_counter_is_never_passed() {
    let (mut client, last) = (strict(), Some(version(u64::MAX, 'a')));
    client.write(at(0), 'b', at(10)).unwrap();
    (0..2).for_each(|from| client.handle_message(at(0), member(from), &held(1, last)));
    assert_eq!(sent(|| client.poll_transmit()), []);
    assert_eq!(client.poll_outcome(), Some(Outcome::Exhausted));
}

#[test]
fn a_sloppy_read_answers_first_and_then_repairs_the_stale_owners() {
    let (mut client, new) = (sloppy(), version(2, 'b'));
    client.read(at(0), at(999)).unwrap();
    assert_eq!(sent(|| client.poll_transmit()).len(), 3);
    client.handle_message(member(0), &held(1, None));
    client.handle_message(member(1), &held(1, Some(new)));
    assert_eq!(client.poll_outcome(), Some(Outcome::Read(Some('b'))));
    assert_eq!(sent(|| client.poll_transmit()), [(0, Message::Store(new))]);
    client.handle_message(member(0), &Message::Stored(new.tag));
    client.handle_message(member(2), &held(1, Some(new)));
    assert_eq!(client.poll_timeout(), None);
}

#[test]
fn a_suspected_owner_gets_a_stand_in_at_once_and_the_two_count_as_one() {
    let (mut client, new) = (sloppy(), version(50, 'a'));
    let first = MemberSet::single(member(0));
    client.handle_suspected(first);
    client.write(at(0), 'a', 50, at(999)).unwrap();
    assert_eq!(
        sent(|| client.poll_transmit())[3..],
        [(3, Message::Hint(new, member(0)))]
    );
    client.handle_message(member(3), &Message::Hinted(new.tag, first));
    client.handle_message(member(0), &Message::Stored(new.tag));
    assert_eq!(client.poll_outcome(), None);
    client.handle_message(member(1), &Message::Stored(new.tag));
    assert_eq!(client.poll_outcome(), Some(Outcome::Written));
}

#[test]
fn stand_ins_that_hold_for_the_same_owner_are_given_further_hints() {
    let (mut client, new) = (sloppy(), version(50, 'a'));
    client.write(at(0), 'a', 50, at(999)).unwrap();
    let hinted = |owners| Message::Hinted(new.tag, MemberSet::first(owners));
    (3..5).for_each(|from| client.handle_message(member(from), &hinted(1)));
    client.handle_timeout(at(100));
    let hints = [1, 2].map(|owner| (3, Message::Hint(new, member(owner))));
    assert_eq!(sent(|| client.poll_transmit())[2..], hints);
    client.handle_message(member(3), &hinted(3));
    assert_eq!(client.poll_outcome(), Some(Outcome::Written));
}

#[test]
fn a_stand_in_hands_off_until_the_owner_has_the_latest_value() {
    let (mut stand_in, new) = (StandIn::<char, 5>::restore(None, TIMEOUT), version(2, 'b'));
    stand_in.handle_message(member(4), &Message::Hint(new, member(1)));
    assert_eq!(sent(|| stand_in.poll_transmit()), []);
    let hint = stand_in.poll_persist().unwrap();
    stand_in.handle_persisted(hint.version.tag, hint.owners);
    assert_eq!(
        sent(|| stand_in.poll_transmit()),
        [(4, Message::Hinted(new.tag, hint.owners))]
    );
    for (millis, confirmed) in [(0, 1), (100, 2)] {
        stand_in.handle_timeout(at(millis));
        assert_eq!(
            sent(|| stand_in.poll_transmit()),
            [(1, Message::Store(new))]
        );
        stand_in.handle_message(member(1), &Message::Stored(version(confirmed, '?').tag));
    }
    assert_eq!(
        (stand_in.owners(), stand_in.poll_timeout()),
        (MemberSet::EMPTY, None)
    );
}

/// Replicas have no timers, so this is all that an idle group sends. An owner that only hears adds
/// a `Stored` for each `Store`.
#[test]
fn a_silent_owner_costs_one_value_for_each_interval_however_many_writes_it_has_missed() {
    for writes in [1, 100] {
        let mut stand_in = StandIn::<char, 5>::restore(None, TIMEOUT);
        for counter in 1..=writes {
            stand_in.handle_message(member(4), &Message::Hint(version(counter, 'a'), member(1)));
            let hint = stand_in.poll_persist().unwrap();
            stand_in.handle_persisted(hint.version.tag, hint.owners);
            assert_eq!(sent(|| stand_in.poll_transmit()).len(), 1);
        }
        let (mut owner, latest) = (Replica::<char, 5>::new(), version(writes, 'a'));
        let (mut offers, mut replies) = (Vec::new(), Vec::new());
        for millis in (0..500).step_by(10) {
            stand_in.handle_timeout(at(millis));
            for offer in sent(|| stand_in.poll_transmit()) {
                owner.handle_message(member(3), &offer.1);
                owner.handle_persisted(latest.tag);
                offers.push(offer);
            }
            replies.extend(sent(|| owner.poll_transmit()));
        }
        assert_eq!(offers, [(1, Message::Store(latest)); 5]);
        assert_eq!(replies, [(3, Message::Stored(latest.tag)); 5]);
    }
}

#[test]
fn clients_send_nothing_more_to_a_silent_replica_after_the_deadline_of_their_write() {
    let (mut strict, mut sloppy) = (strict(), sloppy());
    strict.write(at(0), 'a', at(300)).unwrap();
    sloppy.write(at(0), 'a', 1, at(300)).unwrap();
    for reply in [held(1, None), Message::Stored(version(1, 'a').tag)] {
        assert_eq!(sent(|| strict.poll_transmit()).len(), 3);
        sent(|| sloppy.poll_transmit());
        for from in [0, 1].map(member) {
            strict.handle_message(at(0), from, &reply);
            sloppy.handle_message(from, &reply);
        }
    }
    let outcomes = [strict.poll_outcome(), sloppy.poll_outcome()];
    assert_eq!(outcomes, [Some(Outcome::Written); 2]);
    strict.handle_timeout(at(300));
    sloppy.handle_timeout(at(300));
    assert_eq!([strict.poll_transmit(), sloppy.poll_transmit()], [None; 2]);
    assert_eq!([strict.poll_timeout(), sloppy.poll_timeout()], [None; 2]);
}

#[test]
fn a_hint_that_a_failed_write_left_on_disk_only_repeats_the_hand_off() {
    let (old, owners) = (version(1, 'a'), MemberSet::single(member(1)));
    let mut stand_in = StandIn::<char, 5>::restore(
        Some(sloppy::Hint {
            version: old,
            owners,
        }),
        TIMEOUT,
    );
    let mut owner = Replica::<char, 5>::restore(Some(version(2, 'b')));
    stand_in.handle_timeout(at(0));
    owner.handle_message(member(3), &stand_in.poll_transmit().unwrap().message);
    stand_in.handle_message(member(1), &owner.poll_transmit().unwrap().message);
    assert_eq!(
        (owner.version(), stand_in.owners()),
        (Some(&version(2, 'b')), MemberSet::EMPTY)
    );
}

#[test]
fn an_answer_to_an_earlier_incarnation_does_not_count() {
    let round = Round {
        writer: Writer(6),
        number: 1,
    };
    let late = Message::Held {
        round,
        version: None,
        is_stored: true,
    };
    let (mut strict, mut sloppy) = (strict(), sloppy());
    strict.read(at(0), at(999)).unwrap();
    sloppy.read(at(0), at(999)).unwrap();
    for from in [0, 1].map(member) {
        strict.handle_message(at(0), from, &late);
        sloppy.handle_message(from, &late);
    }
    assert_eq!([strict.poll_outcome(), sloppy.poll_outcome()], [None; 2]);
}

#[test]
fn a_stamp_far_ahead_hides_only_one_sloppy_write() {
    let (mut client, ahead) = (sloppy(), version(1 << 60, 'x').tag);
    client.write(at(0), 'a', 50, at(999)).unwrap();
    (0..2).for_each(|from| client.handle_message(member(from), &Message::Stored(ahead)));
    assert_eq!(client.poll_outcome(), Some(Outcome::Written));
    client.write(at(0), 'b', 51, at(999)).unwrap();
    let store = Message::Store(version(ahead.counter + 1, 'b'));
    assert_eq!(client.poll_transmit().unwrap().message, store);
}
