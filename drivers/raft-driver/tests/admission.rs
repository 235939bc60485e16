//! Bootstrap, and the automatic admission of members.

#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{Node, Outcome, Why};

use crate::world::{World, name};

/// The kinds of a request for admission, and of the answer of an empty seed.
const NEWCOMER: u8 = 2;
const BLANK_TOO: u8 = 5;

fn members_of(world: &World, place: usize) -> Vec<raft_core::Seat> {
    let raft = world.node(place).raft().expect("it has a group");
    raft.members().collect()
}

fn is_joint(world: &World, place: usize) -> bool {
    let raft = world.node(place).raft();
    raft.is_some_and(|raft| raft.is_joint())
}

#[slow]
#[test]
fn bootstrap_node_that_lost_its_disk_creates_no_second_group() {
    let mut world = World::formed();
    world.execute(0);
    world.run(100);
    world.cut = vec![0];
    world.wipe(0);
    world.run(20_000);
    assert!(world.node(0).raft().is_none(), "it waits");
    world.cut.clear();
    world.run(5000);
    assert!(world.is_voter(0), "it is let in again");
    assert_eq!(world.node(0).state(), world.node(1).state());
}

#[slow]
#[test]
fn one_node_fails_after_the_first_acknowledgement_and_the_others_go_on() {
    for victim in 0..3 {
        let mut world = World::new(3, 3, 1);
        let is_done = |outcome: &Option<Outcome<usize>>| matches!(outcome, Some(Outcome::Done(_)));
        while !world.outcomes.values().any(is_done) {
            world.execute(victim);
            world.run(1);
        }
        world.nodes[victim] = None;
        world.run(2000);
        let id = world.execute((victim + 1) % 3);
        world.run(500);
        assert!(is_done(&world.outcomes[&id]), "without node {victim}");
    }
}

/// A bootstrap node that restarted before the others were promoted forgot that the bootstrap was
/// unfinished, and acknowledged commands that had only one copy.
#[test]
fn founder_that_restarts_alone_acknowledges_nothing() {
    let mut world = half_founded();
    world.start(0);
    assert_waits_for_the_others(world);
}

/// A group whose bootstrap node leads, and is partitioned from the others.
fn half_founded() -> World {
    let mut world = World::new(3, 3, 1);
    world.run_until(|world| world.node(0).raft().is_some());
    world.cut = vec![0];
    world.run(1000);
    world
}

/// The restarted bootstrap node accepts no command until the others are voters.
#[track_caller]
fn assert_waits_for_the_others(mut world: World) {
    world.run(3000);
    assert_eq!(world.leader(), Some(0));
    let id = world.execute(0);
    assert_eq!(world.outcomes[&id], Some(Outcome::Not(Why::Alone)));
    world.cut.clear();
    world.run_until(|world| (0..3).all(|place| world.is_led(place)));
    world.run(100);
    let id = world.execute(0);
    world.run(100);
    assert!(world.is_done(id));
}

#[test]
fn founder_still_waits_for_the_others_after_a_compaction() {
    let mut world = half_founded();
    assert!(world.node(0).raft().unwrap().base().index.value() > 0);
    world.start(0);
    assert_waits_for_the_others(world);
}

#[test]
fn founder_keeps_the_initial_members_when_restarted_with_other_seeds() {
    for seeds in [&[0][..], &[1, 2], &[]] {
        let mut world = half_founded();
        world.seeds = seeds.iter().copied().map(name).collect();
        world.start(0);
        assert_waits_for_the_others(world);
    }
}

#[test]
fn founder_of_a_group_that_has_shrunk_takes_commands_alone() {
    let mut world = World::formed();
    world.run(100);
    world.execute(0);
    for leaver in [1, 2] {
        world.run(1000);
        world.remove(0, leaver);
    }
    world.run(1000);
    world.cut = vec![0];
    world.start(0);
    world.run(3000);
    let id = world.execute(0);
    world.run(100);
    assert_eq!(world.outcomes[&id], Some(Outcome::Done(2)));
}

#[test]
fn member_of_a_formed_group_without_commands_is_not_alone() {
    let mut world = World::formed();
    world.run(500);
    world.cut = vec![0, 1, 2];
    for place in 0..3 {
        world.start(place);
        let id = world.execute(place);
        assert_ne!(world.outcomes[&id], Some(Outcome::Not(Why::Alone)));
    }
}

