//! Removal of members: a leader transfers leadership first, a removed node exits, and operator
//! mistakes are refused.

use std::time::{Duration, Instant};

use crate::support::{
    Node, accepted, assert_says, expect, for_both, leader, remove, run, set_at_leader,
    settled_leader, stable_trio, trio, wait_for, with_new_trio, with_one_leader,
};

for_both! {
    #[slow] a_removed_leader_hands_over_and_ends;
    #[slow] a_removed_follower_ends_and_says_why;
    #[slow] a_healthy_member_is_not_removed_while_another_is_down;
    #[slow] a_newcomer_with_the_id_or_address_of_a_member_is_refused;
}

/// Waits until the process of a removed node has ended by itself.
#[track_caller]
fn wait_for_end(node: &mut Node) {
    let status = node.process.expect_exit();
    assert!(status.success(), "{status}");
    assert_says(node.log(), "this node was removed from its group");
}

fn a_removed_leader_hands_over_and_ends(protocol: &str) {
    with_new_trio(protocol, &[], |nodes, elections| {
        let others = |word: &str| -> usize {
            let logs = nodes[1..].iter().map(Node::log);
            logs.map(|log| log.matches(word).count()).sum()
        };
        // A node that times out runs a pre-vote first; the target of a transfer does not.
        let missed = others("now PreCandidate");
        let id = nodes[0].id.to_string();
        let mut client = nodes[0].connect();
        expect(&client.call(&["RAFT.NODE", "REMOVE", &id]), "+OK")?;
        *elections += 1;
        // Its clients hear at once where to go.
        let answer = client.call(&["SET", "a", "0"]);
        if !answer.starts_with("-MOVED 15495 ") {
            panic!("{}", accepted(answer)?);
        }
        wait_for("another leader", || leader(nodes).filter(|now| *now != 0));
        match protocol {
            // Only a stray election excuses this, and the caller waits for one.
            "raft" if others("now PreCandidate") != missed => return None,
            "raft" => {}
            _ => assert!(others("is transferring leadership") > 0),
        }
        set_at_leader(nodes, "a", "1");
        wait_for_end(&mut nodes[0]);
        Some(())
    });
}

/// They would depose a leader that is only waiting for them to begin the epoch.
#[slow]
#[test]
fn paxos_followers_start_no_election_in_the_first_second_of_an_epoch() {
    let mut nodes = trio("paxos");
    let start = Instant::now();
    Node::temporary(4).join(&nodes[0]);
    let gone = settled_leader(&nodes);
    nodes[gone].kill();
    wait_for("another leader", || leader(&nodes));
    assert!(start.elapsed() >= Duration::from_secs(1));
}

fn a_removed_follower_ends_and_says_why(protocol: &str) {
    let mut nodes = trio(protocol);
    let leading = settled_leader(&nodes);
    let gone = (leading + 1) % 3;
    remove(&nodes, nodes[gone].id);
    wait_for_end(&mut nodes[gone]);
}

/// For how long a peer has been silent, according to a reply to `RAFT.STATUS`.
fn contact_millis(status: &str, id: u64) -> Option<u64> {
    let start = format!("{id} ");
    let mut lines = status.lines();
    let line = lines.find(|line| line.starts_with(&start) && line.contains(" peer "))?;
    let contact = line.split("contact-ms ").nth(1)?.split(' ').next()?;
    Some(contact.parse().unwrap())
}

fn a_healthy_member_is_not_removed_while_another_is_down(protocol: &str) {
    let mut nodes = trio(protocol);
    let leading = settled_leader(&nodes);
    nodes.rotate_left(leading);
    nodes[2].kill();
    let (alive, down) = (&nodes[..2], nodes[2].id);
    with_one_leader(alive, |leading| {
        // A new leader has to notice the silence again, so all requests go to the same one.
        let mut client = alive[leading].connect();
        wait_for("its silence", || {
            let status = client.call(&["RAFT.STATUS"]);
            let is_silent = contact_millis(&status, down) > Some(3000);
            (is_silent || !alive[leading].leads()).then_some(is_silent)
        })
        .then_some(())?;
        let healthy = alive[1 - leading].id.to_string();
        for word in ["REMOVE", "DEMOTE"] {
            let refused = accepted(client.call(&["RAFT.NODE", word, &healthy]))?;
            assert!(
                refused.starts_with("-ERR of the voters after this change"),
                "{refused}"
            );
        }
        Some(())
    });
    set_at_leader(&nodes, "a", "1");
    remove(&nodes, down);
}

fn a_newcomer_with_the_id_or_address_of_a_member_is_refused(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let nodes = stable_trio(protocol, &[]);
    let leading = settled_leader(&nodes);
    let member = nodes[leading].client.to_string();
    let join = |newcomer: &Node| {
        let words = newcomer.words("join", &["--member", &member]);
        let output = run(&words);
        assert!(!output.status.success());
        assert!(!newcomer.directory.exists(), "nothing is left of it");
        String::from_utf8(output.stderr).unwrap()
    };
    let mut newcomer = Node::new(root.path(), nodes[(leading + 1) % 3].id);
    newcomer.directory = root.path().join("new");
    assert_says(join(&newcomer), "run `kv join` with another id");
    let mut newcomer = Node::new(root.path(), 4);
    newcomer.peer = nodes[(leading + 1) % 3].peer;
    assert_says(join(&newcomer), &format!("is the one at {}", newcomer.peer));
}
