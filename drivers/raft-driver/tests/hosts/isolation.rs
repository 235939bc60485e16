//! One group cannot harm another, and all share one budget of memory.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use harness::monitoring::{Server, missing};
use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Error, Stop};
use raft_driver::testing::Hosts;

use super::world::{Command, Ledger, SECOND, SETTINGS, World, names, push, with_kinds};
use crate::testing::Sum;

#[test]
fn a_state_that_fails_stops_only_its_own_replica_which_can_be_rebuilt() {
    let mut world = World::new(3);
    world.create(&["broken", "other"], &Placement::on(&[1, 2, 3]));
    let (replica, number) = (world.group(1, "broken"), world.number(1, "broken"));
    world.damage(number);
    world.push(2, "broken", 1..=3, 0);
    assert_matches!(world.block_on(replica.stopped()), Ok(Stop::State(_)));
    world.push(1, "other", 1..=3, 0);
    world.run_for(SECOND);
    let status = world.host(1).status();
    assert_eq!((status.replicas, status.running), (2, 1));
    let scrape = status.to_prometheus();
    assert!(scrape.contains("\nraft_host_replicas_running 1\n"));
    // The alert for it fires, and the other rules find their metrics.
    assert!(scrape.contains("\nraft_host_replicas_with_leader 1\n"));
    assert_eq!(missing(Server::Host, &scrape, &[]), [""; 0]);

    let call = world.host(1).move_member("broken", 1, 1);
    world.block_on(call).unwrap();
    world.assert_holds(1, "broken", 1..=3);
}

#[test]
fn a_group_whose_calls_fill_the_hosts_queue_leaves_room_for_those_of_others() {
    let settings = SETTINGS.queue_bytes_max(100 << 10);
    let mut world = World::with_settings(1, settings);
    world.create(&["hung", "other"], &Placement::any(1));
    let (hung, number) = (world.group(1, "hung"), world.number(1, "hung"));
    world.hang(1, &[number]);
    let mut calls: Vec<_> = (1..=200).map(|it| hung.execute(&push(it, 1000))).collect();
    assert_eq!(world.block_on(calls.pop().unwrap()), Err(Error::Busy));
    world.push(1, "other", 1..=3, 1000);
    assert!(!calls[0].is_finished());
    world.hang(1, &[]);
    assert_eq!(world.block_on(calls.remove(0)), Ok(0));
}

#[slow]
#[test]
fn large_snapshots_on_a_slow_link_delay_no_other_group() {
    let (mut world, large) = (World::new(4), names(6));
    world.create(&large, &Placement::on(&[1, 2, 3]));
    world.create(&["small"], &Placement::on(&[1, 4]));
    for name in &large {
        for _ in 0..4 {
            let call = world
                .group(1, name)
                .execute(&Command::Keep(".".repeat(200_000)));
            world.block_on(call).unwrap();
        }
    }
    world.run_for(2 * SECOND);
    let latency = Duration::from_millis(1);
    world.set_links((latency, latency), 0.0, Some(500_000));
    let (host, began) = (world.host(1).with_timeout(120 * SECOND), world.elapsed());
    let moves: Vec<_> = large.iter().map(|it| host.move_member(it, 3, 4)).collect();
    let mut number = 0;
    while moves.iter().any(|call| !call.is_finished()) {
        let before = world.elapsed();
        number += 1;
        world.push(1, "small", number..=number, 0);
        assert!(world.elapsed() - before < SECOND / 20, "{number}");
        world.run_for(SECOND / 4);
    }
    (moves.into_iter()).for_each(|call| world.block_on(call).unwrap());
    // The link needs nearly ten seconds, and little is sent twice.
    let took = world.elapsed() - began;
    assert!((9 * SECOND..20 * SECOND).contains(&took), "{took:?}");
    assert_eq!(world.group(4, "small").status().term, 1);
}

#[slow]
#[test]
fn every_group_commits_its_longest_command_although_the_budget_holds_none() {
    let (mut world, names) = (World::with(3, 0, |it| it.memory_bytes_max(0)), names(12));
    world.create(&names, &Placement::any(3));
    let execute =
        |name: &String| [1, 2].map(|id| world.group(id, name).execute(&push(id, 250_000)));
    let calls: Vec<_> = names.iter().flat_map(execute).collect();
    (calls.into_iter()).for_each(|call| assert!(world.block_on(call).is_ok(), "{:?}", *world));
    world.fall_asleep();
    assert!((1..=3).all(|id| world.host(id).status().window_bytes == 0));
}

