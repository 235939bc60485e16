//! Restores that lack groups, and restores beside the hosts of an earlier one.

use std::path::Path;
use std::{fs, io};

use raft_driver::server::host::{Builder, Host, Placement};
use raft_driver::server::{Intent, RestoreOutcome, SmallGroups};
use tempfile::{TempDir, tempdir};

use super::threads::builder;
use super::world::{Ledger, World, push};
use crate::common::{addresses, assert_says, wait_for};
use crate::log::OwnLog;
use crate::stored::fixtures;

/// Two hosts, with the group "a" on the first, and "b" and "c" on the second.
fn spread() -> World {
    let mut world = World::new(2);
    world.create(&["a"], &Placement::on(&[1]));
    world.create(&["b", "c"], &Placement::on(&[2]));
    world.fall_asleep();
    world
}

/// One empty host that accepts a backup without some groups. It has another seed, and so another
/// cluster's id, than the world of a backup.
fn fresh() -> World {
    World::with(1, 7, Builder::allow_missing_groups)
}

fn back_up(world: &mut World, host: u64, directory: &TempDir) {
    let call = world.host(host).backup(directory);
    world.block_on(call).unwrap();
}

fn dry_run(backup: &TempDir, change: fn(Builder) -> Builder) -> io::Result<()> {
    let builder = change(builder(backup.path(), 1).intent(Intent::Copy));
    builder.check_restore(backup, &addresses(1)).map(drop)
}

fn copy_files(from: &Path, to: &TempDir) {
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.path().join(file.file_name())).unwrap();
    }
}

#[test]
fn a_backup_and_its_dry_run_name_the_groups_without_a_file() {
    const LACKS: &str = "lacks 2 of its cluster's groups: b, c;";
    let (mut world, log) = (spread(), OwnLog::default());
    let [first, second] = [(); 2].map(|()| tempdir().unwrap());
    log.within(|| back_up(&mut world, 1, &first));
    assert_says(log.text(), LACKS);
    assert_says(dry_run(&first, |it| it).unwrap_err(), LACKS);
    dry_run(&first, Builder::allow_missing_groups).unwrap();

    // The files of both hosts count together, and the later one knows that "c" is gone.
    let destroy = world.host(2).destroy("c");
    world.block_on(destroy).unwrap();
    world.fall_asleep();
    back_up(&mut world, 2, &second);
    copy_files(second.path(), &first);
    dry_run(&first, |it| it).unwrap();
}

#[test]
fn a_backup_that_lacks_groups_is_not_restored() {
    let (mut old, mut new) = (spread(), World::with(1, 7, |builder| builder));
    let backup = tempdir().unwrap();
    back_up(&mut old, 1, &backup);
    let call = new.host(1).restore(&backup, &Placement::any(1));
    assert_says(new.block_on(call).unwrap_err(), "lacks 2 of its cluster's");
    new.fall_asleep();
    assert!(new.host(1).groups().is_empty());

    back_up(&mut old, 2, &backup);
    let call = new.host(1).restore(&backup, &Placement::any(1));
    assert_eq!(new.block_on(call).unwrap(), ["a", "b", "c"]);
}

#[test]
fn an_allowed_restore_goes_on_without_some_groups_and_names_them_until_they_are_restored() {
    let (mut old, mut new, log) = (spread(), fresh(), OwnLog::default());
    let mut restore = |host| {
        let backup = tempdir().unwrap();
        back_up(&mut old, host, &backup);
        let call = log.within(|| new.host(1).restore(&backup, &Placement::any(1)));
        let restored = new.block_on(call).unwrap();
        (restored, new.host(1).status().missing_groups.unwrap())
    };

    let (restored, missing) = restore(1);
    assert!(restored == ["a"] && missing == ["b", "c"], "{missing:?}");
    assert_says(log.text(), "goes on, although the backup lacks 2");
    let (restored, missing) = restore(2);
    assert!(restored == ["b", "c"] && missing.is_empty(), "{missing:?}");
}

