//! Members with different limits: what the leader checks before it appends an entry.

use clocks::Duration;
use quorum::NodeId;
use raft_core::error::{ChangeError, LendError, ProposeError, ReconfigureError};
use raft_core::{Change, Config, EntryId, LogIndex, Ready, Role, Term};

use crate::support::FRAME;
use crate::support::mixed::{Driven, Mixed, Peer, identity};
use crate::support::past::{Item, Past, encode_entry};
use crate::support::solo::{Solo, ack, append, reject};

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Member `id` of three, which holds at most `N` members.
fn member<const N: usize>(id: u64) -> Box<dyn Peer> {
    let past = Past::new(id);
    Driven::<N>::boxed(&past, past.config())
}

/// The leader added a fourth member although the others could hold three, and nothing committed
/// again.
#[test]
fn configuration_that_the_others_cannot_hold_is_refused() {
    let mut group = Mixed::new(vec![member::<5>(1), member::<3>(2), member::<3>(3)]);
    group.elect(1);
    group.run(50);
    assert_eq!(
        group
            .peer(1)
            .capacity(2)
            .expect("it sent a handshake")
            .members_max,
        3
    );
    let refused = Err(ChangeError::Refused(ReconfigureError::TooManyMembers {
        members_max: 3,
    }));
    let newcomer = [Change::AddLearner(identity(4))];
    let now = group.now;
    assert_eq!(group.peer(1).change(now, &newcomer), refused);
    assert_eq!(group.peer(1).force_change(&newcomer), refused);
    group.peer(1).propose(b"after").expect("it goes on");
    group.run(50);
    assert_eq!(group.peer(3).applied().len(), 1);
}

/// An entry was too long for the next leader's frames, so the others could not catch up.
#[test]
fn entry_that_the_next_leader_cannot_send_is_refused() {
    let short = |id| {
        let past = Past::new(id).frame(1500);
        Driven::<3>::boxed(&past, past.config())
    };
    let mut group = Mixed::new(vec![member::<3>(1), short(2), short(3)]);
    group.elect(1);
    // The handshake went out with the vote requests, so the limit is known from the start.
    let payload_bytes_max = 1500 - 40 - 8;
    assert_eq!(group.peer(1).payload_bytes_max(), payload_bytes_max);
    let refused = ProposeError::TooLarge { payload_bytes_max };
    assert_eq!(group.peer(1).propose(&[7; 3000]), Err(refused));
    group.down = vec![3];
    group
        .peer(1)
        .propose(&[7; 1452])
        .expect("it fits everywhere");
    group.settle();
    group.down = vec![1];
    group.run(1000);
    assert_eq!(group.peer(2).last(), group.peer(3).last());
    assert_eq!(group.peer(3).applied().len(), 1);
}

/// A learner lacked an entry that was too long for its frames. It was promoted, and never caught
/// up.
#[test]
fn learner_that_lacks_an_oversized_entry_is_promoted_only_after_a_snapshot() {
    let short = Past::new(4).frame(1500);
    let short = Driven::<5>::boxed(&short, short.config());
    let mut group = Mixed::new(vec![member::<5>(1), member::<5>(2), member::<5>(3), short]);
    group.elect(1);
    let now = group.now;
    let newcomer = [Change::AddLearner(identity(4))];
    group.peer(1).change(now, &newcomer).expect("it leads");
    group.run(100);
    group.peer(1).propose(&[7; 3000]).expect("voters take it");
    group.run(100);
    let promote = [Change::Promote(NodeId::new(4))];
    let now = group.now;
    let pending = Err(ChangeError::Refused(ReconfigureError::Pending));
    assert_eq!(group.peer(1).change(now, &promote), pending);
    // The log is compacted, and the learner gets the snapshot.
    for _ in 0..6 {
        group.peer(1).propose(&[8; 1000]).expect("it has room");
        group.run(100);
    }
    let now = group.now;
    group
        .peer(1)
        .change(now, &promote)
        .expect("it has caught up");
    group.run(100);
    // Three of four voters are up, so all of them are needed.
    group.down = vec![3];
    let last = group.peer(1).propose(b"after").expect("it leads").index;
    group.run(1000);
    assert!(group.peer(1).status().commit >= last);
}

