//! Members of a `Node`'s group keep up and catch up while writes go on.

#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;

use crate::snapshots::is_chunk;
use crate::world::{RECORDS_MAX, World, name};

/// Executes commands with a pause after each, and checks that all but the latest are done.
fn write(world: &mut World, leader: usize, commands: usize, pause_ms: u64) {
    let mut ids = Vec::new();
    for _ in 0..commands {
        ids.push(world.execute(leader));
        world.run(pause_ms);
    }
    assert!(ids.iter().rev().skip(5).all(|id| world.is_done(*id)));
}

fn lag(world: &World, leader: usize, follower: usize) -> usize {
    world.node(leader).state().0.len() - world.node(follower).state().0.len()
}

fn assert_retransmissions_suffice() {
    let (mut world, leader, follower) = World::settled();
    // The follower misses 20 ms in every 70.
    world.is_lost =
        Box::new(move |frame| frame.to == name(follower) && frame.at.as_micros() % 70_000 < 20_000);
    write(&mut world, leader, 1_000, 8);
    assert!(world.node(leader).raft().unwrap().base().index.value() > 700);
    assert_eq!(world.sent.iter().filter(|frame| is_chunk(frame)).count(), 0);
    assert!(lag(&world, leader, follower) < 30);
}

#[test]
fn lost_frames_cost_no_snapshot() {
    assert_retransmissions_suffice();
}

#[test]
fn lost_frames_cost_no_snapshot_when_the_disk_asks_for_compaction() {
    RECORDS_MAX.set(40);
    assert_retransmissions_suffice();
}

#[test]
fn disk_can_end_the_wait_for_a_dead_member() {
    let (mut world, leader, follower) = World::settled();
    world.cut = vec![follower];
    fill_until_waiting(&mut world, leader, leader);
    RECORDS_MAX.set(10);
    world.serve(leader);
    assert!(!world.node(leader).raft().unwrap().is_log_filled(50));
}

#[test]
fn voter_catches_up_from_a_snapshot_while_writes_go_on() {
    let (mut world, leader, follower) = World::settled();
    world.cut = vec![follower];
    write(&mut world, leader, 1_500, 2);
    world.cut.clear();
    world.sent.clear();
    write(&mut world, leader, 700, 2);
    assert!(world.sent.iter().any(is_chunk));
    assert!(lag(&world, leader, follower) < 30);
}

/// Writes until the node has saved a snapshot, which waits for a member that is down.
fn fill_until_waiting(world: &mut World, leader: usize, place: usize) {
    for _ in 0..500 {
        write(world, leader, 1, 8);
        if world.node(place).raft().unwrap().is_log_filled(55) {
            return;
        }
    }
    panic!("node {place} does not wait");
}

#[test]
fn checkpoint_does_not_wait_for_a_member_that_is_down() {
    let (mut world, leader, follower) = World::settled();
    world.cut = vec![follower];
    fill_until_waiting(&mut world, leader, leader);
    world.with(leader, |node, _, _| assert!(node.checkpoint().unwrap()));
    world.serve(leader);
    let raft = world.node(leader).raft().unwrap();
    assert_eq!(raft.base().index, raft.delivered());
}

#[test]
fn node_that_waits_for_a_dead_member_still_takes_a_snapshot_from_others() {
    let mut world = World::new(5, 5, 1);
    world.settle();
    world.run(100);
    let leader = world.leader().unwrap();
    let dead = (leader + 1) % 5;
    // On Raft only a leader waits.
    let waiting = by_protocol!(leader, (leader + 2) % 5);
    world.nodes[dead] = None;
    fill_until_waiting(&mut world, leader, waiting);

    world.cut = vec![waiting];
    world.run(1_500);
    let leader = world.leader().unwrap();
    write(&mut world, leader, 400, 2);
    world.cut.clear();
    world.run(1_500);
    assert!(world.sent.iter().any(is_chunk));
    assert_eq!(lag(&world, leader, waiting), 0);
}

raft_only! {
    #[test]
    fn leader_names_a_voter_that_cannot_catch_up() {
        let (mut world, leader, follower) = World::settled();
        let stranded = |world: &World| world.node(leader).raft().unwrap().stranded_member();
        world.cut = vec![follower];
        write(&mut world, leader, 2_000, 1);
        assert_eq!(stranded(&world), None);
        world.cut.clear();
        write(&mut world, leader, 600, 1);
        assert_eq!(stranded(&world), Some(name(follower)));
        world.run(500);
        assert_eq!((stranded(&world), lag(&world, leader, follower)), (None, 0));
    }
}
