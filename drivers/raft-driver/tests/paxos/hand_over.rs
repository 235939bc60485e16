//! Membership changes that remove the leader, or all voters of the previous epoch.

use paxos_driver::Change;

use super::power_cuts::cut_power_in_every_operation;
use super::{COMMIT, trio};
use crate::world::{World, name};

/// The message with which a learner asks for its vote.
const NEWCOMER: u8 = 2;

/// A group that is ready for a change, and what it has acknowledged.
struct Plan {
    world: World,
    changes: Vec<Change>,
    leaving: Vec<usize>,
    staying: Vec<usize>,
    commands: Vec<u32>,
}

impl Plan {
    fn new(mut world: World, leaving: Vec<usize>, staying: Vec<usize>) -> Self {
        world.run(100);
        let commands = world.commit(world.leader().unwrap(), 3);
        let learners = staying.iter().filter(|it| !world.is_voter(**it));
        let changes = (leaving.iter().map(|it| Change::Remove(name(*it))))
            .chain(learners.map(|it| Change::Promote(name(*it))));
        Plan {
            changes: changes.collect(),
            world,
            leaving,
            staying,
            commands,
        }
    }

    fn leader_leaves_a_pair() -> Self {
        let mut world = World::new(2, 2, 1);
        world.settle();
        let leader = world.leader().unwrap();
        Plan::new(world, vec![leader], vec![1 - leader])
    }

    /// Two learners replace all three voters.
    fn all_voters_leave() -> Self {
        let mut world = World::new(5, 3, 1);
        world.run_until(|it| (0..5).all(|place| it.is_voter(place)));
        world.lose(|it| it.kind() == NEWCOMER);
        world.run(100);
        let demoted = [3, 4].map(|it| Change::Demote(name(it)));
        assert!(world.change(world.leader().unwrap(), &demoted));
        Plan::new(world, vec![0, 1, 2], vec![3, 4])
    }

    /// An operator asks for the change until it is made, and switches each node off once that says
    /// that it is removed and not needed any more. Stops early if a node fails.
    fn operate(&mut self) {
        let world = &mut self.world;
        for _ in 0..10_000 {
            if let Some(leader) = world.leader() {
                if self.staying.contains(&leader)
                    && world.paxos(leader).members().count() == self.staying.len()
                {
                    return;
                }
                world.change(leader, &self.changes);
            }
            world.run(1);
            if world.failures.iter().flatten().next().is_some() {
                return;
            }
            for place in &self.leaving {
                let is_over =
                    |it: &World| !it.paxos(*place).is_voter() && !it.paxos(*place).is_joint();
                if world.nodes[*place].is_some() && is_over(world) {
                    world.nodes[*place] = None;
                }
            }
        }
        panic!("the hand-over stands still");
    }

    fn finish(mut self) {
        self.operate();
        let world = &mut self.world;
        self.leaving.iter().for_each(|it| world.nodes[*it] = None);
        self.commands
            .extend(world.commit(world.leader().unwrap(), 1));
        world.converge_on(&self.commands);
    }
}

#[test]
fn the_leader_removes_itself_from_a_group_of_two() {
    Plan::leader_leaves_a_pair().finish();
}

#[test]
fn all_voters_are_replaced_in_one_change() {
    Plan::all_voters_leave().finish();
}

#[test]
fn removed_members_stay_until_the_new_voters_have_stored_the_change() {
    for mut plan in [Plan::leader_leaves_a_pair(), Plan::all_voters_leave()] {
        let (world, uninformed) = (&mut plan.world, name(plan.staying[0]));
        let leader = world.leader().unwrap();
        let commit = world.paxos(leader).commit().value();
        world.lose(move |it| it.to == uninformed && it.field(COMMIT) > commit);
        assert!(world.change(leader, &plan.changes));
        world.run(2000);
        assert!(!world.paxos(leader).is_seated() && world.paxos(leader).is_joint());
        world.start(leader);
        world.run(100);
        assert!(world.paxos(leader).is_joint(), "also after a restart");
        world.heal();
        world.run_until(|it| !it.paxos(leader).is_joint());
        plan.finish();
    }
}

#[test]
fn no_change_begins_during_a_hand_over() {
    let (mut world, [leader, removed, other]) = trio();
    let commit = world.paxos(leader).commit().value();
    world.lose(move |it| it.to == name(other) && it.field(COMMIT) > commit);
    assert!(world.change(leader, &[Change::Remove(name(removed))]));
    world.run(100);
    assert!(!world.change(leader, &[Change::Remove(name(other))]));
    world.heal();
    world.run(1000);
    let leader = world.leader().unwrap();
    assert!(world.change(leader, &[Change::Demote(name(leader))]));
}

#[test]
fn a_hand_over_survives_a_power_cut_in_every_operation() {
    for plan in [Plan::leader_leaves_a_pair, Plan::all_voters_leave] {
        let cuts = cut_power_in_every_operation(
            plan,
            |plan| &mut plan.world,
            Plan::operate,
            |mut plan, running| {
                running.iter().for_each(|it| plan.world.start(*it));
                plan.finish();
            },
        );
        assert!(cuts >= 10, "{cuts} cuts");
    }
}
