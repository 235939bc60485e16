//! The example `raft_tokio`, as real processes.
//!
//! Cargo does not build examples for a test program. So a member is a copy of this program, which
//! runs the example in place of the test `members_keep_every_write_through_kills_and_replacements`.

#[allow(dead_code, clippy::duplicate_mod)]
#[path = "../examples/event_loop/raft_tokio.rs"]
mod program;

use std::assert_matches;
use std::net::{SocketAddr, UdpSocket};
use std::process::{self, Command, ExitCode, Stdio};
use std::time::Duration;
use std::{env, fs, io, iter};

use loopback::{Cluster, Wait};
use program::node::{Result, StateMachine};
use program::udp::{self, Failure, Handle, Start};
use tempfile::TempDir;
use tokio::task::JoinSet;

const ARGUMENTS: &str = "EXAMPLE_ARGUMENTS";
const MEMBER_TEST: &str = "on_tokio::members_keep_every_write_through_kills_and_replacements";
const ANSWERS: [&str; 4] = ["was ", "is ", "removed ", "error: "];

struct Group {
    nodes: Cluster<TempDir>,
    addresses: Vec<SocketAddr>,
    /// The keys from 0 up to this one are acknowledged.
    written: usize,
}

impl Group {
    fn new() -> Self {
        Self::at([(); 4].map(|()| loopback::free_address().unwrap()).into())
    }

    fn at(addresses: Vec<SocketAddr>) -> Self {
        let mut nodes = Cluster::new(tempfile::tempdir().unwrap());
        addresses.iter().for_each(|_| nodes.add());
        Self {
            nodes,
            addresses,
            written: 0,
        }
    }

    /// Three members, of which the first has bootstrapped.
    fn of_three() -> Self {
        let group = Self::new();
        group.start(0, &["--bootstrap"]);
        for node in [1, 2] {
            group.join(node, 0);
            group.await_log(node, "has joined");
        }
        group
    }

    fn start_with(&self, node: usize, arguments: &[&str]) {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", MEMBER_TEST, "--nocapture", "--quiet"]);
        command.env(ARGUMENTS, arguments.join("\n"));
        let started = self.nodes[node].start(command.stdout(Stdio::piped()));
        started.unwrap();
    }

    fn start(&self, node: usize, flags: &[&str]) {
        let (address, directory) = (self.address(node), self.nodes.directory(node));
        let place = [address.as_str(), directory.to_str().unwrap()];
        self.start_with(node, &[&place, flags].concat());
    }

    fn address(&self, node: usize) -> String {
        self.addresses[node].to_string()
    }

    fn join(&self, node: usize, contact: usize) {
        self.start(node, &["--join", &self.address(contact)]);
    }

    fn wipe(&self, node: usize) {
        self.nodes[node].kill();
        fs::remove_dir_all(self.nodes.directory(node)).unwrap();
    }

    fn await_log(&self, node: usize, text: &str) {
        Wait::TEST.expect(text, || {
            self.nodes[node].check().unwrap();
            self.nodes[node].log().contains(text).then_some(())
        });
    }

    #[track_caller]
    fn expect_refusal(&self, node: usize, text: &str) {
        assert_eq!(self.nodes[node].expect_exit().code(), Some(1));
        assert!(self.nodes[node].log().contains(text), "{text}");
    }

    fn ask(&self, node: usize, line: &str) -> String {
        let answer = self.nodes[node].with(|process| {
            process.tell(line)?;
            loop {
                let line = process.line(Duration::from_secs(120));
                let line = line.map_err(io::Error::other)?;
                if ANSWERS.iter().any(|it| line.starts_with(it)) {
                    return Ok(line);
                }
            }
        });
        answer.unwrap()
    }

    /// Asks all running nodes in turn, and returns the first that has no error, with its answer.
    fn ask_any(&self, line: &str) -> (usize, String) {
        Wait::TEST.expect(line, || {
            let running = (0..self.nodes.len()).filter(|it| self.nodes[*it].is_started());
            let mut answers = running.map(|node| (node, self.ask(node, line)));
            answers.find(|(_, answer)| !answer.starts_with("error"))
        })
    }

