//! Backups that fail in part, and the salvage of a stopped host.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use raft_driver::server::host::{Builder, Host, Placement};

use super::world::{Ledger, SECOND, SETTINGS, World, push, with_kinds};
use crate::common::{addresses, assert_says};

fn builder(directory: &Path) -> Builder {
    let builder = Host::builder("test", 1, directory);
    with_kinds(
        builder.settings(SETTINGS.call_timeout(120 * SECOND)),
        &Arc::default(),
    )
}

#[test]
fn a_stopped_host_is_salvaged_and_only_an_empty_one_awaits_a_restore() {
    let root = tempfile::tempdir().unwrap();
    let own = root.path().join("host");
    assert_says(
        builder(&own).salvage(&root).unwrap_err(),
        "not the directory of a host",
    );
    assert!(!own.exists());

    let alone = addresses(1);
    let host = builder(&own).bootstrap(&alone).unwrap();
    host.create::<Ledger>("a", Placement::any(1))
        .wait()
        .unwrap();
    for number in 1..=3 {
        let group = host.group::<Ledger>("a").unwrap();
        group.execute(&push(number, 0)).wait().unwrap();
    }
    assert_says(builder(&own).salvage(&root).unwrap_err(), "in use");
    drop(host);

    let refused = builder(&own).for_restore().bootstrap(&alone);
    assert_says(refused.unwrap_err(), "has not begun with a backup");
    let groups = builder(&own).salvage(&root).unwrap();
    assert!(groups.iter().map(|group| &group.name).eq(["a"]));

    let mut world = World::new(1);
    let restore = world.host(1).restore(&root, &Placement::any(1));
    assert_eq!(world.block_on(restore).unwrap(), ["a"]);
    world.assert_holds(1, "a", 1..=3);
}

#[test]
fn one_group_that_fails_keeps_no_other_from_being_backed_up_or_restored() {
    let root = tempfile::tempdir().unwrap();
    let mut old = World::new(1);
    let mut new = World::with(1, 1, Builder::allow_missing_groups);
    let restore = |world: &mut World| {
        let call = world.host(1).restore(&root, &Placement::any(1));
        world.block_on(call).unwrap_err()
    };
    assert_says(restore(&mut new), "it has no file GROUP.KIND.backup");

    old.create(&["a", "b"], &Placement::any(1));
    old.push(1, "b", 1..=3, 0);
    let shutdown = old.group(1, "a").shutdown();
    old.block_on(shutdown).unwrap();
    let backup = old.host(1).backup(&root);
    assert_says(
        old.block_on(backup).unwrap_err(),
        "the group \"a\" has stopped",
    );

    let file = |name| root.path().join(name);
    fs::copy(file("b.memory.backup"), file("a.other.backup")).unwrap();
    assert_says(restore(&mut new), "\"a\" is of the kind \"other\"");
    assert_eq!(new.host(1).groups().len(), 1);
    new.assert_holds(1, "b", 1..=3);
}
