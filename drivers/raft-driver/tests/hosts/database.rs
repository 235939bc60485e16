//! States on disk: a restore beside one that is in use, readiness, and the answers at a shutdown.

use std::sync::{Arc, Mutex};

use raft_driver::server::host::{Host, Placement};
use raft_driver::testing::Hosts;

use super::world::{Ledger, SECOND, World, push};
use crate::common::assert_says;
use crate::testing::database::Database;

#[test]
fn a_restore_refuses_a_database_that_is_in_use() {
    // The program keeps the database outside the replica's directory.
    let database = Arc::new(Mutex::new(Database::<0>::default()));
    let start = || {
        let database = Arc::clone(&database);
        Hosts::new(1, 0, move |id| {
            let database = Arc::clone(&database);
            let open = move |_: &_| Ok(database.lock().unwrap().clone());
            Host::builder("test", id, "").kind("rows", open)
        })
    };
    let (mut original, directory) = (start(), tempfile::tempdir().unwrap());
    let host = original.host(1);
    original
        .block_on(host.create::<Database>("a", Placement::any(1)))
        .unwrap();
    let group = host.group::<Database>("a").unwrap();
    original.block_on(group.execute(&1)).unwrap();
    original.block_on(host.backup(directory.path())).unwrap();
    original.block_on(group.execute(&2)).unwrap();

    let mut drill = start();
    let restored = drill.host(1).restore(directory.path(), &Placement::any(1));
    assert_says(
        drill.block_on(restored).unwrap_err(),
        "move the database aside",
    );
    assert_eq!(database.lock().unwrap().rows(), [1, 2]);
}

#[test]
fn an_orderly_restart_keeps_the_answers_and_the_member_is_ready_only_with_what_it_missed() {
    let mut world = World::new(3);
    let created = world
        .host(1)
        .create::<Ledger<true>>("a", Placement::on(&[1, 2, 3]));
    world.block_on(created).unwrap();
    world.settle();
    let group = |world: &World, id| world.host(id).group::<Ledger<true>>("a").unwrap();
    let call = group(&world, 3).execute_once("key", &push(0, 0));
    let first = world.block_on(call);
    assert_eq!(first, Ok(0));
    let shutdown = world.host(3).shutdown();
    world.block_on(shutdown).unwrap();
    for number in 1..=20 {
        let call = group(&world, 1).execute(&push(number, 0));
        world.block_on(call).unwrap();
    }

    let (replica, last) = (
        world.number(3, "a"),
        group(&world, 1).status().applied_index,
    );
    world.restart(3);
    world.set_command_time(3, replica, SECOND / 10);
    let member = group(&world, 3);
    world.run_until(|_| member.status().is_ready());
    assert!(member.status().applied_index >= last);
    assert_eq!(
        world.block_on(member.execute_once("key", &push(0, 0))),
        first
    );
}
