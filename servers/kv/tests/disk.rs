//! What a node writes to its disk, how much of it stays there, and what it does when that is full.

use std::fs;
use std::process::Command;

use crate::group::{has_prlimit, limited, make_room};
use crate::support::{
    Node, ask_leader, for_both, leader, set_at_leader, trio, wait_for, wait_for_leader, wait_until,
};

for_both! {
    #[cfg(target_os = "linux")] #[slow] a_lone_set_writes_one_block_on_each_node;
    #[slow] lone_writes_do_not_grow_the_journal_without_bound;
    #[slow] the_reserve_of_a_full_disk_is_kept_for_deletions;
    #[slow] a_node_on_its_reserve_that_is_elected_again_hands_over_again;
    #[slow] deletions_on_a_full_disk_free_space_without_a_further_write;
    #[slow] a_write_in_place_that_finds_the_disk_full_is_repeated;
    #[slow] a_torn_last_batch_is_dropped_and_logged;
    #[slow] a_node_whose_journal_fails_exits_with_the_reason;
    #[slow] a_node_that_cannot_store_its_offset_refuses_writes_until_it_has;
}

const BLOCK_BYTES: u64 = 4096;

/// The bytes that the storage thread has given to the system to write.
#[cfg(target_os = "linux")]
fn bytes_written(node: &Node) -> u64 {
    let process = node.process.pid().unwrap();
    let tasks = fs::read_dir(format!("/proc/{process}/task")).unwrap();
    let storage = tasks
        .map(|task| task.unwrap().path())
        .find(|task| fs::read_to_string(task.join("comm")).is_ok_and(|name| name == "storage\n"));
    let counters = fs::read_to_string(storage.unwrap().join("io")).unwrap();
    let written = counters.lines().find_map(|it| it.strip_prefix("wchar: "));
    written.unwrap().parse().unwrap()
}

#[cfg(target_os = "linux")]
fn a_lone_set_writes_one_block_on_each_node(protocol: &str) {
    const SETS: u64 = 50;
    /// The thread wakes the engine by a write to an event descriptor.
    const WAKE_BYTES: u64 = 8;
    let nodes = trio(protocol);
    let value = "v".repeat(80);
    let set = || set_at_leader(&nodes, "key", &value);
    // A young journal zeroes a new segment now and then, so each node's best round counts.
    let mut least = [u64::MAX; 3];
    for _ in 0..6 {
        set();
        let mut client = nodes[wait_for_leader(&nodes)].connect();
        let before: Vec<u64> = nodes.iter().map(bytes_written).collect();
        let is_whole = (0..SETS).all(|_| client.call(&["SET", "key", &value]) == "+OK");
        for (index, node) in nodes.iter().enumerate().filter(|_| is_whole) {
            least[index] = least[index].min(bytes_written(node) - before[index]);
        }
    }
    println!(
        "{protocol}: {:?} bytes for each SET",
        least.map(|it| it / SETS)
    );
    // A follower may still have had the write before the round to store.
    let most = (SETS + 1) * (BLOCK_BYTES + WAKE_BYTES);
    assert!(least.iter().all(|bytes| *bytes <= most), "{least:?}");
    assert!(least.iter().any(|bytes| *bytes > most / 2), "{least:?}");
}

fn lone_writes_do_not_grow_the_journal_without_bound(protocol: &str) {
    const SETS: u64 = 3000;
    let node = Node::alone_with(protocol, &["--window", "4"]);
    let mut client = node.connect();
    for number in 1..=SETS {
        assert_eq!(client.call(&["INCR", "key"]), format!(":{number}"));
    }
    let reserve = fs::metadata(node.directory.join("reserve")).unwrap().len();
    let bytes: u64 = node.field("bytes_on_disk").unwrap().parse().unwrap();
    assert!(node.has_snapshot());
    assert!(bytes - reserve < SETS * BLOCK_BYTES, "{bytes} bytes");
}

/// Restarts a node as one that has released its reserve, and finds no room for a new one.
fn restart_on_reserve(node: &mut Node) {
    node.end();
    fs::remove_file(node.directory.join("reserve")).unwrap();
    node.start_as(limited(), &[]);
}

fn the_reserve_of_a_full_disk_is_kept_for_deletions(protocol: &str) {
    if !has_prlimit() {
        return;
    }
    let mut node = Node::alone(protocol);
    assert_eq!(node.call(&["MSET", "a", "1", "b", "2"]), "+OK");
    restart_on_reserve(&mut node);
    node.wait_to_lead();
    let mut client = node.connect();
    let refused = client.call(&["SET", "c", "3"]);
    assert!(refused.starts_with("-MISCONF"), "{refused}");
    assert!(refused.contains("the disk is full") && refused.contains("delete keys"));
    assert_eq!(client.call(&["DEL", "a"]), ":1");
    wait_until("a snapshot", || node.has_snapshot());
    make_room(&node);
    assert_eq!(client.call(&["SET", "c", "3"]), "+OK");
    assert_eq!(client.call(&["DBSIZE"]), ":2");
    assert!(node.directory.join("reserve").exists());
}

