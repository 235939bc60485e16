//! Reads that the leader answers by its clock, with `--lease-drift`.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use crate::support::{
    Client, Node, Signal, Stop, ask_leader, for_both, is_excuse, leader, set_at_leader,
    settled_leader, signal, trio, trio_with, wait_for, wait_for_leader, wait_until,
};

for_both! {
    #[slow] a_leader_with_a_lease_asks_nobody_and_one_without_does;
    #[slow] reads_by_lease_are_right_across_changes_of_leader;
    #[slow] no_read_is_older_than_what_was_acknowledged_before_it_while_leaders_change_all_the_time;
}

fn leased(protocol: &str) -> Vec<Node> {
    trio_with(protocol, &["--lease-drift", "1000"])
}

/// Writes and reads by turns, some of it in one go; every read has to see the last write before it.
/// A round that an election interrupts is repeated.
fn count(nodes: &[Node], mut number: u64, to: u64) {
    wait_for("all rounds", || {
        let mut client = nodes[leader(nodes)?].connect();
        while number < to {
            let (once, twice) = (number.to_string(), (2 * number).to_string());
            for words in [
                ["SET", "n", &once].as_slice(),
                &["GET", "n"],
                &["SET", "n", &twice],
                &["MGET", "n", "m"],
            ] {
                client.push(words);
            }
            for expected in ["+OK", &once, "+OK", &format!("{twice}\nnull")] {
                assert_eq!(Some(client.answer()).filter(|it| !is_excuse(it))?, expected);
            }
            let last = client.call(&["GET", "n"]);
            assert_eq!(Some(last).filter(|it| !is_excuse(it))?, twice);
            number += 1;
        }
        Some(())
    });
}

/// Whether a read is answered, right, while nobody but the leader runs.
fn answers_alone(nodes: &[Node]) -> bool {
    // The pause of an earlier attempt may cause an election.
    settled_leader(nodes);
    let (first, mut client) = set_at_leader(nodes, "alone", "yes");
    let others = || (0..nodes.len()).filter(|index| *index != first);
    others().for_each(|index| signal(&nodes[index], Signal::STOP));
    client.push(&["GET", "alone"]);
    let is_answered = client.is_answered_within(Duration::from_secs(1));
    others().for_each(|index| signal(&nodes[index], Signal::CONT));
    let answer = client.answer();
    assert!(answer == "yes" || answer.starts_with('-'), "{answer}");
    is_answered && answer == "yes"
}

fn a_leader_with_a_lease_asks_nobody_and_one_without_does(protocol: &str) {
    let nodes = leased(protocol);
    // Not if this machine is so busy that the lease ends before the read comes.
    wait_until("a read by lease", || answers_alone(&nodes));
    drop(nodes);
    let nodes = trio(protocol);
    assert!(!answers_alone(&nodes));
}

fn reads_by_lease_are_right_across_changes_of_leader(protocol: &str) {
    let mut nodes = leased(protocol);
    count(&nodes, 1, 199);

    // Transfer leadership as fast as possible, while the old leader's lease is still valid.
    wait_for("a transfer that no election disturbs", || {
        count(&nodes, 199, 200);
        let first = settled_leader(&nodes);
        let second = &nodes[(first + 1) % 3];
        let (mut client, mut next) = (
            nodes[first].connect_as_cluster_client(),
            second.connect_as_cluster_client(),
        );
        client.push(&["RAFT.TRANSFER_LEADER", &second.id.to_string()]);
        let has_written = wait_for("the successor to write", || {
            let is_over = client.is_answered_within(Duration::from_millis(1));
            let has_written = next.call(&["SET", "n", "handed over"]) == "+OK";
            (has_written || is_over).then_some(has_written)
        });
        has_written.then(|| client.push(&["GET", "n"]))?;
        let (transferred, read) = (client.answer(), client.answer());
        assert!(is_excuse(&read) || read == "handed over", "{read}");
        let is_moved =
            read.starts_with("-MOVED ") && read.ends_with(&format!(" {}", second.client));
        (transferred == "+OK" && is_moved).then_some(())
    });
    count(&nodes, 200, 300);

    // A leader sleeps past its lease, and wakes up without having heard of another.
    let (second, mut asleep) = set_at_leader(&nodes, "n", "old");
    signal(&nodes[second], Signal::STOP);
    nodes.swap(0, second);
    set_at_leader(&nodes[1..], "n", "new");
    asleep.push(&["GET", "n"]);
    signal(&nodes[0], Signal::CONT);
    let answer = asleep.answer();
    assert!(answer.starts_with('-'), "{answer}");
    count(&nodes, 300, 400);

    // And one is killed.
    let third = settled_leader(&nodes);
    nodes[third].kill();
    assert_eq!(ask_leader(&nodes, &["GET", "n"]), "798");
    count(&nodes, 400, 500);
}

fn no_read_is_older_than_what_was_acknowledged_before_it_while_leaders_change_all_the_time(
    protocol: &str,
) {
    let nodes = match protocol {
        "raft" => leased(protocol),
        _ => trio(protocol),
    };
    let (acknowledged, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let write = || {
        let mut clients: Vec<Client> = nodes.iter().map(Node::connect_as_cluster_client).collect();
        while !is_over.load(SeqCst) {
            for client in &mut clients {
                let answer = client.call(&["INCR", "n"]);
                match answer.strip_prefix(':') {
                    Some(number) => acknowledged.store(number.parse().unwrap(), SeqCst),
                    None => assert!(is_excuse(&answer), "{answer}"),
                }
            }
        }
    };
    // Each asks one node for what it may not know any more, without a pause.
    let read = |node: &Node| {
        let (mut client, mut count) = (node.connect_as_cluster_client(), 0);
        while !is_over.load(SeqCst) {
            let before = acknowledged.load(SeqCst);
            let answer = client.call(&["GET", "n"]);
            if is_excuse(&answer) {
                continue;
            }
            let number: u64 = answer.replace("null", "0").parse().unwrap();
            assert!(number >= before, "{number} after {before}");
            count += 1;
        }
        count
    };
    let counts: Vec<u64> = thread::scope(|scope| {
        let writer = scope.spawn(write);
        let readers: Vec<_> = nodes
            .iter()
            .map(|node| scope.spawn(|| read(node)))
            .collect();
        let over = Stop(&is_over);
        for _ in 0..30 {
            let leading = wait_for_leader(&nodes);
            let answer = nodes[leading].call(&["RAFT.TRANSFER_LEADER"]);
            let is_told = answer == "+OK" || is_excuse(&answer) || answer.starts_with("-ERR node ");
            assert!(is_told, "{answer}");
        }
        drop(over);
        writer.join().unwrap();
        readers
            .into_iter()
            .map(|reader| reader.join().unwrap())
            .collect()
    });
    assert!(acknowledged.load(SeqCst) > 0);
    assert!(
        counts.iter().filter(|count| **count > 0).count() > 1,
        "{counts:?}"
    );
}
