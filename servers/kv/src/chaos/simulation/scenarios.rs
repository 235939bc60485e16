//! Chosen events, with both protocols: the rule for time, and what random runs have found.

mod dates;
mod parts;
mod read_leases;
mod scripts;

use core::time::Duration;
use std::rc::Rc;

use tokio::time::sleep;

use super::clients::Client;
use super::lease::Lease;
use super::monitor::settle;
use super::operator::Remedy;
use super::world::{Plan, World};
use super::{expect, faults, operator, simulate};
use crate::admin::overview;
use crate::base::protocol::Protocol;
use crate::base::watch::Instant;
use crate::io::access::Access;

const HOUR_MILLIS: i64 = 3_600_000;
const SECOND: Duration = Duration::from_secs(1);

fn play(story: impl AsyncFn(&Rc<World>)) {
    play_with(Plan::small, story);
}

fn play_with(plan: fn(Protocol) -> Plan, story: impl AsyncFn(&Rc<World>)) {
    for protocol in [Protocol::Raft, Protocol::Paxos] {
        let outcome = simulate(plan(protocol), async |world| {
            expect(world, "the story ends", story(world)).await;
        });
        assert_eq!(outcome.violation, None, "{protocol:?}");
    }
}

async fn ask(world: &World, line: &str) -> String {
    Client::new(world).insist(line).await
}

async fn lead(world: &World, id: u64) {
    while world.leader() != Some(id) {
        ask(world, &format!("RAFT.TRANSFER_LEADER {id}")).await;
        settle(world).await;
    }
}

fn set_clocks(world: &World, ids: &[u64], error: i64) {
    for id in ids {
        world.host(*id).machine.wall_error.set(error);
    }
}

async fn reboot(world: &World, ids: &[u64], downtime: Duration) {
    ids.iter()
        .for_each(|id| world.host(*id).cut_power(downtime));
    sleep(downtime).await;
    settle(world).await;
}

/// Takes a lock, and returns a measure of how many milliseconds later it ends than it should.
async fn measured_lock(world: &World) -> impl AsyncFn() -> i64 {
    let now = || world.workstation.uptime().as_millis() as i64;
    let end = async move || ask(world, "PTTL lock").await[1..].parse::<i64>().unwrap() + now();
    ask(world, "SET lock holder EX 600").await;
    let first = end().await;
    async move || end().await - first
}

/// Takes a lock, and returns a check that it still ends when it should, within 100 ms.
async fn lock(world: &World) -> impl AsyncFn() {
    let lateness = measured_lock(world).await;
    async move || {
        let late = lateness().await;
        assert!(late.abs() < 100, "the lock ends {late} ms late");
    }
}

#[test]
fn a_wrong_clock_at_a_start_changes_no_lock_of_an_idle_group() {
    play(async |world| {
        operator::found(world).await;
        let lease = Lease::default();
        lease.check(world).await;
        for (id, error) in [(3, 2 * HOUR_MILLIS), (2, -HOUR_MILLIS), (1, 0)] {
            set_clocks(world, &[id], error);
            reboot(world, &[id], SECOND).await;
            lead(world, id).await;
            lease.check(world).await;
            set_clocks(world, &[id], 0);
        }
    });
}

#[test]
fn a_full_stop_counts_by_the_wall_clocks_of_a_majority() {
    play(async |world| {
        operator::found(world).await;
        let check = lock(world).await;
        for (id, error) in [(1, HOUR_MILLIS), (2, -HOUR_MILLIS), (3, HOUR_MILLIS)] {
            set_clocks(world, &[id], error);
            reboot(world, &[1, 2, 3], 3 * SECOND).await;
            check().await;
            set_clocks(world, &[id], 0);
        }
    });
}

