//! Bugs of other Raft implementations with wiped and removed nodes, tested in a whole group. The
//! ids refer to the catalogue in `raft-core/docs/histories.md`. Single-node tests of the same rules
//! are in `histories_membership` and `rules_group`.

use clocks::Duration;
use quorum::NodeId;
use raft_core::{Change, Role};

use crate::support::past::{Item, Past, voters};
use crate::support::solo::{Msg, append};
use crate::support::{Machine, WINDOW, World, config};

/// Wipes a node's storage, and lets it rejoin under the same id.
fn wipe(world: &mut World, id: u64) {
    let (group, now) = (world.raft(1).group(), world.now);
    let raft = Machine::join(config(id), group, vec![0; WINDOW], 4711 + id, now).unwrap();
    let host = world.host(id);
    host.raft = Some(raft);
    host.journal.clear();
    host.applied.clear();
    host.events.clear();
}

/// D-60: a member lost its disk after acknowledging an entry, and then elected a node without it.
#[test]
fn wiped_member_does_not_elect_a_node_that_lacks_committed_entries() {
    let mut world = World::of(&[1, 2, 3].map(Past::new));
    world.elect(1);
    world.isolate(2);
    world.propose(b"acknowledged");
    world.settle();
    assert_eq!(world.host(1).applied.len(), 1, "committed by nodes 1 and 3");
    wipe(&mut world, 3);
    world.isolate(1);
    world.cut.retain(|(from, to)| *from == 1 || *to == 1);
    world.run(Duration::from_millis(2000));
    assert!(!world.raft(2).is_leader(), "its only help has forgotten");
    assert_ne!(world.role(2), Role::Candidate);
    world.heal();
    world.run(Duration::from_millis(1000));
    assert_eq!(world.leader(), Some(1));
    assert_eq!(world.host(2).applied.len(), 1);
    assert!(!world.raft(3).is_voter());
}

/// D-60: two nodes were removed, wiped and restarted under their old ids. A member that had missed
/// the change formed a majority of the old configuration with them, so there were two leaders.
#[test]
fn removed_and_wiped_nodes_form_no_majority_with_a_stale_member() {
    let all = [1, 2, 3, 4, 5];
    let mut world = World::of(&all.map(|id| Past::new(id).voters(&all)));
    world.elect(1);
    world.isolate(3);
    let remove = [4, 5].map(|id| Change::Remove(NodeId::new(id)));
    world.raft(1).force_change(&remove).unwrap();
    world.run(Duration::from_millis(100));
    assert!(world.raft(1).is_leader() && !world.raft(1).is_joint());
    assert_eq!(world.raft(1).members().count(), 3);
    wipe(&mut world, 4);
    wipe(&mut world, 5);
    // Partition the stale member and the wiped nodes from the two up-to-date members.
    world.heal();
    for id in [1, 2] {
        world.cut.extend([3, 4, 5].map(|other| (id, other)));
        world.cut.extend([3, 4, 5].map(|other| (other, id)));
    }
    let term = world.raft(3).term();
    world.run(Duration::from_millis(2000));
    assert_eq!(world.raft(3).members().count(), 5, "it knows no better");
    assert_eq!(world.raft(3).term(), term, "nor does it get a majority");
    assert!(!world.raft(3).is_leader());
    world.propose(b"one group");
    world.settle();
    assert_eq!(world.host(1).applied.len(), 1);
}

/// B-16: until its removal reaches the others, a removed server's log is as up to date as theirs,
/// so pre-vote alone does not stop it.
#[test]
fn removed_server_with_an_up_to_date_log_gets_no_pre_vote() {
    let group = [1, 2, 3, 4];
    let refused = |attempt| {
        let granted = false;
        Msg::PreVoteReply { attempt, granted }
    };
    let mut leader = Past::new(4).voters(&group).log(&[1]).establish();
    let mut solo = Past::new(2).voters(&group).log(&[1]).term(2).start();
    let first = append((1, 1), 1, 1, &[(2, Item::NoOp)]);
    solo.say(4, 2, first);
    leader
        .raft
        .force_change(&[Change::Remove(NodeId::new(1))])
        .unwrap();
    for attempt in 1..10 {
        let last = (2, 2);
        let asked = Msg::PreVote { last, attempt };
        solo.pass(99);
        let outcome = solo.say(1, 2, asked.clone());
        assert_eq!(outcome.sent, [(1, 2, refused(attempt))]);
        solo.say(4, 2, append((2, 2), 1, 1 + u64::from(attempt), &[]));
        leader.hear(1, 2, &asked);
        assert_eq!(leader.drain().to(1).first(), Some(&refused(attempt)));
        assert!(leader.raft.is_leader());
    }
}

