//! How Multi-Paxos interacts with the committed log: terms, fetched entries, snapshots and reads.

use paxos_driver::{Change, Identity, Protocol as _};
use raft_core::{Incarnation, adapter};

use super::{CATCH_UP_REQUEST, CHUNK, COMMIT, ENTRIES, STATUS, VOTES, trio};
use crate::world::{World, name};

#[test]
fn a_command_that_is_chosen_in_a_later_term_takes_no_effect() {
    let (mut world, [first, ..]) = trio();
    world.cut = vec![first];
    let ids = [(); 3].map(|()| world.execute(first));
    let last = world.paxos(first).last().index;
    world.run(1);
    world.nodes[first] = None;
    world.run_until(|it| it.leader().is_some());
    world.run(20);

    // The second leader has filled one slot. The third finds the first one's votes in the others.
    let second = world.leader().unwrap();
    world.nodes[second] = None;
    world.start(first);
    world.heal();
    world.run_until(|it| it.leader().is_some());
    let third = world.leader().unwrap();
    assert!(world.paxos(third).commit() > last);
    let id = world.commit(third, 1)[0];
    assert_eq!(world.node(third).state().0, [id], "none of {ids:?}");
}

#[test]
fn a_leader_takes_no_entries_from_others() {
    let (mut world, [old, ..]) = trio();
    world.cut = vec![old];
    world.execute(old);
    world.run(1);
    let (commit, paused) = (world.paxos(old).commit(), world.nodes[old].take());
    world.run_until(|it| it.leader().is_some());
    let new = world.leader().unwrap();
    world.run(100);

    // A late answer of the new leader has its marker, in the slot of the old leader's command.
    let mut sent = world.sent.iter();
    let status = sent.rfind(|it| (it.from, it.to, it.kind()) == (new, name(old), STATUS));
    let mut answer = status.unwrap().clone();
    let marker = adapter::entry_header(&world.paxos(new).entry(commit.next()).unwrap());
    let (header, after) = (&answer.bytes[1..COMMIT.end], commit.value().to_le_bytes());
    answer.bytes = [&[ENTRIES], header, &after, &marker].concat();
    world.nodes[old] = paused;
    world.deliver(&answer);
    assert_eq!(world.paxos(old).commit(), commit);

    world.run(1000);
    assert!(!world.paxos(old).is_leader());
    world.deliver(&answer);
    assert_eq!(world.paxos(old).commit(), commit.next());
}

#[test]
fn a_vote_outlasts_the_snapshot_before_it() {
    for restarts in [false, true] {
        let (mut world, [leader, behind, other]) = trio();
        world.cut = vec![behind];
        let mut commands = world.commit(leader, 2);
        world.run(20);
        world.checkpoint(leader);
        world.run(1);

        // It votes for the next command, but does not learn that this is chosen.
        let base = world.paxos(leader).commit();
        let is_news = move |it: &crate::world::Frame| it.field(COMMIT) > base.value();
        world.cut = vec![other];
        world.lose(move |it| it.kind() == CATCH_UP_REQUEST || is_news(it));
        commands.extend(world.commit(leader, 1));
        world.lose(move |it| it.kind() != CHUNK && is_news(it));
        world.run_until(|it| it.node(behind).state().0.len() == 2);
        assert_eq!(world.paxos(behind).commit(), base);

        world.nodes[leader] = None;
        if restarts {
            world.start(behind);
        }
        world.heal();
        world.converge_on(&commands);
    }
}

#[test]
fn fetched_entries_are_delivered_only_once_they_are_stored() {
    let (mut world, [leader, behind, _]) = trio();
    world.cut = vec![behind];
    let commands = world.commit(leader, 10);
    world.heal();
    world.lose(move |it| it.kind() == ENTRIES || it.kind() == VOTES && it.to == name(behind));
    world.sent.clear();
    world.run_until(|it| it.sent.iter().any(|it| it.kind() == ENTRIES));
    let entries = world.sent.iter().find(|it| it.kind() == ENTRIES).cloned();
    let before = world.paxos(behind).commit();
    world.deliver(&entries.unwrap());
    let paxos = world.nodes[behind].as_mut().unwrap().raft_mut().unwrap();
    assert!(paxos.commit() > before);
    assert!(paxos.poll_committed().is_none());

    world.serve(behind);
    world.start(behind);
    world.serve(behind);
    assert_eq!(world.node(behind).state().0, commands);
}

#[test]
fn a_read_is_asked_again_in_the_next_epoch() {
    let mut world = World::new(4, 3, 1);
    world.nodes[3] = None;
    world.settle();
    world.run(20);
    let leader = world.leader().unwrap();
    let behind = (leader + 1) % 3;
    world.cut = vec![behind];
    let learner = Identity::new(name(3), Incarnation::new(1));
    assert!(world.change(leader, &[Change::AddLearner(learner)]));
    world.run(100);
    // The first frame of entries has the change, and not all of these.
    world.commit(leader, 40);

    let id = world.read(behind);
    world.run(1);
    world.heal();
    world.run_until(|it| it.reads.contains_key(&id));
    assert_eq!(world.reads[&id], Some(40));
}