#[test]
fn a_group_that_began_with_wrong_clocks_keeps_locks_and_dates_through_a_full_stop() {
    for error in [HOUR_MILLIS, -HOUR_MILLIS] {
        play(async |world| {
            set_clocks(world, &[1, 2, 3], error);
            operator::found(world).await;
            let written = Instant::now();
            let lateness = measured_lock(world).await;
            set_clocks(world, &[1, 2, 3], 0);
            sleep(SECOND).await;
            reboot(world, &[1, 2, 3], 3 * SECOND).await;
            // With a positive offset, the time goes on from the last write.
            let late = lateness().await;
            let lost = if error > 0 {
                written.elapsed().as_millis() as i64
            } else {
                0
            };
            assert!(
                (-100..lost + 100).contains(&late),
                "the lock ends {late} ms late"
            );

            let date = world.workstation.wall_clock().as_millis() as u64;
            let end = date + 60_000;
            ask(world, &format!("SET dated value PXAT {end}")).await;
            assert_eq!(ask(world, "PEXPIRETIME dated").await, format!(":{end}"));
            assert_eq!(ask(world, "TTL dated").await, ":60");
            let id = ask(world, "XADD events * field value").await;
            let millis: u64 = id.trim_end_matches("-0").parse().unwrap();
            assert!(millis.abs_diff(date) < 1000, "{id} at {date}");
        });
    }
}

#[test]
fn clocks_that_are_corrected_on_full_disks_end_no_lock_early_after_a_full_stop() {
    play(async |world| {
        let set_capacities = |bytes| {
            for id in 1..=3 {
                world.host(id).machine.set_capacity(bytes);
            }
        };
        set_clocks(world, &[1, 2, 3], -2 * HOUR_MILLIS);
        operator::found(world).await;
        let check = lock(world).await;
        // The first correction finds no stored offset, and the second an outdated one.
        for error in [-HOUR_MILLIS, 0] {
            set_capacities(Some(0));
            set_clocks(world, &[1, 2, 3], error);
            sleep(SECOND).await;
            (1..=3).for_each(|id| world.host(id).cut_power(SECOND));
            set_capacities(None);
            settle(world).await;
            check().await;
        }
    });
}

#[test]
fn a_node_that_has_missed_a_full_stop_does_not_bring_its_time_back() {
    play(async |world| {
        operator::found(world).await;
        ask(world, "SET any value").await;
        faults::isolate(world, world.host(3), 8 * SECOND);
        // These two lose their downtime, so node 3 is ahead of them.
        set_clocks(world, &[1, 2], -HOUR_MILLIS);
        [1, 2]
            .iter()
            .for_each(|id| world.host(*id).cut_power(3 * SECOND));
        sleep(3 * SECOND).await;
        let check = lock(world).await;
        settle(world).await;
        lead(world, 3).await;
        check().await;
    });
}

#[test]
fn no_node_of_an_idle_minority_stays_ready() {
    play(async |world| {
        operator::found(world).await;
        operator::join(world, 4).await;
        settle(world).await;
        lead(world, 1).await;
        faults::cut_routes(world, 6 * SECOND, |from, to| (from <= 2) != (to <= 2));
        sleep(5 * SECOND).await;
        for id in 1..=4 {
            assert!(!world.host(id).is_ready(), "node {id}");
        }
        settle(world).await;
    });
}

#[test]
fn a_restarted_node_does_not_catch_up_with_a_former_leader() {
    play(async |world| {
        operator::found(world).await;
        operator::join(world, 4).await;
        settle(world).await;
        lead(world, 1).await;
        for (id, seconds) in [(1, 1), (2, 1), (3, 4), (4, 4)] {
            world.host(id).cut_power(seconds * SECOND);
        }
        sleep(3 * SECOND).await;
        assert!(!world.host(2).has_been_ready.get());
        settle(world).await;
    });
}

#[test]
fn a_node_whose_disk_is_full_or_hangs_is_neither_ready_nor_sound() {
    const CHECKS: &str = "checks of health with a failed disk";
    let fill: faults::Inject = |_, host, time| {
        host.disk_full.extend(time);
        host.machine.set_capacity(Some(0));
    };
    for inject in [fill, faults::hang_disk] {
        play(async |world| {
            operator::found(world).await;
            inject(world, world.host(3), 60 * SECOND);
            while !world.outcome.borrow().counts.contains_key(CHECKS) {
                ask(world, &format!("SET long {}", "x".repeat(12_000))).await;
                sleep(SECOND / 3).await;
            }
        });
    }
}

