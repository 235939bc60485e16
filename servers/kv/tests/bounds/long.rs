//! Strings beyond one log entry, and deletions beyond one budget.

use kv::operation::{Change, Part};
use kv::script::Ahead;
use kv::store::{Outcome, Store};
use raft_core::LogIndex;

use super::entries::{apply, encoded, entry, read};
use super::{check, repeat, request, say, transact};
use crate::support::{
    Node, ask_leader, decoded, for_both, saved, settled_leader, trio_with, wait_for, wait_until,
};

for_both! {
    #[slow] a_long_string_passes_a_follower_a_small_window_a_restart_and_a_backup;
}

fn apply_change(store: &mut Store, change: Change<'_>) -> Outcome {
    store.apply(&decoded(&encoded(change)))
}

/// An operation in three parts.
pub(super) fn parts(operation: &[u8]) -> [Change<'_>; 3] {
    [0, 1, 2].map(|number| {
        let [start, end] = [number, number + 1].map(|it| operation.len() * it / 3);
        Change::Part(Part {
            offset: start as u64,
            checksum: (number == 2).then(|| Part::checksum_of(operation)),
            bytes: &operation[start..end],
        })
    })
}

#[slow]
#[test]
fn parts_take_place_together_also_across_a_snapshot_and_never_mixed() {
    let texts = ["SET k a^90", "SET k b^90"].map(entry);
    let ([a0, a1, a2], [b0, b1, b2]) = (parts(&texts[0]), parts(&texts[1]));
    let other = Change::Persist { key: b"k" };
    for (changes, expected) in [
        (&[a0, a1, a2][..], "$90\r\naaa"),
        (&[a0, a1, b0, b1, b2], "$90\r\nbbb"),
        (&[a0, a1], "$-1"),
        (&[a0, a2], "$-1"),
        (&[a0, b1, a2], "$-1"),
        (&[a0, a1, other, a2], "$-1"),
    ] {
        let mut store = Store::default();
        for change in changes {
            apply_change(&mut store, *change);
            store = Store::load(&saved(&store)).unwrap();
        }
        check(&read(&store, "GET k"), expected);
    }
}

/// `DBSIZE` and `KEYS` in a script have no condition that would catch a stale answer later.
#[slow]
#[test]
fn scripts_of_a_new_leader_wait_for_an_inherited_long_write() {
    let (mut ahead, write) = (Ahead::default(), entry("SET k a^90"));
    let last = encoded(parts(&write)[2]);
    ahead.add_entry(LogIndex::new(1), &last, &Store::default());
    assert!(ahead.is_overloaded());
}

#[slow]
#[test]
fn a_long_transaction_reads_at_the_time_of_its_writes() {
    let node = Node::alone("raft");
    let client = &mut node.connect();
    for line in ["MULTI", "SET k x^6000000 PX 9000000", "PTTL k"] {
        say(client, line);
    }
    check(&say(client, "EXEC"), ":9000000");
}

#[slow]
#[test]
fn a_transaction_uses_one_time_for_its_ttls_and_its_reads() {
    let node = Node::alone("raft");
    let client = &mut node.connect();
    for _ in 0..200 {
        for line in ["MULTI", "SET k v PX 9000000", "PTTL k"] {
            say(client, line);
        }
        check(&say(client, "EXEC"), ":9000000");
    }
}

#[slow]
#[test]
fn entries_before_the_raise_keep_their_old_results() {
    let mut store = Store::default();
    let pairs = String::from_iter((0..2000).map(|number| format!(" {number} {number}")));
    apply(&mut store, &format!("ZADD z{pairs}"));
    apply(&mut store, "RPUSH l v#135000");
    apply(&mut store, "RPUSH l v#135000 w");
    let ranges = "ZREMRANGEBYSCORE z 0 1329; ".repeat(200);
    let results = |store: &mut Store| {
        ["SETRANGE s 1048576 x", &ranges, "LREM l 0 v"].map(|text| apply(store, text))
    };
    let refused = [
        Outcome::TooLong(1 << 20),
        Outcome::TooCostly,
        Outcome::TooCostly,
    ];
    assert_eq!(results(&mut store), refused);
    assert_eq!(
        apply(&mut store, "SETRANGE s 500000000 x"),
        Outcome::TooLong(16 << 20)
    );
    apply_change(&mut store, Change::RaiseBounds);
    assert_eq!(
        results(&mut store),
        [
            Outcome::Integer(1_048_577),
            Outcome::Done,
            Outcome::Integer(270_000)
        ]
    );
    check(&read(&store, "ZCARD z"), ":670");
}

