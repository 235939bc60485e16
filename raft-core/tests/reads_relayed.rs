//! ReadIndex requests from followers in a group of five, where the requester and the leader are not
//! a quorum by themselves.

use crate::support::past::Past;
use crate::support::readers::{replies, round};
use crate::support::solo::{Msg, Solo, ack};

fn leader() -> Solo {
    Past::new(1).voters(&[1, 2, 3, 4, 5]).establish()
}

fn question(number: u64) -> Msg {
    Msg::ReadRequest { nonce: 7, number }
}

#[test]
fn relayed_read_needs_more_than_the_askers_acknowledgement() {
    let mut solo = leader();
    let (term, (last, _)) = (solo.term(), solo.last());
    let asked = solo.say(2, term, question(0)).sent;
    let contact = round(&asked);
    assert_eq!(replies(&asked), []);
    for _ in 0..2 {
        let sent = solo.say(2, term, ack(last, contact)).sent;
        assert_eq!(replies(&sent), [], "two of five");
    }
    let sent = solo.say(3, term, ack(last, contact)).sent;
    assert_eq!(replies(&sent), [(2, 0, last)], "three of five");
}

#[test]
fn relayed_read_needs_a_quorum_but_not_the_asker() {
    let mut solo = leader();
    let (term, (last, _)) = (solo.term(), solo.last());
    let contact = round(&solo.say(2, term, question(0)).sent);
    let sent = solo.say(4, term, ack(last, contact)).sent;
    assert_eq!(replies(&sent), [], "two of five");
    let sent = solo.say(5, term, ack(last, contact)).sent;
    assert_eq!(replies(&sent), [(2, 0, last)], "the asker is not needed");
}

#[test]
fn relayed_read_needs_a_round_that_began_after_it() {
    let mut solo = leader();
    let (term, (last, _)) = (solo.term(), solo.last());
    solo.tick(20);
    let earlier = round(&solo.drain().sent);
    let later = round(&solo.say(2, term, question(0)).sent);
    assert!(later > earlier);
    for peer in 2..=5 {
        let sent = solo.say(peer, term, ack(last, earlier)).sent;
        assert_eq!(replies(&sent), [], "all follow, as of before the question");
    }
    solo.say(3, term, ack(last, later));
    let sent = solo.say(4, term, ack(last, later)).sent;
    assert_eq!(replies(&sent), [(2, 0, last)]);
}

#[test]
fn each_request_waits_for_a_quorum_of_its_own_round() {
    let mut solo = leader();
    let (term, (last, _)) = (solo.term(), solo.last());
    let first = round(&solo.say(2, term, question(0)).sent);
    let second = round(&solo.say(3, term, question(5)).sent);
    assert!(second > first);
    solo.say(2, term, ack(last, second));
    let sent = solo.say(3, term, ack(last, first)).sent;
    assert_eq!(replies(&sent), [(2, 0, last)]);
    let sent = solo.say(4, term, ack(last, second)).sent;
    assert_eq!(replies(&sent), [(3, 5, last)]);
}