/// D-61: a leader that removed itself kept sending heartbeats, so no new leader was elected.
#[test]
fn leader_that_removes_itself_steps_down() {
    let mut world = World::of(&[1, 2, 3].map(Past::new));
    world.elect(1);
    let remove = [Change::Remove(NodeId::new(1))];
    world.raft(1).force_change(&remove).unwrap();
    world.run(Duration::from_millis(1000));
    assert_eq!(world.role(1), Role::Follower);
    let leader = world.leader().expect("one of the two that stay");
    assert_ne!(leader, 1);
    let term = world.raft(leader).term();
    world.propose(b"without it");
    world.run(Duration::from_millis(2000));
    assert_eq!(world.raft(leader).term(), term, "and is not disturbed");
    assert_eq!(world.host(leader).applied.len(), 1);
    assert_eq!(world.host(1).applied, [], "nobody sends it anything");
}

/// D-61: the same, with a crash between the end of the change and stepping down.
#[test]
fn leader_that_removed_itself_does_not_lead_after_a_restart() {
    let mut world = World::of(&[1, 2, 3].map(Past::new));
    world.elect(1);
    let remove = [Change::Remove(NodeId::new(1))];
    world.raft(1).force_change(&remove).unwrap();
    world.settle();
    assert!(!world.raft(1).is_voter(), "the change is through here");
    world.crash(1);
    world.restart(1);
    world.run(Duration::from_millis(1500));
    let leader = world.leader().expect("one of the two that stay");
    assert_ne!(leader, 1);
    assert!(!world.raft(leader).is_joint());
    assert_eq!(world.raft(leader).members().count(), 2);
}

/// D-63: a removed node restarted from a static member list, and voted and campaigned as before.
/// There is no such list here. The node has stored only the joint configuration, and gets no votes
/// from the members that have the final one.
#[test]
fn restarted_removed_node_neither_wins_nor_elects() {
    let mut world = World::of(&[1, 2, 3].map(Past::new));
    world.elect(1);
    let remove = [Change::Remove(NodeId::new(3))];
    world.raft(1).force_change(&remove).unwrap();
    world.run(Duration::from_millis(100));
    let term = world.raft(1).term();
    world.crash(3);
    world.restart(3);
    world.run(Duration::from_millis(2000));
    assert_eq!((world.leader(), world.raft(1).term()), (Some(1), term));
    // With one of the two members down, the removed node can neither win nor elect the other.
    world.crash(1);
    world.run(Duration::from_millis(2000));
    assert_eq!(world.leader(), None);
    let others = [2, 3].map(|id| world.raft(id).term());
    assert_eq!(others, [term; 2]);
}

/// D-63: a node whose log has the final configuration knows that it is removed, and stays passive.
#[test]
fn node_that_knows_of_its_removal_stays_passive() {
    let gone = [(1, Item::Seats(voters(&[1, 2])))];
    let mut solo = Past::new(3).items(&gone).commit(1).start();
    assert!(!solo.raft.is_voter());
    for _ in 0..20 {
        solo.raft.campaign(solo.now).unwrap();
        solo.tick(200);
        assert!(solo.drain().is_silent());
    }
    solo.crash();
    assert!(!solo.raft.is_voter());
    // It campaigns as long as it does not know that the removal is committed.
    let mut unsure = Past::new(3).items(&gone).start();
    unsure.tick(200);
    assert!(!unsure.drain().sent.is_empty());
}