#[slow]
#[test]
fn a_long_range_is_freed_in_steps_also_under_a_new_name() {
    let mut store = Store::default();
    let pairs = String::from_iter((0..5000).map(|number| format!(" {number} {number}")));
    apply(&mut store, &format!("ZADD z{pairs}"));
    apply(&mut store, "ZREMRANGEBYSCORE z 0 3999; RENAME z y");
    let before = saved(&store);
    assert!(Store::load(&before).unwrap() == store);
    // The old name takes a step too.
    assert_eq!((1..99).find(|_| store.tidy()), Some(5));
    assert!(saved(&store) == before);
}

#[slow]
#[test]
fn the_leader_raises_the_bounds_for_the_first_write_that_needs_them() {
    const SCRIPT: &str = "EVAL return%redis.call(unpack(ARGV)) 0";
    for way in 0..5 {
        let node = Node::alone("raft");
        let client = &mut node.connect();
        check(&repeat(client, "APPEND small x", 9), ":9");
        check(&say(client, "RAFT.STATUS"), "version\n2\n");
        if way > 2 {
            repeat(client, "RPUSH l v#90000", 3);
        }
        let reply = match way {
            // Each would fit what is applied when it arrives.
            0 => repeat(client, "APPEND k x^9000", 300),
            1 => repeat(client, &format!("{SCRIPT} APPEND k x^900000"), 3),
            2 => transact(client, "APPEND k x^900000", 3),
            3 => say(client, &format!("{SCRIPT} LREM l 0 v")),
            _ => transact(client, "LREM l 0 v", 1),
        };
        check(&reply, if way > 2 { ":270000" } else { ":2700000" });
    }
}

fn a_long_string_passes_a_follower_a_small_window_a_restart_and_a_backup(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio_with(protocol, &["--forward", "--window", "4"]);
    let leading = settled_leader(&nodes);
    let [near, away] = [1, 2].map(|step| (leading + step) % 3);
    let value = "0123456".repeat(650_000);
    // The request behind each sees it. On a busy machine an election may come in between.
    for (write, len) in [
        (
            "EVAL return%redis.call(unpack(ARGV)) 0 SET k x^1100000",
            ":1100000",
        ),
        ("SET k 0123456^650000", ":4550000"),
    ] {
        wait_for("both replies", || {
            let mut client = nodes[near].connect();
            client.send(&[write, "STRLEN k"].map(request).concat());
            let replies = [client.answer(), client.answer()];
            let is_whole = replies.iter().all(|reply| !reply.starts_with('-'));
            is_whole.then(|| assert_eq!(replies, ["+OK", len]))
        });
    }
    assert!(ask_leader(&nodes, &["GET", "k"]) == value);
    nodes[near].kill();
    nodes[near].start();
    for node in &nodes {
        wait_until("the string", || {
            let mut client = node.connect();
            say(&mut client, "READONLY");
            say(&mut client, "GET k") == value
        });
    }

    let file = root.path().join("backup").display().to_string();
    nodes[away].back_up(&file);
    let (mut commands, mut longest) = (Vec::new(), Vec::<u8>::new());
    kv::archive::export(file.as_ref(), &mut commands).unwrap();
    kv::answer::for_each_request(&commands, |args| {
        if args.at(1) == Some(b"k") {
            longest.extend(args.at(2).unwrap());
        }
    });
    assert!(longest == value.as_bytes());
}
