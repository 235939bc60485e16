//! Real processes for tests, and a client that waits for conditions, not for time.

#![allow(unreachable_pub)]

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use loopback::Wait;
pub use loopback::process::Signal;
use loopback::process::output_of;
use resp::encode;
use resp::reply;

mod leaders;
pub use leaders::*;

/// After this a test fails instead of hanging: far longer than anything takes on the slowest machine.
const HANG: Duration = Duration::from_secs(120);

/// Waits until something is there.
#[track_caller]
pub fn wait_for<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    Wait::TEST.expect(what, look)
}

/// Addresses on loopback that were free just now, each given out once.
pub fn free_addresses<const COUNT: usize>() -> [SocketAddr; COUNT] {
    core::array::from_fn(|_| harness::ports::free_address())
}

/// This program.
pub const PROGRAM: &str = env!("CARGO_BIN_EXE_kv");

/// Runs the program to its end.
pub fn run(args: &[&str]) -> Output {
    let mut command = Command::new(PROGRAM);
    command.args(args).stdin(Stdio::null()).output().unwrap()
}

/// Runs the program, which has to fail, and returns the one line that it says.
#[track_caller]
pub fn refusal(args: &[&str]) -> String {
    let output = run(args);
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{args:?}: {said}");
    let lines: Vec<&str> = said
        .lines()
        .filter(|line| line.starts_with("kv: "))
        .collect();
    assert_eq!(lines.len(), 1, "{args:?}: {said}");
    assert!(!said.contains("panicked"), "{said}");
    lines[0].to_owned()
}

