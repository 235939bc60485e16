//! What a host says of its groups' health, and the repairs that rely on that.

use std::assert_matches;

use raft_driver::server::host::Placement;
use raft_driver::server::{Error, SmallGroups};

use super::catalog::{refuse, succeed};
use super::repairs::{has_metric, with_group};
use super::world::{Command, Ledger, SECOND, SETTINGS, World, names, push};

fn may_stop(world: &mut World, at: u64, about: u64) -> bool {
    let call = world.host(at).ok_to_stop(about, SmallGroups::Protect);
    match world.block_on(call) {
        Ok(()) => true,
        Err(Error::NotOkToStop(_) | Error::Unavailable(_)) => false,
        Err(error) => panic!("{error:?}"),
    }
}

#[test]
fn no_second_disk_may_go_until_the_first_has_its_members_back() {
    let mut world = with_group(3, &[1, 2, 3]);
    world.fall_asleep();
    assert!(may_stop(&mut world, 1, 3));
    world.wipe(3);
    assert!(!may_stop(&mut world, 1, 2));
    world.restart(3);
    // The new members get the next numbers, and are slow to open.
    let new: Vec<u32> = (world.number(3, "a")..100).collect();
    world.hang(3, &new);
    assert!(!may_stop(&mut world, 1, 2) && !may_stop(&mut world, 3, 2));
    world.hang(3, &[]);
    world.run_for(3 * SECOND);
    assert!(may_stop(&mut world, 3, 2));
    let unknown = world.host(1).ok_to_stop(9, SmallGroups::Protect);
    refuse(&mut world, unknown, "not in the cluster");
}

#[test]
fn beside_a_damaged_member_only_that_one_may_go() {
    let mut world = with_group(4, &[1, 2, 3]);
    world.damage(world.number(2, "a"));
    world.push(1, "a", 4..=4, 0);
    world.run_for(5 * SECOND);
    assert_eq!(world.host(1).status().health.failure_tolerance, Some(0));
    // Host 4 has no member of that group, and has to ask the others.
    let answers = [1, 2, 3, 4].map(|id| may_stop(&mut world, 4, id));
    assert_eq!(answers, [false, true, false, true]);
    let host = world.host(4);
    refuse(&mut world, host.move_member("a", 3, 3), "voters [2]");
    succeed(&mut world, host.move_member("a", 2, 2));
    assert!(may_stop(&mut world, 4, 3));
    world.assert_holds(2, "a", 1..=4);
}

#[test]
fn a_learner_that_is_about_to_vote_raises_the_majority_only_while_it_runs() {
    let mut world = World::with_settings(4, SETTINGS.snapshot_log_bytes_min(1 << 20));
    world.create(&["a"], &Placement::on(&[1, 2, 3]));
    world.push(1, "a", 1..=10, 15_000);
    let group = world.group(1, "a");
    let is_running_learner = || {
        let members = group.status().members;
        let newcomer = members.iter().find(|it| it.id.value() == 4);
        newcomer.is_some_and(|it| !it.is_voter && it.is_ready.is_some())
    };

    // The new member gets only the start of the log, and goes on sending its summaries.
    let latency = (SECOND / 1000, SECOND / 1000);
    world.set_links(latency, 0.0, Some(200_000));
    let _move = world.host(1).move_member("a", 3, 4);
    world.run_until(|_| is_running_learner());
    world.cut(1, 4);

    // Hosts 1 and 2 are a majority of the old voters and of the planned ones, but not of all four.
    let ask = |about| group.ok_to_stop(about, SmallGroups::Protect);
    let answer = world.block_on(ask(3));
    assert!(is_running_learner());
    assert_matches!(answer, Err(Error::NotOkToStop(_)));
    assert_eq!(world.block_on(ask(4)), Ok(()));

    world.kill(4);
    world.run_for(3 * SECOND);
    assert_eq!(world.block_on(ask(3)), Ok(()));
    // The planned voters still need their own majority.
    assert_matches!(world.block_on(ask(2)), Err(Error::NotOkToStop(_)));
}