raft_only! {
    use raft_driver::Disk;

    use crate::world::{List, Medium, disk};

    /// The first record of the bootstrap node, with the initial members 1 to 3.
    const FOUNDER: &str = "origin/founder.record";

    #[test]
    fn stored_record_of_a_founder_names_the_initial_members() {
        let record = std::fs::read(crate::stored::fixtures().join(FOUNDER)).unwrap();
        let mut world = World::new(3, 3, 1);
        (world.flashes[0], world.cut) = (Medium::new(36), vec![0]);
        let disk: &mut dyn Disk<List, Error = _> = &mut disk(&world.flashes[0]);
        disk.open(&mut |_| {}).unwrap();
        let stored = disk.append(&[&record], Some(&Default::default()));
        assert_eq!(stored.unwrap(), raft_driver::Stored::Done(()));
        world.seeds.clear();
        world.start(0);
        assert_waits_for_the_others(world);
    }

    #[test]
    #[ignore = "writes the fixtures, which never change"]
    fn founder_fixture_is_written() {
        let (world, mut records) = (half_founded(), Vec::new());
        let each = &mut |record: &[u8]| records.push(record.to_vec());
        Disk::<List>::open(&mut disk(&world.flashes[0]), each).unwrap();
        std::fs::write(crate::common::new_fixtures().join(FOUNDER), &records[0]).unwrap();
    }
}

/// It restarted during the change that promotes the others, and accepted commands that only it had.
#[test]
fn founder_that_restarts_while_the_others_get_their_votes_acknowledges_nothing() {
    let mut world = World::new(3, 3, 1);
    world.run_until(|world| is_joint(world, 0));
    world.cut = vec![0];
    world.start(0);
    let id = world.execute(0);
    assert_eq!(world.outcomes[&id], Some(Outcome::Not(Why::Alone)));
}

raft_only! {
    /// Only the bootstrap node knew that the bootstrap was unfinished. Another node that became
    /// leader before all were voters accepted commands.
    #[test]
    fn member_that_leads_in_the_place_of_the_founder_waits_for_the_others_too() {
        let mut world = World::new(3, 3, 1);
        // With equal delays, both followers have the joint configuration before the leader ends it.
        world.network_faults.delay_max = 1;
        world.run_until(|world| (0..3).all(|place| is_joint(world, place)));
        world.start(0);
        // A node campaigns only after the stickiness period, which is the shortest timeout.
        world.run(200);
        world.with(1, |node, now, _| {
            let raft = node.raft_mut().expect("it has a group");
            raft.campaign(now).expect("it has a vote");
        });
        world.run_until(|world| world.node(1).raft().is_some_and(|raft| raft.is_leader()));
        assert!(is_joint(&world, 1));
        let id = world.execute(1);
        assert_eq!(world.outcomes[&id], Some(Outcome::Not(Why::Alone)));
    }
}

/// Two old reports of empty storage arrived again after the bootstrap node had lost its disk.
#[test]
fn old_answers_of_empty_seeds_bootstrap_no_second_group() {
    let mut world = World::formed();
    let old = world.sent_of_kind(BLANK_TOO);
    assert!(old.len() >= 2, "both have answered");
    world.run(2000);
    world.cut = vec![0];
    world.wipe(0);
    world.replay(old);
    world.run(1000);
    assert!(world.node(0).raft().is_none(), "it waits");
}

/// Later nodes discover the group through the seeds. If the bootstrap node admitted others first,
/// it was the only seed through which the group could be found.
#[slow]
#[test]
fn seeds_are_admitted_first() {
    let mut world = World::new(5, 3, 1);
    world.run_until(|world| world.node(0).raft().is_some());
    world.cut = vec![1, 2];
    world.run(5000);
    assert_eq!(members_of(&world, 0).len(), 1);
    world.cut.clear();
    world.run(10_000);
    assert!((0..5).all(|place| world.is_voter(place)));
}

