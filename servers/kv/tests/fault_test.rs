//! `kv storm` detects a wrong reply. The longer CI step `chaos` checks that there are none.

use std::process::Command;
use std::sync::Arc;

use kv::demo::{group::Group, screen::Screen};
use kv::fault_test::faults::{Fault, Faults};
use kv::fault_test::{clients::Clients, network::Network};
use proof_kit::{Random, random::Stream};

use crate::support::{PROGRAM, assert_says, for_both, run};

for_both! {
    #[slow] a_read_that_is_old_is_found;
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
        // The cost of a check grows exponentially with the number of concurrent requests.
        "--clients",
        "4",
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

/// The clients and the faults run there, so a long check would stall them.
#[test]
fn histories_are_checked_outside_the_workers_of_the_runtime() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.max_blocking_threads(1).build().unwrap();
    // While the only other thread is held, no check can end.
    let (release, held) = std::sync::mpsc::channel::<()>();
    runtime.spawn_blocking(move || held.recv());
    let clients = Clients::new(Vec::new(), false);
    runtime.block_on(async {
        tokio::join!(clients.check(Vec::new()), async {
            tokio::task::yield_now().await;
            assert!(clients.is_checking());
            drop(release);
        })
    });
    assert!(!clients.is_checking() && clients.tally().linearizable == 1);
}

/// The group adds the node, but `kv join` fails. With Paxos, an election follows the addition.
#[slow]
#[tokio::test]
async fn the_run_survives_a_join_that_an_election_leaves_uncertain() {
    let root = tempfile::tempdir().unwrap();
    let [program, marker] = ["kv", "kv.fail"].map(|name| root.path().join(name));
    let script = format!(
        "#!/bin/sh\n[ $1 = join ] && [ -e \"$0.fail\" ] || exec '{PROGRAM}' \"$@\"\n\
         '{PROGRAM}' \"$@\" && rm \"$0.fail\"\nexit 1\n"
    );
    // A file that this process writes may stay open in the child of another test, and not run.
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"printf %s "$0" > "$1" && chmod +x "$1""#, &script]);
    assert!(shell.arg(&program).status().unwrap().success());
    let mut group = Group::prepare(program).unwrap();
    group.bootstrap("paxos").await.unwrap();
    std::fs::write(&marker, "").unwrap();

    let (network, _) = Network::between(&[]).unwrap();
    let clients = Arc::new(Clients::new(group.addresses(), false));
    let (screen, mut chance) = (Screen::new(3), Random::new(1, Stream::Faults));
    let mut faults = Faults::new(&mut group, network, clients, &screen);
    faults.choose(&[Fault::Remove]);
    faults.inject(&mut chance).await.unwrap();
    faults.heal().await.unwrap();
    assert!(!marker.exists());
    group.clean_up().unwrap();
}

/// Runs until the planted bug is found, and returns all output.
fn find_bug_in_move(bug: &str) -> String {
    let mut command = Command::new(PROGRAM);
    command.args("chaos --shards 3 --seconds 300 --faults set-clock --check-early".split(' '));
    let output = command.env("KV_PLANTED_BUG", bug).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
#[ignore = "cargo xtask chaos: nine busy nodes would starve other tests"]
fn a_write_to_a_frozen_slot_is_found() {
    let said = find_bug_in_move("write-while-frozen");
    assert_says(&said, "These requests are not linearizable");
}

#[test]
#[ignore = "cargo xtask slow-tests: nine busy nodes would starve other tests"]
fn keys_that_a_move_loses_expires_or_leaves_behind_are_found() {
    let said = find_bug_in_move("keep-keys");
    assert_says(&said, "holds keys of slots that its shard does not own");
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