/// A witness stores no payloads, so its small window does not block a change while a voter lacks
/// long entries.
#[cfg(feature = "witnesses")]
#[test]
fn small_witness_stops_no_change() {
    let past = |id| Past::new(id).members(crate::support::witnesses::two_and_one());
    let whole = |id| Driven::<5>::boxed(&past(id), past(id).config());
    let small = past(3).witness(&[]).window(1024);
    let small = Driven::<5>::boxed(&small, small.config());
    let mut group = Mixed::new(vec![whole(1), whole(2), small]);
    group.elect(1);
    group.run(100);
    let witness = group.peer(1).capacity(3).expect("it sent a handshake");
    assert!(witness.entry_bytes_max < 1000);
    group.down = vec![2];
    let long = group.peer(1).propose(&[7; 1000]).expect("it leads");
    group.run(50);
    assert_eq!(group.peer(1).status().commit, long.index);
    let now = group.now;
    let newcomer = [Change::AddLearner(identity(4))];
    group.peer(1).change(now, &newcomer).expect("it leads");
}

/// A member was repeatedly served an entry that was too long for it, and never got the snapshot.
#[test]
fn stored_entry_too_long_for_the_member_is_not_served() {
    let mut small = Past::new(2).frame(500).start();
    let mut buffer = [0; FRAME];
    let ask = |small: &mut Solo, buffer: &mut [u8]| {
        let draft = small.raft.poll_draft(small.now, Ready::All, buffer);
        Some(draft.expect("fits")?.fill(0, &[])?.bytes.to_vec())
    };
    ask(&mut small, &mut buffer);
    small.say(1, 2, append((0, 0), 0, 1, &[]));
    let frames = std::iter::from_fn(|| ask(&mut small, &mut buffer));
    let handshake = frames
        .into_iter()
        .find(|frame| raft_core::wire::version(frame) == Some(2));

    let past = Past::new(1).set(|builder| builder.lending());
    let mut solo = past.log(&[1; 10]).commit(10).applied(10).lead();
    solo.say(3, 2, ack(11, 1));
    solo.raft.compact(LogIndex::new(11), 5, 0).expect("applied");
    solo.drain();
    let heard = handshake.expect("it sends its leader a handshake");
    let heard = solo.raft.handle_frame(solo.now, NodeId::new(2), &heard);
    assert_eq!(heard.expect("alive"), None);
    solo.say(2, 2, reject(0, 1, 10, (3, 1)));
    let fetch = solo.raft.poll_fetch().expect("it lags behind");
    let prev = EntryId::new(LogIndex::new(3), Term::new(1));
    let mut lend = |len| {
        let entry = encode_entry(1, &Item::Command(vec![7; len]));
        let lent = solo.raft.lend(solo.now, &fetch, prev, &entry);
        lent.map(|transmit| transmit.to)
    };
    let bytes_max = fetch.bytes_max();
    assert!(bytes_max > 600, "a frame of the leader carries it");
    assert_eq!(lend(600), Err(LendError::TooLong { bytes_max }));
    assert_eq!(lend(400), Ok(NodeId::new(2)));
}

/// The group's stickiness comes from the bootstrap node. A leader with slower heartbeats was
/// deposed repeatedly.
#[test]
fn leader_with_heartbeats_slower_than_the_stickiness_stays() {
    let slow = Config::builder(NodeId::new(1))
        .election_timeout(ms(2000), ms(4000))
        .heartbeat_interval(ms(500))
        .frame_bytes_max(4096);
    let slow = Driven::<3>::boxed(&Past::new(1), slow.build().expect("sound"));
    let mut group = Mixed::new(vec![slow, member::<3>(2), member::<3>(3)]);
    group.elect(1);
    let term = group.peer(1).status().term;
    group.run(10_000);
    assert_eq!(group.leader(), Some(1));
    assert_eq!(group.peer(1).status().term, term);
}

/// Half of a 1 µs stickiness is zero, so the leader's heartbeat timer fired in a busy loop.
#[test]
fn tiny_stickiness_does_not_make_the_heartbeat_timer_spin() {
    let mut solo = Past::new(1).stickiness(1).establish();
    solo.wake();
    let next = solo.raft.poll_timeout().expect("it leads");
    assert_eq!(next, solo.now.saturating_add(ms(20)));
}

