//! A leader takes a forwarded command only if it names the leader's group.

#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;

use crate::world::World;

#[test]
fn command_of_another_cluster_is_not_committed() {
    let (mut production, leader, follower) = World::settled();
    let mut staging = World::with_entropy(3, 3, 1, 8);
    staging.settle();
    staging.run(20);
    // The two clusters have the same ids, leader and term.
    let [ours, theirs] = [&production, &staging].map(|it| it.node(leader).raft().unwrap());
    assert!(theirs.is_leader() && ours.term() == theirs.term() && ours.group() != theirs.group());

    staging.sent.clear();
    staging.execute(follower);
    assert_eq!(staging.sent.len(), 1);
    production.replay(staging.sent);
    production.run(100);
    assert!(production.node(leader).state().0.is_empty());
}

#[test]
fn command_without_a_group_is_not_committed() {
    let (mut world, leader, follower) = World::settled();
    // An equal cluster forwards the command, so that this one does not retransmit it.
    let (mut twin, ..) = World::settled();
    twin.sent.clear();
    twin.execute(follower);

    // Kind 3 is kind 7 without the group. A `Node` of release 8 sends it by default.
    let mut unnamed = twin.sent.clone();
    unnamed[0].bytes.splice(..9, [3]);
    world.replay(unnamed);
    world.run(100);
    assert!(world.node(leader).state().0.is_empty());

    world.replay(twin.sent);
    world.run(100);
    assert_eq!(world.node(leader).state().0.len(), 1);
}