    /// Returns the leader. The values are long, so that the log is compacted after a hundred.
    fn write(&mut self, count: usize) -> usize {
        let keys = self.written..self.written + count;
        self.written = keys.end;
        let leaders = keys.map(|key| self.ask_any(&format!("set {key} {key:0500}")).0);
        leaders.fold(0, |_, leader| leader)
    }

    fn verify(&self, node: usize) {
        for key in 0..self.written {
            let answer = Wait::TEST.expect("a read", || {
                Some(self.ask(node, &format!("get {key}"))).filter(|it| it.starts_with("is"))
            });
            assert_eq!(answer, format!("is Some(\"{key:0500}\")"));
        }
    }

    fn remove(&self, node: usize, asked: usize) {
        let line = format!("remove {}", self.address(node));
        Wait::TEST.expect(&line, || {
            // An attempt may take effect after its timeout.
            let answer = self.ask(asked, &line);
            (answer.starts_with("removed") || answer.ends_with("is no member")).then_some(())
        });
    }
}

/// A later version of the example. The example can read its snapshot only before the first command.
#[derive(Default)]
struct Newer {
    has_applied: bool,
}

impl StateMachine for Newer {
    type Answer = ();

    fn apply(&mut self, _: &[u8]) -> Result {
        self.has_applied = true;
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        vec![u8::from(self.has_applied)]
    }

    fn restore(_: &[u8]) -> Result<Self> {
        Ok(Self::default())
    }
}

/// Bootstraps a group, and writes commands that have more than a key and a value.
#[tokio::main(flavor = "current_thread")]
async fn run_newer(address: &str, directory: &str, count: usize) {
    let started = udp::start::<Newer>(address.parse().unwrap(), directory.into(), Start::Bootstrap);
    let (member, running) = started.await.unwrap();
    tokio::spawn(running);
    for _ in 0..count {
        write_with_retries(member.clone()).await;
    }
}

/// Bootstraps a group, and then stops and starts its member while clients write.
#[tokio::main(flavor = "current_thread")]
async fn run_restarts(address: &str, directory: &str, count: usize) {
    for start in iter::once(Start::Bootstrap).chain(iter::repeat_n(Start::Restart, count)) {
        let started = udp::start::<Newer>(address.parse().unwrap(), directory.into(), start);
        let (member, running) = started.await.unwrap();
        let running = tokio::spawn(running);
        let mut clients = JoinSet::from_iter((0..500).map(|_| write_with_retries(member.clone())));
        clients.join_next().await.unwrap().unwrap();

        clients.shutdown().await;
        drop(member);
        running.await.unwrap().unwrap();
    }
}

