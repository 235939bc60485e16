//! The calls for a running node.

use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use raft_driver::NodeId;
use raft_driver::server::{Handle, Inbox, Stop, Transport};
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::support::*;

/// Creates a cluster of three nodes, which `start` starts, and makes each call.
fn operate(start: &dyn Fn(u64, &Path, &str) -> Handle<Counter>) {
    let root = tempdir().unwrap();
    let [one, two, three] = &["1", "2", "3"].map(|name| root.path().join(name));
    let addresses = [address(), address(), address()];
    let first = start(1, one, &addresses[0]);
    let _second = start(2, two, &addresses[1]);
    let third = start(3, three, &addresses[2]);

    fails(one, "ready", 1, "waits until it is added");
    assert!(succeeds(one, "status").starts_with("node 1: not ready: it is not on"));
    assert_eq!(succeeds(one, "create"), "node 1 has created a cluster\n");
    fails(one, "create", 1, "already");
    fails(one, "ok-to-stop", 1, "leave it running");
    eventually(one, "ok-to-stop --allow-outage", "");

    eventually(
        one,
        &format!("add 2 {}", addresses[1]),
        "node 2 is a voter at",
    );
    eventually(two, &format!("add 3 {} --learner", addresses[2]), "");
    let row = |id: usize, role: &str| format!("{id}   {}  {role}", addresses[id - 1]);
    eventually(one, "status", &row(3, "learner"));
    fails(one, "transfer 3", 1, "promote it first");
    eventually(one, "promote 3", "node 3 is a voter\n");
    succeeds(three, "ready --wait 2m");
    eventually(three, "ok-to-stop", "");
    assert_eq!(succeeds(one, "transfer 2"), "node 2 leads\n");
    eventually(two, "events", "node 2 leads");
    eventually(one, "status", "  leader  ");

    first.execute_once("key", &5).wait().unwrap();
    eventually(one, "verify", "the members [1, 2, 3] agree");
    eventually(one, "status", ": nodes 1,2,3 agree\n");
    assert_eq!(succeeds(one, "snapshot"), "node 1 has saved a snapshot\n");
    eventually(one, "status", " B\nthe last comparison was at index ");
    eventually(one, "events", "saved a snapshot");
    eventually(one, "metrics", "\nraft_voters 3\n");
    let status = json(one, "status --json");
    assert_eq!(
        status["cluster"],
        first.status().cluster.unwrap().to_string()
    );
    assert_eq!(status["members"][2]["address"], addresses[2]);

    eventually(one, "demote 3", "node 3 is a learner\n");
    eventually(one, "status", &row(3, "learner"));
    eventually(one, "remove 3", "node 3 is removed\n");
    assert_eq!(third.stopped().wait(), Ok(Stop::Removed));
    fails(three, "status", 3, "no node runs there");
}

#[test]
fn a_cluster_on_raft_is_created_changed_and_checked() {
    operate(&|id, directory, address| {
        let builder = builder(id, directory).listen(address);
        builder.start(Counter::default()).unwrap()
    });
}

#[test]
fn a_cluster_on_paxos_is_created_changed_and_checked() {
    operate(&|id, directory, address| {
        let builder = paxos_driver::server::Builder::new("counter", id, directory);
        let builder = builder.settings(settings()).listen(address);
        builder.start(Counter::default()).unwrap()
    });
}

#[test]
fn a_change_that_has_not_finished_has_an_exit_code_of_its_own() {
    let root = tempdir().unwrap();
    let node = waiting_node(root.path());
    node.create_cluster().wait().unwrap();
    let add = format!("add 2 {} --timeout 300ms", address());
    wait_until(|| command(root.path(), &add).output().unwrap().status.code() == Some(4));
    eventually(root.path(), "status", "joining");
}

#[test]
fn the_status_names_the_member_for_which_a_version_waits() {
    let root = tempdir().unwrap();
    let members = [(1, address()), (2, address())];
    let [one, two] = &["1", "2"].map(|name| root.path().join(name));
    let _first = builder(1, one)
        .bootstrap(&members, Counter::default())
        .unwrap();
    let held = builder(2, two).settings(settings().hold_version(0));
    let held = held.bootstrap(&members, Counter::default()).unwrap();
    for directory in [one, two] {
        eventually(directory, "status", "a higher version waits for nodes 2\n");
    }

    drop(held);
    let _second = builder(2, two)
        .bootstrap(&members, Counter::default())
        .unwrap();
    eventually(one, "status", "; version 1\n");
    assert_eq!(json(one, "status --json")["version_waits_for"], json!([]));
}

