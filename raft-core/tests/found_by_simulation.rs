//! Bugs that the simulator found, each reduced to the few steps that matter.

use clocks::Duration;
use quorum::NodeId;
use raft_core::message::Body;
use raft_core::{Change, EntryKind, Event, LogIndex, Role, Standing};

use crate::support::past::{Item, Past, commands, seats, voters};
use crate::support::solo::{Msg, Solo, ack, append};
use crate::support::{Frame, WINDOW, World, config};

#[test]
fn duplicate_entries_do_not_start_the_write_timeout() {
    let mut world = World::group(3);
    world.propose(b"once");
    world.transmit(1);
    let again: Vec<_> = world.wire.iter().cloned().collect();
    world.settle();
    for frame in again.iter().filter(|frame| frame.is_append()) {
        world.deliver(frame);
        world.settle();
    }
    world.run(Duration::from_millis(1500));
    for id in 1..=3 {
        let stalled = world.host(id).events.contains(&Event::DiskStalled);
        assert!(!stalled, "node {id} has nothing to write");
    }
    world.host(2).disk_works = false;
    world.propose(b"new");
    world.run(Duration::from_millis(1500));
    assert!(world.host(2).events.contains(&Event::DiskStalled));
}

/// A member that joined had no configuration before the entry that added it. Its snapshots of that
/// time listed no members, and every receiver refused them.
#[test]
fn new_member_knows_the_configuration_from_the_first_entry_on() {
    let mut world = World::group(3);
    let first = LogIndex::new(1);
    for id in 1..=3 {
        let kind = world.raft(id).entry(first).map(|entry| entry.kind);
        assert_eq!(kind, Some(EntryKind::Configuration), "node {id}");
        world.raft(id).compact(first, 0, 0).expect("compacts");
        world.settle();
    }
    world.join(4, config(4), WINDOW);
    world.settle();
    // A member that joined becomes leader, with a snapshot from before it was added.
    world.crash(1);
    world.run(Duration::from_millis(600));
    let leader = world.leader().expect("a leader");
    let identity = world.identity(4);
    let added = world
        .raft(leader)
        .force_change(&[Change::AddLearner(identity)]);
    let add_member = added.expect("added").index;
    world.run(Duration::from_millis(200));
    assert!(world.raft(4).delivered() >= add_member);
    assert_eq!(world.raft(4).members().count(), 4);
}

/// Advances time until a snapshot chunk is sent to `to`, and returns it.
fn next_chunk(world: &mut World, to: u64) -> Frame {
    for _ in 0..1000 {
        world.now = world.now.saturating_add(Duration::from_millis(1));
        let now = world.now;
        world.raft(1).handle_timeout(now).expect("no fault");
        world.drain(1);
        while let Some(frame) = world.wire.pop_front() {
            if frame.to == to && matches!(frame.message().body, Body::Chunk(_)) {
                world.wire.clear();
                return frame;
            }
            world.deliver(&frame);
            for id in 1..=3 {
                world.drain(id);
            }
        }
    }
    panic!("no snapshot chunk was sent");
}

/// The last chunk is stored while its receiver campaigns. Votes are recorded by position in the
/// member table, which the snapshot replaces.
#[test]
fn a_snapshot_that_is_stored_during_a_campaign_ends_the_campaign() {
    let mut world = World::group(3);
    world.isolate(3);
    world.propose(b"missed");
    world.settle();
    world.compact(1);
    world.heal();
    let chunk = next_chunk(&mut world, 3);
    let now = world.now;
    let piece = world
        .raft(3)
        .handle_message(now, NodeId::new(1), chunk.message());
    let piece = piece.expect("no fault").expect("to be stored");
    world.host(3).snapshot = piece.data().to_vec();
    let receipt = piece.into_receipt();
    let later = now.saturating_add(Duration::from_millis(100));
    world.raft(3).campaign(later).expect("no fault");
    assert_eq!(world.role(3), Role::PreCandidate);
    world
        .raft(3)
        .handle_stored(later, receipt)
        .expect("no fault");
    assert_eq!(world.role(3), Role::Follower);
    assert!(world.raft(3).base().index > LogIndex::ZERO);
    world.run(Duration::from_millis(600));
    let expected = world.host(1).applied.clone();
    assert_eq!(world.host(3).applied, expected);
}