async fn write_with_retries(member: Handle<Newer>) {
    while member.write(vec![0; 200]).await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[slow]
#[test]
fn members_keep_every_write_through_kills_and_replacements() {
    if let Ok(arguments) = env::var(ARGUMENTS) {
        let arguments = Vec::from_iter(arguments.lines().map(String::from));
        if let [address, directory, flag, count] = &arguments[..]
            && let Ok(count) = count.parse()
        {
            match flag.as_str() {
                "--newer" => run_newer(address, directory, count),
                "--restarts" => run_restarts(address, directory, count),
                other => panic!("{other} takes no count"),
            }
            process::exit(0);
        }
        let code = program::run(&arguments);
        process::exit(i32::from(code != ExitCode::SUCCESS));
    }

    // The order of the first starts does not matter, and any member can be the contact.
    let mut group = Group::new();
    group.join(1, 0);
    group.join(2, 1);
    group.start(0, &["--bootstrap"]);
    group.await_log(1, "has joined");
    group.await_log(2, "has joined");
    group.ask_any("set colour red");
    let (_, answer) = group.ask_any("set colour red");
    assert_eq!(answer, "was Some(\"red\")");

    let leader = group.write(20);
    group.nodes[leader].kill();
    group.write(150);
    group.start(leader, &[]);
    group.verify(leader);

    // Only their directories tell the members where the others are.
    (0..3).for_each(|node| group.nodes[node].kill());
    (0..3).for_each(|node| group.start(node, &[]));
    let leader = group.write(1);

    // A new machine replaces the leader.
    group.join(3, (leader + 1) % 3);
    group.await_log(3, "has joined");
    group.remove(leader, leader);
    group.nodes[leader].kill();
    group.write(1);
    group.verify(3);

    // A member loses its disk, and returns at its address.
    let (wiped, other) = ((leader + 1) % 3, (leader + 2) % 3);
    group.wipe(wiped);
    group.start(wiped, &[]);
    group.expect_refusal(wiped, "the storage is empty");
    group.join(wiped, 3);
    group.expect_refusal(wiped, "has lost its storage: remove it first");
    group.remove(wiped, 3);
    group.join(wiped, 3);
    group.await_log(wiped, "has joined");

    // The two new members are a majority.
    group.nodes[other].kill();
    group.write(1);
    group.verify(wiped);
}

#[slow]
#[test]
fn mistakes_are_reported() {
    let group = Group::new();
    group.start_with(0, &["--help"]);
    group.expect_refusal(0, "pass ADDRESS DIRECTORY");
    group.start(0, &["--join", "elsewhere"]);
    group.expect_refusal(0, "`elsewhere` is no IPv4 address");

    group.start(0, &["--bootstrap"]);
    group.ask_any("set colour red");
    let stranger = UdpSocket::bind("127.0.0.1:0").unwrap();
    for junk in [&[][..], &[0, 3, 1, 2, 3], &[1], &[9; 2_000]] {
        stranger.send_to(junk, group.addresses[0]).unwrap();
    }
    for (line, error) in [
        ("put colour".into(), "type `set KEY VALUE`"),
        (format!("set long {:02000}", 0), "exceeds the limit"),
        (format!("remove {}", group.address(1)), "is no member"),
        (
            format!("remove {}", group.address(0)),
            "no voter would be left",
        ),
    ] {
        let answer = group.ask(0, &line);
        assert!(answer.contains(error), "{answer}");
    }
    group.start(0, &["--bootstrap"]);
    group.expect_refusal(0, "without bootstrapping");
    let directory = group.nodes.directory(0);
    group.start_with(0, &[&group.address(1), directory.to_str().unwrap()]);
    group.expect_refusal(0, "start it at that address");

    // An operator bootstraps a second group at the address of a member, while the other is down.
    group.start(0, &[]);
    group.join(1, 0);
    group.await_log(1, "has joined");
    group.wipe(1);
    group.nodes[0].kill();
    group.start(1, &["--bootstrap"]);
    group.ask_any("set colour blue");
    group.start(0, &[]);
    group.await_log(1, &format!("from {}: WrongGroup", group.address(0)));
}

#[slow]
#[test]
fn a_wiped_member_refuses_to_bootstrap_a_second_group() {
    let group = Group::of_three();
    group.wipe(0);
    // The others have no leader at first, and then have elected one.
    for _ in 0..2 {
        group.start(0, &["--bootstrap"]);
        group.expect_refusal(0, "join instead of bootstrapping");
        group.ask_any("set colour red");
    }
    group.remove(0, 1);
    group.join(0, 1);
    group.await_log(0, "has joined");
}

#[slow]
#[test]
fn a_join_says_that_its_contact_knows_no_leader() {
    let group = Group::of_three();
    (0..3).for_each(|node| group.nodes[node].kill());
    group.start(0, &[]);
    group.join(3, 0);
    group.await_log(3, "it knows no leader");
}

#[slow]
#[test]
fn a_removed_node_joins_again_with_its_old_directory() {
    let group = Group::of_three();
    group.nodes[2].kill();
    group.remove(2, 0);
    group.join(2, 0);
    group.await_log(2, "has joined");

    // It is part of the majority, and restarts with the same flag although its contact is down.
    group.nodes[0].kill();
    group.join(2, 0);
    group.await_log(2, "has joined");
    group.ask_any("set colour red");
}

#[slow]
#[test]
fn a_member_stops_at_a_command_that_it_cannot_read() {
    let group = Group::new();
    group.start(0, &["--newer", "1"]);
    assert!(group.nodes[0].expect_exit().success());
    group.start(0, &[]);
    group.expect_refusal(0, "cannot apply a command");
}

#[slow]
#[test]
fn the_error_of_a_mistyped_directory_names_it() {
    let group = Group::new();
    let parent = tempfile::tempdir().unwrap();
    fs::write(parent.path().join("file"), "").unwrap();
    for name in ["missing", "file/below"] {
        let path = parent.path().join(name).display().to_string();
        group.start_with(0, &[&group.address(0), &path]);
        group.expect_refusal(0, &path);
    }
}

#[slow]
#[test]
fn the_error_of_an_unreadable_snapshot_names_it() {
    let group = Group::new();
    group.start(0, &["--newer", "300"]);
    assert!(group.nodes[0].expect_exit().success());
    group.start(0, &[]);
    group.expect_refusal(0, "cannot restore the snapshot");
}

/// Its members need the feature `test-tiers/slow`.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs a network namespace; the step `network` runs it"]
fn machines_that_are_off_do_not_stall_the_majority() {
    use loopback::Subnet;

    Subnet::run(|subnet| {
        let addresses = (1..=5).map(|machine| (Subnet::ipv4(machine), 7001).into());
        let mut group = Group::at(addresses.collect());
        group.start(0, &["--bootstrap"]);
        for node in 1..5 {
            group.join(node, 0);
            group.await_log(node, "has joined");
        }
        let leader = group.write(1);
        for node in (0..5).filter(|node| *node != leader).take(2) {
            group.nodes[node].kill();
            subnet.switch_off(group.addresses[node].ip());
        }
        Wait::TEST.expect("a full send buffer", || {
            group.write(5);
            group.verify(leader);
            (subnet.overflows() > 0).then_some(())
        });
        group.write(20);
        group.verify(leader);
    });
}

/// It has a process of its own, because a child that another test starts holds a copy of the
/// socket for a moment.
#[slow]
#[test]
fn a_busy_member_stops_with_its_last_handle_and_starts_again() {
    let group = Group::new();
    group.start(0, &["--restarts", "5"]);
    assert!(group.nodes[0].expect_exit().success());
}

#[slow]
#[tokio::test]
async fn a_write_that_finds_the_window_full_is_busy_and_a_long_one_is_refused() {
    let group = Group::new();
    let address = group.address(0).parse().unwrap();
    let started = udp::start::<Newer>(address, group.nodes.directory(0), Start::Bootstrap);
    let (member, running) = started.await.unwrap();
    tokio::spawn(running);
    write_with_retries(member.clone()).await;

    let write = |member: Handle<Newer>| async move { member.write(vec![0; 1_000]).await };
    let clients = JoinSet::from_iter((0..2_000).map(|_| write(member.clone())));
    let failures = Vec::from_iter(clients.join_all().await.into_iter().filter_map(Result::err));
    assert!(!failures.is_empty(), "the window was never full");
    for failure in failures {
        assert_matches!(failure, Failure::Busy);
    }
    let long = member.write(vec![0; 1_001]).await;
    assert_matches!(long, Err(Failure::Refused(_)));
}

/// A test cannot change a constant, so this one reads the source.
#[test]
fn every_other_timeout_follows_the_constant_that_users_raise() {
    let source = concat!(
        include_str!("../examples/event_loop/node.rs"),
        include_str!("../examples/event_loop/udp.rs"),
    );
    let fixed = source.lines().filter(|it| it.contains("Duration::from_"));
    let names = fixed.filter_map(|line| line.split(':').next()?.rsplit(' ').next());
    assert_eq!(Vec::from_iter(names), ["TIMEOUT", "RETRY_INTERVAL"]);
}
