//! Members that have lost their storage, and frames that are not of this group, member or epoch.

use std::ops::Range;

use paxos_driver::Failure;

use super::fixtures::Image;
use super::{EPOCH, GROUP, INCARNATION, STATUS, VOTES, trio};
use crate::world::{World, name};

#[test]
fn a_wiped_member_does_not_replace_what_it_had_acknowledged() {
    let (mut world, [leader, wiped, behind]) = trio();
    world.cut = vec![behind];
    let commands = world.commit(leader, 50);
    world.nodes[leader] = None;
    world.wipe(wiped);
    world.heal();
    for _ in 0..30 {
        world.run(100);
        assert_eq!(world.leader(), None);
    }
    world.start(leader);
    world.converge_on(&commands);
    world.settle();
}

#[test]
fn a_wiped_member_catches_up_beside_an_idle_leader() {
    let (mut world, [leader, wiped, _]) = trio();
    let (commands, before) = (world.commit(leader, 96), world.paxos(wiped).identity());
    world.wipe(wiped);
    world.converge_on(&commands);
    world.settle();
    assert_ne!(world.paxos(wiped).identity(), before);
}

/// Its new incarnation counted as a live leader, so no node asked the other follower for entries.
#[test]
fn a_follower_catches_up_after_its_leader_is_wiped() {
    let (mut world, [leader, behind, _]) = trio();
    world.lose(move |it| it.to == name(behind) && it.kind() != STATUS);
    let commands = world.commit(leader, 20);
    world.run(100);
    world.wipe(leader);
    world.run_until(|it| it.node(leader).raft().is_some());
    world.heal();
    world.converge_on(&commands);
}

#[test]
fn an_older_copy_is_stopped_by_a_follower_while_the_leader_is_away() {
    let (mut world, [leader, restored, _]) = trio();
    let copy = Image::of(&world, restored);
    let commands = world.commit(leader, 50);
    world.run(100);
    world.nodes[leader] = None;
    world.failures = Some(Vec::new());
    copy.restore(&mut world, restored);
    world.run(2000);
    let amnesia = Failure::<()>::Amnesia.to_string();
    assert_eq!(world.failures, Some(vec![(restored, amnesia)]));
    assert_eq!(world.leader(), None);

    world.start(leader);
    world.wipe(restored);
    world.converge_on(&commands);
}

#[test]
fn a_node_stops_if_an_older_copy_has_made_the_logs_differ() {
    // The longer log is that of the first leader, and then that of the others.
    for later in [1, 30] {
        let (mut world, [first, restored, other]) = trio();
        world.nodes[other] = None;
        let copy = Image::of(&world, restored);
        world.commit(first, 20);
        world.nodes[first] = None;
        world.nodes[restored] = None;
        // A status that is still in flight would show the copy what it has lost.
        world.run(5);
        copy.restore(&mut world, restored);
        world.start(other);
        world.run_until(|it| it.is_led(restored) && it.is_led(other));
        let commands = world.commit(other, later);

        world.failures = Some(Vec::new());
        world.start(first);
        world.run(500);
        let amnesia = Failure::<()>::Amnesia.to_string();
        assert_eq!(world.failures, Some(vec![(first, amnesia)]));
        world.wipe(first);
        world.converge_on(&commands);
    }
}

#[test]
fn frames_of_another_group_change_nothing() {
    let (mut world, [leader, ..]) = trio();
    let mut other = World::with_entropy(3, 3, 1, 8);
    other.settle();
    other.run(20);
    other.cut = vec![2];
    other.commit(0, 40);
    other.checkpoint(0);
    other.heal();
    other.commit(1, 10);
    other.run(200);

    let (mut commands, term) = (world.commit(leader, 2), world.paxos(leader).term());
    for frames in other.sent.chunks(10) {
        world.replay(frames.to_vec());
        world.run(1);
    }
    commands.extend(world.commit(leader, 1));
    world.converge_on(&commands);
    assert_eq!(world.paxos(leader).term(), term);
}

/// Checks that a follower's vote gets a command chosen, but a copy with another value in `field`
/// does not.
fn assert_vote_counts_only_with_its(field: Range<usize>) {
    let (mut world, [leader, follower, _]) = trio();
    world.lose(move |frame| frame.from != leader);
    world.sent.clear();
    let id = world.execute(leader);
    world.run(10);
    let mut votes = world.sent.clone();
    votes.retain(|frame| (frame.from, frame.kind()) == (follower, VOTES));
    for mut vote in votes.clone() {
        vote.bytes[field.start] = vote.bytes[field.start].wrapping_sub(1);
        world.deliver(&vote);
    }
    world.run(10);
    assert_eq!(world.outcomes[&id], None);
    world.replay(votes);
    world.run(10);
    assert!(world.is_done(id));
}

#[test]
fn a_vote_of_another_group_does_not_count() {
    assert_vote_counts_only_with_its(GROUP);
}

#[test]
fn a_vote_of_another_incarnation_does_not_count() {
    assert_vote_counts_only_with_its(INCARNATION);
}

#[test]
fn a_vote_of_another_epoch_does_not_count() {
    assert_vote_counts_only_with_its(EPOCH);
}