#[test]
fn a_group_is_asked_again_if_a_host_fails_while_the_call_waits_for_another_group() {
    let mut world = with_group(8, &[1, 2, 6]);
    world.create(&["b"], &Placement::on(&[7, 1, 8]));
    world.partition(&[7]);
    world.partition(&[8]);
    let call = world.host(1).ok_to_stop(1, SmallGroups::Protect);
    world.run_for(2 * SECOND);
    assert!(!call.is_finished());
    world.kill(6);
    world.run_for(SECOND);
    world.heal();
    assert!(world.block_on(call).is_err());
}

#[test]
fn a_member_that_stops_while_it_is_copied_is_replaced() {
    let mut world = with_group(3, &[1, 2, 3]);
    let (host, old) = (world.host(1).with_timeout(3 * SECOND), world.number(3, "a"));
    world.damage(old + 1);
    // Without this member the group does not settle.
    world.run_for(SECOND);
    assert_eq!(
        world.block_on(host.move_member("a", 3, 3)),
        Err(Error::Incomplete)
    );
    assert_eq!(world.number(3, "a"), old + 1);
    succeed(
        &mut world,
        host.with_timeout(10 * SECOND).move_member("a", 3, 3),
    );
    world.assert_holds(3, "a", 1..=3);
}

#[test]
fn a_damaged_member_is_replaced_while_a_drain_waits_for_it() {
    let mut world = with_group(4, &[1, 2, 3]);
    world.damage(world.number(2, "a"));
    world.push(1, "a", 4..=4, 0);
    let host = world.host(1);
    assert_eq!(world.block_on(host.drain(3)), Err(Error::Incomplete));
    succeed(&mut world, host.move_member("a", 2, 2));
    succeed(&mut world, host.drain(3));
    world.assert_holds(4, "a", 1..=4);
}

#[test]
fn a_group_that_hangs_shows_in_the_metrics_of_its_hosts() {
    let mut world = with_group(3, &[1, 2, 3]);
    world.fall_asleep();
    assert!(has_metric(&world, 1, "replicas_ready 1") && world.host(1).status().health.can_commit);
    for id in 1..=3 {
        let number = world.number(id, "a");
        world.hang(id, &[number]);
    }
    let _write = world.group(1, "a").execute(&push(4, 0));
    world.run_for(6 * SECOND);
    for id in 1..=3 {
        assert!(
            has_metric(&world, id, "replicas_ready 0")
                && has_metric(&world, id, "replicas_alarmed 1")
        );
    }
    assert!(
        world
            .host(1)
            .status()
            .to_prometheus()
            .contains("\nraft_can_commit 0\n")
    );
}

#[slow]
#[test]
fn a_new_disk_is_filled_a_few_states_at_a_time_and_no_second_copy_stays() {
    const STATE_BYTES: usize = 100_000;
    let (mut world, names) = (World::new(3), names(24));
    for name in &names {
        let call = world
            .host(1)
            .create::<Ledger<true>>(name, Placement::on(&[1, 2, 3]));
        succeed(&mut world, call);
        let group = world.host(1).group::<Ledger<true>>(name).unwrap();
        world
            .block_on(group.execute(&Command::Keep(".".repeat(STATE_BYTES))))
            .unwrap();
        world.block_on(group.snapshot()).unwrap();
    }
    world.fall_asleep();
    let copies = |world: &World, id| {
        let files = world.directory(id).files();
        let snapshots = files
            .iter()
            .filter(|(name, _)| name.starts_with("replica-"));
        snapshots
            .filter(|(_, bytes)| bytes.len() > STATE_BYTES)
            .count()
    };
    world.wipe(3);
    world.restart(3);
    let mut most = 0;
    for _ in 0..400 {
        world.run_for(SECOND / 20);
        most = most.max(copies(&world, 1)).max(copies(&world, 3));
    }
    // Four at a time, and as many whose files are about to be removed.
    assert!((1..=8).contains(&most), "{most}");
    world.settle();
    world.fall_asleep();
    assert_eq!([1, 2, 3].map(|id| copies(&world, id)), [0; 3]);
    world.restart(3);
    for name in &names {
        world.run_until(|hosts| hosts.host(3).group::<Ledger<true>>(name).is_ok());
        let read = world
            .host(3)
            .group::<Ledger<true>>(name)
            .unwrap()
            .read(|it| it.data.kept.len());
        assert_eq!(world.block_on(read), Ok(1));
    }
}

