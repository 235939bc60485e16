//! The directory and the messages of a host as the first version wrote them.
//! `tests/specimens/README.md` says how they were made.

use std::fs;

use raft_driver::server::host::{Builder, Placement};

use super::world::{SECOND, World};
use crate::common::new_fixtures;
use crate::stored::fixtures;

/// Host 1 of two, with a group that has a snapshot and has moved here, and one that was destroyed.
/// The messages are those in which host 2 asks for one more group.
#[test]
#[ignore = "it writes the fixtures"]
fn host_fixtures_are_written() {
    let (mut world, root) = (World::new(1), new_fixtures());
    world.restart(2);
    let host = world.host(1);
    world.block_on(host.add_host(2, "host-2:1")).unwrap();
    world.create(&["moved", "destroyed"], &Placement::on(&[2]));
    world.push(2, "moved", 1..=5, 0);
    world.block_on(host.drain(2)).unwrap();
    world.block_on(host.destroy("destroyed")).unwrap();
    let snapshot = world.group(1, "moved").snapshot();
    world.block_on(snapshot).unwrap();
    world.push(1, "moved", 6..=8, 0);
    world.run_for(SECOND);
    fs::create_dir_all(root.join("host/1")).unwrap();
    for (name, bytes) in world.directory(1).files() {
        if name != "reserve" {
            fs::write(root.join("host/1").join(name), bytes).unwrap();
        }
    }
    let call = (world.host(2)).create::<super::world::Ledger>("asked", Placement::any(1));
    let mut messages = Vec::new();
    world.run_until(|hosts| {
        let own = hosts.frames().filter(|(from, ..)| *from == 2);
        messages.extend(own.map(|(.., frame)| frame.to_vec()));
        call.is_finished()
    });
    messages.dedup();
    fs::write(
        root.join("host/messages.json"),
        serde_json::to_vec(&messages).unwrap(),
    )
    .unwrap();
}

#[test]
fn the_stored_host_opens_and_understands_the_stored_messages() {
    let root = fixtures().join("host");
    let mut world = World::new(1);
    world.wipe(1);
    for file in fs::read_dir(root.join("1")).unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        world
            .directory(1)
            .put(&name, &fs::read(file.path()).unwrap());
    }
    world.restart(1);
    world.push(1, "moved", 9..=9, 0);
    world.assert_holds(1, "moved", 1..=9);
    let host = world.host(1);
    assert!(host.status().hosts[1].is_drained && !host.status().hosts[1].is_up);

    let messages = fs::read(root.join("messages.json")).unwrap();
    for message in serde_json::from_slice::<Vec<Vec<u8>>>(&messages).unwrap() {
        world.inject(2, 1, &message);
    }
    world.wait(|_| host.status().hosts[1].is_up && host.status().groups == 2);
    assert!(
        host.groups()
            .iter()
            .map(|it| &it.name)
            .eq(["asked", "moved"])
    );
}

/// The group "a" of host 1, which has restarted alone. The number 5 is in the end of its log.
#[test]
#[ignore = "it writes the fixtures"]
fn salvage_fixture_is_written() {
    let root = new_fixtures().join("host/salvage");
    fs::create_dir_all(&root).unwrap();
    super::repairs::salvage_after_a_restart(&root);
}

#[test]
fn the_stored_salvage_is_restored_with_the_end_of_its_log() {
    let root = fixtures().join("host/salvage");
    let mut world = World::with(1, 7, Builder::allow_missing_groups);
    let restored = world.host(1).restore(root, &Placement::any(1));
    world.block_on(restored).unwrap();
    world.assert_holds(1, "a", 1..=5);
}

/// The stored messages have heartbeats of release 4, which end with the list of stopped groups.
#[test]
fn a_heartbeat_ends_with_the_byte_that_announces_plans() {
    let mut world = World::new(2);
    world.fall_asleep();
    world.run_until(|hosts| hosts.frames().next().is_some());
    let (.., heartbeat) = world.frames().next().unwrap();
    assert!(heartbeat.ends_with(&[0, 0, 0, 1]), "{heartbeat:?}");
}