/// A group bootstrapped with a timeout of ten seconds always took that long to fail over, whatever
/// its members' settings.
#[test]
fn shorter_stickiness_makes_failover_faster() {
    let slow = |id| {
        let past = Past::new(id).stickiness(10_000_000);
        Driven::<3>::boxed(&past, past.config())
    };
    let mut group = Mixed::new(vec![slow(1), slow(2), slow(3)]);
    group.run(25_000);
    let leader = group.leader().expect("a leader");
    let needed = ms(40);
    let too_short = Err(ChangeError::StickinessTooShort { needed });
    assert_eq!(group.peer(leader).change_stickiness(ms(39)), too_short);
    group
        .peer(leader)
        .change_stickiness(ms(100))
        .expect("it leads");
    group.run(100);
    group.down = vec![leader];
    group.run(1000);
    assert!(group.leader().is_some());
}

/// One of three voters was down and the operator removed another, which left no majority.
#[test]
fn removal_that_leaves_no_live_majority_is_refused() {
    let mut group = Mixed::new(vec![member::<5>(1), member::<5>(2), member::<5>(3)]);
    group.elect(1);
    group.run(100);
    group.down = vec![3];
    group.run(500);
    let now = group.now;
    let unheard = Err(ChangeError::Unheard {
        heard: 1,
        needed: 2,
    });
    let (healthy, gone) = (
        [Change::Remove(NodeId::new(2))],
        [Change::Remove(NodeId::new(3))],
    );
    assert_eq!(group.peer(1).change(now, &healthy), unheard);
    group
        .peer(1)
        .change(now, &gone)
        .expect("those who stay are a majority");
    group.run(500);
    assert_eq!(group.leader(), Some(1));
    assert_eq!(group.peer(1).seats().len(), 2);
}

/// The bootstrap node added a voter that never responded, and could not undo the change.
#[test]
fn voter_that_never_answered_is_not_added() {
    let past = Past::new(1).voters(&[1]);
    let mut group = Mixed::new(vec![
        Driven::<5>::boxed(&past, past.config()),
        member::<5>(2),
    ]);
    group.down = vec![2];
    group.elect(1);
    let now = group.now;
    let unheard = Err(ChangeError::Unheard {
        heard: 1,
        needed: 2,
    });
    let voter = [Change::AddVoter(identity(2))];
    assert_eq!(group.peer(1).change(now, &voter), unheard);
    group
        .peer(1)
        .change(now, &[Change::AddLearner(identity(2))])
        .expect("no vote, no harm");
    group.run(500);
    let promote = [Change::Promote(NodeId::new(2))];
    let now = group.now;
    assert_eq!(group.peer(1).change(now, &promote), unheard);
    group
        .peer(1)
        .force_change(&promote)
        .expect("the operator knows better");
    assert!(group.peer(1).status().role == Role::Leader);
}

/// A member on the first version ignores handshakes. The others assume no limits for it, and use no
/// newer format.
#[test]
fn member_of_the_first_version_counts_as_unlimited() {
    let past = Past::new(3);
    let old = Driven::<3>::old(&past, past.config());
    let mut group = Mixed::new(vec![member::<5>(1), member::<5>(2), old]);
    group.elect(1);
    group.run(1000);
    assert_eq!(group.peer(1).capacity(3), None);
    assert_eq!(
        group
            .peer(1)
            .capacity(2)
            .expect("it sent a handshake")
            .version,
        2
    );
    assert_eq!(group.peer(1).common().version, 1);
    group.peer(1).propose(b"all the same").expect("it leads");
    group.run(50);
    assert_eq!(group.peer(3).applied().len(), 1);
}

/// A voter was down when the leader was elected, so its limits were unknown. The group grew beyond
/// them.
#[test]
fn group_does_not_outgrow_the_limits_of_a_silent_voter() {
    let voter = |id| Past::new(id).voters(&[1, 2, 3, 4]);
    let large = |id| Driven::<5>::boxed(&voter(id), voter(id).config());
    let small = Driven::<4>::boxed(&voter(4), voter(4).config());
    let mut group = Mixed::new(vec![large(1), large(2), large(3), small, member::<5>(5)]);
    group.down = vec![4, 5];
    group.elect(1);
    let newcomer = [Change::AddLearner(identity(5))];
    let silent = Err(ChangeError::Stranger(NodeId::new(4)));
    // Wait longer than it takes to classify a member as running the first version.
    for _ in 0..5 {
        group.run(1000);
        let now = group.now;
        assert_eq!(group.peer(1).change(now, &newcomer), silent);
    }
    // Three of four voters are up.
    group.down = vec![3, 5];
    group.run(500);
    let too_many = ReconfigureError::TooManyMembers { members_max: 4 };
    let now = group.now;
    assert_eq!(
        group.peer(1).change(now, &newcomer),
        Err(ChangeError::Refused(too_many))
    );
    let last = group.peer(1).propose(b"x").expect("it leads").index;
    group.run(500);
    assert!(group.peer(1).status().commit >= last);
}

