//! What the handshake does between nodes of this release and of an earlier one.

use std::fs;

use super::{Program, released_trio, wait_until_level};
use crate::identity::wipe_founder;
use crate::support::{Node, assert_says, set_at_leader, wait_for};

/// The latest start number of a node, and all that it remembers. Both releases write the same lines.
fn history(node: &Node) -> (Option<String>, String) {
    let text = fs::read_to_string(node.directory.join("peers")).unwrap();
    let mut starts = text.lines().filter_map(|line| line.strip_prefix("own "));
    (starts.next_back().map(str::to_owned), text.clone())
}

pub(super) fn an_older_copy_is_noticed_by_a_node_of_the_other_release(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = released_trio(protocol);
    Program::Today.replace(&mut nodes[0]);
    nodes[2].end();
    for index in 0..2 {
        let [older, latest] =
            ["older", "latest"].map(|it| root.path().join(format!("{it}{index}")));
        wait_until_level(&nodes, index);
        nodes[index].end();
        loopback::copy_directory(&nodes[index].directory, &older).unwrap();
        let before = history(&nodes[index]).0;
        nodes[index].start();
        wait_for("the start to be noted", || {
            let start = history(&nodes[index])
                .0
                .filter(|it| Some(it) != before.as_ref())?;
            history(&nodes[1 - index]).1.contains(&start).then_some(())
        });
        nodes[index].end();
        fs::rename(&nodes[index].directory, &latest).unwrap();
        fs::rename(&older, &nodes[index].directory).unwrap();
        nodes[index].start();
        assert_says(nodes[index].last_words(), "is an older copy");

        fs::remove_dir_all(&nodes[index].directory).unwrap();
        fs::rename(&latest, &nodes[index].directory).unwrap();
        nodes[index].start();
        set_at_leader(&nodes, "a", "1");
    }
}

pub(super) fn a_wiped_founder_is_stopped_by_released_members(protocol: &str) {
    let mut nodes = released_trio(protocol);
    nodes[0].program = Program::Today.path();
    wipe_founder(protocol, &mut nodes);
}
