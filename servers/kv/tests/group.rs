//! Groups of real processes, through the command line and the ports that people use.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use crate::support::{
    Client, Node, PROGRAM, Signal, accepted, ask_leader, assert_says, expect, for_both, in_shell,
    leader, remove, run, set_at_leader, signal, trio, wait_for, wait_for_leader, wait_until,
    with_one_leader,
};

for_both! {
    #[slow] three_processes_agree_and_survive_their_leader_and_a_restart;
    #[slow] values_that_are_large_for_the_window_go_on;
    #[slow] a_full_window_is_compacted_and_a_newcomer_is_sent_the_snapshot;
    #[slow] a_leader_that_was_asleep_does_not_answer_with_old_values;
    #[slow] a_removed_node_is_forgotten_and_may_come_back_as_a_new_one;
    #[slow] a_full_disk_stops_acknowledgements_until_there_is_room;
    #[slow] a_leader_whose_disk_is_full_hands_over;
}

/// Polls the current leader until it gives the expected reply.
#[track_caller]
fn wait_for_answer<'a>(
    nodes: impl IntoIterator<Item = &'a Node> + Clone,
    words: &[&str],
    answer: &str,
) {
    wait_for(&format!("{answer} to {words:?}"), || {
        let mut nodes = nodes.clone().into_iter();
        let leader = nodes.find(|node| node.leads())?;
        let mut client = Client::connect(leader.client)?;
        expect(&client.call(words), answer)
    });
}

fn three_processes_agree_and_survive_their_leader_and_a_restart(protocol: &str) {
    let mut nodes = trio(protocol);
    let (first, redirected) = with_one_leader(&nodes, |first| {
        let mut client = nodes[first].connect();
        accepted(client.call(&["DEL", "b"]))?;
        expect(&client.call(&["SET", "a", "1"]), "+OK")?;
        expect(&client.call(&["GET", "a"]), "1")?;
        expect(&client.call(&["INCRBY", "a", "41"]), ":42")?;

        // Requests of one connection take effect in their order, reads among them.
        client.send(b"GET b\r\nSET b 1\r\nGET b\r\nPING\r\nSET b 2\r\nMGET a b\r\n");
        client.send(b"NONSENSE\r\nDEL b\r\nGET b\r\n");
        for expected in ["null", "+OK", "1", "+PONG", "+OK", "42\n2"] {
            expect(&client.answer(), expected)?;
        }
        let unknown = accepted(client.answer())?;
        assert!(unknown.starts_with("-ERR unknown command"), "{unknown}");
        expect(&client.answer(), ":1")?;
        expect(&client.answer(), "null")?;

        let mut client = nodes[(first + 1) % 3].connect();
        Some([client.call(&["SET", "a", "x"]), client.call(&["GET", "a"])])
    });

    // The others send clients to the leader, and read by themselves if asked to.
    let follower = (first + 1) % 3;
    let moved = format!("-MOVED 15495 {}", nodes[first].client);
    assert_eq!(redirected, [moved.as_str(); 2]);
    nodes[follower].wait_for_read(&["GET", "a"], "42");

    nodes[first].kill();
    wait_for_answer(&nodes, &["GET", "a"], "42");
    wait_for_answer(&nodes, &["SET", "after", "kill"], "+OK");
    nodes[first].start();
    nodes[first].wait_for_read(&["GET", "after"], "kill");

    nodes.iter_mut().for_each(Node::end);
    nodes.iter_mut().for_each(Node::start);
    wait_for_answer(&nodes, &["MGET", "a", "after"], "42\nkill");
    for node in &nodes {
        node.wait_for_read(&["GET", "after"], "kill");
    }
}

/// Writes `count` values of 1,000 bytes.
fn fill(client: &mut Client, count: usize) {
    let value = "v".repeat(1000);
    let mut number = 0;
    while number < count {
        let batch = number..count.min(number + 500);
        for number in batch.clone() {
            client.push(&["SET", &format!("key{}", number % 700), &value]);
        }
        batch
            .clone()
            .for_each(|_| assert_eq!(client.answer(), "+OK"));
        number = batch.end;
    }
}

