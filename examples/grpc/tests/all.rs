//! The mishaps of identity from tools/test-support/mishaps/table.md, with real processes.

#![cfg(unix)]

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use loopback::process::Signal;
use loopback::{Wait, copy_directory, free_address};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_grpc");
/// Turns a hang into a failure, which prints the logs.
const HANG: Duration = Duration::from_secs(120);

#[track_caller]
fn until<T>(look: impl FnMut() -> Option<T>) -> T {
    Wait::new(HANG, Duration::from_millis(5)).expect("a condition", look)
}

struct Node {
    id: usize,
    members: Vec<SocketAddr>,
    process: loopback::Node,
    scratch: TempDir,
}

impl Node {
    fn new(id: usize, members: &[SocketAddr]) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let name = format!("node {id} of {members:?}");
        Node {
            id,
            members: members.to_vec(),
            process: loopback::Node::new(name, Some(scratch.path().join("log"))),
            scratch,
        }
    }

    fn directory(&self) -> PathBuf {
        self.scratch.path().join("data")
    }

    fn start(&mut self, flags: &[&str]) {
        let mut command = Command::new(PROGRAM);
        command.args(["serve", &self.id.to_string()]);
        command.arg(self.directory()).args(flags);
        command.args(self.members.iter().map(SocketAddr::to_string));
        command.env_remove("RUST_LOG");
        command.stdout(self.process.open_log().unwrap());
        self.process.start(&mut command).unwrap();
    }

    fn kill(&mut self) {
        self.process.kill();
    }

    /// A node with the same id and a copy of the directory, at a new address.
    fn copy(&self) -> Node {
        let mut copy = Node::new(self.id, &self.members);
        copy.members[self.id - 1] = free_address().unwrap();
        let is_running = self.process.is_started();
        if is_running {
            self.process.pause();
        }
        copy_directory(&self.directory(), &copy.directory()).unwrap();
        if is_running {
            self.process.signal(Signal::CONT).unwrap();
        }
        copy
    }

    fn wipe(&mut self) {
        self.kill();
        fs::remove_dir_all(self.directory()).unwrap();
    }

    fn start_with_directory_of(&mut self, other: &Node) {
        self.wipe();
        fs::rename(other.directory(), self.directory()).unwrap();
        self.start(&[]);
    }

    /// Kills the node, and reads the id of its cluster.
    fn cluster_id(&mut self) -> String {
        self.kill();
        let survivor = raft_driver::server::inspect(self.directory()).unwrap();
        survivor.group.to_string()
    }

    fn add(&self, amount: u64) -> Option<u64> {
        let url = format!("http://{}", self.members[self.id - 1]);
        let mut client = Command::new(PROGRAM);
        client.args(["add", &url, &amount.to_string()]);
        let output = String::from_utf8(client.output().unwrap().stdout).unwrap();
        output.trim().parse().ok()
    }

    fn has_stopped(&mut self) -> bool {
        let status = self.process.exit_status();
        status
            .inspect(|status| assert_eq!(status.code(), Some(1)))
            .is_some()
    }

    /// Checks that the node has the acknowledged `sum`, adds to it, and returns the new one.
    #[track_caller]
    fn write(&mut self, sum: u64) -> u64 {
        let mut add = |amount| {
            assert!(!self.has_stopped(), "node {} has stopped", self.id);
            self.add(amount)
        };
        assert_eq!(until(|| add(0)), sum);
        let new_sum = until(|| add(1));
        assert!(new_sum > sum);
        new_sum
    }

    #[track_caller]
    fn await_log(&self, text: &str) {
        until(|| self.process.log().contains(text).then_some(()));
    }

    #[track_caller]
    fn await_stop(&mut self, cause: &str) {
        until(|| self.has_stopped().then_some(()));
        let log = self.process.log();
        let (_, error) = log.rsplit_once("Error: ").unwrap();
        assert!(error.contains(cause), "node {}: {error}", self.id);
    }

    /// The last leader that the node has logged.
    fn leader(&self) -> Option<usize> {
        let log = self.process.log();
        let (before, _) = log.rsplit_once(" leads in term")?;
        before.rsplit(' ').next()?.parse().ok()
    }
}

/// Three members, and the sum that they have acknowledged.
fn cluster() -> ([Node; 3], u64) {
    let members = [(); 3].map(|()| free_address().unwrap());
    let mut nodes = [1, 2, 3].map(|id| Node::new(id, &members));
    nodes.iter_mut().for_each(|node| node.start(&[]));
    let sum = write_at_each(&mut nodes, 0);
    (nodes, sum)
}

fn write_at_each(nodes: &mut [Node], sum: u64) -> u64 {
    nodes.iter_mut().fold(sum, |sum, node| node.write(sum))
}

#[test]
fn writes_survive_kills_of_the_leader() {
    let (mut nodes, mut sum) = cluster();
    for _ in 0..5 {
        let old = until(|| nodes[0].leader());
        let survivor = old % 3;
        let killed = Instant::now();
        nodes[old - 1].kill();
        until(|| nodes[survivor].leader().filter(|leader| *leader != old));
        let elected = killed.elapsed();
        assert_eq!(until(|| nodes[survivor].add(0)), sum);
        println!(
            "a leader after {elected:.0?}, a write after {:.0?}",
            killed.elapsed()
        );
        sum = nodes[survivor].write(sum);
        nodes[old - 1].start(&[]);
        sum = write_at_each(&mut nodes, sum);
    }
}

