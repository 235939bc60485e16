//! Directories that are old, full, damaged or another's, and logs that cannot be dropped.

use std::assert_matches;

use raft_driver::server::host::Placement;
use raft_driver::server::{Error, Stop};
use raft_driver::testing::{Chaos, Cluster};

use super::threads::Nothing;
use super::world::{Command, LOG_BYTES_MAX, SECOND, SETTINGS, World, names, push};
use crate::common::assert_says;

#[test]
fn a_host_with_lost_writes_stops_all_its_groups() {
    let mut world = World::new(3);
    world.create(&["noticed"], &Placement::on(&[1, 2, 3]));
    world.create(&["unnoticed"], &Placement::on(&[2, 1, 3]));
    let copy = world.directory(3).fork();
    world.push(1, "noticed", 1..=3, 0);
    world.push(2, "unnoticed", 1..=3, 0);
    world.run_for(SECOND / 10);
    // Only the leader that got an acknowledgement can miss it.
    world.restart(2);
    world.mount(3, copy);
    world.restart(3);
    world.wait(|world| world.stop_reason(3) == Some(Stop::Amnesia));
    assert_says(world.try_restart(3).unwrap_err(), "an empty directory");

    world.wipe(3);
    world.restart(3);
    world.wait(|world| world.host(3).status().running == 2);
    world.assert_holds(3, "noticed", 1..=3);
    world.assert_holds(3, "unnoticed", 1..=3);
}

#[test]
fn a_directory_without_its_identity_still_belongs_to_its_owner() {
    let (mut world, node) = (World::new(2), Cluster::new(1, |_| Nothing));
    for (directory, owner) in [
        (world.directory(2), "belongs to host 2"),
        (node.directory(1), "belongs to a single node"),
    ] {
        world.mount(1, directory.fork());
        assert_says(world.try_restart(1).unwrap_err(), owner);
    }
}

#[test]
fn a_full_disk_stops_the_host_and_loses_nothing() {
    for room in [0, 40 << 10, 100 << 10, 250 << 10] {
        let mut world = World::with(1, room, |it| it);
        world.create(&["idle", "growing"], &Placement::any(1));
        world.push(1, "idle", 1..=3, 0);
        let (directory, group) = (world.directory(1), world.group(1, "growing"));
        let used: usize = directory.files().values().map(Vec::len).sum();
        directory.set_capacity(Some(used as u64 + room));
        let (keep, mut kept) = (Command::Keep(".".repeat(10_000)), 0);
        while world.block_on(group.execute(&keep)).is_ok() {
            kept += 1;
        }
        let stop = world.stop_reason(1);
        let is_full = |kind| kind == std::io::ErrorKind::StorageFull;
        assert_matches!(stop, Some(Stop::Storage(kind, _)) if is_full(kind));
        world.restart(1);
        world.run_for(SECOND);
        directory.set_capacity(None);
        world.restart(1);
        world.assert_holds(1, "idle", 1..=3);
        let read = world.group(1, "growing").read(|it| it.data.kept.len());
        assert_eq!(world.block_on(read), Ok(kept));
    }
}

#[test]
fn a_member_with_a_damaged_snapshot_gets_only_the_advice_for_a_host() {
    let damages: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes.fill(1),
        |bytes| bytes.truncate(bytes.len() / 2),
        |bytes| {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
        },
    ];
    for damage in damages {
        let mut world = World::new(3);
        world.create(&["a"], &Placement::on(&[1, 2, 3]));
        world.push(3, "a", 1..=3, 0);
        let snapshot = world.group(3, "a").snapshot();
        world.block_on(snapshot).unwrap();
        let prefix = format!("replica-{}.snapshot-", world.number(3, "a"));
        let shutdown = world.host(3).shutdown();
        world.block_on(shutdown).unwrap();
        for (name, mut bytes) in world.directory(3).files() {
            if name.starts_with(&prefix) {
                damage(&mut bytes);
                world.directory(3).put(&name, &bytes);
            }
        }
        world.try_restart(3).unwrap();

        let stopped = world.group(3, "a").stopped();
        let text = world.block_on(stopped).unwrap().to_string();
        assert_eq!(text.matches("move_member").count(), 1, "{text}");
        assert!(
            text.contains(&prefix) && !text.contains("directory"),
            "{text}"
        );
    }
}

#[test]
fn a_damaged_snapshot_stops_one_member_and_a_damaged_journal_the_host() {
    let mut world = World::new(3);
    world.create(&["damaged", "other"], &Placement::on(&[1, 2, 3]));
    world.push(3, "damaged", 1..=3, 0);
    let (snapshot, number) = (
        world.group(3, "damaged").snapshot(),
        world.number(3, "damaged"),
    );
    world.block_on(snapshot).unwrap();
    let damage = |world: &mut World, prefix: &str| {
        let shutdown = world.host(3).shutdown();
        world.block_on(shutdown).unwrap();
        for (name, bytes) in world.directory(3).files() {
            if name.starts_with(prefix) {
                world.directory(3).put(&name, &vec![1; bytes.len()]);
            }
        }
        world.try_restart(3)
    };
    damage(&mut world, &format!("replica-{number}.")).unwrap();
    let stopped = world.group(3, "damaged").stopped();
    assert_says(world.block_on(stopped).unwrap(), "move_member");
    world.push(3, "other", 1..=3, 0);
    let call = world.host(3).move_member("damaged", 3, 3);
    world.block_on(call).unwrap();
    world.assert_holds(3, "damaged", 1..=3);

    let error = damage(&mut world, "segment-").unwrap_err().to_string();
    assert_says(&error, "an empty directory");
}

