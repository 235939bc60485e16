//! The outcomes of commands that are lost, delayed or too large. The simulation with fault
//! injection is in `simulator::drivers`.

#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{Config, Duration, Flash, Instant, Node, Origin, Outcome, Output, Place, Why};

use crate::world::{List, Medium, NO_FAULTS, World, name};

/// When the leader died, a follower's client got no outcome for five seconds.
#[test]
fn command_for_a_leader_that_died_ends_with_its_term() {
    let mut world = World::formed();
    let leader = world.leader().expect("settled");
    let follower = (leader + 1) % 3;
    world.nodes[leader] = None;
    let id = world.execute(follower);
    world.run(800);
    assert_eq!(world.outcomes[&id], Some(Outcome::Unknown));
    let next = world.execute(follower);
    world.run(100);
    assert!(world.is_done(next));
}

/// One lost datagram made a follower's client wait for the whole client timeout.
#[test]
fn command_that_was_lost_is_sent_again() {
    let mut world = World::formed();
    let follower = (world.leader().expect("settled") + 1) % 3;
    world.network_faults.lost = 1;
    let id = world.execute(follower);
    world.network_faults = NO_FAULTS;
    world.run(100);
    assert!(world.is_done(id));
}

#[test]
fn late_copy_of_a_command_takes_no_effect() {
    let mut world = World::formed();
    let follower = (world.leader().expect("settled") + 1) % 3;
    for _ in 0..40 {
        world.execute(follower);
        world.run(10);
    }
    let copies = world.sent_of_kind(COMMAND);
    assert!(copies.len() >= 40);
    let before = world.node(follower).state().clone();
    assert_eq!(before.0.len(), 40);
    world.replay(copies.clone());
    world.run(100);
    // The member restarts, so the duplicates belong to its previous start.
    world.start(follower);
    world.run(500);
    world.execute(follower);
    world.replay(copies);
    world.run(500);
    assert_eq!(world.node(follower).state().0.len(), 41);
}

/// A leader remembered a member's last two starts, and treated a delayed command from an earlier
/// one as new.
#[test]
fn late_copy_of_a_command_takes_no_effect_after_two_restarts() {
    let mut world = World::formed();
    let follower = (world.leader().expect("settled") + 1) % 3;
    for _ in 0..2 {
        world.execute(follower);
        world.run(100);
        world.start(follower);
        world.run(500);
    }
    world.execute(follower);
    world.run(100);
    let copies = world.sent_of_kind(COMMAND);
    world.replay(copies);
    world.run(500);
    let mut commands = world.node(follower).state().0.clone();
    assert!(commands.len() >= 2);
    commands.sort_unstable();
    assert!(
        commands.is_sorted_by(|one, other| one < other),
        "{commands:?}"
    );
}

/// A leader forgot a member's forwarded commands when its old incarnation was removed, and proposed
/// a command of the new incarnation twice.
#[test]
fn command_of_a_new_incarnation_takes_effect_once_across_its_admission() {
    let mut world = World::formed();
    let leader = world.leader().expect("settled");
    let follower = (leader + 1) % 3;
    world.wipe(follower);
    world.sent.clear();
    while !world.is_voter(follower) {
        world.execute(follower);
        world.run(10);
    }
    let copies = world.sent_of_kind(COMMAND);
    world.run(500);
    let before = world.node(leader).state().clone();
    assert!(!before.0.is_empty() && !copies.is_empty());
    world.replay(copies);
    world.run(500);
    let mut after = world.node(leader).state().0.clone();
    after.sort_unstable();
    let count = after.len();
    after.dedup();
    assert_eq!(after.len(), count, "each takes effect once");
}

#[test]
fn command_that_can_never_fit_is_refused_at_once() {
    let disk = Flash::<_, _, 16>::new(Medium::new(36), vec![0; 8192]);
    let memory = (vec![0; 4096], <[Place<Vec<u8>>; 8]>::default());
    let (settings, mut now) = (Config::builder(name(0)), Instant::ZERO);
    let node = Node::start(settings, Origin::Found, disk, memory, 7, now);
    let mut node: Node<List, _, Vec<u8>, Vec<u8>, _> = node.expect("a good flash");
    while !node.raft().is_some_and(|raft| raft.is_established()) {
        now = now.saturating_add(Duration::from_millis(10));
        node.serve(now, &mut |_| {}).expect("a good flash");
    }
    let mut outcomes = Vec::new();
    let mut execute = |len| {
        node.execute(now, vec![0; len], &mut |output| {
            if let Output::Answer { outcome, .. } = output {
                outcomes.push(outcome);
            }
        });
        outcomes.pop()
    };
    let Some(Outcome::Not(why @ Why::TooLarge { command_bytes_max })) = execute(256) else {
        panic!("a frame has 256 bytes at most");
    };
    assert!(!why.is_temporary());
    assert!(command_bytes_max < 256);
    assert_eq!(execute(command_bytes_max), None, "it is under way");
}