#[test]
fn a_second_process_on_a_copy_of_a_directory_stops() {
    let (mut nodes, mut sum) = cluster();
    // One of the three is the leader.
    for index in 0..3 {
        let mut second = nodes[index].copy();
        second.start(&[]);
        second.await_stop("another process has the same id");
        sum = write_at_each(&mut nodes, sum);
        // The peers must not remember the second process as the member's latest start.
        nodes[index].start(&[]);
        sum = write_at_each(&mut nodes, sum);
    }
}

#[test]
fn a_second_process_with_an_empty_directory_stops() {
    let (mut nodes, sum) = cluster();
    let mut second = nodes[2].copy();
    second.wipe();
    second.start(&[]);
    second.await_stop("another process has the same id");
    write_at_each(&mut nodes, sum);
}

#[test]
fn an_older_copy_of_a_directory_stops() {
    let (mut nodes, sum) = cluster();
    nodes[2].kill();
    let older = nodes[2].copy();
    nodes[2].start(&[]);
    let sum = write_at_each(&mut nodes, sum);
    nodes[2].start_with_directory_of(&older);
    // Only the handshake gives this cause. The leader's check of the log has another text.
    nodes[2].await_stop("has met this node at a later time");
    write_at_each(&mut nodes[..2], sum);
}

#[test]
fn a_wiped_member_rejoins_its_cluster() {
    let (mut nodes, sum) = cluster();
    let id = nodes[0].cluster_id();
    nodes[0].wipe();
    nodes[0].start(&[]);
    write_at_each(&mut nodes, sum);
    assert_eq!(nodes[0].cluster_id(), id);
}

#[test]
fn a_wiped_member_that_lists_only_itself_creates_no_second_cluster() {
    let (mut nodes, sum) = cluster();
    let wiped = &mut nodes[0];
    wiped.wipe();
    wiped.members.truncate(1);
    wiped.start(&[]);
    until(|| {
        assert_eq!(wiped.add(1), None);
        wiped.has_stopped().then_some(())
    });
    wiped.await_stop("was wiped");
    write_at_each(&mut nodes[1..], sum);
}

#[test]
fn a_node_that_dials_a_wrong_address_is_refused() {
    let (mut nodes, sum) = cluster();
    let mut confused = Node::new(2, &[nodes[0].members[2], free_address().unwrap()]);
    confused.start(&[]);
    confused.await_log("node 1 was dialled, and node 3 is there");
    write_at_each(&mut nodes, sum);
}

#[test]
fn a_node_of_another_cluster_is_refused() {
    let (mut nodes, sum) = cluster();
    let (mut staging, _) = cluster();
    staging.iter_mut().for_each(Node::kill);
    staging[1].members[0] = nodes[0].members[0];
    staging[1].start(&[]);
    nodes[0].await_log("it belongs to another cluster");
    let sum = write_at_each(&mut nodes, sum);

    // Otherwise the two would be a majority of staging, and rightly go on.
    staging[1].kill();
    nodes[2].start_with_directory_of(&staging[2]);
    nodes[2].await_stop("of another cluster");
    write_at_each(&mut nodes[..2], sum);
}

#[test]
fn the_old_majority_stops_when_it_returns_after_a_recovery() {
    let (mut nodes, sum) = cluster();
    nodes.iter_mut().for_each(Node::kill);
    let [old @ .., survivor] = &mut nodes;
    let lost = survivor.cluster_id();
    survivor.start(&["--recover", &lost, "--as=successor"]);
    let sum = survivor.write(sum);
    old.iter_mut().for_each(|node| node.start(&[]));
    for node in old {
        node.await_stop("cluster was replaced");
    }
    survivor.write(sum);
}

#[test]
fn a_recovery_at_a_new_address_stops_the_old_members_only_if_it_replaces_them() {
    let (mut nodes, sum) = cluster();
    let old = nodes[2].cluster_id();
    let [mut drill, mut successor] = [nodes[2].copy(), nodes[2].copy()];
    nodes[2].start(&[]);

    drill.start(&["--recover", &old, "--as=copy"]);
    drill.write(sum);
    // A successor probes each second.
    std::thread::sleep(Duration::from_secs(4));
    write_at_each(&mut nodes, sum);
    assert!(!drill.has_stopped());
    drill.kill();

    successor.start(&["--recover", &old, "--replace"]);
    for node in &mut nodes {
        node.await_stop("cluster was replaced");
    }
    successor.write(sum);
}

#[test]
fn connections_beyond_the_limit_are_closed_until_others_end() {
    let address = free_address().unwrap();
    let mut node = Node::new(1, &[address]);
    node.start(&[]);
    let sum = node.write(0);

    // The server greets each connection that it admits with its HTTP/2 settings.
    let admitted = |_| {
        let stream = TcpStream::connect(address).unwrap();
        (stream.peek(&mut [0]).ok()? > 0).then_some(stream)
    };
    let idle = Vec::from_iter((0..300).filter_map(admitted));
    assert!((250..=256).contains(&idle.len()), "{}", idle.len());
    drop(idle);
    node.write(sum);
}
