//! `kv storm` detects a wrong reply. The longer CI step `storm` checks that there are none.

use crate::support::{for_both, run};

for_both! {
    a_read_that_is_old_is_found;
}

fn a_read_that_is_old_is_found(protocol: &str) {
    // In a few seconds there may be no old read among those that one node answers.
    let output = run(&[
        "storm",
        "--seconds",
        "30",
        "--protocol",
        protocol,
        "--stale-reads",
    ]);
    let said = String::from_utf8(output.stdout).unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}{errors}");
    let (_, shown) = said
        .split_once("These requests are not linearizable:")
        .unwrap_or_else(|| panic!("{said}{errors}"));
    // `MGET` too.
    let is_read = [
        "GET ",
        "EXISTS ",
        "STRLEN ",
        "HGETALL ",
        "XRANGE ",
        "XPENDING ",
        "LRANGE ",
        "SMEMBERS ",
        "ZRANGE ",
    ]
    .map(|name| shown.contains(name));
    assert!(is_read.contains(&true), "{shown}");
}

/// Runs until the planted bug is found, and returns all output.
fn find_bug_in_move(bug: &str) -> String {
    let mut command = std::process::Command::new(crate::support::PROGRAM);
    command.args("chaos --shards 3 --seconds 300 --faults set-clock --check-early".split(' '));
    let output = command.env("KV_PLANTED_BUG", bug).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
#[ignore = "cargo xtask storm: nine busy nodes would starve other tests"]
fn a_write_to_a_frozen_slot_is_found() {
    let said = find_bug_in_move("write-while-frozen");
    assert!(
        said.contains("These requests are not linearizable"),
        "{said}"
    );
}

#[test]
#[ignore = "starts three more clusters"]
fn keys_that_a_move_loses_expires_or_leaves_behind_are_found() {
    let said = find_bug_in_move("keep-keys");
    assert!(
        said.contains("holds keys of slots that its shard does not own"),
        "{said}"
    );
    let said = find_bug_in_move("keep-times");
    assert!(
        said.contains("not linearizable") || said.contains("ms early"),
        "{said}"
    );
    let said = find_bug_in_move("lose-key");
    assert!(
        said.contains("not linearizable") || said.contains("were lost"),
        "{said}"
    );
}