#[test]
fn a_wrong_clock_shows_in_the_status_and_the_metrics_until_it_is_corrected() {
    play(async |world| {
        operator::found(world).await;
        let status = async || {
            overview::table(&world.host(2).address(), &Access::default())
                .await
                .unwrap()
        };
        set_clocks(world, &[1], -HOUR_MILLIS - 500);
        sleep(8 * SECOND).await;
        let table = status().await;
        assert!(
            table.contains("alarm: the wall clock of node 1 is 3600.5 s behind"),
            "{table}"
        );
        assert_eq!(table.matches("clock").count(), 1, "{table}");
        let metrics = world
            .host(1)
            .with_node(|node| node.metrics().unwrap())
            .unwrap();
        assert!(
            metrics.contains("\nkv_clock_skew_seconds -3600."),
            "{metrics}"
        );

        set_clocks(world, &[1], 0);
        sleep(SECOND).await;
        assert!(!status().await.contains("clock"));
    });
}

#[test]
fn a_read_behind_unconfirmed_reads_sees_no_expired_key() {
    play(async |world| {
        operator::found(world).await;
        lead(world, 1).await;
        ask(world, "SET brief value PX 150").await;
        faults::isolate(world, world.host(1), SECOND / 4);
        let read_after = async |millis| {
            sleep(Duration::from_millis(millis)).await;
            Client::at(world, 1).insist("GET brief").await
        };
        let (_, early, late) = tokio::join!(read_after(10), read_after(50), read_after(200));
        assert_eq!([early, late], ["value", "null"]);
    });
}

#[test]
fn a_node_does_not_spin_while_it_retries_a_failed_write() {
    play(async |world| {
        operator::found(world).await;
        let machine = &world.host(3).machine;
        machine.set_capacity(Some(0));
        while world.host(3).is_ready() {
            ask(world, &format!("SET long {}", "x".repeat(9000))).await;
        }
        machine.disk_hangs_until.set(Instant::now() + SECOND);
        machine.set_capacity(None);
        settle(world).await;
    });
}

#[test]
fn a_restore_and_a_recovery_keep_the_offset_of_a_group() {
    play(async |world| {
        set_clocks(world, &[1, 2, 3], -HOUR_MILLIS);
        operator::found(world).await;
        let check = lock(world).await;
        set_clocks(world, &[1, 2, 3], 0);
        sleep(SECOND).await;
        for remedy in [Remedy::Recover, Remedy::Restore] {
            operator::survive_full_stop(world, remedy, || ()).await;
            check().await;
        }
    });
}

#[test]
fn clocks_that_started_behind_can_be_corrected_during_a_full_stop() {
    play(async |world| {
        operator::found(world).await;
        let check = lock(world).await;
        for error in [-HOUR_MILLIS, 0] {
            set_clocks(world, &[1, 2, 3], error);
            reboot(world, &[1, 2, 3], SECOND).await;
            sleep(SECOND).await;
        }
        check().await;
    });
}

#[test]
fn clocks_that_go_back_and_are_partly_corrected_end_no_older_lock_early() {
    play(async |world| {
        operator::found(world).await;
        let lateness = measured_lock(world).await;
        // The correction during the second stop leaves the clocks before the last write.
        for error in [-HOUR_MILLIS, -120_000] {
            set_clocks(world, &[1, 2, 3], error);
            reboot(world, &[1, 2, 3], SECOND).await;
            sleep(SECOND).await;
        }
        let late = lateness().await;
        assert!(late >= 0, "the lock ends {} ms early", -late);
    });
}

#[test]
fn the_jump_of_a_followers_monotonic_clock_does_not_last() {
    play(async |world| {
        operator::found(world).await;
        lead(world, 1).await;
        let check = lock(world).await;
        sleep(4 * SECOND).await;
        world.host(3).machine.steady_error.set(60 * SECOND);
        sleep(5 * SECOND).await;
        lead(world, 3).await;
        check().await;
    });
}
