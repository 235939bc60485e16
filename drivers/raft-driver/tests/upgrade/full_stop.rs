//! Upgrades with a full stop: all nodes of a released service are killed, and today's programs
//! take their directories. `cargo xtask full-stop` runs these tests for each release.

use std::collections::BTreeMap;

use raft_driver::{Entry, Sink, Source, State, legacy};

use super::{Map, others, reserve_ports, variable};

/// Leaves two directories with a snapshot and a log after it, and a third that is far behind.
fn write_and_stop(map: &mut Map) {
    map.kill_under_writes(0);
    map.outrun(0);
    for command in map.group.submit_batch(1) {
        let outcome = map.group.nodes[1].line();
        map.note(&command, &outcome);
    }
    map.execute(2, "last=write");
    for node in &mut map.group.nodes[1..] {
        node.0.crash();
    }
}

fn upgrade(name: &str) {
    let _ports = reserve_ports();
    let mut map = Map::start(&variable(&format!("{name}_RELEASED")));
    write_and_stop(&mut map);
    let today = variable(&format!("{name}_TODAY"));
    (0..3).for_each(|index| map.group.restart(index, &today));
    (0..3).for_each(|index| map.check(index));
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn raft_servers_lose_no_acknowledged_write() {
    upgrade("TYPED_MAP");
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn paxos_servers_lose_no_acknowledged_write() {
    upgrade("PAXOS_MAP");
}

/// The state of the released example `map`, which ran on `Member`. It keeps each key's last command.
#[derive(Default)]
struct Commands(BTreeMap<String, String>);

impl State for Commands {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        let line = str::from_utf8(command.payload).expect("a line of text");
        let (key, _) = line.split_once('=').expect("a key and a value");
        self.0.insert(key.into(), line.into());
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.value(&self.0);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.value().map(Commands)
    }
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn members_directories_have_every_acknowledged_write_in_any_majority() {
    let _ports = reserve_ports();
    let mut map = Map::start_in(&variable("MAP_RELEASED"), "node");
    write_and_stop(&mut map);
    for absent in 0..3 {
        let directories = others(absent).map(|index| map.group.directory(index));
        let (Commands(commands), _) = legacy::read_cluster(&directories).unwrap();
        for (key, value) in &map.acknowledged {
            let is_kept = commands.get(key) == Some(&format!("{key}={value}"));
            assert!(is_kept, "without node {}, {key} is lost", absent + 1);
        }
    }
}
