//! A client that keeps writing while nodes are replaced, and the check that nothing it wrote is lost.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use crate::support::{Client, Node, wait_for};

/// Writes one key after the other until told to end, each until it is acknowledged.
pub(super) struct Writer {
    is_over: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    thread: JoinHandle<()>,
}

impl Writer {
    pub(super) fn start(nodes: &[Node]) -> Self {
        let addresses: Vec<SocketAddr> = nodes.iter().map(|node| node.client).collect();
        let (is_over, acknowledged) = <(Arc<AtomicBool>, Arc<AtomicUsize>)>::default();
        let thread = {
            let (is_over, acknowledged) = (Arc::clone(&is_over), Arc::clone(&acknowledged));
            spawn(move || {
                let (mut at, mut client) = (addresses[0], None);
                while !is_over.load(Ordering::Relaxed) {
                    let number = acknowledged.load(Ordering::Relaxed);
                    write(number, &addresses, &mut at, &mut client);
                    acknowledged.store(number + 1, Ordering::Relaxed);
                    sleep(Duration::from_millis(2));
                }
            })
        };
        Self {
            is_over,
            acknowledged,
            thread,
        }
    }

    /// Waits until some more writes are acknowledged.
    pub(super) fn go_on(&self) {
        let before = self.acknowledged.load(Ordering::Relaxed);
        let is_further = || self.acknowledged.load(Ordering::Relaxed) >= before + 10;
        wait_for("writes", || is_further().then_some(()));
    }

    /// How many keys were acknowledged.
    pub(super) fn end(self) -> usize {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().unwrap();
        self.acknowledged.load(Ordering::Relaxed)
    }
}

/// Writes a key, wherever that is possible. Writing it twice changes nothing.
fn write(number: usize, all: &[SocketAddr], at: &mut SocketAddr, client: &mut Option<Client>) {
    let (key, value) = (key(number), value(number));
    let words: &[&str] = match number % 3 {
        0 => &["SET", &key, &value],
        1 => &["SET", &key, &value, "EXAT", "4102444800"],
        _ => &["MSET", &key, &value],
    };
    loop {
        let connected = client.take().or_else(|| Client::connect(*at));
        let answer = connected.map(|mut connected| {
            let answer = connected.call(words);
            *client = Some(connected);
            answer
        });
        let moved = match answer.as_deref() {
            Some("+OK") => return,
            Some(answer) => answer.strip_prefix("-MOVED 15495 "),
            None => None,
        };
        *client = None;
        let here = all.iter().position(|address| address == at).unwrap();
        *at = match moved {
            Some(address) => address.parse().unwrap(),
            None => all[(here + 1) % all.len()],
        };
        sleep(Duration::from_millis(5));
    }
}

fn key(number: usize) -> String {
    format!("key{number}")
}

fn value(number: usize) -> String {
    format!("value of {number}")
}

/// Makes sure that a node by itself has all of so many keys, and no other.
#[track_caller]
pub(super) fn check(node: &Node, count: usize) {
    let mut client = node.connect();
    assert_eq!(client.call(&["READONLY"]), "+OK");
    wait_for(&format!("all keys on node {}", node.id), || {
        (client.call(&["DBSIZE"]) == format!(":{count}")).then_some(())
    });
    for number in 0..count {
        client.push(&["GET", &key(number)]);
        client.push(&["TTL", &key(number)]);
        assert_eq!(client.answer(), value(number), "node {}", node.id);
        let is_expiring = client.answer() != ":-1";
        assert_eq!(
            is_expiring,
            number % 3 == 1,
            "node {}, key {number}",
            node.id
        );
    }
}
