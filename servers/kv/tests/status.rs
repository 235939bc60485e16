//! What an operator sees of a group, and how its members change.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::support::{
    Node, ask_leader, assert_says, for_both, free_addresses, refusal, remove, run, set_at_leader,
    settled_leader, stable_trio, trio, wait_for, wait_until, with_one_leader,
};

for_both! {
    #[slow] the_table_shows_who_lags_who_is_gone_and_who_was_removed;
    #[slow] leadership_is_transferred_on_request;
}

/// No timeout of either protocol is shorter.
const TIMEOUT_MIN: Duration = Duration::from_millis(150);
const MOMENT: Duration = Duration::from_millis(1);

/// The lines of `kv status`, asked of that node.
fn status(node: &Node) -> Vec<String> {
    let output = run(&["status", "--member", &node.client.to_string()]);
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8(output.stdout).unwrap();
    said.lines().map(str::to_owned).collect()
}

/// The words of the row of a node.
fn row(lines: &[String], id: u64) -> Option<Vec<&str>> {
    let mut rows = lines.iter().map(|line| line.split("  ").map(str::trim));
    let mut row = rows.find(|row| row.clone().next() == Some(&id.to_string()))?;
    Some(row.by_ref().filter(|word| !word.is_empty()).collect())
}

#[slow]
#[test]
fn the_table_names_an_option_in_which_members_differ() {
    let nodes = stable_trio("raft", &["--max-memory", "2mb"]);
    let notes = || {
        let lines = status(&nodes[0]).into_iter();
        Vec::from_iter(lines.filter(|line| line.contains("differ")))
    };
    assert_eq!(notes(), [""; 0]);
    nodes[1].call(&["CONFIG", "SET", "maxmemory", "3mb"]);
    let values = "2097152 at node 1, 3145728 at node 2, 2097152 at node 3";
    let expected = [format!("the members differ in --max-memory: {values}")];
    wait_for("the note", || (notes() == expected).then_some(()));
}