#[test]
fn short_frames_that_queue_on_a_slow_link_cause_no_election() {
    let (mut world, names) = (World::new(3), names(8));
    world.create(&names, &Placement::on(&[1, 2, 3]));
    world.fall_asleep();
    let terms = |world: &World| -> Vec<u64> {
        let groups = world.host(1).groups().into_iter();
        groups.map(|it| it.status.unwrap().term).collect()
    };
    let before = terms(&world);
    // The eight commands take three seconds, and each of them far less than an election timeout.
    world.set_links((SECOND / 1000, SECOND / 1000), 0.0, Some(100_000));
    let write = |name: &String| world.group(1, name).execute(&push(1, 40_000));
    for call in names.iter().map(write).collect::<Vec<_>>() {
        assert_eq!(world.block_on(call), Ok(0));
    }
    assert_eq!(terms(&world), before);
}

fn readiness<const N: usize>(world: &mut World, ids: [u64; N]) -> [bool; N] {
    world.run_for(2 * SECOND);
    ids.map(|id| world.host(id).status().is_ready())
}

#[test]
fn a_host_that_is_cut_off_in_either_direction_is_not_ready() {
    let mut world = with_group(3, &[1, 2, 3]);
    for cuts in [[(3, 1), (3, 2)], [(1, 3), (2, 3)]] {
        world.fall_asleep();
        for (from, to) in cuts {
            world.cut(from, to);
        }
        assert_eq!(readiness(&mut world, [1, 2, 3]), [true, true, false]);
        world.heal();
        assert_eq!(readiness(&mut world, [1, 2, 3]), [true; 3]);
    }
}

#[test]
fn a_restarted_host_is_not_ready_before_it_hears_the_others() {
    let mut world = with_group(3, &[1, 2, 3]);
    world.restart(3);
    assert!(!world.host(3).status().is_ready());
    assert_eq!(readiness(&mut world, [1, 2, 3]), [true; 3]);
}

#[test]
fn a_host_that_joins_is_not_ready_while_it_hears_too_few_of_the_others() {
    let mut world = World::new(5);
    world.create(&names(3), &Placement::on(&[3, 4, 5]));
    world.wipe(3);
    (4..=5).for_each(|from| world.cut(from, 3));
    world.restart(3);
    world.run_until(|hosts| {
        let status = hosts.host(3).status();
        assert!(!status.is_ready(), "{status:?}");
        status.has_joined && status.replicas == 3
    });
}

#[test]
fn one_dead_group_leaves_its_host_ready() {
    let mut world = with_group(3, &[1, 2]);
    world.kill(2);
    assert_eq!(readiness(&mut world, [1, 3]), [true; 2]);
    assert!(!world.host(1).status().health.can_commit);
}

#[test]
fn a_host_whose_members_have_all_stopped_is_not_ready() {
    let mut world = with_group(3, &[1, 2, 3]);
    world.create(&["b"], &Placement::on(&[1, 2, 3]));
    for (name, is_ready) in [("a", true), ("b", false)] {
        world.damage(world.number(3, name));
        world.push(1, name, 4..=4, 0);
        assert_eq!(readiness(&mut world, [1, 3]), [true, is_ready]);
    }
}

#[test]
fn a_host_is_not_ready_while_most_of_its_members_hang() {
    let mut world = with_group(3, &[1, 2, 3]);
    world.create(&["b"], &Placement::on(&[1, 2, 3]));
    let numbers = ["a", "b"].map(|name| world.number(3, name));
    for (count, is_ready) in [(1, true), (2, false), (0, true)] {
        world.hang(3, &numbers[..count]);
        let _writes = ["a", "b"].map(|name| world.group(1, name).execute(&push(4, 0)));
        world.run_for(6 * SECOND);
        assert_eq!(readiness(&mut world, [1, 3]), [true, is_ready]);
    }
}