/// The follower forwarded what fitted its own message, and reported the leader's refusal as `Busy`.
#[test]
fn command_that_can_never_fit_is_too_large_at_a_follower() {
    let (mut world, leader, follower) = World::settled();
    let disk = Flash::<_, _, 16>::new(world.flashes[follower].clone(), vec![0; 8192]);
    let memory = (vec![0; 4096], <[Place<Vec<u8>>; 8]>::default());
    let (settings, now) = (Config::builder(name(follower)), world.now);
    let node = Node::start(settings, Origin::Before, disk, memory, 8, now);
    let mut node: Node<List, _, Vec<u8>, Vec<u8>, _> = node.expect("a good flash");
    world.nodes[follower] = None;
    world.sent.clear();
    world.run(40);
    for heartbeat in world.sent.iter().filter(|frame| frame.to == name(follower)) {
        let handled = node.handle(now, name(heartbeat.from), &heartbeat.bytes, &mut |_| {});
        handled.expect("a good flash");
    }

    let raft = world.node(leader).raft().expect("it leads");
    let command_bytes_max = raft.payload_bytes_max();
    let too_large = Outcome::Not(Why::TooLarge { command_bytes_max });
    for (excess, expected) in [(0, None), (1, Some(too_large))] {
        let mut told = None;
        node.execute(now, vec![0; command_bytes_max + excess], &mut |output| {
            if let Output::Answer { outcome, .. } = output {
                told = Some(outcome);
            }
        });
        assert_eq!(told, expected);
    }
}

#[test]
fn applied_command_is_done_despite_a_lost_answer_of_the_leader() {
    let (mut world, leader, follower) = World::settled();
    world.lost_kind = Some(TAKEN);
    let id = world.execute(follower);
    world.run(20);
    assert_eq!(world.node(leader).state().0, [id]);
    world.lost_kind = None;
    world.run(100);
    assert_eq!(world.outcomes[&id], Some(Outcome::Done(1)));
}

/// The kind of message in which a leader tells the index of a forwarded command.
const TAKEN: u8 = 4;
/// The kind of a forwarded command.
const COMMAND: u8 = 7;

#[test]
fn follower_that_never_learns_an_index_applies_the_command_after_the_timeout() {
    let (mut world, leader, follower) = World::settled();
    world.lost_kind = Some(TAKEN);
    let other = world.execute(leader);
    let id = world.execute(follower);
    world.run(100);
    assert_eq!(world.node(follower).state().0, [other]);
    world.run(800);
    assert_eq!(world.outcomes[&id], Some(Outcome::Unknown));
    assert_eq!(world.node(follower).state().0, [other, id]);
}

#[test]
fn leader_has_a_slot_for_a_new_member_after_many_replacements() {
    let mut world = World::new(11, 2, 1);
    (2..11).for_each(|place| world.nodes[place] = None);
    world.settle();
    let leader = world.leader().expect("settled");
    let term = world.node(leader).raft().unwrap().term();
    for place in 2..11 {
        world.start(place);
        world.run_until(|world| world.is_led(place));
        let id = world.execute(place);
        world.run(100);
        assert_eq!(world.outcomes[&id], Some(Outcome::Done(place - 1)));
        world.remove(leader, place);
        world.run(100);
        world.nodes[place] = None;
    }
    // With Paxos, each of the three changes for a member begins a term.
    let changes = by_protocol!(0, 3 * 9);
    let last = world.node(leader).raft().unwrap().term();
    assert_eq!(
        (world.leader(), last.value()),
        (Some(leader), term.value() + changes)
    );
}

raft_only! {
    /// Three voters of four nodes have gone quiet, and their leader has died. Returns a follower.
    fn quiet_without_leader() -> (World, usize) {
        let mut world = World::new(4, 3, 1);
        world.quiet_after = Some(Duration::from_secs(1));
        (0..3).for_each(|place| world.start(place));
        world.nodes[3] = None;
        world.settle();
        world.run(3000);
        let leader = world.leader().expect("settled");
        world.nodes[leader] = None;
        world.run(3000);
        assert_eq!(world.leader(), None);
        (world, (leader + 1) % 3)
    }

    #[test]
    fn command_wakes_a_quiet_group_whose_leader_died() {
        let (mut world, follower) = quiet_without_leader();
        world.execute(follower);
        world.run(2000);
        let id = world.execute(follower);
        world.run(100);
        assert_eq!(world.outcomes[&id], Some(Outcome::Done(1)));
    }

    #[test]
    fn newcomer_wakes_a_quiet_group_whose_leader_died() {
        let (mut world, _) = quiet_without_leader();
        world.start(3);
        world.run(2000);
        assert!(world.leader().is_some());
    }
}
