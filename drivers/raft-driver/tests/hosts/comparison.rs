//! The members of each group compare their states by themselves, and then sleep again.

use std::collections::BTreeSet;

use raft_driver::server::host::Placement;
use raft_driver::server::{SmallGroups, Stop};

use super::world::{SECOND, World, names};

/// The index of the latest comparison of each group at host 1.
fn compared_at(world: &World) -> Vec<Option<u64>> {
    let groups = world.host(1).groups().into_iter();
    let index = |status: raft_driver::server::Status| Some(status.verification?.index);
    groups.map(|group| index(group.status?)).collect()
}

#[test]
fn only_a_group_with_commands_wakes_for_a_comparison() {
    let mut world = World::new(3);
    world.create(&["busy", "idle"], &Placement::any(3));
    world.finish_comparisons();
    let before = compared_at(&world);
    world.push(1, "busy", 0..=0, 0);
    world.fall_asleep();
    assert_eq!(compared_at(&world), before);

    world.finish_comparisons();
    let after = compared_at(&world);
    assert!(after[0] > before[0] && after[1] == before[1], "{after:?}");
    let latest = world.group(1, "busy").status().verification;
    assert!(latest.unwrap().is_unanimous());
}

#[test]
fn the_groups_of_a_restarted_host_are_compared_at_different_times() {
    let mut world = World::new(3);
    world.create(&names(6), &Placement::any(3));
    world.fall_asleep();
    world.kill(1);
    world.restart(1);

    let mut counts = BTreeSet::new();
    for _ in 0..30 {
        world.run_for(SECOND);
        counts.insert(compared_at(&world).into_iter().flatten().count());
    }
    assert!(counts.len() >= 4 && counts.contains(&6), "{counts:?}");
    world.fall_asleep();
}

#[test]
fn a_member_that_differs_after_a_restart_stops_before_another_host_may() {
    let mut world = World::new(3);
    world.create(&["group"], &Placement::any(3));
    world.push(1, "group", 0..=0, 0);
    world.outside.lock().unwrap().faulty_host = Some(3);
    world.kill(3);
    world.restart(3);
    world.settle();

    let call = world.host(1).ok_to_stop(1, SmallGroups::Protect);
    assert!(world.block_on(call).is_err());
    let stop = world.group(3, "group").status().stop;
    assert!(matches!(stop, Some(Stop::State(why)) if why.contains("differs from")));

    world.outside.lock().unwrap().faulty_host = None;
    world.kill(3);
    world.restart(3);
    world.settle();
    world.assert_holds(3, "group", 0..=0);
}