fn a_node_on_its_reserve_that_is_elected_again_hands_over_again(protocol: &str) {
    let mut nodes = trio(protocol);
    restart_on_reserve(&mut nodes[2]);
    let set = |node: &Node| node.call(&["SET", "key", "value"]);
    let elect = |has_led: &dyn Fn() -> bool| {
        wait_for("its election", || {
            let now = leader(&nodes)?;
            if now != 2 {
                nodes[now].call(&["RAFT.TRANSFER_LEADER", "3"]);
            }
            has_led().then_some(())
        });
        wait_for("a leader that accepts writes", || {
            (set(&nodes[leader(&nodes)?]) == "+OK").then_some(())
        });
    };
    // The first time it hands over at once, so only its log shows that it has led.
    elect(&|| {
        let log = nodes[2].log();
        log.contains("now Leader") || log.contains("now the leader")
    });
    elect(&|| set(&nodes[2]).starts_with("-MISCONF"));
}

fn deletions_on_a_full_disk_free_space_without_a_further_write(protocol: &str) {
    const VALUE_BYTES: usize = 10_000;
    let mut node = Node::alone(protocol);
    let value = "v".repeat(VALUE_BYTES);
    let set = ["MSET", "a", &value, "b", &value, "c", &value];
    assert_eq!(node.call(&set), "+OK");
    restart_on_reserve(&mut node);
    node.wait_to_lead();
    let holds = |values: usize| {
        let files = fs::read_dir(&node.directory).unwrap().flatten();
        let snapshots = files.filter(|file| file.path().extension().is_some_and(|it| it == "map"));
        let sizes = snapshots.filter_map(|file| Some(file.metadata().ok()?.len() as usize));
        sizes.map(|size| size / VALUE_BYTES).eq([values])
    };
    for (key, left) in [("a", 2), ("b", 1)] {
        assert_eq!(node.call(&["DEL", key]), ":1");
        wait_until("a single snapshot without the key", || holds(left));
    }
    node.kill();
    node.start();
    assert_eq!(ask_leader(&[node], &["EXISTS", "a", "b", "c"]), ":1");
}

/// As on a file system that copies on write, where a zeroed segment promises no room.
fn a_write_in_place_that_finds_the_disk_full_is_repeated(protocol: &str) {
    if !has_prlimit() {
        return;
    }
    let mut node = Node::temporary(1);
    node.found(protocol);
    node.start_as(limited(), &[]);
    node.wait_to_lead();
    let process = node.process.pid().unwrap().to_string();
    let mut client = node.connect();
    // With the first limit no file can be written, and with the second none beyond its first block.
    for (count, limit) in [(1, "--fsize=0:"), (3, "--fsize=4096:")] {
        assert_eq!(client.call(&["INCR", "count"]), format!(":{count}"));
        let limited = Command::new("prlimit")
            .args(["--pid", &process, limit])
            .status();
        assert!(limited.unwrap().success());
        client.push(&["INCR", "count"]);
        wait_for("the failure", || {
            (node.field("aof_last_write_status")? == "err").then_some(())
        });
        make_room(&node);
        assert_eq!(client.answer(), format!(":{}", count + 1));
    }
    node.kill();
    node.start();
    assert_eq!(ask_leader(&[node], &["GET", "count"]), "4");
}

fn a_torn_last_batch_is_dropped_and_logged(protocol: &str) {
    let mut node = Node::alone(protocol);
    assert_eq!(node.call(&["SET", "kept", "1"]), "+OK");
    assert_eq!(node.call(&["SET", "torn", "2"]), "+OK");
    node.kill();
    let segment = node.directory.join("segment-0000000001");
    let mut bytes = fs::read(&segment).unwrap();
    let last = bytes.windows(4).rposition(|it| it == b"torn").unwrap();
    bytes[last] ^= 1;
    fs::write(&segment, bytes).unwrap();
    node.start_and_lead();
    assert_eq!(node.call(&["EXISTS", "kept", "torn"]), ":1");
    let log = node.log();
    let is_told = |line: &str| line.contains("dropped") && line.contains("segment-0000000001");
    assert!(log.lines().any(is_told), "{log}");
}

fn a_node_whose_journal_fails_exits_with_the_reason(protocol: &str) {
    let mut node = Node::alone(protocol);
    let mut client = node.connect();
    assert_eq!(client.call(&["SET", "key", "1"]), "+OK");
    // A long value needs a new segment, which the journal then cannot note in its manifest.
    let manifest = node.directory.join("journal");
    fs::remove_file(&manifest).unwrap();
    fs::create_dir(&manifest).unwrap();
    assert_ne!(client.call(&["SET", "key", &"v".repeat(600_000)]), "+OK");
    let said = node.last_words();
    assert!(said.contains("the journal could not be written"), "{said}");
}

fn a_node_that_cannot_store_its_offset_refuses_writes_until_it_has(protocol: &str) {
    let node = Node::alone(protocol);
    // A leader answers only once it has taken the group's time from its wall clock. A clock that
    // was set back before that would leave no offset to store.
    assert_eq!(node.connect().call(&["SET", "key", "1"]), "+OK");
    // No file can be renamed to the name of a directory.
    let path = node.directory.join("clock");
    fs::create_dir(&path).unwrap();
    let set_back = node.process.with(|process| process.tell("clock -3600000"));
    set_back.unwrap();
    wait_until("the warning", || {
        node.log().contains("the file `clock` yet")
    });
    let refusal = node.connect().call(&["SET", "key", "2"]);
    let is_clear = refusal.starts_with("-MISCONF") && refusal.contains("do not restart");
    assert!(is_clear, "{refusal}");
    assert_eq!(node.connect().call(&["GET", "key"]), "1");

    fs::remove_dir(&path).unwrap();
    wait_until("the file", || node.log().contains("`clock` is stored now"));
    assert!(path.is_file());
    assert_eq!(node.connect().call(&["SET", "key", "3"]), "+OK");
}
