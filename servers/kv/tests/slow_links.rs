//! Values that take longer to cross a link than an election timeout lasts.

use loopback::proxy::{Link, Proxy};

use crate::support::{
    Node, expect, for_both, form_group, free_addresses, wait_for_leader, wait_until,
};

for_both! {
    #[slow] long_values_on_a_slow_link_cause_no_election;
}

const VALUE_BYTES: usize = 900_000;
const BYTES_PER_SECOND: u32 = 300_000;

/// Whether all nodes have kept their term, and the most bytes on one link.
fn write_slowly(protocol: &str) -> (bool, usize) {
    let mut nodes = [1, 2, 3].map(Node::temporary);
    let links = [(); 3].map(|()| Link::default());
    let mut proxies = Vec::new();
    for (node, link) in nodes.iter_mut().zip(&links) {
        let [behind] = free_addresses();
        let options = format!("--peer-listen {behind} --peer-announce {}", node.peer);
        node.options = options.split(' ').map(str::to_owned).collect();
        proxies.push(Proxy::start(node.peer, behind, link).unwrap());
    }
    form_group(protocol, &mut nodes);
    let leading = &nodes[wait_for_leader(&nodes)];
    let field = |name| nodes.each_ref().map(|node| node.field(name).unwrap());
    let terms = field("raft_term");
    links.iter().for_each(|link| link.limit(BYTES_PER_SECOND));
    let mut client = leading.connect();
    let answers = ["x".repeat(VALUE_BYTES), "y".into()].map(|it| client.call(&["SET", "a", &it]));
    let is_accepted = answers.map(|answer| expect(&answer, "+OK")) == [Some(()); 2];
    wait_until("all nodes to have applied it", || {
        let [first, others @ ..] = field("raft_applied");
        others.iter().all(|it| *it == first)
    });
    let bytes = links.iter().map(Link::bytes).max().unwrap();
    (is_accepted && field("raft_term") == terms, bytes)
}

/// A loaded machine can cause an election at any time, so one of three attempts has to succeed.
fn long_values_on_a_slow_link_cause_no_election(protocol: &str) {
    let mut outcomes = Vec::new();
    let is_met = (0..3)
        .map(|_| write_slowly(protocol))
        .any(|(is_calm, bytes)| {
            outcomes.push((is_calm, bytes));
            is_calm && (VALUE_BYTES..=VALUE_BYTES * 13 / 10).contains(&bytes)
        });
    assert!(is_met, "{outcomes:?}");
}