/// Runs each of these tests with groups that agree by Raft, and with groups that agree by Paxos.
#[allow(unused_macros)]
macro_rules! for_both {
    ($($(#[$more:meta])* $name:ident;)+) => {
        mod raft {
            $($(#[$more])* #[test] fn $name() { super::$name("raft"); })+
        }
        mod paxos {
            $($(#[$more])* #[test] fn $name() { super::$name("paxos"); })+
        }
    };
}
#[allow(unused_imports)]
pub(crate) use for_both;

/// One node: where it is, and its process while it runs.
pub struct Node {
    pub id: u64,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    pub directory: PathBuf,
    /// What it runs: this program, unless told otherwise.
    pub program: PathBuf,
    pub window: Option<&'static str>,
    /// More options of `kv serve`.
    pub options: Vec<String>,
    pub process: loopback::Node,
}

impl Node {
    /// A node below `root` that is neither made nor started.
    pub fn new(root: &Path, id: u64) -> Self {
        let [client, peer] = free_addresses();
        let directory = root.join(format!("n{id}"));
        Self {
            id,
            client,
            peer,
            process: loopback::Node::beside(&directory),
            directory,
            program: PROGRAM.into(),
            window: None,
            options: Vec::new(),
        }
    }

    fn place(&self) -> Vec<String> {
        [
            "--dir",
            self.directory.to_str().unwrap(),
            "--id",
            &self.id.to_string(),
            "--listen",
            &self.client.to_string(),
            "--peer-listen",
            &self.peer.to_string(),
        ]
        .map(str::to_owned)
        .into()
    }

    /// The words that make its directory.
    pub fn words(&self, word: &str, more: &[&str]) -> Vec<String> {
        let more = more.iter().map(|word| (*word).to_owned());
        let words = [word.to_owned()].into_iter();
        words.chain(self.place()).chain(more).collect()
    }

    /// Lets it found a group that agrees by this protocol.
    #[track_caller]
    pub fn found(&self, protocol: &str) {
        self.make(&self.words("init", &["--protocol", protocol]));
        self.skip_wait();
    }

    /// No earlier group has had its addresses, so it need not wait for one at its first start.
    pub fn skip_wait(&self) {
        // Earlier releases have no such file.
        let _ = fs::remove_file(self.directory.join("bootstrap"));
    }

    /// A node that leads a group of its own.
    #[track_caller]
    pub fn alone(root: &Path, protocol: &str) -> Self {
        let mut node = Self::new(root, 1);
        node.found(protocol);
        node.start();
        wait_for("a leader", || node.leads().then_some(()));
        node
    }

    #[track_caller]
    pub fn init(&self) {
        self.make(&self.words("init", &[]));
        self.skip_wait();
    }

    #[track_caller]
    pub fn join(&self, member: &Node) {
        self.make(&self.words("join", &["--member", &member.client.to_string()]));
    }

    #[track_caller]
    fn make(&self, words: &[String]) {
        output_of(Command::new(&self.program).args(words)).unwrap();
    }

    pub fn log(&self) -> String {
        self.process.whole_log()
    }

    pub fn start(&mut self) {
        self.start_as(Command::new(&self.program), &[]);
    }

    /// Starts it by another command, to which the arguments are added.
    pub fn start_as(&mut self, mut command: Command, more: &[&str]) {
        command
            .args(["serve", "--exit-with-stdin", "--dir"])
            .arg(&self.directory);
        if let Some(window) = self.window {
            command.args(["--window", window]);
        }
        command.args(&self.options).args(more).stdout(Stdio::null());
        self.process.start(&mut command).unwrap();
    }

    /// Kills it without warning.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Lets it end by itself, cleanly.
    #[track_caller]
    pub fn end(&mut self) {
        let status = self.process.shut_down().unwrap();
        assert!(status.success(), "{status}: {}", self.log());
    }

    /// Waits until it stops with an error, and returns the line that says why.
    #[track_caller]
    pub fn last_words(&mut self) -> String {
        let status = self.process.expect_exit();
        let log = self.log();
        assert_eq!(status.code(), Some(1), "{log}");
        let said = log.lines().rfind(|line| line.starts_with("kv: "));
        said.unwrap_or_else(|| panic!("{log}")).to_owned()
    }

    pub fn connect(&self) -> Client {
        let log = || self.log();
        wait_for(&format!("n{}; {}", self.id, log()), || {
            Client::connect(self.client)
        })
    }

    /// A connection that a former leader keeps open, because its client understands `MOVED`.
    pub fn connect_as_cluster_client(&self) -> Client {
        let mut client = self.connect();
        client.call(&["CLUSTER", "INFO"]);
        client
    }

    /// A field of `INFO`.
    pub fn field(&self, name: &str) -> Option<String> {
        let text = Client::connect(self.client)?.call(&["INFO"]);
        let mut lines = text.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.map(|value| value.trim().to_owned())
    }

    /// Whether it says that it leads.
    pub fn leads(&self) -> bool {
        self.process.is_started() && self.field("raft_role").as_deref() == Some("leader")
    }
}

/// Sends a signal to the process of a node.
pub fn signal(node: &Node, signal: Signal) {
    if signal == Signal::STOP {
        node.process.pause();
    } else {
        node.process.signal(signal).unwrap();
    }
}

/// Three nodes that agree.
pub fn trio(protocol: &str, root: &Path) -> Vec<Node> {
    trio_with(protocol, root, &[])
}

/// Three nodes with the longest election timeout, for a test that a stray election would break.
pub fn stable_trio(protocol: &str, root: &Path, options: &[&str]) -> Vec<Node> {
    trio_with(
        protocol,
        root,
        &[options, &["--election-timeout", "4000"]].concat(),
    )
}

/// Three nodes that are served with these options.
pub fn trio_with(protocol: &str, root: &Path, options: &[&str]) -> Vec<Node> {
    let mut nodes: Vec<Node> = (1..=3).map(|id| Node::new(root, id)).collect();
    for node in &mut nodes {
        node.options = options.iter().map(|word| (*word).to_owned()).collect();
    }
    form_group(protocol, &mut nodes);
    nodes
}

/// Makes a group in which each node has a vote. The first one may run already.
pub fn form_group(protocol: &str, nodes: &mut [Node]) {
    for index in 0..nodes.len() {
        match index {
            0 if nodes[index].process.is_started() => continue,
            0 => nodes[index].found(protocol),
            _ => nodes[index].join(&nodes[0]),
        }
        nodes[index].start();
        wait_for("a leader", || leader(nodes));
    }
    wait_for("all votes", || {
        let status = nodes[leader(nodes)?].connect().call(&["RAFT.STATUS"]);
        (status.matches(" Voter ").count() == nodes.len()).then_some(())
    });
    // With Paxos a change of members is followed by an election, and a member may need a snapshot.
    settled_leader(nodes);
}

/// A connection that says what came back in words.
pub struct Client {
    stream: TcpStream,
    arrived: Vec<u8>,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Option<Self> {
        let stream = TcpStream::connect(address).ok()?;
        // What is pushed is sent at once.
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(HANG)).unwrap();
        let arrived = Vec::new();
        Some(Self { stream, arrived })
    }

    pub fn send(&mut self, bytes: &[u8]) {
        // A server that has closed the connection says why before.
        let _ = self.stream.write_all(bytes);
    }

    pub fn push(&mut self, words: &[&str]) {
        let mut out = Vec::new();
        encode::request(&mut out, words.iter().map(|word| word.as_bytes()));
        self.send(&out);
    }

    /// The next answer; an empty text if the connection is closed.
    pub fn answer(&mut self) -> String {
        self.answer_as(|reply| reply.to_string())
    }

    /// The same, in the words that `show` has for it.
    pub fn answer_as(&mut self, show: fn(&reply::Reply<'_>) -> String) -> String {
        self.take_answer(&|reply, _| show(reply))
    }

    /// The same as it came, with a blank for each line end.
    pub fn raw_answer(&mut self) -> String {
        let text = self.take_answer(&|_, bytes| String::from_utf8_lossy(bytes).into_owned());
        text.trim_end_matches("\r\n").replace("\r\n", " ")
    }

    fn take_answer(&mut self, show: &dyn Fn(&reply::Reply<'_>, &[u8]) -> String) -> String {
        loop {
            if let Some((reply, len)) = reply::parse(&self.arrived).unwrap() {
                let text = show(&reply, &self.arrived[..len]);
                self.arrived.drain(..len);
                return text;
            }
            let mut bytes = [0; 4096];
            match undisturbed(|| self.stream.read(&mut bytes)) {
                Ok(0) => return String::new(),
                Ok(len) => self.arrived.extend_from_slice(&bytes[..len]),
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => {
                    return String::new();
                }
                Err(error) => panic!("no answer: {error}"),
            }
        }
    }

    /// Whether anything of the next answer is here, or comes in time.
    pub fn is_answered_within(&mut self, time: Duration) -> bool {
        self.stream.set_read_timeout(Some(time)).unwrap();
        let is_here =
            !self.arrived.is_empty() || undisturbed(|| self.stream.peek(&mut [0])).is_ok();
        self.stream.set_read_timeout(Some(HANG)).unwrap();
        is_here
    }

    pub fn call(&mut self, words: &[&str]) -> String {
        self.push(words);
        self.answer()
    }
}

/// Waits on when a signal comes between: that the server of another test has ended.
fn undisturbed<T>(mut wait: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
    loop {
        match wait() {
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}