fn values_that_are_large_for_the_window_go_on(protocol: &str) {
    // The id of a node that saves late.
    let mut node = Node::temporary(3);
    node.window = Some("4");
    node.found(protocol);
    node.start_and_lead();
    let mut client = node.connect();
    let value = "v".repeat(1_000_000);
    for number in 0..12 {
        let key = format!("key{number}");
        assert_eq!(client.call(&["SET", &key, &value]), "+OK");
    }
    wait_until("a snapshot", || node.has_snapshot());
}

fn a_full_window_is_compacted_and_a_newcomer_is_sent_the_snapshot(protocol: &str) {
    let mut founder = Node::temporary(1);
    founder.window = Some("4");
    founder.found(protocol);
    founder.start();
    let mut client = founder.connect();
    founder.wait_to_lead();
    // Three times the window.
    fill(&mut client, 12_000);
    wait_until("a snapshot", || founder.has_snapshot());

    let mut newcomer = Node::temporary(2);
    newcomer.window = Some("4");
    newcomer.join(&founder);
    newcomer.start();
    newcomer.wait_for_read(&["GET", "key699"], &"v".repeat(1000));
    wait_until("the newcomer's vote", || {
        let status = client.call(&["RAFT.STATUS"]);
        status.matches(" Voter ").count() == 2
    });
    assert!(
        newcomer.log().contains("receiving a snapshot"),
        "{}",
        newcomer.log()
    );
    let mut nodes = [founder, newcomer];
    set_at_leader(&nodes, "last", "word");

    // Both come back from a snapshot and the entries after it.
    nodes[0].kill();
    nodes[1].end();
    nodes.iter_mut().for_each(Node::start);
    let leading = wait_for_leader(&nodes);
    assert_eq!(ask_leader(&nodes, &["GET", "last"]), "word");
    assert_eq!(ask_leader(&nodes, &["DBSIZE"]), ":701");
    nodes[1 - leading].wait_for_read(&["GET", "last"], "word");
}

fn a_leader_that_was_asleep_does_not_answer_with_old_values(protocol: &str) {
    let nodes = trio(protocol);
    let (first, mut asleep) = set_at_leader(&nodes, "a", "old");
    signal(&nodes[first], Signal::STOP);
    let others = nodes.iter().filter(|node| node.id != nodes[first].id);
    wait_for_answer(others, &["SET", "a", "new"], "+OK");

    // When it wakes up, these are there before it can hear of its successor.
    asleep.push(&["GET", "a"]);
    asleep.push(&["SET", "a", "older"]);
    signal(&nodes[first], Signal::CONT);
    let answers = [asleep.answer(), asleep.answer()];
    let is_safe = |answer: &String| answer.starts_with('-');
    assert!(answers.iter().all(is_safe), "{answers:?}");
    wait_for_answer(&nodes, &["GET", "a"], "new");
}

fn a_removed_node_is_forgotten_and_may_come_back_as_a_new_one(protocol: &str) {
    let mut nodes = trio(protocol);
    let leading = wait_for_leader(&nodes);
    let gone = (leading + 1) % 3;
    let id = nodes[gone].id.to_string();
    nodes[gone].kill();

    // Without its directory it is a new node, and the group refuses two incarnations of one id.
    std::fs::remove_dir_all(&nodes[gone].directory).unwrap();
    let member = nodes[leading].client.to_string();
    let words = nodes[gone].words("join", &["--member", &member]);
    let output = run(&words);
    assert_says(
        String::from_utf8_lossy(&output.stderr),
        "in another incarnation",
    );
    assert!(!nodes[gone].directory.exists());

    let mut client = nodes[leading].connect();
    remove(&nodes, nodes[gone].id);
    wait_until("the address to be forgotten", || {
        let slots = client.call(&["CLUSTER", "SLOTS"]);
        !slots.contains(&nodes[gone].client.port().to_string())
    });
    assert_says(
        ask_leader(&nodes, &["RAFT.NODE", "REMOVE", &id]),
        "is no member",
    );
    set_at_leader(&nodes, "two", "agree");

    nodes[gone].join(&nodes[leading]);
    nodes[gone].start();
    nodes[gone].wait_for_read(&["GET", "two"], "agree");
}

/// A value that no file of a [`limited`] program has room for.
const TOO_LARGE_BYTES: usize = 600_000;

