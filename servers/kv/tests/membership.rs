//! Demotion and promotion of voters, and recovery from one survivor after the loss of a majority.

use crate::support::{
    Node, ask_leader, assert_says, for_both, form_group, refusal, run, set_at_leader, stable_trio,
    succeed, trio, wait_for_leader, wait_until,
};

for_both! {
    a_demoted_node_stays_a_learner_until_it_is_promoted;
}

/// The words that recover a node.
fn words<'a>(node: &'a Node, more: &[&'a str]) -> Vec<&'a str> {
    let directory = node.directory.to_str().unwrap();
    [&["recover", "--dir", directory], more].concat()
}

fn holds(node: &Node, key: &str, value: &str) {
    wait_until("the value", || {
        let mut client = node.connect();
        client.call(&["READONLY"]);
        client.call(&["GET", key]) == value
    });
}

#[slow]
#[test]
fn a_survivor_goes_on_with_what_it_holds() {
    let mut nodes = trio("raft");
    let (leading, _) = set_at_leader(&nodes, "one", "kept");
    let last = (leading + 1) % 3;
    holds(&nodes[last], "one", "kept");
    assert_says(refusal(&words(&nodes[last], &[])), "in use");
    for node in &mut nodes {
        node.kill();
    }
    // Asked only, it changes nothing.
    for _ in 0..2 {
        let said = succeed(&words(&nodes[last], &[]));
        assert_says(&said, "nothing was changed");
        assert_says(&said, "voter of group");
    }
    assert_says(
        succeed(&words(
            &nodes[last],
            &["--accept-data-loss", "--as=successor"],
        )),
        "the only one",
    );
    nodes[last].start_and_lead();
    // The old majority comes back.
    for number in (0..3).filter(|number| *number != last) {
        nodes[number].start();
    }
    holds(&nodes[last], "one", "kept");
    let (_, mut client) = set_at_leader(&nodes[last..=last], "two", "new");
    for number in (0..3).filter(|number| *number != last) {
        nodes[number].kill();
        let port = nodes[number].client.port().to_string();
        wait_until("its address to be forgotten", || {
            !client.call(&["CLUSTER", "SLOTS"]).contains(&port)
        });
        std::fs::remove_dir_all(&nodes[number].directory).unwrap();
    }
    let [member, newcomer] = nodes.get_disjoint_mut([last, (last + 1) % 3]).unwrap();
    newcomer.join(member);
    newcomer.start();
    holds(newcomer, "two", "new");
}

/// A lost node may be replaced by adding the new one first.
#[slow]
#[test]
fn a_group_grows_although_a_voter_has_never_greeted_its_leader() {
    let mut nodes = trio("raft");
    nodes.iter_mut().for_each(Node::kill);
    nodes[..2].iter_mut().for_each(Node::start);
    let leading = wait_for_leader(&nodes);
    Node::temporary(4).join(&nodes[leading]);
}

/// The leader lets no more wait for its commit than the smallest window takes. The other writes go on after the commit.
#[slow]
#[test]
fn writes_that_wait_for_a_smaller_window_go_on_without_a_snapshot() {
    let mut nodes = [1, 2].map(Node::temporary);
    nodes[1].window = Some("4");
    form_group("raft", &mut nodes);
    let value = "v".repeat(1_000_000);
    let mut clients = [(); 4].map(|()| nodes[0].connect());
    for client in &mut clients {
        client.push(&["SET", "key", &value]);
    }
    for client in &mut clients {
        assert_eq!(client.answer(), "+OK");
    }
}

fn a_demoted_node_stays_a_learner_until_it_is_promoted(protocol: &str) {
    let nodes = stable_trio(protocol, &[]);
    let leading = wait_for_leader(&nodes);
    let ask = |words: &[&str]| ask_leader(&nodes, words);
    let node = &nodes[(leading + 1) % 3];
    let id = node.id.to_string();
    let table = || {
        let member = nodes[leading].client.to_string();
        let output = run(&["status", "--member", &member]);
        String::from_utf8_lossy_owned(output.stdout)
    };
    assert!(!table().contains("learner"));
    for _ in 0..2 {
        assert_eq!(ask(&["RAFT.NODE", "DEMOTE", &id]), "+OK");
    }
    wait_until("the vote to be gone", || table().contains("learner"));
    assert_eq!(ask(&["SET", "still", "here"]), "+OK");
    holds(node, "still", "here");
    assert!(
        table().contains("learner"),
        "level, and still without a vote"
    );
    assert_eq!(ask(&["RAFT.NODE", "PROMOTE", &id]), "+OK");
    wait_until("the vote to be back", || !table().contains("learner"));
    assert_says(ask(&["RAFT.NODE", "DEMOTE", "77"]), "is no member");
}
