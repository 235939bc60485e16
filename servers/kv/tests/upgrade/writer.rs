//! A client that keeps writing while nodes are replaced, and a check that no write is lost.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use crate::support::{Client, Node, wait_until};

/// How a key is written. Each way is idempotent, so a write with an unknown outcome is repeated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Set,
    Expiring,
    Several,
    Transaction,
    Hash,
    Stream,
}

impl Kind {
    /// The kinds that a program reads if it reads operations up to this version.
    fn up_to(version: u8) -> Vec<Self> {
        let all = [
            (Self::Set, 1),
            (Self::Expiring, 1),
            (Self::Several, 1),
            (Self::Transaction, 2),
            (Self::Hash, 3),
            (Self::Stream, 3),
        ];
        let known = all.into_iter().filter(|(_, since)| *since <= version);
        known.map(|(kind, _)| kind).collect()
    }

    /// Writes once. The error is an answer that is no acknowledgement.
    fn write(self, client: &mut Client, key: &str, value: &str) -> Result<(), String> {
        let answer = match self {
            Self::Set => client.call(&["SET", key, value]),
            Self::Expiring => client.call(&["SET", key, value, "EXAT", "4102444800"]),
            Self::Several => client.call(&["MSET", key, value]),
            Self::Transaction => {
                let (head, tail) = value.split_at(value.len() / 2);
                client.call(&["MULTI"]);
                client.call(&["SET", key, head]);
                client.call(&["APPEND", key, tail]);
                client.call(&["EXEC"])
            }
            Self::Hash => client.call(&["HSET", key, "field", value]),
            Self::Stream => client.call(&["XADD", key, "1-1", "field", value]),
        };
        let is_acknowledged = match self {
            Self::Set | Self::Expiring | Self::Several => answer == "+OK",
            Self::Transaction => answer == format!("+OK\n:{}", value.len()),
            // In both, the second answer says that an earlier attempt took effect.
            Self::Hash => answer == ":1" || answer == ":0",
            Self::Stream => answer == "1-1" || answer.contains("is equal or smaller"),
        };
        is_acknowledged.ok_or(answer)
    }

    /// The request that reads the key, and the answer that it must get.
    fn read<'a>(self, key: &'a str, value: &str) -> (Vec<&'a str>, String) {
        match self {
            Self::Set | Self::Expiring | Self::Several | Self::Transaction => {
                (vec!["GET", key], value.into())
            }
            Self::Hash => (vec!["HGETALL", key], format!("field\n{value}")),
            Self::Stream => (
                vec!["XRANGE", key, "-", "+"],
                format!("1-1\nfield\n{value}"),
            ),
        }
    }
}

/// Writes one key after the other until told to end, each until it is acknowledged.
pub(super) struct Writer {
    is_over: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    /// Returns how each acknowledged key was written.
    thread: JoinHandle<Vec<Kind>>,
}

impl Writer {
    /// Starts writing with all operations that the first node reads.
    pub(super) fn start(nodes: &[Node]) -> Self {
        let version = super::version_read_by(&nodes[0]);
        let addresses: Vec<SocketAddr> = nodes.iter().map(|node| node.client).collect();
        let (is_over, acknowledged) = <(Arc<AtomicBool>, Arc<AtomicUsize>)>::default();
        let thread = {
            let (is_over, acknowledged) = (Arc::clone(&is_over), Arc::clone(&acknowledged));
            spawn(move || {
                let (mut at, mut client, mut written) = (addresses[0], None, Vec::new());
                let kinds = Kind::up_to(version).into_iter().cycle();
                for kind in kinds.take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    write(kind, written.len(), &addresses, &mut at, &mut client);
                    written.push(kind);
                    acknowledged.store(written.len(), Ordering::Relaxed);
                    sleep(Duration::from_millis(2));
                }
                written
            })
        };
        Self {
            is_over,
            acknowledged,
            thread,
        }
    }

    /// Waits until more writes are acknowledged, at least one of each kind.
    pub(super) fn go_on(&self) {
        let before = self.acknowledged.load(Ordering::Relaxed);
        let is_further = || self.acknowledged.load(Ordering::Relaxed) >= before + 10;
        wait_until("writes", is_further);
    }

    /// Stops, checks every node for every acknowledged key, and returns the number of keys.
    pub(super) fn end(self, nodes: &[Node]) -> usize {
        self.is_over.store(true, Ordering::Relaxed);
        let written = self.thread.join().unwrap();
        nodes.iter().for_each(|node| check(node, &written));
        written.len()
    }
}

/// Writes a key at any node that accepts it.
fn write(
    kind: Kind,
    number: usize,
    all: &[SocketAddr],
    at: &mut SocketAddr,
    client: &mut Option<Client>,
) {
    let (key, value) = (key(number), value(number));
    loop {
        let mut moved = None;
        if let Some(mut connected) = client.take().or_else(|| Client::connect(*at)) {
            let Err(answer) = kind.write(&mut connected, &key, &value) else {
                *client = Some(connected);
                return;
            };
            let redirect = answer.strip_prefix("-MOVED ");
            moved = redirect.and_then(|rest| rest.split_once(' ')?.1.parse().ok());
        }
        let here = all.iter().position(|address| address == at).unwrap();
        *at = moved.unwrap_or(all[(here + 1) % all.len()]);
        sleep(Duration::from_millis(5));
    }
}

fn key(number: usize) -> String {
    format!("key{number}")
}

fn value(number: usize) -> String {
    format!("value of {number}")
}

/// Checks that the node's own copy has all of these keys, and no other.
fn check(node: &Node, written: &[Kind]) {
    let mut client = node.wait_for_read(&["DBSIZE"], &format!(":{}", written.len()));
    for (number, kind) in written.iter().enumerate() {
        let key = key(number);
        let (request, expected) = kind.read(&key, &value(number));
        client.push(&request);
        client.push(&["TTL", &key]);
        assert_eq!(client.answer(), expected, "node {}", node.id);
        let is_expiring = client.answer() != ":-1";
        assert_eq!(
            is_expiring,
            *kind == Kind::Expiring,
            "node {}, {key}",
            node.id
        );
    }
}