/// The leader sends no more than there is room for, so a follower never had to refuse an entry,
/// and its driver was never told to compact.
#[test]
fn a_follower_whose_window_is_full_says_so() {
    // Large entries exhaust the bytes, and small ones the offsets.
    for payload in [&[7; 100][..], &[]] {
        let mut world = World::founded();
        world.join(2, config(2), 3072);
        world.settle();
        let identity = world.identity(2);
        let added = world.raft(1).force_change(&[Change::AddVoter(identity)]);
        added.expect("added");
        world.settle();
        while world.raft(2).last() == world.raft(1).last() {
            world.propose(payload);
            world.settle();
        }
        world.host(2).events.clear();
        world.run(Duration::from_millis(100));
        assert!(world.host(2).events.contains(&Event::WindowFull));
        world.compact(2);
        world.run(Duration::from_millis(200));
        assert_eq!(world.raft(2).last(), world.raft(1).last());
        assert_eq!(world.raft(1).commit(), world.raft(1).last().index);
    }
}

/// The first of many appends in flight is lost, so all others are rejected. A rejection also
/// carries the verified index, which restarted pipelining, so every second rejection resent
/// everything.
#[test]
fn one_lost_append_does_not_send_everything_again_and_again() {
    let mut world = World::group(2);
    for number in 0..12 {
        world.propose(&[number; 1000]);
        world.transmit(1);
    }
    let lost = world.wire.pop_front().expect("sent");
    assert!(lost.is_append());
    let mut appends = 0;
    loop {
        world.drain(1);
        world.drain(2);
        let Some(frame) = world.wire.pop_front() else {
            break;
        };
        appends += u32::from(frame.is_append());
        world.deliver(&frame);
    }
    assert_eq!(world.raft(2).last(), world.raft(1).last());
    // The appends in flight, plus their entries about twice more at four per frame. It was 38.
    assert!(appends <= 20, "{appends} appends");
}

/// A leader that was removed, and added again before it had stepped down, stepped down anyway.
#[test]
fn leader_that_is_added_again_stays() {
    let mut solo = Past::new(1).voters(&[1, 2, 3]).establish();
    let both = |solo: &mut Solo, verified, round| {
        for id in [2, 3] {
            solo.say(id, 1, ack(verified, round));
        }
        solo.drain();
    };
    let remove = Change::Remove(NodeId::new(1));
    solo.raft.force_change(&[remove]).expect("begins");
    solo.drain();
    both(&mut solo, 2, 1);
    both(&mut solo, 3, 1);
    assert!(
        solo.raft.is_leader() && !solo.raft.is_voter(),
        "it is leaving"
    );
    let identity = solo.raft.identity();
    let again = Change::AddVoter(identity);
    solo.raft.force_change(&[again]).expect("let in again");
    solo.drain();
    both(&mut solo, 4, 1);
    solo.tick(20);
    solo.drain();
    both(&mut solo, 5, 3);
    assert!(solo.raft.is_leader() && solo.raft.is_voter());
    assert_eq!(solo.commit(), 5);
}

/// An election timer from before a node's removal committed still fired, so a non-voter started a
/// pre-vote.
#[test]
fn a_timer_from_before_the_removal_does_not_make_a_candidate() {
    let leaving = [
        (1, Standing::Voter),
        (2, Standing::Voter),
        (3, Standing::Outgoing),
    ];
    let log = [
        (1, Item::Seats(seats(&leaving))),
        (1, Item::Seats(voters(&[1, 2]))),
    ];
    let mut solo = Past::new(3).items(&log).commit(1).start();
    let mut uninformed = solo.clone();
    uninformed.tick(5000);
    assert_eq!(uninformed.raft.role(), Role::PreCandidate);
    solo.say(1, 1, append((2, 1), 2, 1, &[]));
    solo.drain();
    assert_eq!(solo.commit(), 2);
    solo.tick(5000);
    assert!(solo.drain().is_silent());
    assert_eq!(solo.raft.role(), Role::Follower);
}

