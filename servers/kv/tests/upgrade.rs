//! Groups in which some nodes run the previous release. They agree, in whatever order nodes are
//! replaced, and nothing enters the log that one of them cannot read.
//!
//! `cargo xtask upgrade` builds that release and runs the ignored tests.

mod full_stop;
mod greeter;
mod peers;
mod succession;
mod writer;

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use self::greeter::{Greeter, READS_ALL, READS_PREVIOUS};
use self::peers::{
    a_wiped_founder_is_stopped_by_released_members,
    an_older_copy_is_noticed_by_a_node_of_the_other_release,
};
use self::writer::Writer;
use crate::support::{
    Client, Node, PROGRAM, ask_leader, for_both, form_group, free_addresses, leader, set_at_leader,
    wait_for, wait_for_leader, wait_until,
};

for_both! {
    #[slow] a_member_that_reads_less_holds_back_new_entries_and_is_sent_none;
    sums_are_exact_while_a_member_is_away;
    long_strings_are_taken_while_a_member_is_away;
    #[ignore = "cargo xtask upgrade"] nodes_are_replaced_one_after_the_other_while_writes_go_on;
    #[ignore = "cargo xtask upgrade"] nothing_is_written_that_a_member_cannot_read;
    #[ignore = "cargo xtask upgrade"] a_member_that_went_back_too_late_is_sent_nothing_by_those_that_restart;
    #[ignore = "cargo xtask upgrade"] an_older_copy_is_noticed_by_a_node_of_the_other_release;
    #[ignore = "cargo xtask upgrade"] a_wiped_founder_is_stopped_by_released_members;
}

/// Where the earlier release is, and in which orders to replace nodes: digits, one word for each order.
const RELEASED: &str = "KV_RELEASED";
const ORDERS: &str = "UPGRADE_ORDERS";
/// The first two nodes are upgraded and go back, and then all three are upgraded.
const ORDER: &str = "231";

/// Which program a node runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    Released,
    Today,
}

impl Program {
    pub(crate) fn path(self) -> PathBuf {
        match self {
            Self::Released => std::env::var_os(RELEASED)
                .expect("xtask says where the earlier release is")
                .into(),
            Self::Today => PROGRAM.into(),
        }
    }

    /// Takes the place of what a node ran.
    pub(crate) fn replace(self, node: &mut Node) {
        node.end();
        node.program = self.path();
        node.start();
    }
}

fn a_member_that_reads_less_holds_back_new_entries_and_is_sent_none(protocol: &str) {
    let [mut node, member] = [1, 2].map(Node::temporary);
    node.found(protocol);
    node.start_and_lead();
    let greeter = Greeter::listen(&node, &member, 7, READS_PREVIOUS);
    let (peer, client) = (member.peer.to_string(), member.client.to_string());
    let added = node.call(&["RAFT.NODE", "ADD", "2", "7", &peer, &client]);
    assert_eq!(added, "+OK");
    let try_until = |expected: &str| {
        wait_until(expected, || {
            let answer = node.call(&["RAFT.TRIAL"]);
            let is_early = answer == "+OK" && expected != answer;
            assert!(!is_early, "{answer}, not {expected}");
            answer == expected
        });
    };
    try_until("-ERR node 2 is to be upgraded first");
    // It is still sent what it can read.
    greeter.wait_for_bytes(READS_PREVIOUS);
    assert_eq!(node.call(&["RAFT.UPGRADE"]), "+OK");

    greeter.say(READS_ALL);
    try_until("+OK");
    greeter.wait_for_bytes(READS_ALL);
    // The older program comes back: it would stop at the first entry that it does not know.
    assert_eq!(greeter.say_until_refused(READS_PREVIOUS), 0);
    assert!(
        node.log().contains("node 2 is sent nothing"),
        "{}",
        node.log()
    );
    assert_eq!(node.call(&["RAFT.TRIAL"]), "+OK", "the log has one");
}

/// Adds a member that never connects.
fn add_absent_member(node: &Node) {
    let [peer, client] = free_addresses().map(|address| address.to_string());
    let added = node.call(&["RAFT.NODE", "ADD", "2", "7", &peer, &client]);
    assert_eq!(added, "+OK");
}

fn sums_are_exact_while_a_member_is_away(protocol: &str) {
    const SUM: &str = "12345678901234567";
    for words in [
        &["INCRBYFLOAT", "n", SUM][..],
        &["HINCRBYFLOAT", "h", "n", SUM],
    ] {
        // Release 8 leaves the log at version 7, in which sums are rounded.
        let nodes = [Node::alone(protocol)];
        ask_leader(&nodes, &["GEOADD", "places", "0", "0", "origin"]);
        add_absent_member(&nodes[0]);
        assert_eq!(field(&nodes[0], "version").as_deref(), Some("7"));

        assert_eq!(ask_leader(&nodes, words), SUM);
        assert_eq!(field(&nodes[0], "version").as_deref(), Some("8"));
    }
}