#[test]
fn proposals_that_cannot_be_committed_stay_within_the_budget() {
    let budget = 1 << 20;
    let (mut world, names) = (
        World::with(2, 0, move |it| it.memory_bytes_max(budget)),
        names(12),
    );
    world.create(&names, &Placement::on(&[1, 2]));
    world.partition(&[2]);
    let execute = |name: &String| world.group(1, name).execute(&push(1, 100_000));
    let calls: Vec<_> = names.iter().map(execute).collect();
    world.run_for(SECOND / 4);
    // One command may exceed it, with a window of 256 KiB.
    let bytes = world.host(1).status().window_bytes as usize;
    assert!(
        (budget / 2..=budget + (256 << 10)).contains(&bytes),
        "{bytes}"
    );
    world.heal();
    (calls.into_iter()).for_each(|call| assert_eq!(world.block_on(call), Ok(0)));
}

#[test]
fn a_backup_of_a_host_is_restored_under_new_ids() {
    let (mut world, directory) = (World::new(3), tempfile::tempdir().unwrap());
    world.create(&["a", "b"], &Placement::any(3));
    world.push(1, "a", 1..=3, 0);
    world.push(2, "b", 1..=5, 0);
    let (host, both) = (world.host(3), Ok(vec!["a".to_owned(), "b".to_owned()]));
    assert_eq!(world.block_on(host.backup(&directory)), both);
    let refused = world.block_on(host.restore(&directory, &Placement::any(3)));
    assert_matches!(refused, Err(Error::Invalid(why)) if why.contains("or destroy the group"));

    let mut new = World::with(4, 1, |it| it.allow_missing_groups());
    for _ in 0..2 {
        let call = new.host(4).restore(&directory, &Placement::any(3));
        assert_eq!(new.block_on(call), both);
    }
    new.settle();
    assert_ne!(
        new.group(4, "a").status().cluster,
        world.group(1, "a").status().cluster
    );
    std::fs::rename(
        directory.path().join("a.memory.backup"),
        directory.path().join("moved"),
    )
    .unwrap();
    new.restart(4);
    new.push(4, "a", 4..=4, 0);
    new.kill(4);
    new.assert_holds(new.hosts_of("a")[1], "a", 1..=4);
    new.assert_holds(new.hosts_of("b")[2], "b", 1..=5);

    std::fs::write(directory.path().join("c.memory.backup"), "damaged").unwrap();
    std::fs::remove_file(directory.path().join("b.memory.backup")).unwrap();
    let call = new.host(1).restore(&directory, &Placement::any(3));
    let refused = new.block_on(call);
    assert_matches!(refused, Err(Error::Invalid(why)) if why.contains("c.memory.backup"));
}

#[test]
fn a_missing_kind_stops_only_its_groups_and_loses_nothing() {
    let (starts, outside) = (std::cell::Cell::new(0), Arc::default());
    let mut hosts = Hosts::new(1, 0, move |id| {
        let builder = with_kinds(Host::builder("test", id, "").settings(SETTINGS), &outside);
        match starts.replace(starts.get() + 1) {
            1 => builder,
            _ => builder.kind("optional", |_| Ok(Sum::default())),
        }
    });
    let host = hosts.host(1);
    hosts
        .block_on(host.create::<Sum>("a", Placement::any(1)))
        .unwrap();
    hosts
        .block_on(host.create::<Ledger>("b", Placement::any(1)))
        .unwrap();
    hosts
        .block_on(host.group::<Sum>("a").unwrap().execute(&7))
        .unwrap();
    hosts.restart(1);
    let other = hosts.host(1).group::<Ledger>("b").unwrap();
    hosts.block_on(other.execute(&push(1, 0))).unwrap();
    let stop = hosts.host(1).groups().remove(0).status.unwrap().stop;
    assert_matches!(&stop, Some(Stop::State(why)) if why.contains("no kind \"optional\""));
    hosts.restart(1);
    let group = hosts.host(1).group::<Sum>("a").unwrap();
    assert_eq!(hosts.block_on(group.execute(&1)), Ok(8));
}