/// `propose` has no `now` argument, and the write timeout started at the last time seen. So after a
/// long idle period, the next command made the only voter step down.
#[test]
fn command_after_a_long_sleep_does_not_time_out_its_write() {
    let millis = |millis: u64| clocks::Instant::from_micros(millis * 1000);
    let config = raft_core::Config::builder(quorum::NodeId::new(1))
        .persist_timeout(clocks::Duration::from_millis(100))
        .build()
        .expect("sound");
    let mut raft =
        raft_core::Raft::<_, 3>::found(config, vec![0; 4096], 7, millis(0)).expect("room");
    while !raft.is_leader() || raft.commit() < raft.last().index {
        raft.handle_timeout(millis(0)).expect("sound");
        if let Some(write) = raft.poll_persist() {
            let ticket = write.into_ticket();
            raft.handle_persisted(millis(0), ticket)
                .expect("own ticket");
        }
    }
    raft.propose(b"after a long sleep")
        .expect("a leader with room");
    raft.handle_timeout(millis(150)).expect("sound");
    assert!(raft.is_leader(), "the write has only just started");
    raft.handle_timeout(millis(251)).expect("sound");
    assert!(!raft.is_leader(), "the write has taken more than 100 ms");
}

/// Attempt numbers repeated after a restart, so a reply from before a crash counted afterwards.
#[test]
fn pre_vote_from_before_a_restart_does_not_count() {
    let mut solo = Past::new(1).term(3).log(&[1, 3]).restart();
    let before = solo.start_pre_vote();
    solo.crash();
    solo.pass(1);
    let after = solo.start_pre_vote();
    let granted = |attempt| Msg::pre_vote_reply(attempt, true);
    for peer in [2, 3] {
        solo.say(peer, 3, granted(before));
    }
    assert_eq!(solo.raft.role(), Role::PreCandidate);
    solo.say(2, 3, granted(after));
    assert_eq!(solo.raft.role(), Role::Candidate);
}

/// A non-member with a pending reply became a member, and got two replies: an old grant and a
/// refusal.
#[test]
fn non_member_that_becomes_a_member_is_answered_once() {
    let mut solo = Past::new(2).term(1).start();
    let ask = Msg::pre_vote((9, 1), 6);
    solo.hear(4, 1, &ask);
    let with_4 = (1, Item::Seats(voters(&[1, 2, 3, 4])));
    solo.hear(1, 1, &append((0, 0), 0, 1, &[with_4]));
    solo.hear(4, 1, &ask);
    let refused = Msg::pre_vote_reply(6, false);
    assert_eq!(solo.drain().to(4), [refused]);
}

/// A limit of Raft, not a bug. Node 4 led term 2, replicated its entry to the learner, and is gone.
/// Node 2's log makes the learner a voter, so it needs that vote, which the learner refuses because
/// its log is newer. Node 3 needs node 2, whose log is longer. The learner does not campaign.
#[test]
fn learner_with_the_newest_log_blocks_an_election() {
    let standings = |first| {
        seats(&[
            (1, first),
            (2, Standing::Voter),
            (3, Standing::Voter),
            (4, Standing::Voter),
        ])
    };
    let learner = standings(Standing::Learner);
    let known = || commands(1, &[1]);
    let promoted = [
        known(),
        vec![(1, Item::Seats(standings(Standing::Incoming)))],
    ]
    .concat();
    let later = [known(), vec![(2, Item::NoOp)]].concat();
    let past = |id, log: &[(u32, Item)]| Past::new(id).members(learner.clone()).items(log);
    let mut world = World::of(&[
        past(1, &later),
        past(2, &promoted).term(2),
        past(3, &known()).term(2),
        past(4, &later),
    ]);
    for other in 1..=3 {
        world.cut.extend([(4, other), (other, 4)]);
    }
    world.run(Duration::from_millis(5000));
    assert_eq!(world.leader(), None);
    world.cut.clear();
    world.run(Duration::from_millis(1000));
    assert!(world.leader().is_some(), "one more and all is well");
}
