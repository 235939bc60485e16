//! The members of each group compare their states by themselves, and then sleep again.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use raft_driver::server::host::Placement;
use raft_driver::server::{SmallGroups, Stop};

use super::world::{SECOND, World, names};

/// The index of the latest comparison of each group at host 1.
fn compared_at(world: &World) -> Vec<Option<u64>> {
    let groups = world.host(1).groups().into_iter();
    let index = |status: raft_driver::server::Status| Some(status.verification?.index);
    groups.map(|group| index(group.status?)).collect()
}

/// Whether a packet between hosts has the status summary of a replica other than the catalog's.
fn is_summary(packet: &[u8]) -> bool {
    packet[0] == 32 && packet[9..13] != [0; 4] && packet[13] == 11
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

/// The delayed summaries say that their senders are computing digests. A sleeping group would never
/// replace them, so its leader would wait for those digests.
#[test]
fn summaries_from_before_a_restart_do_not_put_off_the_comparison() {
    let mut world = World::new(3);
    world.create(&["group"], &Placement::any(3));
    for id in 1..=3 {
        let replica = world.number(id, "group");
        world.hang(id, &[replica]);
    }
    let step = SECOND / 1000;
    world.set_links((2 * step, 2 * step), 0.0, None);
    let _call = world.group(1, "group").verify();
    let mut delayed = BTreeMap::new();
    for _ in 0..100 {
        world.run_for(step);
        let summaries = world.frames().filter(|(.., packet)| is_summary(packet));
        delayed.extend(summaries.map(|(from, to, it)| ((from, to), it.to_vec())));
    }
    assert!(!delayed.is_empty());

    for id in 1..=3 {
        world.hang(id, &[]);
        world.kill(id);
        world.restart(id);
    }
    world.settle();
    world.fall_asleep();
    assert_eq!(compared_at(&world), [None]);
    for ((from, to), frame) in delayed {
        world.inject(from, to, &frame);
    }
    world.finish_comparisons();
    assert_ne!(compared_at(&world), [None]);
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
    assert_matches!(stop, Some(Stop::State(why)) if why.contains("differs from"));

    world.outside.lock().unwrap().faulty_host = None;
    world.kill(3);
    world.restart(3);
    world.settle();
    world.assert_holds(3, "group", 0..=0);
}
