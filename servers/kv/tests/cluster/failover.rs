//! Kills the source's leader, the target's leader, and both, after each step of a move.

use hashring::interop::redis::slot;

use super::{add, audit, call, cluster, field};
use crate::support::{Node, ask_leader, folder, form_group, leader, wait_for, wait_for_leader};

/// Each step, and whether source and target own the slot after it.
const STEPS: [(&str, [bool; 2]); 6] = [
    ("frozen", [true, false]),
    ("piece", [true, false]),
    ("ready", [true, false]),
    ("given", [false, false]),
    ("taken", [false, true]),
    ("done", [false, true]),
];
/// The source is 0, and the target 1.
const VICTIMS: [&[usize]; 3] = [&[0], &[1], &[0, 1]];

#[slow]
#[test]
fn a_move_survives_restarts_at_each_step() {
    kill_at_each_step("raft", 1);
}

#[long]
#[test]
fn a_move_survives_failovers_at_each_step() {
    kill_at_each_step("raft", 3);
    kill_at_each_step("paxos", 3);
}

fn hold(nodes: &[Node], step: &str) {
    for node in nodes.iter().filter(|node| node.process.is_started()) {
        assert_eq!(node.call(&["SHARD", "HOLD", step]), "+OK");
    }
}

fn owns(nodes: &[Node]) -> Option<bool> {
    let slots = field(&nodes[leader(nodes)?], "slots");
    Some(slots == "0-16383" || slots == slot(b"t").to_string())
}

fn kill_at_each_step(protocol: &str, members: u64) {
    let root = tempfile::tempdir().unwrap();
    let mut shards = ["a", "b"].map(|name| {
        let folder = folder(root.path(), name);
        let mut nodes = Vec::from_iter((1..=members).map(|id| Node::new(&folder, id)));
        form_group(protocol, &mut nodes);
        nodes
    });
    let first = &shards[0][0];
    cluster(first, "create");
    cluster(first, &add(&shards[1][0]));
    // Two chunks.
    assert_eq!(
        call(first, &["SETRANGE", "{t}large", "600000", "end"]),
        ":600003"
    );
    assert_eq!(
        call(first, &["SET", "{t}lock", "mine", "EX", "100000"]),
        "+OK"
    );

    let cases = STEPS
        .iter()
        .flat_map(|step| VICTIMS.map(|victims| (step, victims)));
    for (index, ((step, owners), victims)) in cases.enumerate() {
        let case = format!("{protocol}: {victims:?} killed after {step}");
        println!("{case}");
        call(&shards[0][0], &["HSET", "{t}cases", &case, ""]);
        hold(&shards[0], step);
        let (target, slot) = (field(&shards[1][0], "shard"), slot(b"t").to_string());
        assert_eq!(
            ask_leader(&shards[0], &["SHARD", "MOVE", &target, &slot, "0"]),
            "+OK"
        );
        wait_for("the step, and its owners", || {
            let is_held = shards[0].iter().any(|node| field(node, "held") == *step);
            (is_held && [owns(&shards[0])?, owns(&shards[1])?] == *owners).then_some(())
        });
        if *owners == [false; 2] {
            assert!(shards[1].iter().any(|node| field(node, "arriving") == "1"));
        }

        for &victim in victims {
            let leading = wait_for_leader(&shards[victim]);
            shards[victim][leading].kill();
        }
        hold(&shards[0], "none");
        if members > 1 {
            wait_for("the survivors to finish the move", || {
                owns(&shards[1])?.then_some(())
            });
        }
        shards
            .iter_mut()
            .flatten()
            .filter(|node| !node.process.is_started())
            .for_each(Node::start);
        wait_for("the move", || owns(&shards[1])?.then_some(()));
        audit(shards.iter().flatten());

        let read = |words: &[&str]| call(&shards[0][0], words);
        assert_eq!(read(&["HLEN", "{t}cases"]), format!(":{}", index + 1));
        assert_eq!(read(&["GETRANGE", "{t}large", "600000", "-1"]), "end");
        assert!(read(&["TTL", "{t}lock"])[1..].parse::<i64>().unwrap() > 50_000);
        shards.swap(0, 1);
    }
}
