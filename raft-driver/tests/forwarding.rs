//! Forwarded commands that name their group.

use raft_driver::Forwarding;
#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;

use crate::world::World;

fn set(world: &mut World, place: usize, mode: Forwarding) {
    world.with(place, |node, _, _| node.set_forwarding(mode));
}

/// Whether production commits a command that a follower of another cluster forwards. The two have
/// the same ids, leader and term.
fn is_committed(staging_mode: Forwarding, production_mode: Forwarding) -> bool {
    let (mut production, leader, follower) = World::settled();
    let mut staging = World::with_entropy(3, 3, 1, 8);
    staging.settle();
    staging.run(20);
    let [ours, theirs] = [&production, &staging].map(|it| it.node(leader).raft().unwrap());
    assert!(theirs.is_leader() && ours.term() == theirs.term() && ours.group() != theirs.group());
    set(&mut production, leader, production_mode);
    set(&mut staging, follower, staging_mode);
    staging.sent.clear();
    staging.execute(follower);
    assert_eq!(staging.sent.len(), 1);
    production.replay(staging.sent);
    production.run(100);
    !production.node(leader).state().0.is_empty()
}

#[test]
fn a_command_of_another_cluster_is_refused_if_the_group_is_sent_or_required() {
    use Forwarding::{Compatible, RequireGroup, SendGroup};
    assert!(is_committed(Compatible, Compatible), "the stated limit");
    assert!(!is_committed(Compatible, RequireGroup));
    assert!(!is_committed(SendGroup, Compatible));
    assert!(!is_committed(RequireGroup, RequireGroup));
}

#[test]
fn commands_are_forwarded_at_every_step_towards_requiring_the_group() {
    let (mut world, _, _) = World::settled();
    for mode in [Forwarding::SendGroup, Forwarding::RequireGroup] {
        for changed in [1, 0, 2] {
            set(&mut world, changed, mode);
            for place in 0..3 {
                let client = world.execute(place);
                world.run_until(|it| it.outcomes[&client].is_some());
                assert!(world.is_done(client));
            }
        }
    }
}