#[test]
fn the_stored_manifest_is_read_and_a_damaged_one_is_refused() {
    let backup = tempdir().unwrap();
    let restore = || {
        let mut world = fresh();
        let call = world.host(1).restore(&backup, &Placement::any(1));
        assert_eq!(world.block_on(call).unwrap(), ["a"]);
        world.host(1).status().missing_groups
    };
    copy_files(&fixtures().join("host/salvage"), &backup);
    assert_eq!(restore(), None);

    copy_files(&fixtures().join("host/manifest"), &backup);
    assert_eq!(restore().unwrap(), ["orders_7", "shard-1"]);

    let manifest = backup.path().join("host-2.groups");
    let text = fs::read_to_string(&manifest).unwrap();
    fs::write(&manifest, text.replace('\n', "\r\n")).unwrap();
    assert_eq!(restore().unwrap(), ["orders_7", "shard-1"]);

    let cut = text.split_once("orders_7").unwrap().0.to_owned();
    let garbled = ["", "../b", "b c", "b 1-2 3"].map(|line| text.replace("orders_7", line));
    for text in garbled.into_iter().chain([cut]) {
        fs::write(&manifest, text).unwrap();
        assert_says(dry_run(&backup, |it| it).unwrap_err(), "is damaged");
        let mut world = fresh();
        let call = world.host(1).restore(&backup, &Placement::any(1));
        assert_says(world.block_on(call).unwrap_err(), "is damaged");
    }
}

#[test]
fn a_backup_without_a_manifest_is_restored_only_if_gaps_are_allowed() {
    const NO_LIST: &str = "has no file host-ID.groups";
    let backup = tempdir().unwrap();
    back_up(&mut spread(), 1, &backup);
    fs::remove_file(backup.path().join("host-1.groups")).unwrap();

    assert_says(dry_run(&backup, |it| it).unwrap_err(), NO_LIST);
    let mut world = World::with(1, 7, |builder| builder);
    let call = world.host(1).restore(&backup, &Placement::any(1));
    assert_says(world.block_on(call).unwrap_err(), NO_LIST);
    assert_eq!(world.host(1).status().groups, 0);

    dry_run(&backup, Builder::allow_missing_groups).unwrap();
    assert_eq!(missing_after_restore(&backup), None);
}

#[test]
fn a_restore_names_a_damaged_header_and_not_the_manifest() {
    let backup = tempdir().unwrap();
    back_up(&mut spread(), 1, &backup);
    fs::write(backup.path().join("a.memory.backup"), [7; 100]).unwrap();
    let mut world = World::with(1, 7, |builder| builder);
    let call = world.host(1).restore(&backup, &Placement::any(1));
    assert_says(world.block_on(call).unwrap_err(), "a.memory.backup");
}

#[test]
fn the_stored_manifest_confirms_the_stored_file() {
    let backup = tempdir().unwrap();
    copy_files(&fixtures().join("host/salvage"), &backup);
    copy_files(&fixtures().join("host/manifest"), &backup);
    let refusal = dry_run(&backup, |it| it).unwrap_err().to_string();
    assert!(refusal.contains("lacks 2") && !refusal.contains("confirms"));
}

/// Restores a backup into a fresh host, and returns its missing groups.
fn missing_after_restore(backup: &TempDir) -> Option<Vec<String>> {
    let mut world = fresh();
    let call = world.host(1).restore(backup, &Placement::any(1));
    world.block_on(call).unwrap();
    world.host(1).status().missing_groups
}

