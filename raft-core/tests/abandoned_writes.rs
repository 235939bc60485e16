//! Writes whose ticket was dropped, for example with a cancelled future. Storage may hold all, part
//! or none of such a write.

use raft_core::{LogIndex, Recovered};

use crate::support::past::{Past, commands};
use crate::support::solo::{Msg, Solo, ack, append};
use crate::support::{MEMBERS, WINDOW};

/// A follower whose driver lost the ticket for a write of two entries of term 2.
fn abandoned() -> (Solo, Vec<u8>) {
    let mut solo = Past::new(2).log(&[1, 1]).commit(1).start();
    solo.hear(1, 2, &append((2, 1), 1, 1, &commands(3, &[2, 2])));
    let (ticket, record) = solo.take_write().expect("there is something to store");
    drop(ticket);
    (solo, record)
}

#[test]
fn write_with_a_dropped_ticket_is_offered_again_once_abandoned() {
    let (mut solo, _) = abandoned();
    solo.tick(100);
    assert!(
        solo.raft.poll_persist().is_none(),
        "a write may be in flight"
    );
    solo.raft.handle_persist_abandoned();
    solo.check();
    assert!(solo.store(), "it is offered again");
    assert_eq!(solo.durable(), 4);
    assert!(solo.drain().to(1).contains(&ack(4, 1)));
}

#[test]
fn abandoning_without_a_write_in_flight_does_nothing() {
    let mut solo = Past::new(2).log(&[1, 1]).start();
    let before = solo.raft.clone();
    solo.raft.handle_persist_abandoned();
    assert!(solo.raft == before);
    assert!(solo.raft.poll_persist().is_none());
    solo.raft.rewrite();
    let _in_flight = solo.take_write().unwrap();
    solo.raft.handle_persist_abandoned();
    assert!(
        solo.raft.poll_persist().is_some(),
        "a write in flight is repeated"
    );
}

/// The lost ticket is returned after all, when the next write has different contents.
#[test]
fn ticket_of_an_abandoned_write_proves_nothing() {
    let mut solo = Past::new(2).log(&[1, 1]).commit(1).start();
    solo.hear(1, 2, &append((2, 1), 1, 1, &commands(3, &[2, 2])));
    let (late, _) = solo.take_write().expect("there is something to store");
    solo.raft.handle_persist_abandoned();
    let before = solo.raft.clone();
    solo.raft.handle_persisted(solo.now, late.clone()).unwrap();
    solo.raft
        .handle_persist_failed(solo.now, late.clone())
        .unwrap();
    assert!(solo.raft == before, "before the next write");
    // Leader 3 replaces both entries.
    solo.hear(3, 3, &append((2, 1), 1, 1, &commands(3, &[3, 3])));
    let next = solo.take_write().expect("offered again");
    let before = solo.raft.clone();
    solo.raft.handle_persisted(solo.now, late.clone()).unwrap();
    solo.raft
        .handle_persist_failed(solo.now, late.clone())
        .unwrap();
    assert!(solo.raft == before, "while the next is in flight");
    assert_eq!((solo.durable(), solo.sends()), (2, vec![]));
    solo.finish_write(next);
    let after = solo.raft.clone();
    solo.raft.handle_persisted(solo.now, late).unwrap();
    assert!(solo.raft == after, "after it");
    assert_eq!(solo.drain().to(3), [ack(4, 1)]);
}

/// The next write is a full record, whatever storage holds of the abandoned one.
#[test]
fn next_write_replaces_what_is_left_of_an_abandoned_one() {
    let (mut solo, record) = abandoned();
    solo.raft.handle_persist_abandoned();
    solo.pass(200);
    solo.hear(3, 3, &Msg::Vote { last: (9, 2) });
    assert_eq!(solo.vote(), Some(3));
    solo.hear(3, 3, &append((2, 1), 1, 1, &commands(3, &[3])));
    let write = solo.raft.poll_persist().expect("there is much to store");
    assert!(write.begins_anew());
    drop(write);
    solo.store();
    let next = solo.journal.last().expect("a write").clone();
    let (first, half) = (solo.journal[0].clone(), &record[..record.len() - 3]);
    let journals: [(&str, Vec<&[u8]>); 4] = [
        ("a new journal", vec![&next]),
        ("nothing of it arrived", vec![&first, &next]),
        ("half of it", vec![&first, half, &next]),
        ("all of it", vec![&first, &record, &next]),
    ];
    for (what, journal) in journals {
        let mut recovered = Recovered::<_, MEMBERS>::new(vec![0; WINDOW]).unwrap();
        for stored in journal {
            recovered.replay_prefix(stored).unwrap();
        }
        let config = solo.past.config();
        let raft = raft_core::Raft::restore(config, recovered, LogIndex::new(1), 9, solo.now);
        let raft = raft.unwrap();
        assert_eq!(raft.last(), solo.raft.last(), "{what}");
        assert_eq!(raft.hard_state(), solo.raft.hard_state(), "{what}");
    }
}
