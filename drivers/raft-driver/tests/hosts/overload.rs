//! Hosts with more groups awake than they can keep up with, a flooded group, and restarts of all
//! hosts.

use std::time::{Duration, SystemTime};

use proof_kit::Random;
use proof_kit::random::Stream;
use raft_driver::server::host::Placement;
use raft_driver::server::{Context, Error, InMemory};

use super::world::{SECOND, World, names, push};
use crate::testing::overload::{CAPACITY, COMMAND_TIME, Clients, TICK};

const GROUPS: usize = 30;
/// One turn for each group takes three heartbeat intervals.
const TURN_TIME: Duration = Duration::from_millis(10);

/// Answers with the clocks of the command.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Clocks;

impl InMemory for Clocks {
    type Command = ();
    type Answer = (SystemTime, Duration);

    fn apply(&mut self, (): (), context: &Context) -> Self::Answer {
        (context.time, context.elapsed)
    }
}

fn asleep() -> World {
    let mut world = World::with(3, 0, |it| it.kind("clocks", |_| Ok(Clocks)));
    world.create(&names(GROUPS), &Placement::any(3));
    world.fall_asleep();
    world
}

/// Writes to all groups at once. Returns the largest slowdown of the host meanwhile.
#[track_caller]
fn write_all(world: &mut World, id: u64, number: u64) -> usize {
    let (host, mut slowdown) = (world.host(id).with_timeout(60 * SECOND), 1);
    let group = |name: &String| host.group::<super::world::Ledger>(name).unwrap();
    let write = |name| group(name).execute(&push(number, 0));
    let names = names(GROUPS);
    for call in names.iter().map(write).collect::<Vec<_>>() {
        assert_eq!(world.block_on(call), Ok(number as usize - 1));
        slowdown = slowdown.max(host.status().slowdown);
    }
    slowdown
}

#[track_caller]
fn assert_terms(world: &World, term: u64) {
    for group in world.host(2).groups() {
        let status = group.status.unwrap();
        let leader = status.leader.map(|it| it.value());
        assert_eq!((status.term, leader), (term, Some(group.hosts[0])));
    }
}

#[test]
fn groups_that_all_wake_at_once_hold_no_elections_and_sleep_again() {
    for slow in [&[1, 2, 3][..], &[1]] {
        let mut world = asleep();
        (slow.iter()).for_each(|id| world.set_turn_time(*id, TURN_TIME));
        let slowdown = write_all(&mut world, 2, 1);
        world.fall_asleep();
        assert_terms(&world, 1);
        assert!(slowdown > 1);
        assert!((1..=3).all(|id| world.host(id).status().slowdown == 1));
    }
}

#[slow]
#[test]
fn a_restart_of_all_hosts_elects_each_first_member_once_however_slow_they_are() {
    let mut world = asleep();
    for (number, turn_time) in [(1, Duration::ZERO), (2, TURN_TIME)] {
        for id in 1..=3 {
            world.set_turn_time(id, turn_time);
            world.restart(id);
        }
        let began = world.elapsed();
        write_all(&mut world, 1, number);
        assert!(turn_time > Duration::ZERO || world.elapsed() - began < SECOND / 4);
        world.fall_asleep();
        assert_terms(&world, 1 + number);
    }
}

#[slow]
#[test]
fn a_slow_host_that_has_ended_slows_no_failover() {
    let mut world = asleep();
    world.set_turn_time(1, TURN_TIME);
    write_all(&mut world, 2, 1);
    world.wait(|it| it.host(2).status().slowdown > 10);
    world.kill(1);
    (2..=3).for_each(|id| world.report_down(id, 1));
    world.run_for(SECOND / 4);
    let began = world.elapsed();
    assert_eq!(write_all(&mut world, 2, 2), 1);
    assert!(world.elapsed() - began < 2 * SECOND);
}

#[slow]
#[test]
fn deadlines_and_the_clocks_of_commands_are_not_slowed() {
    let mut world = asleep();
    let created = (world.host(1)).create::<Clocks>("clocks", Placement::on(&[1, 2, 3]));
    world.block_on(created).unwrap();
    world.fall_asleep();
    world.set_turn_time(3, TURN_TIME);
    let host = world.host(1).with_timeout(5 * SECOND);
    let group = host.group::<Clocks>("clocks").unwrap();
    let mut stamp = |number| {
        write_all(&mut world, 1, number);
        world.run_for(SECOND);
        assert!(host.status().slowdown > 10);
        (world.elapsed(), world.block_on(group.execute(&())).unwrap())
    };
    let [(began, first), (ended, second)] = [stamp(1), stamp(2)];
    let wall = second.0.duration_since(first.0).unwrap();
    assert_eq!([wall, second.1 - first.1], [ended - began; 2]);

    world.partition(&[1]);
    let began = world.elapsed();
    assert_eq!(world.block_on(group.execute(&())), Err(Error::Unknown));
    let waited = world.elapsed() - began;
    assert!(waited >= 5 * SECOND && waited < 6 * SECOND, "{waited:?}");
}