#[test]
fn a_file_that_is_left_from_an_earlier_backup_does_not_make_a_backup_complete() {
    const STALE: &str = "confirms the files of 1 groups: b;";
    let [reused, other] = [(); 2].map(|()| tempdir().unwrap());
    let mut world = World::new(2);
    world.create(&["a", "b"], &Placement::on(&[1]));
    back_up(&mut world, 1, &reused);
    let moved = world.host(1).move_member("b", 1, 2);
    world.block_on(moved).unwrap();
    world.fall_asleep();
    world.push(2, "b", 1..=3, 0);
    back_up(&mut world, 1, &reused);
    assert_says(dry_run(&reused, |it| it).unwrap_err(), STALE);
    dry_run(&reused, Builder::allow_missing_groups).unwrap();
    assert_eq!(missing_after_restore(&reused), None);

    // When the files are collected, the old one overwrites the new one.
    back_up(&mut world, 2, &other);
    copy_files(reused.path(), &other);
    assert_says(dry_run(&other, |it| it).unwrap_err(), STALE);

    back_up(&mut world, 2, &reused);
    dry_run(&reused, |it| it).unwrap();
    assert_eq!(missing_after_restore(&reused), Some(Vec::new()));

    // A host of release 6 writes no manifest.
    fs::remove_file(reused.path().join("host-2.groups")).unwrap();
    let refusal = dry_run(&reused, |it| it).unwrap_err();
    assert_says(refusal, "its release writes none");
    assert_eq!(missing_after_restore(&reused), None);
}

#[test]
fn a_backup_confirms_no_file_until_it_has_ended() {
    let (mut world, backup) = (World::new(1), tempdir().unwrap());
    world.create(&["a", "b"], &Placement::any(1));
    back_up(&mut world, 1, &backup);
    let call = world.host(1).backup(&backup);
    assert_says(dry_run(&backup, |it| it).unwrap_err(), "2 groups: a, b;");
    world.block_on(call).unwrap();
    dry_run(&backup, |it| it).unwrap();
}

#[test]
fn the_manifest_of_another_cluster_is_ignored() {
    let [backup, other] = [(); 2].map(|()| tempdir().unwrap());
    back_up(&mut spread(), 1, &backup);
    let mut stranger = World::with(1, 9, |builder| builder);
    stranger.create(&["a"], &Placement::any(1));
    back_up(&mut stranger, 1, &other);
    fs::remove_file(other.path().join("a.memory.backup")).unwrap();
    copy_files(other.path(), &backup);

    let log = OwnLog::default();
    let allowed = log.within(|| dry_run(&backup, Builder::allow_missing_groups));
    allowed.unwrap();
    assert_says(log.text(), "is of another cluster than the files");
    assert_eq!(missing_after_restore(&backup), None);
}

#[test]
fn the_file_of_a_destroyed_group_is_restored_with_a_warning() {
    let (mut world, backup, log) = (World::new(1), tempdir().unwrap(), OwnLog::default());
    world.create(&["a", "b"], &Placement::any(1));
    back_up(&mut world, 1, &backup);
    let destroy = world.host(1).destroy("b");
    world.block_on(destroy).unwrap();
    world.fall_asleep();
    back_up(&mut world, 1, &backup);
    let missing = log.within(|| missing_after_restore(&backup));
    assert_eq!(missing, Some(Vec::new()));
    assert_says(log.text(), "creates all the same: b;");
}

#[test]
fn a_group_is_missing_until_some_host_has_restored_it_and_not_after_it_is_destroyed() {
    let (mut old, mut new) = (spread(), World::with(2, 7, Builder::allow_missing_groups));
    let [first, second] = [(); 2].map(|()| tempdir().unwrap());
    back_up(&mut old, 1, &first);
    back_up(&mut old, 2, &second);
    let missing = |world: &World| world.host(1).status().missing_groups.unwrap();

    let call = new.host(1).restore(&first, &Placement::any(1));
    assert_eq!(missing(&new), ["a", "b", "c"]);
    new.block_on(call).unwrap();
    assert_eq!(missing(&new), ["b", "c"]);

    let call = new.host(2).restore(&second, &Placement::any(1));
    new.block_on(call).unwrap();
    new.fall_asleep();
    let destroy = new.host(1).destroy("b");
    new.block_on(destroy).unwrap();
    let call = new.host(1).restore(&first, &Placement::any(1));
    new.block_on(call).unwrap();
    assert_eq!(missing(&new), [""; 0]);
}

