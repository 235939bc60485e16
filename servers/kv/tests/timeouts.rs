//! `kv serve --election-timeout`.

use std::thread::sleep;
use std::time::Duration;

use crate::support::{
    Signal, ask_leader, assert_says, for_both, run, set_at_leader, settled_leader, signal,
    stable_trio,
};

for_both! {
    #[slow] a_long_timeout_outlasts_a_pause_and_still_replaces_a_hung_leader;
}

fn a_long_timeout_outlasts_a_pause_and_still_replaces_a_hung_leader(protocol: &str) {
    let mut nodes = stable_trio(protocol, &[]);
    let (first, _) = set_at_leader(&nodes, "a", "1");
    nodes.rotate_left(first);
    let term = nodes[0].field("raft_term");
    signal(&nodes[0], Signal::STOP);
    // Longer than the default timeout, even at the start of a Paxos epoch.
    sleep(Duration::from_secs(2));
    signal(&nodes[0], Signal::CONT);
    set_at_leader(&nodes, "a", "2");
    assert_eq!(settled_leader(&nodes), 0);
    assert_eq!(nodes[0].field("raft_term"), term);

    signal(&nodes[0], Signal::STOP);
    assert_eq!(ask_leader(&nodes[1..], &["GET", "a"]), "2");
}

#[slow]
#[test]
fn a_timeout_out_of_range_is_refused() {
    for timeout in ["499", "4001", "5s"] {
        let output = run(&["serve", "--dir", "none", "--election-timeout", timeout]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert_says(&said, "from 500 to 4000 milliseconds");
    }
}
