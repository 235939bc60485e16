//! Node addresses: separate listen and announce addresses, host names, and moving all nodes at
//! once.

use crate::support::{
    Node, ask_leader, assert_says, for_both, free_addresses, leader, refusal, run, set_at_leader,
    succeed, trio, wait_for, wait_for_leader,
};

for_both! {
    #[slow] a_group_whose_addresses_have_all_changed_goes_on;
    #[slow] a_node_that_has_moved_is_found_by_the_others;
    #[slow] nodes_announce_other_addresses_than_those_they_listen_at;
}

/// Gives a node other addresses, which it is told when it starts.
fn relocate(node: &mut Node) {
    [node.client, node.peer] = free_addresses();
    node.insist_on_addresses();
}

/// Waits until clients are sent to where the nodes are now, and nowhere else.
fn wait_until_known(nodes: &[Node]) {
    wait_for("the new addresses", || {
        let slots = nodes[leader(nodes)?].call(&["CLUSTER", "SLOTS"]);
        let is_there = |node: &Node| slots.contains(&node.client.port().to_string());
        nodes.iter().all(is_there).then_some(())
    });
}

fn a_group_whose_addresses_have_all_changed_goes_on(protocol: &str) {
    let mut nodes = trio(protocol);
    set_at_leader(&nodes, "a", "kept");
    nodes.iter_mut().for_each(Node::end);
    nodes.iter_mut().for_each(relocate);
    let places = nodes
        .iter()
        .map(|node| format!("{}={}", node.id, node.peer));
    let places: Vec<String> = places.collect();
    for node in &mut nodes {
        let own = format!("{}=", node.id);
        let others = places.iter().filter(|place| !place.starts_with(&own));
        node.options
            .extend(others.flat_map(|place| ["--peer".to_owned(), place.clone()]));
        node.start();
    }
    wait_until_known(&nodes);
    assert_eq!(ask_leader(&nodes, &["GET", "a"]), "kept");

    // From now on everybody knows.
    nodes.iter_mut().for_each(Node::end);
    nodes.iter_mut().for_each(|node| node.options.clear());
    nodes.iter_mut().for_each(Node::start);
    set_at_leader(&nodes, "a", "new");
}

fn a_node_that_has_moved_is_found_by_the_others(protocol: &str) {
    let mut nodes = trio(protocol);
    let moving = (wait_for_leader(&nodes) + 1) % 3;
    nodes[moving].end();
    relocate(&mut nodes[moving]);
    nodes[moving].start();
    wait_until_known(&nodes);
}

fn nodes_announce_other_addresses_than_those_they_listen_at(protocol: &str) {
    let mut nodes = [1, 2].map(Node::temporary);
    let by_name = |node: &Node| {
        let name = |port| format!("localhost:{port}");
        [name(node.client.port()), name(node.peer.port())]
    };
    let member = by_name(&nodes[0])[0].clone();
    for index in 0..2 {
        let [client, peer] = by_name(&nodes[index]);
        let more = match index {
            0 => ["init", "--protocol", protocol],
            _ => ["join", "--member", &member],
        };
        let announced = ["--announce", &client, "--peer-announce", &peer];
        let words = nodes[index].words(more[0], &[&more[1..], &announced].concat());
        succeed(&words);
        nodes[index].start();
        wait_for_leader(&nodes);
    }
    wait_for("both names", || {
        let slots = nodes[leader(&nodes)?].call(&["CLUSTER", "SLOTS"]);
        (slots.matches("localhost").count() == 2).then_some(())
    });
    wait_for("an answer of the follower", || {
        let leading = leader(&nodes)?;
        let answer = nodes[1 - leading].call(&["SET", "a", "1"]);
        let expected = format!("-MOVED 15495 {}", by_name(&nodes[leading])[0]);
        (answer == expected).then_some(())
    });
    let table = run(&["status", "--member", &member]);
    let table = String::from_utf8(table.stdout).unwrap();
    assert!(!table.contains("does not answer"), "{table}");

    let directory = nodes[0].directory.to_str().unwrap().to_owned();
    nodes[0].end();
    let told = refusal(&["serve", "--dir", &directory, "--announce", "0.0.0.0:7001"]);
    assert_says(&told, "--announce 0.0.0.0:7001");
}