#[test]
fn the_caller_of_a_backup_does_not_wait_for_the_manifest() {
    const FAILURE: &str = "the list of groups";
    let (root, log) = (tempdir().unwrap(), OwnLog::default());
    let host = builder(root.path(), 1).bootstrap(&addresses(1)).unwrap();
    wait_for(|| host.status().has_joined.then_some(()));

    // The thread that writes the manifest is held up when it logs its failure.
    let blocked = log.block_at(FAILURE);
    let call = log.within(|| host.backup(root.path().join("1")));
    assert!(!call.is_finished());
    drop(blocked);
    assert_says(call.wait().unwrap_err(), FAILURE);
}

#[slow]
#[test]
fn a_host_that_rejoins_a_cluster_that_was_never_restored_says_so() {
    let (root, backup, all) = (tempdir().unwrap(), tempdir().unwrap(), addresses(3));
    let mut old = spread();
    (1..=2).for_each(|host| back_up(&mut old, host, &backup));
    drop(old);
    let start = |id| builder(root.path(), id).bootstrap(&all).unwrap();
    let [first, _second, third] = [1, 2, 3].map(start);
    let create = first.create::<Ledger>("other", Placement::any(3));
    create.wait().unwrap();
    wait_for(|| first.ok_to_stop(3, SmallGroups::Protect).wait().ok());
    drop(third);

    let emptied = builder(&root.path().join("emptied"), 3).for_restore();
    let host = emptied.intent(Intent::Successor).bootstrap(&all).unwrap();
    host.restore(&backup, &Placement::any(3)).wait().unwrap();
    assert_eq!(host.status().restore, Some(RestoreOutcome::Rejoined));
}

#[slow]
#[test]
fn a_host_beside_an_earlier_restore_fails_the_dry_run_and_says_that_it_has_rejoined() {
    let (root, backup, all) = (tempdir().unwrap(), tempdir().unwrap(), addresses(3));
    let mut old = World::new(1);
    old.create(&["a"], &Placement::any(1));
    back_up(&mut old, 1, &backup);
    drop(old);

    let builder = |attempt: &str, id| {
        let builder = builder(&root.path().join(attempt), id);
        builder.intent(Intent::Copy).for_restore()
    };
    let outcome = |host: &Host| {
        host.restore(&backup, &Placement::any(3)).wait().unwrap();
        host.status().restore
    };
    let mut hosts = Vec::from([1, 2, 3].map(|id| builder("first", id).bootstrap(&all).unwrap()));
    for host in &hosts {
        assert_eq!(outcome(host), Some(RestoreOutcome::Restored));
        assert_eq!(host.status().missing_groups, Some(Vec::new()));
    }
    let group = hosts[0].group::<Ledger>("a").unwrap();
    group.execute(&push(1, 0)).wait().unwrap();
    drop(group);

    for id in [3, 1] {
        wait_for(|| hosts[0].ok_to_stop(id, SmallGroups::Protect).wait().ok());
        hosts.retain(|host| host.status().id != id);
        let refusal = builder("second", id).check_restore(&backup, &all);
        assert_says(refusal.unwrap_err(), "is still running");
        let host = builder("second", id).bootstrap(&all).unwrap();
        assert_eq!(outcome(&host), Some(RestoreOutcome::Rejoined));
        hosts.push(host);
    }

    // After a second start, the host cannot tell that it has replaced a directory.
    wait_for(|| hosts[0].ok_to_stop(2, SmallGroups::Protect).wait().ok());
    hosts.retain(|host| host.status().id != 2);
    let start = || builder("second", 2).bootstrap(&all).unwrap();
    let host = start();
    wait_for(|| host.status().has_joined.then_some(()));
    drop(host);
    assert_eq!(outcome(&start()), None);
}