raft_only! {
    /// The leader that had added the node was lost before it replicated that change. The node had
    /// the beginning of the log, was in no configuration, and concluded that it had been removed.
    #[slow]
    #[test]
    fn newcomer_whose_admission_was_undone_asks_again_after_a_restart() {
        let mut world = World::new(4, 3, 1);
        world.cut = vec![3];
        world.settle();
        let leader = world.leader().expect("settled");
        for _ in 0..40 {
            world.execute(leader);
            world.run(10);
        }
        let others = (0..3).filter(|place| *place != leader);
        world.cut.clear();
        world.run_until(|world| world.node(3).raft().is_some());
        others.clone().for_each(|place| world.nodes[place] = None);
        world.run_until(|world| {
            let raft = world.node(3).raft();
            raft.is_some_and(|raft| raft.members().next().is_some())
        });
        world.nodes[leader] = None;
        let raft = world.node(3).raft().expect("it has a group");
        assert!(raft.members().all(|seat| seat.identity != raft.identity()));
        others.chain([3]).for_each(|place| world.start(place));
        world.run(2000);
        world.start(leader);
        world.run(5000);
        assert!(world.is_voter(3));
    }
}

#[test]
fn old_admission_request_removes_no_member() {
    let mut world = World::formed();
    let mut old = world.sent_of_kind(NEWCOMER);
    old.retain(|frame| frame.from == 1);
    assert!(!old.is_empty(), "it has introduced itself");
    world.wipe(1);
    world.run(5000);
    assert!(world.is_voter(1));
    let before = members_of(&world, 0);
    world.replay(old);
    world.run(3000);
    assert_eq!(members_of(&world, 0), before);
    assert!(world.is_voter(1));
}

#[slow]
#[test]
fn non_seed_is_admitted_and_a_removed_node_stays_out() {
    let mut world = World::new(4, 3, 1);
    world.settle();
    world.run(5000);
    assert!(world.is_voter(3));
    let leader = world.leader().expect("settled");
    let leaver = (leader + 1) % 4;
    world.remove(leader, leaver);
    world.run(5000);
    assert_eq!(members_of(&world, leader).len(), 3);
    assert!(!world.is_voter(leaver));
    world.start(leaver);
    world.run(5000);
    assert_eq!(members_of(&world, leader).len(), 3);
}

/// Nodes that draw the same incarnation cannot be told apart.
#[test]
fn nodes_without_entropy_get_different_incarnations() {
    let mut world = World::formed();
    let first = members_of(&world, 0);
    world.wipe(2);
    world.run(5000);
    let second = members_of(&world, 0);
    assert!(world.is_voter(2));
    let identity = |place: usize| {
        world.nodes[place]
            .as_ref()
            .and_then(Node::raft)
            .map(|raft| raft.identity())
    };
    assert!(first.iter().all(|seat| Some(seat.identity) != identity(2)));
    assert_eq!(second.len(), 3);
}

#[test]
fn learner_gets_its_vote_when_it_lacks_at_most_64_entries() {
    for (lag, is_promoted) in [(64, true), (65, false)] {
        let mut world = World::new(4, 3, 1);
        // Large enough that no compaction interferes.
        world.window_bytes = 8192;
        (0..4).for_each(|place| world.start(place));
        world.cut = vec![3];
        world.settle();
        let leader = world.leader().expect("settled");
        world.cut.clear();
        world.run_until(|world| {
            let raft = world.node(leader).raft().expect("it leads");
            raft.is_established() && raft.matched(name(3)) == Some(raft.last().index)
        });
        world.cut = vec![3];
        let mut requests = world.sent.iter().filter(|frame| frame.bytes[0] == 2);
        let request = requests.rfind(|frame| frame.from == 3 && frame.to == name(leader));
        let request = request.expect("it has asked").clone();
        for _ in 0..lag {
            world.execute(leader);
            world.run(1);
        }
        world.deliver(&request);
        // With Paxos, a change is in force once it is chosen.
        world.run(by_protocol!(0, 20));
        let votes = members_of(&world, leader)[3].standing.is_in_incoming();
        assert_eq!(votes, is_promoted, "it lacks {lag}");
    }
}

/// The bootstrap node may have lost the cluster, and then no other node should wait to join it.
#[test]
fn node_that_knows_no_members_names_its_cluster_to_no_empty_node() {
    let mut world = World::new(3, 3, 1);
    world.run_until(|world| world.node(1).raft().is_some());
    world.nodes[0] = None;
    world.wipe(2);
    world.sent.clear();
    world.run(2000);
    assert_eq!(members_of(&world, 1), []);
    let mut answers = world.sent.iter().filter(|frame| frame.from == 1);
    assert!(answers.all(|frame| frame.bytes[0] != 1));
}
