//! Groups that are idle, and the heartbeats of hosts that watch over them.

use std::assert_matches;
use std::time::Duration;

use raft_driver::server::host::Placement;
use raft_driver::server::{Alarm, Error, Position, Settings, SmallGroups, Status};

use super::repairs::with_group;
use super::world::{Command, Ledger, SECOND, SETTINGS, World, names, push};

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
    world.finish_comparisons();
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
    assert_matches!(world.block_on(early), Err(Error::Unavailable(_)));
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
    assert_matches!(world.block_on(read), Err(Error::Unavailable(_)));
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

/// A new leader has never heard the dead member, and cannot tell which entries it has.
#[test]
fn groups_sleep_while_the_host_of_their_former_leader_is_down() {
    let (mut world, _) = asleep(2);
    world.kill(1);
    world.push(2, "g0", 2..=2, 0);
    world.fall_asleep();
    assert_eq!(world.host(2).status().leading, 2);

    world.restart(1);
    world.wait(|it| it.host(1).status().leading == 2);
    world.assert_holds(1, "g0", 1..=2);
}

#[test]
fn a_lost_question_of_ok_to_stop_is_repeated_once_the_slowdown_has_ended() {
    let (mut world, names) = asleep(12);
    (1..=3).for_each(|id| world.set_turn_time(id, SECOND / 100));
    let reads = names.iter().map(|name| world.group(1, name).read(|_| ()));
    for read in Vec::from_iter(reads) {
        world.block_on(read).unwrap();
    }
    world.wait(|it| it.host(3).status().slowdown > 10);

    // Host 1 leads all groups, and the catalog. It gets the barrier, but not the question.
    let call = world.host(3).ok_to_stop(3, SmallGroups::Protect);
    (1..=3).for_each(|id| world.set_turn_time(id, Duration::ZERO));
    world.run_for(SECOND / 1000);
    world.cut(3, 1);
    world.run_for(SECOND / 4);
    world.heal();
    assert_eq!(world.block_on(call), Ok(()));
}

/// Whether a member's status counts the voter on host 3 as sound.
fn trusts_third(status: &Status) -> bool {
    let mut voters = status.health.voters().iter();
    voters.any(|(voter, is_sound)| voter.value() == 3 && *is_sound)
}

/// Makes the member on host 3 hang, with a command that it has not applied.
fn hang_third(world: &mut World) {
    let number = world.number(3, "g0");
    world.hang(3, &[number]);
    world.push(1, "g0", 2..=2, 0);
}

/// Loses what host 3 sends until the condition holds, and a little longer. That must be too short
/// for the other hosts to notice, because they would wake the group.
fn lose_frames_of_third(world: &mut World, until: impl Fn(&World) -> bool) {
    (1..=2).for_each(|id| world.cut(3, id));
    world.wait(until);
    world.run_for(SECOND / 8);
    world.heal();
    assert!(world.host(1).status().hosts.iter().all(|host| host.is_up));
}

#[test]
fn a_lost_digest_is_repeated_in_a_group_that_has_become_quiet() {
    let (mut world, _) = asleep(1);
    let number = world.number(3, "g0");
    world.hang(3, &[number]);
    let call = world.group(2, "g0").verify();
    world.run_for(2 * SECOND);
    world.hang(3, &[]);
    lose_frames_of_third(&mut world, |it| {
        it.group(3, "g0").status().verification.is_some()
    });
    assert!(world.block_on(call).unwrap().is_unanimous());
    world.fall_asleep();
}

#[test]
fn a_quiet_leader_learns_that_a_member_hangs_although_its_summary_is_lost() {
    let is_hung = |world: &World| !world.group(3, "g0").status().is_ready();
    // A first run finds the moment at which the member says so.
    let (mut first, _) = asleep(1);
    hang_third(&mut first);
    first.wait(is_hung);

    let (mut world, _) = asleep(1);
    hang_third(&mut world);
    let until_then = first.elapsed() - world.elapsed();
    world.run_for(until_then - SECOND / 8);
    assert!(trusts_third(&world.group(1, "g0").status()));
    lose_frames_of_third(&mut world, is_hung);
    world.run_for(2 * SECOND);
    assert!(!trusts_third(&world.group(1, "g0").status()));
}

