//! Creating, destroying and moving groups, and changing the hosts.

use std::assert_matches;

use raft_driver::server::host::{GroupError, Placement};
use raft_driver::server::{Call, Error, Stop};
use raft_driver::testing::Fault;

use super::world::{Ledger, SECOND, World, names, push};

#[track_caller]
pub(super) fn succeed(world: &mut World, call: Call<()>) {
    assert_eq!(world.block_on(call), Ok(()), "{:?}", **world);
}

#[track_caller]
pub(super) fn refuse(world: &mut World, call: Call<()>, part: &str) {
    let result = world.block_on(call);
    assert_matches!(&result, Err(Error::Invalid(why)) if why.contains(part));
}

/// Writes to a group, and returns the frames of groups that were sent meanwhile.
fn record(world: &mut World, id: u64, name: &str, number: u64) -> Vec<(u64, u64, Vec<u8>)> {
    let (call, mut frames) = (world.group(id, name).execute(&push(number, 0)), Vec::new());
    world.run_until(|hosts| {
        frames.extend(hosts.frames().map(|(from, to, it)| (from, to, it.to_vec())));
        call.is_finished()
    });
    frames
}

fn spread(world: &World, count: impl Fn(u64) -> usize) -> usize {
    let counts: Vec<usize> = world.running().into_iter().map(count).collect();
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

#[slow]
#[test]
fn groups_and_leaders_are_spread_over_32_hosts_and_any_host_creates_them() {
    let mut world = World::new(32);
    let host = world.host(32);
    succeed(
        &mut world,
        host.create::<Ledger>("first", Placement::on(&[30, 31, 7])),
    );
    world.create(&names(31), &Placement::any(3));
    let status = host.status();
    assert_eq!(status.hosts.iter().filter(|it| it.has_catalog).count(), 5);
    assert!(spread(&world, |id| world.host(id).status().replicas) <= 1);
    assert!(spread(&world, |id| world.host(id).status().leading) <= 2);
    let hosts = vec![30, 31, 7];
    assert_eq!(
        host.group::<Ledger>("first").err(),
        Some(GroupError::NotHere { hosts })
    );
    world.push(7, "first", 1..=3, 0);
    world.assert_holds(31, "first", 1..=3);
}

#[test]
fn wrong_changes_are_refused_with_a_reason() {
    let mut world = World::new(3);
    world.create(&["a"], &Placement::any(3));
    let host = world.host(2);
    let create = |name, placement| host.create::<Ledger>(name, placement);
    succeed(&mut world, create("a", Placement::any(3)));
    succeed(&mut world, host.destroy("b"));
    for (call, part) in [
        (create("", Placement::any(3)), "1 to 64"),
        (create("../b", Placement::any(3)), "1 to 64"),
        (create("b", Placement::any(0)), "1 to 5 members"),
        (create("b", Placement::any(4)), "add a host"),
        (create("b", Placement::on(&[1, 1])), "twice"),
        (create("b", Placement::on(&[1, 9])), "`add_host`"),
        (
            host.create::<Ledger<true>>("a", Placement::any(3)),
            "of the kind \"memory\"",
        ),
        (host.move_member("b", 1, 2), "no group"),
        (host.move_member("a", 1, 2), "has a member on host 2"),
        (host.move_member("a", 1, 9), "`add_host`"),
        (host.move_member("a", 9, 1), "host 9 is not"),
        (host.add_host(4, "nowhere"), "host:port"),
        (host.drain(3), "add a host first"),
        (world.group(2, "a").remove(1), "move_member"),
    ] {
        refuse(&mut world, call, part);
    }
    assert!(host.status().hosts.iter().all(|it| !it.is_drained));
    assert_eq!(host.group::<Ledger>("b").err(), Some(GroupError::Unknown));
    let kind = "memory".into();
    assert_eq!(
        host.group::<Ledger<true>>("a").err(),
        Some(GroupError::WrongKind { kind })
    );
}

#[test]
fn a_group_that_is_created_again_gets_nothing_of_the_destroyed_one() {
    let mut world = World::new(3);
    world.create(&["a"], &Placement::any(3));
    world.push(1, "a", 1..=10, 8000);
    let frames = record(&mut world, 2, "a", 11);
    world.run_for(SECOND);
    let (old, number) = (world.group(2, "a"), world.number(3, "a"));
    assert!(world.files_of(3, number) > 0);
    world.kill(3);
    let host = world.host(1);
    succeed(&mut world, host.destroy("a"));
    succeed(&mut world, host.create::<Ledger>("a", Placement::any(3)));
    world.restart(3);
    world.settle();
    (frames.iter()).for_each(|(from, to, frame)| world.inject(*from, *to, frame));
    let call = old.execute(&push(12, 0));
    assert_eq!(world.block_on(call), Err(Error::Stopped(Stop::Gone)));
    world.push(3, "a", 1..=1, 0);
    (1..=3).for_each(|id| world.assert_holds(id, "a", 1..=1));
    assert_eq!(world.files_of(3, number), 0);
    world.run_for(SECOND);
    assert!(world.host(3).status().log_bytes < 8000);
}

#[test]
fn a_power_cut_at_each_write_of_a_destroy_leaves_the_whole_group_or_nothing() {
    for operation in 0.. {
        let mut world = World::with(1, operation, |it| it);
        world.create(&["a"], &Placement::any(1));
        world.push(1, "a", 1..=6, 8000);
        world.run_for(SECOND);
        let number = world.number(1, "a");
        world.directory(1).inject(operation, Fault::PowerCut);
        let call = world.host(1).destroy("a");
        let is_done = world.block_on(call).is_ok();
        world.run_for(SECOND);
        let is_over = world.stop_reason(1).is_none() && world.files_of(1, number) == 0;
        world.kill(1);
        world.restart(1);
        let listed = world.host(1).groups().len();
        world.run_for(3 * SECOND);
        match world.host(1).groups().len() {
            0 => assert_eq!(world.files_of(1, number), 0, "{operation}"),
            _ => world.assert_holds(1, "a", 1..=6),
        }
        assert!(!(is_done && listed > 0), "{operation}");
        if is_over {
            assert!(operation > 4);
            break;
        }
    }
}

#[test]
fn late_frames_revive_no_member_and_one_that_moves_back_is_a_new_incarnation() {
    let mut world = World::new(4);
    world.create(&["a"], &Placement::on(&[1, 2, 3]));
    let frames = record(&mut world, 1, "a", 1);
    let incarnation = |world: &World| world.group(2, "a").status().members[0].incarnation;
    let (before, number, host) = (incarnation(&world), world.number(1, "a"), world.host(4));
    succeed(&mut world, host.move_member("a", 1, 4));
    world.settle();
    (frames.iter()).for_each(|(from, to, frame)| world.inject(*from, *to, frame));
    world.push(4, "a", 2..=2, 0);
    let hosts = vec![4, 2, 3];
    assert_eq!(
        world.host(1).group::<Ledger>("a").err(),
        Some(GroupError::NotHere { hosts })
    );
    assert_eq!(world.host(1).status().replicas, 0);

    succeed(&mut world, host.move_member("a", 4, 1));
    world.settle();
    (frames.iter()).for_each(|(from, to, frame)| world.inject(*from, *to, frame));
    world.assert_holds(1, "a", 1..=2);
    assert!(incarnation(&world) != before && world.number(1, "a") != number);
}

#[test]
fn a_wiped_host_gets_its_groups_back_and_founds_none_again() {
    let mut world = World::new(3);
    world.create(&["three"], &Placement::on(&[1, 2, 3]));
    world.create(&["alone"], &Placement::on(&[1]));
    world.push(1, "three", 1..=3, 0);
    world.push(1, "alone", 1..=3, 0);
    let cluster = world.host(1).status().cluster;
    world.wipe(1);
    world.partition(&[1]);
    world.restart(1);
    world.run_for(5 * SECOND);
    assert_eq!(world.host(1).status().cluster, None);
    world.heal();
    world.wait(|it| it.host(1).status().is_ready());
    assert_eq!(world.host(1).status().cluster, cluster);
    world.assert_holds(1, "three", 1..=3);
    // Its only copy is lost, and an empty group must not take its place.
    let read = world.group(1, "alone").read(|it| it.data.numbers.len());
    assert_matches!(world.block_on(read), Err(Error::Unavailable(_)));
}

#[slow]
#[test]
fn hosts_that_were_started_without_their_disks_lose_nothing_when_those_are_back() {
    let mut world = World::new(5);
    world.create(&["majority"], &Placement::on(&[4, 5, 1]));
    world.create(&["minority"], &Placement::on(&[4, 2, 3]));
    world.create(&["alone"], &Placement::on(&[4]));
    let all = ["majority", "minority", "alone"];
    all.iter().for_each(|name| world.push(4, name, 1..=6, 8000));
    let disks = [4, 5].map(|id| (id, world.directory(id)));
    (4..=5).for_each(|id| world.wipe(id));
    (4..=5).for_each(|id| world.restart(id));
    world.wait(|it| it.host(5).status().is_ready() && it.host(4).status().is_ready());
    world.push(4, "minority", 7..=7, 0);
    world.run_for(3 * SECOND);
    for (id, disk) in disks {
        world.mount(id, disk);
        // It learns of the other directory, and restarts before it has registered its own.
        world.restart(id);
        let version = world.host(id).status().version;
        world.run_until(|hosts| hosts.host(id).status().version > version);
        world.restart(id);
    }
    world.wait(|it| it.host(5).status().is_ready() && it.host(4).status().is_ready());
    world.settle();
    for (name, last) in all.into_iter().zip([6, 7, 6]) {
        world.assert_holds(4, name, 1..=last);
    }
}

#[test]
fn a_group_takes_no_calls_until_it_is_formed_and_survives_the_loss_of_its_founder_before() {
    let mut world = World::new(3);
    let call = world
        .host(2)
        .create::<Ledger>("a", Placement::on(&[1, 2, 3]));
    world.run_until(|hosts| {
        hosts
            .host(1)
            .groups()
            .iter()
            .any(|it| it.status.as_ref().unwrap().is_leader())
    });
    assert_eq!(
        world.host(1).group::<Ledger>("a").err(),
        Some(GroupError::Unknown)
    );
    world.wipe(1);
    world.restart(1);
    succeed(&mut world, call);
    world.settle();
    world.push(1, "a", 1..=1, 0);
}

#[test]
fn groups_run_and_restart_without_the_catalog() {
    let mut world = World::new(7);
    world.create(&["a"], &Placement::on(&[5, 6, 7]));
    world.push(5, "a", 1..=2, 0);
    (1..=7).for_each(|id| world.kill(id));
    (6..=7).for_each(|id| world.restart(id));
    world.push(6, "a", 3..=3, 0);
    world.assert_holds(7, "a", 1..=3);
    let call = world.host(6).destroy("a");
    assert_eq!(world.block_on(call), Err(Error::Unknown));
}

#[slow]
#[test]
fn a_dead_host_is_replaced_and_a_new_one_gets_its_share() {
    let (mut world, names) = (World::new(3), names(12));
    world.create(&names, &Placement::any(3));
    (names.iter()).for_each(|name| world.push(1, name, 1..=6, 8000));
    world.kill(1);
    let host = world.host(2).with_timeout(60 * SECOND);
    world.restart(4);
    succeed(&mut world, host.add_host(4, "host-4:1"));
    succeed(&mut world, host.remove_host(1));
    world.settle();
    assert!(host.status().hosts.iter().map(|it| it.id).eq(2..=4));
    world.kill(2);
    (names.iter()).for_each(|name| world.assert_holds(4, name, 1..=6));

    (1..=2).for_each(|id| world.restart(id));
    world.wait(|it| it.host(1).status().replicas == 0 && !it.host(1).status().has_joined);
    let host = world.host(3).with_timeout(60 * SECOND);
    succeed(&mut world, host.add_host(1, "host-1:1"));
    succeed(&mut world, host.rebalance());
    world.settle();
    assert_eq!(spread(&world, |id| world.host(id).status().replicas), 0);
    world.wait(|it| spread(it, |id| it.host(id).status().leading) <= 1);

    succeed(&mut world, host.drain(3));
    world.create(&["late"], &Placement::any(3));
    assert_eq!(host.status().replicas, 0);
    (names.iter()).for_each(|name| world.assert_holds(1, name, 1..=6));
}

#[test]
fn a_group_of_one_moves_with_its_data() {
    let mut world = World::new(2);
    world.create(&["a"], &Placement::on(&[1]));
    world.push(1, "a", 1..=10, 8000);
    let call = world.host(1).move_member("a", 1, 2);
    succeed(&mut world, call);
    world.settle();
    assert_eq!(world.hosts_of("a"), [2]);
    world.kill(1);
    world.assert_holds(2, "a", 1..=10);
}

#[test]
fn a_host_that_shuts_down_hands_its_groups_over() {
    let (mut world, names) = (World::new(3), names(6));
    world.create(&names, &Placement::on(&[1, 2, 3]));
    world.fall_asleep();
    let (began, call) = (world.elapsed(), world.host(1).shutdown());
    succeed(&mut world, call);
    (names.iter()).for_each(|name| world.push(2, name, 1..=1, 0));
    assert!(world.elapsed() - began < SECOND / 2);
}
