//! Rolling upgrades: processes of a released service are replaced by today's, one at a time, and
//! one is rolled back. The service is the README's map, on Raft and on Paxos.
//!
//! `cargo xtask upgrade` builds both versions of both programs and runs these tests. The module
//! `boards` does the same for a `Node` and for the runner.

mod boards;
mod full_stop;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, iter};

use loopback::{Process, Wait};
use tempfile::TempDir;

/// After this a test fails instead of hanging.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The number of commands that a node is given at once.
const BATCH: usize = 10;

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("xtask sets {name}"))
}

#[track_caller]
fn repeat_until(what: &str, mut is_done: impl FnMut() -> bool) {
    Wait::new(TIMEOUT, Duration::from_millis(1)).expect(what, || is_done().then_some(()));
}

/// The programs listen on fixed ports. The lock keeps other tests away.
fn reserve_ports() -> File {
    let lock = harness::ports::reserve(harness::ports::DRIVER_EXAMPLES).expect("the lock");
    for port in 7001..=7003 {
        let is_free = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        assert!(is_free, "another program uses port {port}");
    }
    lock
}

/// The indices of the two other nodes.
fn others(index: usize) -> [usize; 2] {
    [(index + 1) % 3, (index + 2) % 3]
}

/// A process that reads commands from standard input, one on each line.
struct Node(Process);

impl Node {
    fn start(program: &str, root: &Path, index: usize) -> Self {
        let mut command = Command::new(program);
        command.arg((index + 1).to_string()).current_dir(root);
        Self(Process::spawn_piped(&mut command).expect("the program starts"))
    }

    fn submit(&mut self, command: &str) {
        self.0.tell(command).expect("the node runs");
    }

    fn line(&self) -> String {
        self.0.line(TIMEOUT).expect("the node answers")
    }

    /// Kills the process once it has printed another line. Returns all output not read before.
    fn kill_while_busy(&mut self) -> Vec<String> {
        let first = self.line();
        self.0.crash();
        iter::once(first).chain(&self.0.output).collect()
    }
}

struct Group {
    /// Declared before the directory, so that the processes are dropped first.
    nodes: [Node; 3],
    root: TempDir,
    /// The name of a node's directory, before its id.
    directory: &'static str,
    submitted: usize,
}

impl Group {
    fn start(program: &str, directory: &'static str) -> Self {
        let root = tempfile::tempdir().expect("a directory");
        Self {
            nodes: [0, 1, 2].map(|index| Node::start(program, root.path(), index)),
            root,
            directory,
            submitted: 0,
        }
    }

    fn restart(&mut self, index: usize, program: &str) {
        self.nodes[index] = Node::start(program, self.root.path(), index);
    }

    /// Gives a node commands that are all new, without waiting for it. Returns them.
    fn submit_batch(&mut self, index: usize) -> Vec<String> {
        let numbers = self.submitted..self.submitted + BATCH;
        self.submitted = numbers.end;
        let commands: Vec<_> = numbers.map(|it| format!("key{it}=value{it}")).collect();
        commands.iter().for_each(|it| self.nodes[index].submit(it));
        commands
    }

    fn directory(&self, index: usize) -> PathBuf {
        let name = format!("{}-{}", self.directory, index + 1);
        self.root.path().join(name)
    }

    fn files(&self, index: usize) -> impl Iterator<Item = fs::DirEntry> {
        let files = fs::read_dir(self.directory(index));
        files.into_iter().flatten().flatten()
    }

    /// The names of a node's snapshot files, which contain index, term and checksum.
    fn snapshots(&self, index: usize) -> BTreeSet<String> {
        let names = self.files(index).map(|file| file.file_name());
        let names = names.filter_map(|name| name.into_string().ok());
        let names = names.filter(|name| name.starts_with("snapshot-"));
        names.map(|name| name.replace(".blocks", "")).collect()
    }

    fn wipe(&self, index: usize) {
        fs::remove_dir_all(self.directory(index)).expect("the node has a directory");
    }
}

/// For each order of the nodes: the two programs, and the indices of the nodes.
fn for_each_order(name: &str, test: fn(&str, &str, [usize; 3])) {
    let [released, today] = ["RELEASED", "TODAY"].map(|it| variable(&format!("{name}_{it}")));
    let _ports = reserve_ports();
    for order in orders() {
        test(&released, &today, order);
    }
}

/// The indices of the nodes, in each order in which they are to be replaced.
fn orders() -> Vec<[usize; 3]> {
    let indices = |order: &str| [0, 1, 2].map(|at| usize::from(order.as_bytes()[at] - b'1'));
    Vec::from_iter(variable("UPGRADE_ORDERS").split_whitespace().map(indices))
}

/// A running cluster of a program that prints the outcome of each command.
struct Map {
    group: Group,
    /// The last acknowledged value of each key.
    acknowledged: BTreeMap<String, String>,
}