/// The program, with a limit on the size of files that stands in for the end of the disk.
pub(crate) fn limited() -> Command {
    in_shell("trap '' XFSZ; ulimit -S -f 1000;")
}

/// Lifts the limit of a [`limited`] program, and waits until it has noticed.
pub(crate) fn make_room(node: &Node) {
    let process = node.process.pid().unwrap().to_string();
    let raised = Command::new("prlimit")
        .args(["--pid", &process, "--fsize=unlimited:"])
        .status();
    assert!(raised.unwrap().success());
    wait_for("room", || {
        (node.field("aof_last_write_status")? == "ok").then_some(())
    });
}

/// Whether [`make_room`] works here.
pub(crate) fn has_prlimit() -> bool {
    let is_here = Command::new("prlimit").arg("--version").output().is_ok();
    if !is_here {
        eprintln!("skipped: there is no prlimit (util-linux)");
    }
    is_here
}

fn a_leader_whose_disk_is_full_hands_over(protocol: &str) {
    let mut nodes = trio(protocol);
    let full = wait_for_leader(&nodes);
    nodes[full].end();
    nodes[full].start_as(limited(), &[]);
    wait_for("its election", || {
        let id = nodes[full].id.to_string();
        let now = leader(&nodes)?;
        if now != full {
            nodes[now].call(&["RAFT.TRANSFER_LEADER", &id]);
        }
        (now == full).then_some(())
    });
    let (mut client, value) = (nodes[full].connect(), "v".repeat(TOO_LARGE_BYTES));
    let answer = wait_for("the end of the disk", || {
        let answer = client.call(&["SET", "key", &value]);
        (answer != "+OK").then_some(answer)
    });
    // It may be redirected, or have been in flight.
    let is_known = ["-MOVED", "-UNCERTAIN", "-CLUSTERDOWN"];
    assert!(
        is_known.iter().any(|word| answer.starts_with(word)),
        "{answer}"
    );
    let others = nodes.iter().filter(|node| node.id != nodes[full].id);
    wait_for_answer(others, &["SET", "key", "kept"], "+OK");
    let log = nodes[full].log();
    assert!(
        !log.contains("the disk has stalled"),
        "it did not step down: {log}"
    );
}

fn a_full_disk_stops_acknowledgements_until_there_is_room(protocol: &str) {
    if !has_prlimit() {
        return;
    }
    let mut node = Node::temporary(1);
    node.found(protocol);
    node.start_as(limited(), &[]);
    let mut client = node.connect();
    node.wait_to_lead();
    assert_eq!(client.call(&["SET", "early", "fits"]), "+OK");
    // The write that meets the end of the disk is not answered: it may still take place.
    client.push(&["SET", "large", &"v".repeat(TOO_LARGE_BYTES)]);
    let complaint = "cannot store writes, nothing is acknowledged: the disk is full";
    wait_until("the end of the disk", || node.log().contains(complaint));
    assert_eq!(node.field("aof_last_write_status").as_deref(), Some("err"));
    let refused = node.call(&["SET", "refused", "x"]);
    assert!(
        refused.starts_with("-MISCONF this node cannot store writes"),
        "{refused}"
    );
    assert_says(&refused, "free some space");

    make_room(&node);
    // What was waiting is answered in the end, and nothing is lost.
    assert_eq!(client.answer(), "+OK");
    assert_eq!(client.call(&["SET", "there", "is room"]), "+OK");
    assert_eq!(node.field("aof_last_write_status").as_deref(), Some("ok"));
    node.kill();
    node.start_and_lead();
    let mut client = node.connect();
    assert_eq!(client.call(&["GET", "there"]), "is room");
    assert_eq!(client.call(&["GET", "refused"]), "null");
    assert_eq!(client.call(&["DBSIZE"]), ":3");
}

#[slow]
#[test]
fn a_node_may_join_before_the_member_it_asks_listens() {
    let [mut founder, newcomer] = [1, 2].map(Node::temporary);
    founder.init();
    let member = founder.client.to_string();
    let mut joining = Command::new(PROGRAM)
        .args(newcomer.words("join", &["--member", &member]))
        .spawn()
        .unwrap();
    sleep(Duration::from_millis(500));
    founder.start();
    assert!(joining.wait().unwrap().success());
}