/// A silent voter can be removed, or the operator can force the change.
#[test]
fn group_with_a_silent_voter_is_changed_all_the_same() {
    let new = || {
        let mut group = Mixed::new(vec![member::<5>(1), member::<5>(2), member::<5>(3)]);
        group.down = vec![3];
        group.elect(1);
        group.run(100);
        group
    };
    let newcomer = Change::AddLearner(identity(4));
    let mut group = new();
    let now = group.now;
    let instead = [Change::Remove(NodeId::new(3)), newcomer];
    group.peer(1).change(now, &instead).expect("it is gone");
    new()
        .peer(1)
        .force_change(&[newcomer])
        .expect("the operator knows better");
}

/// A voter on the first version sends no handshake. It is recognised by the heartbeats that it
/// acknowledges, and that holds if it is down later.
#[test]
fn group_with_a_voter_of_the_first_version_grows() {
    let past = Past::new(3);
    let old = Driven::<5>::old(&past, past.config());
    let mut group = Mixed::new(vec![member::<5>(1), member::<5>(2), old]);
    group.elect(1);
    // Enough heartbeats to overflow the counter.
    group.run(5300);
    group.down = vec![3];
    group.run(500);
    let now = group.now;
    let newcomer = [Change::AddLearner(identity(4))];
    group.peer(1).change(now, &newcomer).expect("it leads");
}

/// A quiescent group sends no heartbeats by which to recognise a voter on the first version.
#[cfg(feature = "quiet")]
#[test]
fn quiescent_group_with_a_voter_of_the_first_version_grows() {
    let past = |id| Past::new(id).quiet(300);
    let new = |id| Driven::<5>::boxed(&past(id), past(id).config());
    let old = Driven::<5>::old(&past(3), past(3).config());
    let mut group = Mixed::new(vec![new(1), new(2), old]);
    group.elect(1);
    group.run(5000);
    assert!(group.peer(1).status().is_quiet);
    let now = group.now;
    let newcomer = [Change::AddLearner(identity(4))];
    group.peer(1).change(now, &newcomer).expect("it leads");
}

/// If the leader's driver sends no handshakes, no member can answer one.
#[test]
fn group_without_handshakes_grows_while_a_voter_is_down() {
    let old = |id| Driven::<5>::old(&Past::new(id), Past::new(id).config());
    let mut group = Mixed::new(vec![old(1), old(2), old(3)]);
    group.down = vec![3];
    group.elect(1);
    group.run(100);
    let now = group.now;
    let newcomer = [Change::AddLearner(identity(4))];
    group.peer(1).change(now, &newcomer).expect("it leads");
}

/// Without `members_alike` the leader waits, both for the old voter and for the one that is down.
#[test]
fn group_of_alike_members_grows_before_their_handshakes() {
    let grow = |first: Past| {
        let old = Driven::<5>::old(&Past::new(2), Past::new(2).config());
        let first = Driven::<5>::boxed(&first, first.config());
        let mut group = Mixed::new(vec![first, old, member::<5>(3)]);
        group.down = vec![3];
        group.elect(1);
        group.run(100);
        let now = group.now;
        let newcomer = [Change::AddLearner(identity(4))];
        group.peer(1).change(now, &newcomer).map(drop)
    };
    let (heard, needed) = (1, 2);
    let unheard = ChangeError::Unheard { heard, needed };
    assert_eq!(grow(Past::new(1)), Err(unheard));
    let promised = Past::new(1).set(|config| config.members_alike());
    assert_eq!(grow(promised), Ok(()));
}

/// A member that restarts with other settings tells its leader.
#[test]
fn member_that_comes_back_smaller_tells_its_leader() {
    let mut group = Mixed::new(vec![member::<3>(1), member::<3>(2), member::<3>(3)]);
    group.elect(1);
    group.run(50);
    assert_eq!(group.peer(1).payload_bytes_max(), 4096 - 48);
    group.peers[1].restart(Past::new(2).frame(1000).config(), group.now);
    group.run(100);
    assert_eq!(group.leader(), Some(1));
    assert_eq!(group.peer(1).payload_bytes_max(), 1000 - 48);
}
