//! Sources that an import must not follow blindly, and what it must leave alone.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use super::servers::{Import, Valkey, play};
use crate::support::{Node, Stop};

#[test]
#[ignore = "cargo xtask clients"]
fn keys_on_their_way_to_a_master_without_slots_are_not_missed() {
    let root = tempfile::tempdir().unwrap();
    let masters = Valkey::pair(root.path(), 16383);
    let [mut old, mut new] = masters.each_ref().map(Valkey::connect);
    let [from, to] = [&mut old, &mut new].map(|it| it.call(&["CLUSTER", "MYID"]));
    let (port, slot) = (masters[1].address.port(), "CLUSTER SETSLOT 15495");
    play(&mut new, &format!("{slot} IMPORTING {from}"));
    let lines = format!("SET a 1\n{slot} MIGRATING {to}\nMIGRATE 127.0.0.1 {port} a 0 60000");
    play(&mut old, &lines);
    let target = Node::alone("raft");
    let mut import = Import::start(root.path(), masters[0].address, target.client, "");
    import.wait_for("finish its resharding");
    for client in [&mut new, &mut old] {
        play(client, &format!("{slot} NODE {to}"));
    }
    import.ends(0, &[]);
    assert_eq!(target.call(&["GET", "a"]), "1");
}

#[test]
#[ignore = "cargo xtask clients"]
fn a_source_that_restarts_empty_does_not_take_the_only_copy_with_it() {
    let root = tempfile::tempdir().unwrap();
    let mut source = Valkey::start(root.path(), "--appendonly no");
    let (from, target) = (source.address, Node::alone("raft"));
    play(&mut source.connect(), "MSET a 1 b 2");
    let mut import = Import::start(root.path(), from, target.client, "--follow");
    import.wait_for("following");
    source.restart();
    import.cut();
    import.ends(1, &["the source lacks 2 keys"]);
    let repeat = |options| Import::start(root.path(), from, target.client, options);
    for options in ["--check", ""] {
        repeat(options).ends(1, &["the source lacks 2 keys", "--delete"]);
        assert_eq!(target.call(&["MGET", "a", "b"]), "1\n2");
    }
    repeat("--delete").ends(0, &["verified 0 keys"]);
}

#[test]
#[ignore = "cargo xtask clients"]
fn skipped_keys_stay_behind_and_a_field_that_gets_an_expiry_stops_the_import() {
    let root = tempfile::tempdir().unwrap();
    let source = Valkey::start(root.path(), "");
    let target = Node::alone("raft");
    let start = |options| Import::start(root.path(), source.address, target.client, options);
    let client = &mut source.connect();
    play(
        client,
        "HSET kept a 1\nHSET late a 1\nHSETEX old:1 EX 3600 FIELDS 1 a 1",
    );
    start("--check").ends(1, &["1 hashes use: \"old:1\""]);
    start("--check --skip old:*").ends(0, &["skipped 1 keys"]);

    let mut import = start("--follow --skip old:*");
    import.wait_for("following");
    play(client, "HEXPIRE late 3600 FIELDS 1 a");
    import.ends(1, &["1 hashes use: \"late\""]);

    let mut import = start("--follow --skip old:* --skip late --delete");
    import.wait_for("following");
    play(client, "SET old:2 1\nSET old:3 1 EX 3600");
    import.cut();
    import.ends(0, &["verified 1 keys; skipped 4 keys"]);
    assert_eq!(target.call(&["KEYS", "*"]), "kept");
}

#[test]
#[ignore = "cargo xtask clients"]
fn endless_flushes_of_another_database_do_not_keep_the_cut_over_going_forever() {
    let root = tempfile::tempdir().unwrap();
    let source = Valkey::start(root.path(), "");
    let target = Node::alone("raft");
    let (mut client, is_stopped) = (source.connect(), AtomicBool::new(false));
    thread::scope(|scope| {
        let _stop = Stop(&is_stopped);
        scope.spawn(|| {
            while !is_stopped.load(Relaxed) {
                play(&mut client, "SELECT 1\nFLUSHDB");
                thread::sleep(Duration::from_millis(5));
            }
        });
        let import = Import::start(root.path(), source.address, target.client, "");
        import.ends(1, &["keeps being flushed"]);
    });
}

#[test]
#[ignore = "cargo xtask clients"]
fn the_imports_reads_do_not_count_as_uses_for_the_sources_eviction() {
    let root = tempfile::tempdir().unwrap();
    let options = "--maxmemory-policy allkeys-lfu --lfu-decay-time 0";
    let source = Valkey::start(root.path(), options);
    let target = Node::alone("raft");
    play(&mut source.connect(), "SET a 1");
    let uses = || source.connect().call(&["OBJECT", "FREQ", "a"]);
    let before = uses();
    Import::start(root.path(), source.address, target.client, "--check").ends(0, &[]);
    assert_eq!(uses(), before);
}