fn long_strings_are_taken_while_a_member_is_away(protocol: &str) {
    let nodes = [Node::alone(protocol)];
    add_absent_member(&nodes[0]);
    assert_eq!(field(&nodes[0], "version").as_deref(), Some("1"));

    let bound = nodes[0].call(&["CONFIG", "GET", "proto-max-bulk-len"]);
    assert_eq!(bound, "proto-max-bulk-len\n16777216");
    let answer = ask_leader(&nodes, &["SETRANGE", "long", "2000000", "x"]);
    assert_eq!(answer, ":2000001");
}

/// Three voters that run the earlier release, made by it.
fn released_trio(protocol: &str) -> Vec<Node> {
    let mut nodes = [1, 2, 3].map(Node::temporary);
    for node in &mut nodes {
        node.program = Program::Released.path();
        node.window = Some("4");
    }
    form_group(protocol, &mut nodes);
    nodes.into()
}

/// The latest version of operations that a running node reads. The first release does not say.
fn version_read_by(node: &Node) -> u8 {
    node.connect();
    field(node, "reads").map_or(1, |version| version.parse().unwrap())
}

/// Upgrades a node, and meanwhile lets the others compact their logs beyond the end of its own.
fn upgrade_with_snapshot(nodes: &mut [Node], index: usize) {
    let count = |node: &Node| node.log().matches("receiving a snapshot").count();
    let before = count(&nodes[index]);
    nodes[index].end();
    // More than the window.
    let padding = "p".repeat(500_000);
    for _ in 0..10 {
        set_at_leader(nodes, "padding", &padding);
    }
    ask_leader(nodes, &["DEL", "padding"]);
    nodes[index].program = Program::Today.path();
    nodes[index].start();
    wait_until("a snapshot from the other release", || {
        count(&nodes[index]) > before
    });
}

/// Takes an upgraded node back: it is removed, and joins again with the earlier release.
fn roll_back(nodes: &mut [Node], index: usize) {
    nodes[index].end();
    let id = nodes[index].id.to_string();
    let status = |nodes: &[Node]| Some(nodes[leader(nodes)?].call(&["RAFT.STATUS"]));
    wait_for("its removal", || {
        let mut leading = nodes[leader(nodes)?].connect();
        let answer = leading.call(&["RAFT.NODE", "REMOVE", &id]);
        (answer == "+OK" || answer.ends_with("is no member")).then_some(())
    });
    fs::remove_dir_all(&nodes[index].directory).unwrap();
    nodes[index].program = Program::Released.path();
    nodes[index].join(&nodes[wait_for_leader(nodes)]);
    nodes[index].start();
    wait_for("its vote", || {
        (status(nodes)?.matches(" Voter ").count() == nodes.len()).then_some(())
    });
}

/// Waits until a node has what was written before.
fn wait_until_level(nodes: &[Node], index: usize) {
    wait_for("a node to catch up", || {
        let commit: u64 = field(&nodes[leader(nodes)?], "commit")?.parse().ok()?;
        let applied = || field(&nodes[index], "applied")?.parse::<u64>().ok();
        wait_for("that entry", || (applied()? >= commit).then_some(()));
        Some(())
    });
}

/// A field of `RAFT.STATUS`.
fn field(node: &Node, name: &str) -> Option<String> {
    let text = Client::connect(node.client)?.call(&["RAFT.STATUS"]);
    let mut lines = text.lines().skip_while(|line| *line != name);
    lines.nth(1).map(str::to_owned)
}

/// Makes a node the leader, and has it add a member and remove it again.
fn change_members(nodes: &[Node], index: usize) {
    let [peer, client] = free_addresses().map(|address| address.to_string());
    let add = ["RAFT.NODE", "ADD", "9", "7", &peer, &client];
    for words in [&add[..], &["RAFT.NODE", "REMOVE", "9"]] {
        wait_for("a change of the members", || {
            let id = nodes[index].id.to_string();
            let mut leading = nodes[leader(nodes)?].connect();
            leading.call(&["RAFT.TRANSFER_LEADER", &id]);
            let answer = nodes[index].call(words);
            assert!(!answer.contains("has not answered yet"), "{answer}");
            (answer == "+OK" || answer.ends_with("is no member")).then_some(())
        });
    }
}

fn nodes_are_replaced_one_after_the_other_while_writes_go_on(protocol: &str) {
    let orders = std::env::var(ORDERS).unwrap_or_else(|_| ORDER.into());
    for order in orders.split_whitespace() {
        let order: Vec<usize> = order.bytes().map(|it| usize::from(it - b'1')).collect();
        replace_in_order(protocol, &order);
    }
}