fn the_table_shows_who_lags_who_is_gone_and_who_was_removed(protocol: &str) {
    let mut nodes = stable_trio(protocol, &[]);
    set_at_leader(&nodes, "a", "1");
    // Any member can be asked.
    let (first, lines) = with_one_leader(&nodes, |first| {
        Some(wait_for("rows without lag", || {
            let lines = status(&nodes[(first + 1) % 3]);
            let is_level = |node: &Node| match row(&lines, node.id) {
                Some(row) => row[2] == "leader" || (row[2] == "follower" && row[6] == "0"),
                None => false,
            };
            nodes.iter().all(is_level).then_some(lines)
        }))
    });
    let [other, third] = [(first + 1) % 3, (first + 2) % 3];
    let led = format!("led by node {} in term ", nodes[first].id);
    assert!(lines[0].contains(&led), "{lines:?}");
    assert_eq!(lines.len(), 6, "{lines:?}");
    let release = server_kit::RELEASE.to_string();
    assert_eq!(row(&lines, nodes[first].id).unwrap()[14], release);
    let version = format!("kv {} (release {release})\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(run(&["--version"]).stdout, version.as_bytes());

    nodes[other].kill();
    for number in 0..20 {
        set_at_leader(&nodes, &format!("n{number}"), "1");
    }
    let lines = wait_for("a row with lag", || {
        let lines = status(&nodes[third]);
        let lag: u64 = row(&lines, nodes[other].id)?[6].parse().ok()?;
        (lag >= 20).then_some(lines)
    });
    assert_eq!(row(&lines, nodes[other].id).unwrap()[2], "-");
    let gone = format!("node {} does not answer: ", nodes[other].id);
    assert!(lines.last().unwrap().starts_with(&gone), "{lines:?}");
    let info = nodes[first].call(&["RAFT.INFO"]);
    let expected = format!("id={},state=disconnected,voting=yes", nodes[other].id);
    assert_says(&info, &expected);
    assert_says(&info, "num_voting_nodes:3\r\n");

    remove(&nodes, nodes[other].id);
    wait_until("two rows", || {
        let lines = status(&nodes[first]);
        lines.len() == 5 && row(&lines, nodes[other].id).is_none()
    });
    // It comes back as a new node.
    std::fs::remove_dir_all(&nodes[other].directory).unwrap();
    nodes[other].join(&nodes[first]);
    nodes[other].start();
    wait_for("three rows", || {
        let lines = status(&nodes[first]);
        (row(&lines, nodes[other].id)?[1] == "voter").then_some(())
    });

    let [nobody] = free_addresses();
    let told = refusal(&["status", "--member", &nobody.to_string()]);
    assert_says(&told, &nobody.to_string());
}

/// Transfers leadership, to a named member or to the most up-to-date one. A write behind the request
/// goes to the successor, and no client sees an error, although for a while nobody is known to lead.
/// The key has `value`. Returns `None` if an election or a timeout has interfered.
fn transfer_unnoticed(nodes: &[Node], is_named: bool, value: &str) -> Option<()> {
    let (from, began) = (settled_leader(nodes), Instant::now());
    let term = |at: usize| nodes[at].field("raft_term")?.parse::<u64>().ok();
    let (before, named) = (term(from)?, (from + 1) % 3);
    let [mut client, mut reader] = [(); 2].map(|()| nodes[from].connect_as_cluster_client());
    let first = client.call(&["GET", "a"]);
    match is_named {
        true => client.push(&["RAFT.TRANSFER_LEADER", &nodes[named].id.to_string()]),
        false => client.push(&["RAFT.TRANSFER_LEADER"]),
    }
    client.push(&["SET", "a", value]);
    let mut reads = BTreeSet::new();
    wait_until("the end of the transfer", || {
        reads.insert(reader.call(&["GET", "a"]));
        client.is_answered_within(MOMENT)
    });
    let last_read = reader.call(&["GET", "a"]);
    let answers = [first, client.answer(), client.answer(), last_read];
    // An election or a timeout excuses errors and redirections, but no wrong value.
    let replies = answers.iter().zip([value, "+OK", "+OK", value]);
    for (reply, right) in replies.chain(reads.iter().map(|read| (read, value))) {
        assert!(
            reply == right || reply.starts_with('-'),
            "{answers:?} {reads:?}"
        );
    }

    let to = settled_leader(nodes);
    let is_successor = to == named || (!is_named && to != from);
    let moved = format!("-MOVED 15495 {}", nodes[to].client);
    let are_reads_right = (reads.iter()).all(|it| it == value || it.starts_with("-MOVED "));
    if is_successor && are_reads_right && answers == [value, "+OK", &moved, &moved] {
        return Some(());
    }
    let has_other_election = term(to)? != before + u64::from(is_successor);
    let is_disturbed = has_other_election || began.elapsed() >= TIMEOUT_MIN;
    assert!(is_disturbed, "{answers:?} {reads:?}");
    None
}

fn leadership_is_transferred_on_request(protocol: &str) {
    let nodes = trio(protocol);
    set_at_leader(&nodes, "a", "1");
    let (_, [own, stranger]) = with_one_leader(&nodes, |first| {
        let mut client = nodes[first].connect();
        let ids = [nodes[first].id, 9];
        Some(ids.map(|id| client.call(&["RAFT.TRANSFER_LEADER", &id.to_string()])))
    });
    assert_says(&own, "leads already");
    assert!(stranger.starts_with("-ERR node 9 "), "{stranger}");
    for _ in 0..11 {
        wait_for("a transfer", || transfer_unnoticed(&nodes, true, "1"));
    }
    set_at_leader(&nodes, "a", "3");
    wait_for("a choice", || transfer_unnoticed(&nodes, false, "3"));
    assert_eq!(ask_leader(&nodes, &["GET", "a"]), "3");
}