#[test]
fn following_the_events_ends_with_the_node_and_does_not_keep_it_running() {
    let root = tempdir().unwrap();
    let node = single_node(root.path(), 1);
    let mut follow = command(root.path(), "events --follow");
    let mut follower = follow.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();

    // The time is printed in whole milliseconds.
    let before = SystemTime::now() - Duration::from_millis(1);
    drop(node);
    let last = lines.last().unwrap().unwrap();
    let (time, text) = last.split_once(' ').unwrap();
    assert_eq!(text, "the node has stopped: it was shut down");
    assert!((before..=SystemTime::now()).contains(&humantime::parse_rfc3339(time).unwrap()));
    assert!(follower.wait().unwrap().success());
}

#[test]
fn a_node_refuses_the_calls_of_a_host() {
    let root = tempdir().unwrap();
    let node = waiting_node(root.path());
    for arguments in [
        "groups",
        "rebalance",
        "create --group a",
        "create --members 3",
    ] {
        fails(root.path(), arguments, 1, "host of many groups");
    }
    fails(root.path(), "add 2", 2, "<ADDRESS>");
    assert_eq!(node.status().cluster, None);
}

#[test]
fn each_call_that_reports_something_can_print_json() {
    let root = tempdir().unwrap();
    let data = &root.path().join("data");
    let _node = single_node(data, 1);
    succeeds(data, "ready --wait 2m");
    assert_eq!(
        json(data, "ready --json"),
        json!({"is_ready": true, "reason": null})
    );
    assert_eq!(json(data, "verify --json")["agreeing"], json!([1]));
    assert_eq!(json(data, "metrics --json")["raft_voters"], 1);
    let lines = json!({"lines": ["node 1 has saved a snapshot"]});
    assert_eq!(json(data, "snapshot --json"), lines);
    let saved = root.path().join("saved");
    let written = json(data, &format!("backup {} --json", saved.display()));
    assert_eq!(written["files"], json!([saved]));
    fails(data, "backup - --json", 2, "need a path");

    let refused = command(data, "ok-to-stop --json").output().unwrap();
    assert_failure(&refused, 1, "leave it running");
    let answer: Value = serde_json::from_slice(&refused.stdout).unwrap();
    assert!(answer["is_ok_to_stop"] == false && answer["reason"].is_string());
    for line in eventually(data, "events --json", "saved a snapshot").lines() {
        let event: Value = serde_json::from_str(line).unwrap();
        assert!(event["time"].is_string() && event["text"].is_string());
    }
}

#[test]
fn a_mark_for_maintenance_is_shown_and_changes_no_answer() {
    let root = tempdir().unwrap();
    let data = root.path();
    let _node = single_node(data, 1);
    eventually(data, "ok-to-stop --allow-outage", "");
    assert!(!succeeds(data, "status").contains("maintenance"));
    succeeds(data, "maintenance");

    for (call, code) in [
        ("status", 0),
        ("ok-to-stop --allow-outage", 0),
        ("ok-to-stop", 1),
    ] {
        let output = command(data, call).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{said}");
        assert!(said.contains("is marked for maintenance"), "{said}");
        // Scripts take these words as leave to stop the node.
        assert!(!said.contains("is in maintenance"), "{said}");
    }
    assert_eq!(
        json(data, "status --json")["is_marked_for_maintenance"],
        true
    );
    assert!(succeeds(data, "maintenance --end").contains("no longer marked"));
    assert!(!succeeds(data, "status").contains("maintenance"));
}

#[test]
fn a_url_is_no_address_for_tcp_and_a_member_that_is_stored_with_one_can_be_removed() {
    /// It takes any address, and so stands for a release that took a URL.
    struct Silent;
    impl Transport for Silent {
        fn start(&mut self, _: Inbox) -> io::Result<()> {
            Ok(())
        }
        fn send(&mut self, _: NodeId, _: Option<&str>, _: &[u8]) {}
    }

    let root = tempdir().unwrap();
    let (data, own, url) = (root.path(), address(), format!("http://{}", address()));
    let refused = builder(1, data).listen(&own).announce(&url);
    assert!(refused.start(Counter::default()).is_err());

    let earlier = builder(1, data).transport(Silent).announce(&own);
    let earlier = earlier.start(Counter::default()).unwrap();
    succeeds(data, "create");
    let _pending = earlier.add_learner(2, &url);
    eventually(data, "status", &url);
    earlier.shutdown().wait().unwrap();

    let _node = builder(1, data)
        .listen(&own)
        .start(Counter::default())
        .unwrap();
    eventually(data, "status", &url);
    fails(data, &format!("add 3 {url}"), 1, "is not host:port");
    eventually(data, "remove 2", "node 2 is removed");
    wait_until(|| !succeeds(data, "status").contains(&url));
}

#[test]
fn the_help_sets_the_commands_of_a_host_apart() {
    let help = succeeds(Path::new("."), "--help");
    let section = help
        .split("\n\n")
        .find(|it| it.contains("host of many groups:"));
    let commands = section.unwrap().lines().skip(1);
    let commands = Vec::from_iter(commands.filter_map(|line| line.split_whitespace().next()));
    assert_eq!(
        commands,
        ["groups", "destroy", "move", "drain", "rebalance"]
    );
}
