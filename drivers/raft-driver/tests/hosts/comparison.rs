//! The members of each group compare their states by themselves, and then sleep again.

use std::assert_matches;
use std::collections::BTreeMap;

use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Error, SmallGroups, Stop, Waiting};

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

/// Groups that host 1 leads. Each has had a command since its last comparison.
fn led_by_one(count: usize) -> World {
    let mut world = World::new(3);
    world.create(&names(count), &Placement::on(&[1, 2, 3]));
    for name in names(count) {
        world.push(1, &name, 0..=0, 0);
    }
    world
}

fn compared_since(world: &World, before: &[Option<u64>]) -> usize {
    let pairs = compared_at(world).into_iter().zip(before);
    pairs.filter(|(now, before)| now > before).count()
}

#[test]
fn a_host_compares_four_groups_at_a_time_and_ok_to_stop_waits_for_all() {
    let mut world = led_by_one(6);
    let before = compared_at(&world);
    // The members at host 2 do not finish their digests, so their groups keep their turns.
    let replicas = Vec::from_iter(names(6).iter().map(|it| world.number(2, it)));
    world.hang(2, &replicas);
    world.kill(3);
    world.restart(3);
    let patient = world.host(2).with_timeout(60 * SECOND);
    let mut allowed = patient.ok_to_stop(2, SmallGroups::Protect);
    world.run_for(3 * SECOND);
    assert_eq!(compared_since(&world, &before), 4);
    assert!(!allowed.is_finished());

    world.hang(2, &[]);
    while world.block_on(allowed).is_err() {
        allowed = patient.ok_to_stop(2, SmallGroups::Protect);
    }
    assert_eq!(compared_since(&world, &before), 6);
    world.fall_asleep();
}

#[test]
fn a_split_group_refuses_calls_and_lets_its_hosts_be_salvaged_and_stopped() {
    let mut world = World::new(3);
    world.outside.lock().unwrap().keeps_host_ids = true;
    world.create(&["split", "idle"], &Placement::any(3));
    world.push(1, "split", 0..=0, 0);
    let verified = world.group(1, "split").verify();
    world.block_on(verified).unwrap();
    world.run_for(SECOND);
    let read = world.group(2, "split").read(|_| ());
    let refusal = world.block_on(read);
    assert_eq!(refusal, Err(Error::Unavailable(Waiting::StatesDiffer)));

    let directory = tempfile::tempdir().unwrap();
    for call in [Host::backup, Host::salvage] {
        let written = call(&world.host(2), directory.path());
        assert_eq!(world.block_on(written).unwrap(), ["idle", "split"]);
    }
    let allowed = world.host(2).ok_to_stop(2, SmallGroups::Protect);
    assert_eq!(world.block_on(allowed), Ok(()));
    assert!(world.host(2).status().is_ready());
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
    world.push(1, "group", 0..=0, 0);
    world.fall_asleep();
    let before = compared_at(&world);
    for ((from, to), frame) in delayed {
        world.inject(from, to, &frame);
    }
    world.finish_comparisons();
    assert!(compared_at(&world) > before);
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
