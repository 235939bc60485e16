//! What a write to a `Node` waits for: one sync, and after a lost frame a few round trips.

use std::assert_matches;
use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;

use raft_driver::{Outcome, Output};

use crate::world::{APPENDS, World, name};

/// Executes a command at the leader, and returns the longest chain of syncs before its answer.
///
/// Each node counts its syncs like a Lamport clock, and each frame carries its sender's count.
fn syncs_in_a_row(world: &mut World, leader: usize) -> u32 {
    world.execute(leader);
    let (mut syncs, mut answered_after) = ([0; 3], None);
    let mut inputs = VecDeque::from([(leader, 0, None::<(usize, Vec<u8>)>)]);
    while let Some((place, sender_syncs, frame)) = inputs.pop_front() {
        APPENDS.set(sender_syncs.max(syncs[place]));
        world.with(place, |node, now, _| {
            let mut out = |output: Output<'_, _, _>| match output {
                Output::Send { to, bytes } => {
                    let to = to.value() as usize - 1;
                    inputs.push_back((to, APPENDS.get(), Some((place, bytes.to_vec()))));
                }
                Output::Answer { outcome, .. } => {
                    assert_matches!(outcome, Outcome::Done(_));
                    answered_after = Some(APPENDS.get());
                }
                _ => {}
            };
            if let Some((from, bytes)) = frame {
                node.handle(now, name(from), &bytes, &mut out).unwrap();
            }
            node.serve(now, &mut out).unwrap();
        });
        syncs[place] = APPENDS.get();
    }
    answered_after.expect("the command is answered")
}

#[test]
fn write_waits_for_one_sync_of_a_blocking_disk() {
    let (mut world, leader, _) = World::settled();
    world.run(200);
    for _ in 0..5 {
        assert_eq!(syncs_in_a_row(&mut world, leader), 1);
    }
}

#[test]
fn committed_write_is_answered_before_the_sync_of_a_later_one() {
    let (mut world, leader, _) = World::settled();
    world.run(200);
    let follower = (leader + 1) % 3;
    let exchange = |world: &mut World, place: usize, from: usize, frames: Vec<Vec<u8>>| {
        let (mut sent, mut answered_after) = (Vec::new(), None);
        APPENDS.set(0);
        world.with(place, |node, now, _| {
            let mut out = |output: Output<'_, _, _>| match output {
                Output::Send { to, bytes } if to == name(from) => sent.push(bytes.to_vec()),
                Output::Answer { .. } => answered_after = Some(APPENDS.get()),
                _ => {}
            };
            for frame in frames {
                node.handle(now, name(from), &frame, &mut out).unwrap();
            }
            node.serve(now, &mut out).unwrap();
        });
        (sent, answered_after)
    };

    world.execute(leader);
    let (entries, _) = exchange(&mut world, leader, follower, Vec::new());
    let (acknowledgements, _) = exchange(&mut world, follower, leader, entries);
    world.execute(leader);
    let (_, answered_after) = exchange(&mut world, leader, follower, acknowledgements);
    assert_eq!((answered_after, APPENDS.get()), (Some(0), 1));
}

/// Sends bursts in which each command has a frame of its own, and both followers miss the same one.
/// The bursts begin at different times between two heartbeats.
#[test]
fn lost_frame_costs_round_trips_and_no_heartbeat() {
    const BURST: usize = 14;
    let (mut world, leader, _) = World::settled();
    world.run(200);
    world.network_faults.delay_max = 1;
    let (is_losing, losses) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(0)));
    world.is_lost = Box::new({
        let (is_losing, losses) = (is_losing.clone(), losses.clone());
        move |_| {
            losses.set(losses.get() + u32::from(is_losing.get()));
            is_losing.get()
        }
    });

    for burst in 0..24 {
        let mut ids = Vec::new();
        for command in 0..BURST {
            is_losing.set(command == burst % 4);
            ids.push(world.execute(leader));
            world.serve(leader);
        }
        // Five round trips. A heartbeat interval has twenty.
        world.run(10);
        ids.retain(|id| world.outcomes[id].is_none());
        assert_eq!(ids, [0; 0], "burst {burst} waits for a heartbeat");
        world.run(7);
    }
    assert!(losses.get() >= 2 * 24);
    assert!(world.node(leader).state().0.len() > 24 * BURST / 2);
}
