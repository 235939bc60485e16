//! Groups that are idle, and the heartbeats of hosts that watch over them.

use std::time::Duration;

use raft_driver::server::Error;
use raft_driver::server::host::Placement;

use super::world::{SECOND, World, names, push};

/// Quiet groups that host 1 leads.
fn asleep(groups: usize) -> (World, Vec<String>) {
    let (mut world, names) = (World::new(3), names(groups));
    world.create(&names, &Placement::on(&[1, 2, 3]));
    (names.iter()).for_each(|name| world.push(2, name, 1..=1, 0));
    world.fall_asleep();
    assert_eq!(world.host(1).status().leading, groups);
    (world, names)
}

/// How long it takes, without any call, until other hosts lead this many groups.
fn failover(world: &mut World, groups: usize) -> Duration {
    let began = world.elapsed();
    world.wait(|it| it.host(2).status().leading + it.host(3).status().leading == groups);
    world.elapsed() - began
}

#[test]
fn idle_groups_send_nothing_write_nothing_and_stay_ready() {
    let (mut world, names) = asleep(10);
    let sent = |world: &World| -> u64 {
        let groups = (1..=3).flat_map(|id| world.host(id).groups());
        groups
            .map(|it| it.status.unwrap().counters.sent_bytes)
            .sum()
    };
    let (before, operations) = (sent(&world), world.directory(2).operations());
    let watch = world
        .group(3, "g0")
        .watch(|it| it.data.numbers.get(1).copied());
    let until = world.elapsed() + 60 * SECOND;
    world.run_until(|hosts| {
        // Only the hosts' own messages begin like this.
        assert!(hosts.frames().all(|(.., frame)| frame[0] == 33));
        hosts.elapsed() >= until
    });
    assert_eq!(
        (sent(&world), world.directory(2).operations()),
        (before, operations)
    );
    for name in &names {
        world.push(3, name, 2..=2, 0);
        assert!((1..=3).all(|id| world.group(id, name).status().is_ready()));
    }
    assert_eq!(world.block_on(watch), Ok(2));
    assert_eq!(world.group(1, "g0").status().term, 1);
}

#[slow]
#[test]
fn quiet_groups_fail_over_together_when_their_leaders_host_falls_silent() {
    let (mut world, names) = asleep(40);
    world.kill(1);
    assert!(failover(&mut world, 40) < 3 * SECOND);
    (names.iter()).for_each(|name| world.assert_holds(3, name, 1..=1));
}

#[slow]
#[test]
fn evidence_of_an_ended_process_fails_all_groups_over_at_once_with_shared_syncs() {
    let (mut world, _) = asleep(40);
    let before = world.directory(2).operations();
    world.kill(1);
    (2..=3).for_each(|id| world.report_down(id, 1));
    assert!(failover(&mut world, 40) < SECOND / 4);
    let operations = world.directory(2).operations() - before;
    assert!(operations < 40, "{operations}");
}

#[test]
fn quiet_groups_fail_over_when_their_leader_is_not_open_yet_after_a_quick_restart() {
    let (mut world, _) = asleep(1);
    let number = world.number(1, "g0");
    world.kill(1);
    world.restart(1);
    world.hang(1, &[number]);
    let early = world.group(1, "g0").execute(&push(2, 0));
    assert!(failover(&mut world, 1) < 3 * SECOND);
    assert!(matches!(world.block_on(early), Err(Error::Unavailable(_))));
}

#[test]
fn a_quiet_group_fails_over_when_only_its_leader_stops_and_the_others_sleep_on() {
    let (mut world, _) = asleep(3);
    let group = world.group(1, "g0");
    let number = world.number(1, "g0");
    world.damage(number);
    // The command is applied only when the group is quiet again.
    world.hang(1, &[number]);
    world.push(2, "g0", 2..=2, 0);
    world.run_for(SECOND / 4);
    world.wait(|it| it.host(2).status().asleep == 3 && it.host(3).status().asleep == 3);
    assert!(group.status().is_leader());
    world.hang(1, &[]);
    assert!(failover(&mut world, 1) < 3 * SECOND);
    assert_eq!(world.host(1).status().asleep, 2);
}

#[test]
fn a_quiet_leader_that_is_cut_off_confirms_no_read_and_steps_down() {
    let (mut world, _) = asleep(2);
    world.partition(&[1]);
    let read = world.group(1, "g0").read(|it| it.data.numbers.len());
    assert!(matches!(world.block_on(read), Err(Error::Unavailable(_))));
    assert!(!world.group(1, "g1").status().is_ready());
    let call = world.group(2, "g1").execute(&push(2, 0));
    world.block_on(call).unwrap();
    world.heal();
    world.assert_holds(1, "g1", 1..=2);
}

#[test]
fn a_host_that_returns_catches_up_and_leads_its_groups_again() {
    let (mut world, names) = asleep(5);
    world.kill(1);
    (names.iter()).for_each(|name| world.push(2, name, 2..=2, 0));
    world.restart(1);
    world.wait(|it| it.host(1).status().leading == 5);
    world.fall_asleep();

    world.partition(&[3]);
    world.push(1, "g0", 3..=3, 0);
    world.wait(|it| it.host(1).status().asleep == 5);
    world.heal();
    world.fall_asleep();
    let read = world.group(3, "g0").read_local(|it| it.data.numbers.len());
    assert_eq!(world.block_on(read), Ok(3));
}