impl Map {
    /// Records a command if this outcome acknowledges it, and says whether it does.
    fn note(&mut self, command: &str, outcome: &str) -> bool {
        // A `Member` prints the second word.
        let is_done = outcome.starts_with("Ok(") || outcome.starts_with("Done(");
        if is_done {
            let (key, value) = command.split_once('=').expect("a key and a value");
            self.acknowledged.insert(key.into(), value.into());
        }
        is_done
    }

    /// Repeats a command until it is acknowledged.
    fn execute(&mut self, index: usize, command: &str) {
        repeat_until("an acknowledgement", || {
            self.group.nodes[index].submit(command);
            let outcome = self.group.nodes[index].line();
            self.note(command, &outcome)
        });
    }

    fn wait_for_snapshot_of_another_node(&self, index: usize) {
        repeat_until("a snapshot from the other release", || {
            let own = self.group.snapshots(index);
            let theirs = others(index).map(|other| self.group.snapshots(other));
            theirs.iter().any(|theirs| !theirs.is_disjoint(&own))
        });
    }

    fn start(program: &str) -> Self {
        Self::start_in(program, "map")
    }

    /// `directory` is the name that the program gives to a node's directory, before its id.
    fn start_in(program: &str, directory: &'static str) -> Self {
        let mut map = Map {
            group: Group::start(program, directory),
            acknowledged: BTreeMap::new(),
        };
        map.execute(0, "first=write");
        map
    }

    fn restart(&mut self, index: usize, program: &str) {
        self.group.restart(index, program);
        self.check(index);
    }

    /// Kills a node while all nodes have commands in flight, and goes on writing at the others.
    fn kill_under_writes(&mut self, index: usize) {
        let batches = [0, 1, 2].map(|node| self.group.submit_batch(node));
        let outcomes = self.group.nodes[index].kill_while_busy();
        for (command, outcome) in batches[index].iter().zip(outcomes) {
            self.note(command, &outcome);
        }
        for other in others(index) {
            for command in &batches[other] {
                let outcome = self.group.nodes[other].line();
                self.note(command, &outcome);
            }
            self.execute(other, &format!("missed{}-{other}=", self.group.submitted));
        }
    }

    /// Writes until both other nodes have a snapshot beyond this node's log.
    fn outrun(&mut self, index: usize) {
        let before = others(index).map(|other| (other, self.group.snapshots(other)));
        let (mut count, padding) = (0, "p".repeat(60_000));
        repeat_until("new snapshots", || {
            // These keys make a snapshot of 3 MB, which is sent in about fifty chunks.
            count += 1;
            let command = format!("large{}={count}{padding}", count % 50);
            self.execute(others(index)[0], &command);
            let mut before = before.iter();
            before.all(|(other, old)| !self.group.snapshots(*other).is_subset(old))
        });
    }

    fn restart_for_snapshot(&mut self, index: usize, program: &str) {
        self.group.restart(index, program);
        self.wait_for_snapshot_of_another_node(index);
        self.check(index);
    }

    /// Checks that a node can write, and that its copy has all that was acknowledged.
    fn check(&mut self, index: usize) {
        self.execute(index, "ready=yes");
        let node = &mut self.group.nodes[index];
        for (key, value) in &self.acknowledged {
            repeat_until("a read", || {
                node.submit(key);
                let outcome = node.line();
                let is_read = outcome.starts_with("Ok(");
                let is_lost = is_read && outcome != format!("Ok(Some({value:?}))");
                assert!(!is_lost, "node {} lost {key}: {outcome:.60}", index + 1);
                is_read
            });
        }
    }
}

/// The programs do not show when a wiped node has its vote again, so no other is killed after it.
fn upgrade(released: &str, today: &str, [first, second, last]: [usize; 3]) {
    // Today's program joins nodes of the release, and gets a snapshot from them.
    let mut map = Map::start(released);
    map.kill_under_writes(first);
    map.outrun(first);
    map.group.wipe(first);
    map.restart_for_snapshot(first, today);
    drop(map);

    let mut map = Map::start(released);
    map.kill_under_writes(first);
    map.outrun(first);
    map.restart(first, today);
    // This node opens a journal and a snapshot of the release.
    map.kill_under_writes(second);
    map.restart(second, today);
    // The release follows a leader that runs today's program, first from its own directory. Then it
    // joins with an empty one, as a node does that is rolled back.
    map.kill_under_writes(last);
    map.restart(last, released);
    map.kill_under_writes(last);
    map.outrun(last);
    map.group.wipe(last);
    map.restart_for_snapshot(last, released);

    map.kill_under_writes(last);
    map.restart(last, today);
    (0..3).for_each(|index| map.check(index));
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn raft_servers_exchange_snapshots_and_lose_no_acknowledged_write() {
    for_each_order("TYPED_MAP", upgrade);
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn paxos_servers_exchange_snapshots_and_lose_no_acknowledged_write() {
    for_each_order("PAXOS_MAP", upgrade);
}