fn slowed() -> World {
    let mut world = asleep();
    world.set_turn_time(1, TURN_TIME);
    write_all(&mut world, 2, 1);
    world.wait(|it| it.host(2).status().slowdown > 30);
    world
}

#[test]
fn a_slowdown_ends_soon_when_the_groups_are_idle() {
    let mut world = slowed();
    let began = world.elapsed();
    world.wait(|it| it.host(2).status().slowdown == 1);
    // A slowed election timeout is more than this.
    let waited = world.elapsed() - began;
    assert!(waited < 30 * SECOND, "{waited:?}");
}

#[test]
fn a_slowdown_does_not_lengthen_the_shutdown() {
    let mut world = slowed();
    let (began, shutdown) = (world.elapsed(), world.host(2).shutdown());
    world.partition(&[2]);
    assert_eq!(world.block_on(shutdown), Ok(()));
    assert!(world.elapsed() - began < 2 * SECOND);
}

#[test]
fn the_pause_after_a_restart_delays_no_deadline() {
    let mut world = asleep();
    let name = (names(GROUPS).into_iter()).find(|it| world.hosts_of(it)[0] != 2);
    (1..=3).for_each(|id| world.kill(id));
    world.restart(2);
    world.run_for(SECOND / 20);
    let group = world.group(2, &name.unwrap()).with_timeout(SECOND / 10);
    let began = world.elapsed();
    assert!(world.block_on(group.execute(&push(1, 0))).is_err());
    assert!(world.elapsed() - began < SECOND / 4);
}

#[slow]
#[test]
fn a_flooded_group_serves_its_capacity_and_starves_no_other() {
    for (id, commands) in [(1, 15), (2, 30), (1, 100)] {
        let mut world = World::new(3);
        world.create(&["flooded", "calm"], &Placement::on(&[1, 2, 3]));
        for host in 1..=3 {
            let replica = world.number(host, "flooded");
            world.set_command_time(host, replica, COMMAND_TIME);
        }
        let groups = ["flooded", "calm"].map(|name| world.group(id, name));
        let (mut flood, mut others) = (Clients::new(), Clients::new());

        for period in 0..5 {
            for _ in 0..100 {
                flood.call(commands, || groups[0].execute(&push(0, 0)));
                others.call(1, || groups[1].execute(&push(0, 0)));
                world.run_for(TICK);
                others.assert_served(1);
            }
            let outcomes = flood.outcomes();
            assert!(outcomes.ok >= 9 * CAPACITY, "{commands}: {outcomes:?}");
            assert!(period < 4 || outcomes.busy > 0, "{commands}: {outcomes:?}");
            assert!(groups[0].status().is_ready());
        }

        // A group that has slept since has forgotten the overload.
        world.fall_asleep();
        flood.outcomes();
        for _ in 0..10 {
            flood.call(CAPACITY / 2, || groups[0].execute(&push(0, 0)));
            world.run_for(TICK);
        }
        world.run_for(5 * SECOND);
        flood.assert_served(5 * CAPACITY);
    }
}

#[slow]
#[test]
fn many_groups_on_one_device_are_served_at_its_capacity_and_alike() {
    // A command of each group takes 1.5 s, or 6 s, and the load is three times the capacity.
    let count = 20;
    for millis in [75, 300] {
        let mut world = World::new(3);
        let names = names(count);
        world.create(&names, &Placement::on(&[1, 2, 3]));
        let time = Duration::from_millis(millis);
        for host in 1..=3 {
            world.share_device(host);
            for name in &names {
                let replica = world.number(host, name);
                world.set_command_time(host, replica, time);
            }
        }

        let mut clients = Vec::from_iter(names.iter().map(|_| Clients::new()));
        let mut random = Random::new(1, Stream::Workload);
        for step in 0..800 {
            if step == 500 {
                clients.iter_mut().for_each(|it| _ = it.outcomes());
            }
            for host in 1..=3 {
                let at = random.index(count);
                clients[at].call(1, || world.group(host, &names[at]).execute(&push(0, 0)));
            }
            world.run_for(time);
        }
        let served = Vec::from_iter(clients.iter_mut().map(|it| it.outcomes().ok));
        assert!(served.iter().sum::<u64>() >= 240, "{served:?}");
        assert!(served.iter().all(|ok| *ok >= 6), "{served:?}");
    }
}
