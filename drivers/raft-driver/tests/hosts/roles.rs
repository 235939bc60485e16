//! Guarantees that hold for a group's leader, for a follower, and for a new member. A host has no
//! learners but the new members that have no vote yet.

use std::sync::Arc;

use raft_driver::server::Status;
use raft_driver::server::host::Placement;
use raft_driver::testing::Hosts;

use super::world::{SECOND, World, push};
use crate::common::assert_says;

/// The hosts of the three roles. The first member of a group leads it.
const LEADER: u64 = 1;
const FOLLOWER: u64 = 2;
const NEWCOMER: u64 = 4;

/// Three initial hosts with the group `a` on `members`, and a fourth host without a member.
fn world(members: &[u64], faulty_host: Option<u64>) -> World {
    let mut world = World::new(3);
    world.outside.lock().unwrap().faulty_host = faulty_host;
    world.create(&["a"], &Placement::on(members));
    world.restart(NEWCOMER);
    let added = world.host(1).add_host(NEWCOMER, "host-4:1");
    world.block_on(added).unwrap();
    assert!(world.group(LEADER, "a").status().is_leader());
    world
}

fn status(hosts: &Hosts, id: u64) -> Option<Status> {
    hosts.host(id).groups().pop()?.status
}

fn move_to_newcomer(world: &mut World) {
    let moved = world.host(1).move_member("a", 3, NEWCOMER);
    world.block_on(moved).unwrap();
    world.settle();
}

#[slow]
#[test]
fn a_member_is_ready_only_with_its_data() {
    // The only member of a group leads again after its restart.
    let three: &[u64] = &[1, 2, 3];
    for (id, members) in [(LEADER, &three[..1]), (FOLLOWER, three), (NEWCOMER, three)] {
        let mut world = world(members, None);
        world.push(1, "a", 1..=20, 0);
        world.run_for(SECOND);
        let applied = world.group(1, "a").status().applied_index;
        if id == NEWCOMER {
            drop(world.host(1).move_member("a", 3, id));
            let outside = Arc::clone(&world.outside);
            world.run_until(|_| {
                outside
                    .lock()
                    .unwrap()
                    .numbers
                    .contains_key(&(id, "a".into()))
            });
        } else {
            world.restart(id);
        }
        let replica = world.number(id, "a");
        world.set_command_time(id, replica, SECOND / 10);

        world.run_until(|it| status(it, id).is_some_and(|it| it.is_ready()));
        let status = status(&world, id).unwrap();
        assert!(status.applied_index >= applied, "{id}: {status:?}");
        assert_eq!(status.is_leader(), id == LEADER);
    }
}

#[slow]
#[test]
fn a_member_that_differs_stops() {
    for id in [LEADER, FOLLOWER, NEWCOMER] {
        let mut world = world(&[1, 2, 3], Some(id));
        if id == NEWCOMER {
            move_to_newcomer(&mut world);
        }
        world.push(1, "a", 1..=1, 0);
        world.run_for(62 * SECOND);
        assert_says(status(&world, id).unwrap().stop.unwrap(), "differs from");
        let healthy = if id == LEADER { FOLLOWER } else { LEADER };
        world.assert_holds(healthy, "a", 1..=1);
    }
}

#[slow]
#[test]
fn an_empty_host_waits_for_its_cluster() {
    for id in [LEADER, FOLLOWER, NEWCOMER] {
        let mut world = world(&[1, 2, 3], None);
        move_to_newcomer(&mut world);
        world.push(1, "a", 1..=3, 0);
        world.wipe(id);
        world.partition(&[id]);
        world.restart(id);
        world.run_for(15 * SECOND);
        assert_eq!(world.host(id).status().cluster, None);

        world.heal();
        world.wait(|it| status(it, id).is_some_and(|it| it.is_ready()));
        let [own, other] = [id, 3].map(|id| world.host(id).status().cluster);
        assert_eq!(own, other);
        world.assert_holds(id, "a", 1..=3);
    }
}

#[test]
fn a_retry_gets_its_first_answer_after_a_failover_and_at_a_new_member() {
    let mut world = world(&[1, 2, 3], None);
    let try_at = |world: &mut World, id| {
        let call = world.group(id, "a").execute_once("key", &push(1, 0));
        assert_eq!(world.block_on(call), Ok(0));
    };
    try_at(&mut world, LEADER);
    world.push(1, "a", 2..=10, 8000);
    move_to_newcomer(&mut world);
    world.kill(LEADER);
    try_at(&mut world, FOLLOWER);
    try_at(&mut world, NEWCOMER);
    world.assert_holds(NEWCOMER, "a", 1..=10);
}
