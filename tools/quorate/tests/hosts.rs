//! The calls for a running host.

use std::fs;
use std::thread;
use std::time::Duration;

use raft_driver::server::host::Placement;
use raft_driver::server::{Call, Context, InMemory, Intent};
use serde_json::json;
use tempfile::tempdir;

use crate::support::*;

#[test]
fn hosts_and_groups_are_added_moved_and_removed() {
    let root = tempdir().unwrap();
    let [one, two, three] = &["1", "2", "3"].map(|name| root.path().join(name));
    let hosts = [(1, address()), (2, address())];
    let _first = host(1, one).bootstrap(&hosts).unwrap();
    fails(one, "ready", 1, "start all initial hosts");
    assert!(succeeds(one, "status").starts_with("host 1: not ready: it has not joined"));
    let _second = host(2, two).bootstrap(&hosts).unwrap();
    succeeds(one, "ready --wait 2m");

    fails(one, "create", 1, "--group");
    fails(one, "create --group a --kind other", 1, r#"["counter"]"#);
    eventually(one, "create --group a", "the group a is created\n");
    eventually(one, "create --group b --on 2", "");
    eventually(one, "groups", "b      counter  2      yes      -       -");
    assert_eq!(
        json(one, "groups --json")[0]["hosts"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    eventually(one, "verify --group a", "agree");
    eventually(one, "status --group a", "leader");
    fails(one, "status --group b", 1, "on the hosts [2]");
    fails(one, "remove 2 --group a", 1, "the hosts choose");
    eventually(one, "metrics", "\nraft_host_groups 2\n");

    let third_address = address();
    let _third = host(3, three).listen(&third_address).start().unwrap();
    eventually(one, &format!("add 3 {third_address}"), "host 3 has joined");
    eventually(one, "status", &format!("3   {third_address}  yes"));
    eventually(one, "move --group b 2 3", "moved from host 2 to host 3\n");
    eventually(three, "ready --group b", "");
    eventually(one, "rebalance", "the hosts are rebalanced\n");
    eventually(one, "drain 3", "host 3 is drained\n");
    eventually(one, "ok-to-stop 3 --allow-outage", "");
    eventually(one, "remove 3", "host 3 is removed\n");
    eventually(one, "destroy --group b", "the group b is destroyed\n");
    wait_until(|| {
        let status = json(one, "status --json");
        status["groups"] == 1 && status["hosts"].as_array().unwrap().len() == 2
    });
}

#[test]
fn a_host_is_backed_up_to_a_new_directory_or_as_an_archive() {
    let root = tempdir().unwrap();
    let data = &root.path().join("data");
    let running = single_host(data, &["a", &"g".repeat(64)]);

    let mut to_directory = command(data, "backup written");
    let printed = success(to_directory.current_dir(&root).output().unwrap());
    assert_eq!(printed, b"wrote 2 of the cluster's 2 groups\n");
    // A later backup removes what a killed one has left, once no other machine can be writing it.
    let written = root.path().join("written");
    let partial = written.join("a.counter.backup.1.quorate-partial");
    fs::write(&partial, "half").unwrap();
    success(to_directory.output().unwrap());
    age(&partial);
    success(to_directory.output().unwrap());
    assert!(!partial.exists());

    let archive = success(command(data, "backup -").output().unwrap());
    let streamed = root.path().join("streamed");
    fs::create_dir(&streamed).unwrap();
    tar::Archive::new(&archive[..]).unpack(&streamed).unwrap();

    assert_eq!(names(&streamed), names(&written));
    let copy = host(1, &root.path().join("copy")).intent(Intent::Copy);
    copy.check_restore(&streamed, &[(1, address())]).unwrap();
    drop(running);
    fails(data, "status", 3, "no node runs there");
}

#[test]
fn the_other_files_arrive_if_the_backup_of_a_group_fails() {
    let root = tempdir().unwrap();
    let (data, saved) = (&root.path().join("data"), &root.path().join("saved"));
    let running = host(1, data).kind("fragile", |_| Ok(Fragile(false)));
    let running = running.bootstrap(&[(1, address())]).unwrap();
    for (group, kind) in [("a", "counter"), ("m", "fragile"), ("z", "counter")] {
        eventually(data, &format!("create --group {group} --kind {kind}"), "");
    }
    let fragile = running.group::<Fragile>("m").unwrap();
    fragile.execute(&()).wait().unwrap();

    for call in ["backup", "salvage"] {
        fails(
            data,
            &format!("{call} {}", saved.display()),
            1,
            "it is broken",
        );
        let expected = ["a.counter.backup", "host-1.groups", "z.counter.backup"];
        assert_eq!(names(saved), expected);
        assert!(succeeds(saved, "check").contains("missing groups: m\n"));
        fs::remove_dir_all(saved).unwrap();
    }

    let streamed = command(data, "backup -").output().unwrap();
    assert_failure(&streamed, 1, "it is broken");
    let mut archive = tar::Archive::new(&streamed.stdout[..]);
    let entries = archive.entries().unwrap().map(Result::unwrap);
    let order = Vec::from_iter(entries.map(|entry| entry.path_bytes().into_owned()));
    assert_eq!((order.len(), &*order[2]), (3, &b"host-1.groups"[..]));
}

#[test]
fn a_backup_that_fails_for_all_groups_leaves_the_earlier_one_whole() {
    let root = tempdir().unwrap();
    let (data, saved) = (&root.path().join("data"), &root.path().join("saved"));
    let running = host(1, data).kind("fragile", |_| Ok(Fragile(false)));
    let running = running.bootstrap(&[(1, address())]).unwrap();
    eventually(data, "create --group m --kind fragile", "");
    let back_up = format!("backup {}", saved.display());
    succeeds(data, &back_up);

    let fragile = running.group::<Fragile>("m").unwrap();
    fragile.execute(&()).wait().unwrap();
    fails(data, &back_up, 1, "it is broken");
    succeeds(saved, "check");
}

/// A state that cannot be written after its first command.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Fragile(#[serde(serialize_with = "unless_broken")] bool);

fn unless_broken<S: serde::Serializer>(is_broken: &bool, to: S) -> Result<S::Ok, S::Error> {
    if *is_broken {
        return Err(serde::ser::Error::custom("it is broken"));
    }
    to.serialize_bool(false)
}

impl InMemory for Fragile {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {
        self.0 = true;
    }
}

#[test]
fn the_status_of_a_host_has_the_backlog_of_its_groups() {
    let root = tempdir().unwrap();
    let running = host(1, root.path()).kind("slow", |_| Ok(Slow));
    let running = running.bootstrap(&[(1, address())]).unwrap();
    running
        .create::<Slow>("a", Placement::any(1))
        .wait()
        .unwrap();
    let group = running.group::<Slow>("a").unwrap();
    let backlog = || json(root.path(), "status --json")["backlog_seconds"].clone();

    let mut calls = Vec::new();
    wait_until(|| {
        calls.retain(|call: &Call<()>| !call.is_finished());
        calls.resize_with(100, || group.execute(&()));
        backlog() != json!(0.0)
    });
    wait_until(|| backlog() == json!(0.0));
}

/// A state that takes long for each command.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Slow;

impl InMemory for Slow {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {
        thread::sleep(Duration::from_millis(5));
    }
}
