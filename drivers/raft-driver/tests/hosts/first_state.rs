//! Groups whose kind makes another first state at another host, or after a restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use raft_driver::NodeId;
use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{Alarm, Handle, Settings};
use raft_driver::testing::Hosts;

use super::world::SECOND;
use crate::common::assert_says;
use crate::testing::Sum;

/// Four hosts with a group on the first three, which has applied 1. Each host's first state is its
/// element of the array, which is 70 at the first three.
fn hosts(settings: Settings) -> (Hosts, Arc<[AtomicU64; 4]>) {
    let first = Arc::new([70, 70, 70, 5].map(AtomicU64::new));
    let shared = Arc::clone(&first);
    let mut hosts = Hosts::new(4, 0, move |id| {
        let sum = shared[id as usize - 1].load(Relaxed);
        let builder = Host::builder("test", id, "").settings(settings.clone());
        builder.kind("sum", move |_| Ok(Sum(sum)))
    });
    let created = hosts.host(1).create::<Sum>("a", Placement::on(&[1, 2, 3]));
    hosts.block_on(created).unwrap();
    let answer = group(&mut hosts, 1, "a").execute(&1);
    assert_eq!(hosts.block_on(answer), Ok(71));
    (hosts, first)
}

fn group(hosts: &mut Hosts, id: u64, name: &str) -> Handle<Sum> {
    hosts.run_until(|it| it.host(id).group::<Sum>(name).is_ok());
    let group = hosts.host(id).group(name).unwrap();
    group.with_timeout(60 * SECOND)
}

fn read(hosts: &mut Hosts, id: u64, name: &str) -> u64 {
    let read = group(hosts, id, name).read(|sum| sum.0);
    hosts.block_on(read).unwrap()
}

#[test]
fn a_restart_with_another_first_state_keeps_the_history_of_a_group() {
    let (mut hosts, first) = hosts(Settings::new());
    assert_eq!(read(&mut hosts, 3, "a"), 71);
    // Members with equal first states need no snapshot.
    assert_eq!(group(&mut hosts, 3, "a").status().snapshot_index, 0);

    first.iter().for_each(|sum| sum.store(5, Relaxed));
    (1..=3).for_each(|id| hosts.restart(id));
    assert_eq!([1, 2, 3].map(|id| read(&mut hosts, id, "a")), [71; 3]);
}

#[test]
fn a_first_state_of_a_later_format_is_refused_by_its_name_on_disk() {
    let (mut hosts, _) = hosts(Settings::new());
    hosts.kill(1);
    let directory = hosts.directory(1);
    let mut files = directory.files().into_iter();
    let (name, bytes) = files.find(|it| it.0.contains("first-state-")).unwrap();
    let line_end = bytes.iter().position(|byte| *byte == b'\n').unwrap();
    let later = [b"node-io snapshot 99", &bytes[line_end..]].concat();
    directory.put(&name, &later);

    hosts.restart(1);
    let stop = |hosts: &Hosts| hosts.host(1).groups().pop()?.status?.stop;
    hosts.run_until(|it| stop(it).is_some());
    assert_says(stop(&hosts).unwrap(), &name);
}

#[test]
fn a_member_with_another_first_state_gets_a_snapshot() {
    let (mut hosts, _) = hosts(Settings::new());
    let moved = hosts.host(1).move_member("a", 3, 4);
    hosts.block_on(moved).unwrap();
    assert_eq!(read(&mut hosts, 4, "a"), 71);

    let created = hosts.host(1).create::<Sum>("b", Placement::on(&[1, 2, 4]));
    hosts.block_on(created).unwrap();
    assert_eq!([1, 2, 4].map(|id| read(&mut hosts, id, "b")), [70; 3]);
}

#[test]
fn a_member_with_another_first_state_raises_an_alarm_if_it_gets_no_snapshot() {
    let (mut hosts, _) = hosts(Settings::new().hold_version(0));
    drop(hosts.host(1).move_member("a", 3, 4));
    let member = group(&mut hosts, 4, "a");
    hosts.run_for(10 * SECOND);
    let status = member.status();
    assert_eq!(status.alarms, [Alarm::FirstStateDiffers(NodeId::new(4))]);
    assert_eq!(status.last_index, 0);
}