/// The leader quiesces the group again and again meanwhile, so the test tries each moment.
#[slow]
#[test]
fn a_follower_learns_that_another_is_ready_again_although_its_summary_is_lost() {
    for tenths in 0..15 {
        let (mut world, _) = asleep(1);
        hang_third(&mut world);
        world.wait(|it| !trusts_third(&it.group(2, "g0").status()));
        world.run_for(tenths * SECOND / 10);
        world.hang(3, &[]);
        world.cut(3, 2);
        world.run_for(SECOND / 3);
        world.heal();
        world.fall_asleep();
        assert!(trusts_third(&world.group(2, "g0").status()), "{tenths}");
    }
}

#[test]
fn a_follower_reports_a_silent_member_before_it_sleeps() {
    let (mut world, _) = asleep(1);
    world.damage(world.number(3, "g0"));
    world.push(1, "g0", 2..=2, 0);
    world.run_for(SECOND / 2);
    world.wait(|it| it.host(2).status().asleep == 1);
    assert!(world.host(2).status().hosts.iter().all(|host| host.is_up));
    assert!(!trusts_third(&world.group(2, "g0").status()));
}

#[test]
fn a_sleeping_follower_reports_a_member_whose_host_only_it_does_not_hear() {
    let (mut world, _) = asleep(1);
    world.cut(3, 2);
    world.run_for(SECOND);
    assert!(!trusts_third(&world.group(2, "g0").status()));
}

#[test]
fn a_host_is_no_healthier_than_its_leaders() {
    // With five hosts, the catalog still tolerates a failure.
    let mut world = with_group(5, &[1, 2, 3]);
    world.fall_asleep();
    world.kill(1);
    world.run_until(|hosts| {
        [2, 3].into_iter().any(|id| {
            let status = hosts.host(id).groups().remove(0).status.unwrap();
            let tolerance = hosts.host(id).status().health.failure_tolerance;
            assert!(!status.is_leader() || tolerance == Some(0), "{tolerance:?}");
            status.is_leader()
        })
    });
}

#[test]
fn a_call_ends_at_its_deadline_in_a_quiet_group() {
    let (mut world, _) = asleep(1);
    let group = world.group(2, "g0").with_timeout(20 * SECOND);
    let cluster = group.status().cluster.unwrap();
    let never = group.read_after(Position { cluster, index: 99 }, |_| ());
    let began = world.elapsed();
    assert!(world.block_on(never).is_err());
    assert_eq!((world.elapsed() - began).as_secs(), 20);
    world.fall_asleep();
}

/// The idempotency keys fill the state, and expire only with an entry that no caller proposes.
#[test]
fn the_keys_of_a_full_state_expire_in_an_idle_group() {
    let settings = SETTINGS.state_bytes_max(500).key_retention(20 * SECOND);
    let mut world = World::with_settings(3, settings);
    world.create(&["g0"], &Placement::on(&[1, 2, 3]));
    let group = world.group(1, "g0");
    let keys = (0..100).map(|number| format!("{number:060}"));
    let calls = keys.map(|key| group.execute_once(&key, &Command::Keep(String::new())));
    for call in Vec::from_iter(calls) {
        world.block_on(call).unwrap();
    }
    world.block_on(group.snapshot()).unwrap();
    world.wait(|_| group.status().alarms == [Alarm::StateTooLarge]);
    world.fall_asleep();
    assert_eq!(group.status().alarms, []);
}

#[test]
fn a_group_with_one_member_serves_at_once_after_a_restart() {
    for hosts in [1, 3] {
        let mut world = World::with_settings(hosts, Settings::new());
        world.create(&["g"], &Placement::on(&[1]));
        world.push(1, "g", 1..=1, 0);
        world.restart(1);
        let began = world.elapsed();
        world.run_until(|hosts| hosts.host(1).group::<Ledger>("g").is_ok());
        world.push(1, "g", 2..=2, 0);
        let pause = world.elapsed() - began;
        assert!(pause < SECOND * 3 / 20, "{pause:?} with {hosts} hosts");
    }
}
