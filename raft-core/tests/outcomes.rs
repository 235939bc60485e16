//! A node reports the outcome of each of its proposals, unless it is cut off from its group.

use std::collections::BTreeMap;

use clocks::{Duration, Jitter};
use quorum::NodeId;
use raft_core::{Change, EntryId, Event, LogIndex, Term};

use crate::support::World;
use crate::support::past::Past;
use crate::support::solo::ack;

/// Whether one of these events is about this proposal.
fn is_told(events: &[Event], id: EntryId) -> bool {
    events.iter().any(|event| match event {
        Event::Lost { from, below } => *from <= id.index && id.term < *below,
        _ => false,
    })
}

#[test]
fn proposals_lost_under_a_snapshot_are_reported() {
    for is_compacted in [false, true] {
        let mut world = World::group(3);
        world.isolate(1);
        let lost: Vec<_> = (0..21)
            .map(|_| world.raft(1).propose(b"lost").expect("it still leads"))
            .collect();
        world.run(Duration::from_millis(600));
        let leader = world.leader().expect("2 or 3");
        world.raft(leader).propose(b"new").expect("it leads");
        world.settle();
        if is_compacted {
            world.compact(leader);
        }
        world.host(1).events.clear();
        world.heal();
        world.run(Duration::from_millis(300));
        assert!(lost.iter().all(|id| is_told(&world.host(1).events, *id)));
        let applied = &world.host(1).applied;
        assert!(applied.iter().all(|(_, payload)| payload != b"lost"));
    }
}

/// The others decide on entries that it accepted after its removal committed, and do not tell it.
#[test]
fn removed_leader_reports_its_last_proposals() {
    let mut solo = Past::new(1).establish();
    let (term, remove) = (solo.term(), [Change::Remove(NodeId::new(1))]);
    solo.raft.force_change(&remove).expect("it leads");
    solo.drain();
    for peer in [2, 3] {
        solo.say(peer, term, ack(solo.last().0, 1));
    }
    // Now the configuration without it is to be committed.
    let (out, _) = solo.last();
    solo.say(2, term, ack(out, 1));
    solo.say(3, term, ack(out, 1));
    let decided = solo.commit();
    assert_eq!(decided, out);
    let id = solo.raft.propose(b"too late?").expect("it leads still");
    let (mut events, mut round) = (solo.drain().events, 1);
    while solo.raft.is_leader() {
        round += 1;
        assert!(round < 10, "it leaves when the others know");
        solo.tick(20);
        events.extend(solo.drain().events);
        for peer in [2, 3] {
            events.extend(solo.say(peer, term, ack(out, round)).events);
        }
    }
    assert!(is_told(&events, id), "{events:?}");
}

/// A driver's table of proposals without an outcome, for each node.
#[derive(Default)]
struct Waiting(BTreeMap<(u64, LogIndex, Term), ()>);

impl Waiting {
    fn propose(&mut self, world: &mut World, node: u64) {
        if let Ok(id) = world.raft(node).propose(&[node as u8; 8]) {
            self.0.insert((node, id.index, id.term), ());
        }
    }

    /// Removes the proposals that are decided or lost.
    fn settle(&mut self, world: &mut World) {
        for node in world.ids() {
            let delivered = world.raft(node).delivered();
            let events = std::mem::take(&mut world.host(node).events);
            self.0.retain(|(at, index, term), ()| {
                let id = EntryId::new(*index, *term);
                *at != node || (*index > delivered && !is_told(&events, id))
            });
        }
    }
}

#[slow]
#[test]
fn no_proposal_waits_for_ever_in_a_group_that_is_connected() {
    let (mut proposed, mut lost) = (0, 0);
    for seed in 0..12 {
        let (mut world, mut waiting) = (World::group(3), Waiting::default());
        let jitter = &mut Jitter::new(seed);
        for _ in 0..6 {
            world.isolate(1 + jitter.below(3));
            for delay in [0, jitter.below(700)] {
                world.run(Duration::from_millis(delay));
                for _ in 0..jitter.below(20) {
                    waiting.propose(&mut world, 1 + jitter.below(3));
                }
            }
            world.settle();
            if jitter.below(2) == 0 {
                (1..=3).for_each(|id| world.compact_if_possible(id));
            }
            proposed += waiting.0.len();
            waiting.settle(&mut world);
            lost += waiting.0.len();
            world.heal();
            world.run(Duration::from_millis(1000));
            waiting.settle(&mut world);
            assert!(waiting.0.is_empty(), "seed {seed}: {:?}", waiting.0);
        }
    }
    assert!(
        proposed > 100 && lost > 10,
        "{proposed} proposed, {lost} had to wait"
    );
}