fn replace_in_order(protocol: &str, order: &[usize]) {
    let mut nodes = released_trio(protocol);
    // A new group raises its version by itself.
    let version = version_read_by(&nodes[0]).to_string();
    wait_until("the version of a new group", || {
        field(&nodes[0], "version").as_ref() == Some(&version)
    });
    let writer = Writer::start(&nodes);
    writer.go_on();
    // The way back is open until the last node has run this release.
    let early = &order[..order.len() - 1];
    for (program, order) in [
        (Program::Today, early),
        (Program::Released, early),
        (Program::Today, order),
    ] {
        for (step, index) in order.iter().copied().enumerate() {
            let node = &nodes[index];
            wait_until("leave to stop", || {
                crate::metrics::is_ok_to_stop(node, node.id)
            });
            match (program, step) {
                // Only at the first step is the leader sure to run the other release.
                (Program::Today, 0) => upgrade_with_snapshot(&mut nodes, index),
                (Program::Today, _) => program.replace(&mut nodes[index]),
                (Program::Released, _) => roll_back(&mut nodes, index),
            }
            writer.go_on();
            wait_until_level(&nodes, index);
            change_members(&nodes, index);
        }
    }
    let count = writer.end(&nodes);
    for node in &nodes {
        assert_eq!(field(node, "version").as_ref(), Some(&version));
    }
    for log in nodes.iter().map(Node::log) {
        assert!(!log.contains("damaged"), "{log}");
    }
    println!("kv with {protocol}: {count} writes, operations up to version {version}");
}

fn nothing_is_written_that_a_member_cannot_read(protocol: &str) {
    let mut nodes = released_trio(protocol);
    // Node 3 stays as it is for a while.
    for index in 0..2 {
        Program::Today.replace(&mut nodes[index]);
        wait_until_level(&nodes, index);
    }
    let try_it = |nodes: &[Node]| Some(nodes[leader(nodes)?].call(&["RAFT.TRIAL"]));
    wait_for("a refusal", || {
        if leader(&nodes) == Some(2) {
            nodes[2].call(&["RAFT.TRANSFER_LEADER"]);
        }
        let answer = try_it(&nodes)?;
        assert_ne!(answer, "+OK");
        (answer == "-ERR node 3 is to be upgraded first").then_some(())
    });
    // Nobody knows as what it comes back.
    nodes[2].end();
    wait_for("another refusal", || {
        let answer = try_it(&nodes)?;
        assert_ne!(answer, "+OK");
        answer
            .starts_with("-TRYAGAIN node 3 is not connected")
            .then_some(())
    });
    nodes[2].program = Program::Today.path();
    nodes[2].start();
    wait_for("the new entry", || (try_it(&nodes)? == "+OK").then_some(()));
    (0..3).for_each(|index| wait_until_level(&nodes, index));

    // A new node that cannot read it is added but sent nothing, so that it does not stop.
    let mut newcomer = Node::temporary(4);
    newcomer.program = Program::Released.path();
    newcomer.join(&nodes[wait_for_leader(&nodes)]);
    newcomer.start();
    wait_until("the reason", || {
        let logs = nodes.iter().map(Node::log);
        logs.into_iter()
            .any(|log| log.contains("node 4 is sent nothing"))
    });
    assert_eq!(newcomer.call(&["PING"]), "+PONG");
    assert_eq!(field(&newcomer, "applied").as_deref(), Some("0"));
    Program::Today.replace(&mut newcomer);
    wait_for("the newcomer's vote", || {
        let status = nodes[leader(&nodes)?].call(&["RAFT.STATUS"]);
        (status.matches(" Voter ").count() == 4).then_some(())
    });

    // All of that is still known after a restart of everybody.
    nodes.push(newcomer);
    nodes.iter_mut().for_each(Node::end);
    nodes.iter_mut().for_each(Node::start);
    wait_until("the version of the log", || {
        let is_known = |node: &Node| field(node, "version").as_deref() == Some("200");
        nodes.iter().all(is_known)
    });
}

fn a_member_that_went_back_too_late_is_sent_nothing_by_those_that_restart(protocol: &str) {
    let mut nodes = released_trio(protocol);
    for index in 0..2 {
        Program::Today.replace(&mut nodes[index]);
        wait_until_level(&nodes, index);
    }
    // Node 3 must not get the new entry, so a stand-in says that it reads everything.
    let status = nodes[2].call(&["RAFT.STATUS"]);
    let (_, rest) = status.split_once("3 Voter incarnation ").unwrap();
    let incarnation = u64::from_str_radix(rest.split(' ').next().unwrap(), 16).unwrap();
    nodes[2].end();
    let greeter = Greeter::listen(&nodes[0], &nodes[2], incarnation, READS_ALL);
    wait_for("the new entry", || {
        let answer = nodes[leader(&nodes[..2])?].call(&["RAFT.TRIAL"]);
        (answer == "+OK").then_some(())
    });
    nodes.iter_mut().for_each(Node::kill);
    drop(greeter);

    // Of the other two one is there, which has the entry in its log and does not know that it is decided.
    nodes[2].start();
    let version = version_read_by(&nodes[2]);
    let reason = format!("node 3 is sent nothing: it reads operations up to version {version}");
    // It is the first that may take over.
    sleep(Duration::from_secs(1));
    nodes[0].start();
    wait_until("the reason", || {
        nodes[2].process.check().unwrap();
        nodes[0].log().contains(&reason)
    });
    nodes[1].start();
    wait_for_leader(&nodes[..2]);
    wait_until_level(&nodes, 0);
    assert_eq!(nodes[2].call(&["PING"]), "+PONG");
    Program::Today.replace(&mut nodes[2]);
    wait_until_level(&nodes, 2);
}
