//! Processes that claim the id or the address of a member, rightly or not.

use std::fs;
use std::path::Path;

use crate::support::{
    Client, Node, Signal, ask_leader, for_both, free_addresses, refusal, run, signal, trio,
    wait_for,
};

for_both! {
    #[slow] a_copy_of_a_running_member_stops_and_the_original_stays;
    #[slow] a_node_on_the_directory_of_another_group_stops;
    #[slow] a_wiped_founder_acknowledges_nothing_and_stops;
    #[slow] a_new_group_waits_only_at_its_first_start;
    #[slow] a_restored_group_is_not_stopped_by_the_old_members;
    #[slow] a_restore_at_the_address_of_a_running_group_founds_no_second_group;
    #[slow] a_restored_node_that_is_wiped_and_restored_again_founds_no_second_group;
}

#[track_caller]
fn succeed(words: &[String]) {
    let output = run(&words.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(output.status.success(), "{output:?}");
}

/// Makes a node serve its directory at its own addresses, whichever are stored there.
fn insist_on_addresses(node: &mut Node) {
    node.options = vec![
        format!("--listen={}", node.client),
        format!("--peer-listen={}", node.peer),
    ];
}

/// Waits until each of the other nodes has stored that it has met `node`, and the reverse.
fn wait_until_met(nodes: &[Node], node: &Node) {
    let read = |node: &Node| fs::read_to_string(node.directory.join("peers")).unwrap_or_default();
    let others: Vec<&Node> = nodes.iter().filter(|it| it.id != node.id).collect();
    wait_for("the nodes to meet", || {
        let knows = |it: &Node, other: &Node| read(it).contains(&format!(" {}\n", other.peer));
        let have_met = |other: &&Node| knows(other, node) && knows(node, other);
        others.iter().all(have_met).then_some(())
    });
}

fn a_copy_of_a_running_member_stops_and_the_original_stays(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio(protocol, root.path());
    wait_until_met(&nodes, &nodes[2]);
    let mut second = Node::new(&root.path().join("second"), 3);
    let join = second.words("join", &["--member", &nodes[0].client.to_string()]);
    let said = refusal(&join.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(said.contains("run `kv join` with another id"), "{said}");

    fs::create_dir_all(root.path().join("second")).unwrap();
    signal(&nodes[2], Signal::STOP);
    loopback::copy_directory(&nodes[2].directory, &second.directory).unwrap();
    signal(&nodes[2], Signal::CONT);
    insist_on_addresses(&mut second);
    second.start();
    let said = second.last_words();
    assert!(said.contains("another process has the same id"), "{said}");
    assert!(said.contains("`kv status --member HOST:PORT`"), "{said}");

    // The peers have not taken the copy for a later start, nor learnt its addresses.
    nodes[2].end();
    nodes[2].start();
    assert_eq!(ask_leader(&nodes, &["SET", "a", "1"]), "+OK");
    wait_for("the write", || {
        (nodes[2].connect().call(&["DBSIZE"]) == ":1").then_some(())
    });
    let slots = ask_leader(&nodes, &["CLUSTER", "SLOTS"]);
    assert!(
        !slots.contains(&second.client.port().to_string()),
        "{slots}"
    );
}

fn a_node_on_the_directory_of_another_group_stops(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let staging = tempfile::tempdir().unwrap();
    let mut other = Node::alone(staging.path(), protocol);
    other.end();
    let mut nodes = trio(protocol, root.path());
    wait_until_met(&nodes, &nodes[0]);
    nodes[0].end();
    let own = std::mem::replace(&mut nodes[0].directory, other.directory.clone());
    insist_on_addresses(&mut nodes[0]);
    nodes[0].start();
    let said = nodes[0].last_words();
    assert!(said.contains("put the right directory back"), "{said}");

    nodes[0].directory = own;
    nodes[0].start();
    nodes[1].kill();
    assert_eq!(ask_leader(&nodes, &["SET", "a", "1"]), "+OK");
}

/// Wipes the first node of a running group, and runs `kv init` again. Returns why it stops.
pub(crate) fn wipe_founder(protocol: &str, nodes: &mut [Node]) -> String {
    let init = nodes[0].words("init", &["--protocol", protocol]);
    wipe_and_repeat(&init, nodes)
}

fn wipe_and_repeat(command: &[String], nodes: &mut [Node]) -> String {
    nodes[0].kill();
    fs::remove_dir_all(&nodes[0].directory).unwrap();
    succeed(command);
    let mut said = String::new();
    // A supervisor starts it again.
    for _ in 0..2 {
        nodes[0].start();
        wait_for("its end", || {
            if let Some(mut client) = Client::connect(nodes[0].client) {
                assert_ne!(client.call(&["SET", "lost", "1"]), "+OK");
            }
            nodes[0].process.exit_status()
        });
        said = nodes[0].last_words();
        assert!(said.contains("was wiped or replaced"), "{said}");
    }
    said
}

fn a_wiped_founder_acknowledges_nothing_and_stops(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio(protocol, root.path());
    assert_eq!(ask_leader(&nodes, &["SET", "a", "1"]), "+OK");
    wait_until_met(&nodes, &nodes[0]);
    let said = wipe_founder(protocol, &mut nodes);

    // The commands in the message are the cure.
    let commands: Vec<&str> = said.split('`').skip(1).step_by(2).collect();
    let [remove, join] = commands[..] else {
        panic!("{said}");
    };
    let remove: Vec<&str> = remove.split(' ').collect();
    wait_for("its removal", || {
        let answer = ask_leader(&nodes, &remove);
        (answer == "+OK" || answer.ends_with("is no member")).then_some(())
    });
    fs::remove_dir_all(&nodes[0].directory).unwrap();
    let join = join.replace("HOST:PORT", &nodes[1].client.to_string());
    succeed(&join.split(' ').skip(1).map(Into::into).collect::<Vec<_>>());
    nodes[0].start();
    wait_for("the key", || {
        (nodes[0].connect().call(&["DBSIZE"]) == ":1").then_some(())
    });
}

fn a_new_group_waits_only_at_its_first_start(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::new(root.path(), 1);
    succeed(&node.words("init", &["--protocol", protocol]));
    for _ in 0..2 {
        node.start();
        wait_for("a leader", || node.leads().then_some(()));
        node.end();
        assert_eq!(node.log().matches("of an earlier group").count(), 1);
    }
}

/// The value of `kv_peer_refusals_total`.
fn refusals(metrics: std::net::SocketAddr) -> Option<u64> {
    let text = harness::http::get(metrics, None, "/metrics").ok()?.body;
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix("kv_peer_refusals_total "));
    Some(value.expect("the counter").parse().unwrap())
}

/// Node 1 has begun a new group. Old node 3 comes back, and node 2 joins at its old address.
fn outlive_old_members(nodes: &mut [Node]) {
    nodes[2].start();
    nodes[0].start();
    let said = nodes[2].last_words();
    assert!(said.contains("cluster was replaced"), "{said}");
    fs::remove_dir_all(&nodes[1].directory).unwrap();
    nodes[1].join(&nodes[0]);

    // So the old member reaches node 2 before node 2 has met its own group.
    nodes[0].end();
    succeed(&["resume", "--dir", nodes[2].directory.to_str().unwrap()].map(Into::into));
    nodes[2].start();
    let ([metrics], node) = (free_addresses(), &mut nodes[1]);
    node.options = vec![format!("--metrics={metrics}")];
    node.start();
    wait_for("refusals", || {
        node.process.check().unwrap();
        refusals(metrics).filter(|count| *count >= 2)
    });
    assert!(node.log().contains("belongs to another cluster"));
    nodes[0].start();
    assert_eq!(ask_leader(&nodes[..2], &["GET", "a"]), "1");
    wait_for("the key", || {
        (nodes[1].connect().call(&["DBSIZE"]) == ":1").then_some(())
    });
}

fn trio_with_key(protocol: &str, root: &Path) -> Vec<Node> {
    let nodes = trio(protocol, root);
    assert_eq!(ask_leader(&nodes, &["SET", "a", "1"]), "+OK");
    wait_until_met(&nodes, &nodes[2]);
    wait_for("the key", || {
        (nodes[0].connect().call(&["DBSIZE"]) == ":1").then_some(())
    });
    nodes
}

fn a_restored_group_is_not_stopped_by_the_old_members(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio_with_key(protocol, root.path());
    let file = root.path().join("backup");
    let (file, member) = (file.to_str().unwrap(), nodes[0].client.to_string());
    succeed(&["backup", "--member", &member, "--to", file].map(Into::into));
    nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(&nodes[0].directory).unwrap();
    succeed(&nodes[0].words("restore", &["--from", file, "--protocol", protocol]));
    outlive_old_members(&mut nodes);
}

fn a_restore_at_the_address_of_a_running_group_founds_no_second_group(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio_with_key(protocol, root.path());
    let file = root.path().join("backup");
    let (file, member) = (file.to_str().unwrap(), nodes[0].client.to_string());
    succeed(&["backup", "--member", &member, "--to", file].map(Into::into));
    nodes[0].kill();
    fs::remove_dir_all(&nodes[0].directory).unwrap();
    let options = ["--from", file, "--protocol", protocol];
    let restore = nodes[0].words("restore", &options);
    let said = refusal(&restore.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(said.contains("would write to two groups"), "{said}");
    assert!(!nodes[0].directory.exists());

    let copy = Node::new(&root.path().join("copy"), 1);
    succeed(&copy.words("restore", &options));
}

fn a_restored_node_that_is_wiped_and_restored_again_founds_no_second_group(protocol: &str) {
    let (root, staging) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let source = Node::alone(staging.path(), protocol);
    let file = root.path().join("backup");
    let (file, member) = (file.to_str().unwrap(), source.client.to_string());
    succeed(&["backup", "--member", &member, "--to", file].map(Into::into));
    let mut nodes = [1, 2].map(|id| Node::new(root.path(), id));
    let restore = nodes[0].words("restore", &["--from", file, "--protocol", protocol]);
    succeed(&restore);
    let said = refusal(&restore.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(said.contains("has the data of a node already"), "{said}");

    nodes[0].skip_wait();
    nodes[0].start();
    wait_for("a leader", || nodes[0].leads().then_some(()));
    nodes[1].join(&nodes[0]);
    nodes[1].start();
    wait_until_met(&nodes, &nodes[0]);
    assert_eq!(ask_leader(&nodes, &["SET", "a", "1"]), "+OK");
    wait_for("the key", || {
        (nodes[1].connect().call(&["DBSIZE"]) == ":1").then_some(())
    });
    let said = wipe_and_repeat(&restore, &mut nodes);
    assert!(said.contains("run `kv join"), "{said}");
}

#[slow]
#[test]
fn a_recovered_group_is_not_stopped_by_the_old_members() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio_with_key("raft", root.path());
    nodes.iter_mut().for_each(Node::kill);
    let directory = nodes[0].directory.to_str().unwrap();
    succeed(&["recover", "--accept-data-loss", "--dir", directory].map(Into::into));
    outlive_old_members(&mut nodes);
}
