//! A driver that wrongly serves overwritten, uncommitted entries from its journal. The leader
//! cannot detect this, because it does not know the terms of compacted entries.

use raft_core::{EntryId, LogIndex, Term};

use crate::support::past::{Past, commands, encode_entries};
use crate::support::solo::{Msg, Solo, reject};

/// A leader of term 3, compacted up to entry 8 of term 2. Node 2 matches up to entry 4, of term 1.
fn leader() -> Solo {
    let past = Past::new(1).base(8, 2, &[1]).log(&[2]);
    let mut leader = past.set(|builder| builder.lending()).lead();
    let term = leader.term();
    leader.say(2, term, reject(0, 1, 9, (4, 1)));
    leader
}

fn lend(leader: &mut Solo, prev: (u64, u32), terms: &[u32]) -> Msg {
    let fetch = leader.raft.poll_fetch().expect("node 2 lags behind");
    assert_eq!(fetch.after().value(), prev.0);
    let bytes = encode_entries(&commands(prev.0 + 1, terms));
    let prev = EntryId::new(LogIndex::new(prev.0), Term::new(prev.1));
    let lent = leader.raft.lend(leader.now, &fetch, prev, &bytes);
    Msg::of(&lent.expect("nothing contradicts the window").message)
}

/// Delivers a message to the follower and its responses to the leader. Returns what the leader
/// sends next.
fn tell(leader: &mut Solo, follower: &mut Solo, msg: Msg) -> Vec<Msg> {
    let term = leader.term();
    let answers = follower.say(1, term, msg).to(1);
    let mut more = Vec::new();
    for answer in answers {
        more.extend(leader.say(2, term, answer).to(2));
    }
    more
}

#[test]
fn overwritten_entries_served_from_storage_are_not_committed() {
    let mut leader = leader();
    let mut follower = Past::new(2).log(&[1, 1, 1, 1]).commit(4).start();
    // The overwritten entries 5 to 7, of term 1. The committed ones there have term 2.
    let msg = lend(&mut leader, (4, 1), &[1, 1, 1]);
    tell(&mut leader, &mut follower, msg);
    assert_eq!((follower.last(), follower.commit()), ((7, 1), 4));
    // The next batch is correct, and so does not match.
    let msg = lend(&mut leader, (7, 2), &[2]);
    let more = tell(&mut leader, &mut follower, msg);
    assert_eq!((follower.last(), follower.commit()), ((7, 1), 4));
    // So node 2 gets the snapshot, which replaces the wrong entries.
    let [piece @ Msg::Chunk { last: (8, 2), .. }] = &more[..] else {
        panic!("{more:?}");
    };
    let more = tell(&mut leader, &mut follower, piece.clone());
    assert_eq!((follower.last(), follower.commit()), ((8, 2), 8));
    for msg in more {
        tell(&mut leader, &mut follower, msg);
    }
    assert_eq!(follower.last(), leader.last());
}

/// A correct batch is committed by the next one, or at the latest by the window.
#[test]
fn lent_entries_are_committed_by_what_follows_them() {
    let mut leader = leader();
    let mut follower = Past::new(2).log(&[1, 1, 1, 1]).commit(4).start();
    let msg = lend(&mut leader, (4, 1), &[2]);
    tell(&mut leader, &mut follower, msg);
    assert_eq!((follower.last(), follower.commit()), ((5, 2), 4));
    let msg = lend(&mut leader, (5, 2), &[2, 2]);
    tell(&mut leader, &mut follower, msg);
    assert_eq!((follower.last(), follower.commit()), ((7, 2), 5));
    let msg = lend(&mut leader, (7, 2), &[2]);
    tell(&mut leader, &mut follower, msg);
    assert_eq!((follower.last(), follower.commit()), ((8, 2), 8));
}