#[test]
fn a_host_whose_disk_hangs_is_not_ready() {
    let mut world = World::new(1);
    world.create(&["written"], &Placement::any(1));
    let (host, job_delay_max) = (world.host(1), 100 * SECOND);
    world.set_chaos(Chaos {
        job_delay_max,
        ..Chaos::default()
    });
    let group = world.group(1, "written").with_timeout(500 * SECOND);
    let mut call = group.execute(&push(1, 0));
    while host.status().is_ready() {
        assert!(world.elapsed() < 300 * SECOND);
        world.run_for(SECOND / 10);
        if call.is_finished() {
            call = group.execute(&push(1, 0));
        }
    }
    world.set_chaos(Chaos::default());
    world.wait(|_| host.status().is_ready());
}

#[test]
fn the_long_log_of_a_stopped_member_causes_no_snapshots_in_other_groups() {
    let settings = SETTINGS.snapshot_log_bytes_min(1 << 20);
    let mut world = World::with_settings(1, settings);
    world.create(&["stopped", "other"], &Placement::any(1));
    let (stopped, number) = (world.group(1, "stopped"), world.number(1, "stopped"));
    world.damage(number);
    let _calls = [1, 2].map(|it| stopped.execute(&push(it, 200_000)));
    world.block_on(stopped.stopped()).unwrap();
    world.run_for(SECOND);
    assert!(world.host(1).status().log_bytes > LOG_BYTES_MAX);
    world.push(1, "other", 1..=10, 5000);
    world.run_for(2 * SECOND);
    assert_eq!(world.group(1, "other").status().counters.snapshots_saved, 0);
}

#[test]
fn a_snapshot_transfer_finishes_despite_the_limit_of_all_logs() {
    let mut world = World::new(2);
    world.create(&["moving"], &Placement::on(&[1]));
    let group = world.group(1, "moving");
    for _ in 0..6 {
        let call = group.execute(&Command::Keep(".".repeat(200_000)));
        world.block_on(call).unwrap();
    }
    world.run_for(2 * SECOND);
    // The transfer takes five seconds, in which the log grows to twice the limit.
    world.set_links((SECOND / 1000, SECOND / 1000), 0.0, Some(250_000));
    let call = (world.host(1).with_timeout(30 * SECOND)).move_member("moving", 1, 2);
    while !call.is_finished() {
        let _write = group.execute(&push(1, 10_000));
        world.run_for(SECOND / 10);
    }
    assert_eq!(world.block_on(call), Ok(()));
}

#[test]
fn a_batch_of_the_records_of_all_groups_is_bounded() {
    let (mut world, names) = (
        World::with(1, 0, |it| it.log_bytes_max(64 << 20)),
        names(42),
    );
    world.create(&names, &Placement::any(1));
    let call = |name: &String| world.group(1, name).execute(&push(1, 250_000));
    for call in names.iter().map(call).collect::<Vec<_>>() {
        world.block_on(call).unwrap();
    }
    // A segment is as long as its longest batch.
    let longest = world.directory(1).files().values().map(Vec::len).max();
    assert!(
        (8 << 20..9 << 20).contains(&longest.unwrap()),
        "{longest:?}"
    );
    world.restart(1);
    (names.iter()).for_each(|name| world.assert_holds(1, name, 1..=1));
}

#[test]
fn a_later_backup_under_the_same_path_does_not_count_as_restored() {
    let (mut world, directory) = (World::new(1), tempfile::tempdir().unwrap());
    world.create(&["a"], &Placement::any(1));
    let host = world.host(1);
    world.block_on(host.backup(&directory)).unwrap();
    world.block_on(host.destroy("a")).unwrap();
    let restore = || host.restore(&directory, &Placement::any(1));
    world.block_on(restore()).unwrap();
    world.push(1, "a", 1..=30, 0);
    world.block_on(host.backup(&directory)).unwrap();
    let refused = world.block_on(restore());
    assert_matches!(refused, Err(Error::Invalid(why)) if why.contains("destroy the group"));
}

#[test]
fn a_host_that_has_not_joined_makes_no_backup() {
    let (mut world, directory) = (World::new(1), tempfile::tempdir().unwrap());
    world.wipe(1);
    world.restart(1);
    let call = world.host(1).backup(&directory);
    assert_matches!(world.block_on(call), Err(Error::Unavailable(_)));
}

#[test]
fn sleeping_groups_are_verified() {
    let settings = SETTINGS.verify_interval(10 * SECOND);
    let mut world = World::with_settings(3, settings);
    world.create(&["idle"], &Placement::any(3));
    world.push(1, "idle", 1..=3, 0);
    let mut last = 0;
    for _ in 0..2 {
        world.fall_asleep();
        let agreed = |world: &World| {
            let verification = world.group(1, "idle").status().verification;
            verification
                .filter(|it| it.agreeing.len() == 3)
                .map_or(0, |it| it.index)
        };
        world.wait(|world| agreed(world) > last);
        last = agreed(&world);
    }
}
