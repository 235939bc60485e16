//! A mesh without sockets or files, in which a test decides what is delivered, synced and lost.

mod cases;
mod copies;
mod identity;
mod memory;
mod progress;
mod reconnection;
mod simulation;
mod stored;

use std::collections::{BTreeMap, BTreeSet};

use mesh::frame::{self, Bytes, Frame};
use mesh::node::{Node, Outcome, Refusal, Start};
use mesh::value::{Answer, Operation};
use node_io::testing::SimulatedDirectory;
use replication_core::{Duration, Instant};
use tokio::sync::oneshot::error::TryRecvError;

use crate::node::id;

pub(crate) type Simulated = Node<SimulatedDirectory>;

pub(crate) fn set(value: &str) -> Operation<'_> {
    Operation::Set(Bytes(value.as_bytes()))
}

pub(crate) fn insert(member: &str) -> Operation<'_> {
    Operation::Insert(vec![Bytes(member.as_bytes())])
}

/// The strings of an answer, sorted, or its number.
pub(crate) fn words(answer: Answer) -> String {
    let mut values = match answer {
        Answer::List(values) | Answer::Set(values) => values,
        Answer::Value(value) => Vec::from_iter(value),
        Answer::Integer(number) => return number.to_string(),
        Answer::Ok => return "OK".into(),
        Answer::Status(text) | Answer::Error(text) => return text,
    };
    values.sort();
    String::from_utf8(values.join(&b' ')).unwrap()
}

/// Nodes by a name, which is their id unless a test says otherwise.
#[derive(Default)]
struct Network {
    nodes: BTreeMap<u8, Simulated>,
    disks: BTreeMap<u8, (u8, SimulatedDirectory)>,
    /// What is in flight from one node to another, while they are connected.
    wires: BTreeMap<(u8, u8), Vec<u8>>,
    /// The nodes that are cut off from the others, and those that do not run for now.
    apart: BTreeSet<u8>,
    frozen: BTreeSet<u8>,
    elapsed: Duration,
    delivered_bytes: usize,
}

impl Network {
    /// A mesh whose nodes have all caught up.
    fn of(count: u8) -> Self {
        let mut network = Self::default();
        network.add(1, 1);
        for name in 2..=count {
            network.join(name, name, 1);
        }
        network.calm();
        network
    }

    fn now(&self) -> Instant {
        Instant::ZERO.saturating_add(self.elapsed)
    }

    fn node(&mut self, name: u8) -> &mut Simulated {
        self.nodes.get_mut(&name).unwrap()
    }

    fn running(&self) -> Vec<u8> {
        let names = self.nodes.keys().copied();
        names.filter(|it| !self.frozen.contains(it)).collect()
    }

    fn add(&mut self, name: u8, number: u8) {
        self.disks.insert(name, (number, SimulatedDirectory::new()));
        self.start(name);
    }

    fn join(&mut self, name: u8, number: u8, contact: u8) {
        self.add(name, number);
        self.greet(name, contact).unwrap();
    }

    fn start(&mut self, name: u8) {
        let (number, disk) = self.disks[&name].clone();
        let start = if name == 1 && disk.files().is_empty() {
            Start::Init
        } else {
            Start::Join
        };
        self.nodes.insert(
            name,
            Node::open(disk, id(number), "nowhere:1", start).unwrap(),
        );
    }

    fn stop(&mut self, name: u8) {
        for other in Vec::from_iter(self.nodes.keys().copied()) {
            self.sever(name, other);
        }
        self.nodes.remove(&name);
    }

    fn sever(&mut self, one: u8, other: u8) {
        for (from, to) in [(one, other), (other, one)] {
            if self.wires.remove(&(from, to)).is_some() {
                let peer = self.nodes[&to].id;
                self.node(from).disconnect(peer);
            }
        }
    }

    fn cut(&mut self, apart: &[u8]) {
        self.apart = apart.iter().copied().collect();
        for (one, other) in Vec::from_iter(self.wires.keys().copied()) {
            if apart.contains(&one) != apart.contains(&other) {
                self.sever(one, other);
            }
        }
    }

    /// Exchanges hellos.
    fn greet(&mut self, dialer: u8, other: u8) -> Result<(), Refusal> {
        let peer = self.nodes[&other].id;
        let to = self
            .node(dialer)
            .meta
            .roster
            .0
            .get(&peer)
            .map(|it| it.incarnation);
        let mut frame = self.node(dialer).hello(to);
        for name in [other, dialer] {
            let node = self.node(name);
            let heard = node.handle_hello(frame::take(&mut &frame[..]).unwrap().unwrap());
            frame = match heard {
                Ok(_) if node.sync().is_ok() => node.hello(None),
                Ok(_) => return Err(Refusal::new("it has stopped")),
                Err(refusal) if name == dialer => return Err(refusal),
                Err(refusal) => refusal.frame(),
            };
        }
        Ok(())
    }

    /// Connects two nodes if the first knows the second, and they can and may talk.
    fn dial(&mut self, one: u8, other: u8) {
        let entry = self.nodes[&one].meta.roster.0.get(&self.nodes[&other].id);
        let is_possible = one != other
            && entry.is_some_and(|it| !it.is_expelled())
            && self.apart.contains(&one) == self.apart.contains(&other)
            && [one, other]
                .iter()
                .all(|it| self.nodes[it].failure().is_none())
            && !self.wires.contains_key(&(one, other));
        if is_possible && self.greet(one, other).is_ok() {
            for (from, to) in [(one, other), (other, one)] {
                let (now, peer) = (self.now(), self.nodes[&to].id);
                self.node(from).handle_connected(now, peer);
                self.wires.insert((from, to), Vec::new());
            }
        }
    }

    /// Lets a node do what is due, and puts what it sends in flight.
    fn advance(&mut self, name: u8) {
        let now = self.now();
        self.node(name).advance(now);
        self.node(name).release();
        let peers = self.wires.keys().filter(|it| it.0 == name).map(|it| it.1);
        for to in Vec::from_iter(peers) {
            let (peer, node) = (self.nodes[&to].id, self.nodes.get_mut(&name).unwrap());
            let has_failed = node.failure().is_some();
            match node.links.get_mut(&peer).filter(|_| !has_failed) {
                Some(link) => self
                    .wires
                    .get_mut(&(name, to))
                    .unwrap()
                    .append(&mut link.outbox),
                None => self.sever(name, to),
            }
        }
    }

    fn sync(&mut self, name: u8) {
        let node = self.node(name);
        assert!(node.sync_with_compaction().is_ok() || node.failure().is_some());
        self.advance(name);
    }

    /// Delivers at most `count` frames, and returns how many there were.
    fn deliver(&mut self, from: u8, to: u8, count: usize) -> usize {
        let (now, peer) = (self.now(), self.nodes[&from].id);
        let Some(wire) = self.wires.get_mut(&(from, to)) else {
            return 0;
        };
        let (mut rest, node) = (&wire[..], self.nodes.get_mut(&to).unwrap());
        let frames: Vec<Frame<'_>> = std::iter::from_fn(|| frame::take(&mut rest).unwrap())
            .take(count)
            .collect();
        let (delivered, len) = (frames.len(), wire.len() - rest.len());
        frames
            .into_iter()
            .for_each(|it| node.handle_frame(now, peer, it).unwrap());
        wire.drain(..len);
        self.delivered_bytes += len;
        if delivered > 0 {
            self.advance(to);
        }
        delivered
    }

    /// Delivers and syncs once what somebody waits for. Says whether there was anything.
    fn exchange(&mut self) -> bool {
        let (running, mut is_busy) = (self.running(), false);
        for &name in &running {
            let node = self.node(name);
            match node.wants_sync() && node.failure().is_none() {
                true => (is_busy, _) = (true, self.sync(name)),
                false => self.advance(name),
            }
        }
        for (from, to) in Vec::from_iter(self.wires.keys().copied()) {
            is_busy |= running.contains(&to) && self.deliver(from, to, usize::MAX) > 0;
        }
        is_busy
    }

    /// Lets time pass as in a healthy network.
    fn run(&mut self, time: Duration) {
        let end = self.elapsed.saturating_add(time);
        while self.elapsed < end {
            self.elapsed = self.elapsed.saturating_add(Duration::from_millis(100));
            let running = self.running();
            for &one in &running {
                running.iter().for_each(|other| self.dial(one, *other));
                self.sync(one);
            }
            while self.exchange() {}
        }
    }

    /// Long enough to connect and to repair.
    fn calm(&mut self) {
        self.run(Duration::from_millis(500));
    }

    /// Long enough to drop strays and tombstones too.
    fn sweep(&mut self) {
        self.run(Duration::from_secs(8));
    }

    /// Does what a node does for a client, up to the sync, and calls `wait` as long as that waits.
    /// Returns `None` if the answer is lost.
    fn try_ask(
        &mut self,
        name: u8,
        (key, operation): (&str, Operation<'_>),
        mut wait: impl FnMut(&mut Self),
    ) -> Option<Answer> {
        let barrier = self.node(name).barrier.request();
        self.advance(name);
        while !self.node(name).barrier.has_passed(barrier) {
            wait(self);
        }
        let answer = match self.node(name).perform(key.as_bytes(), operation) {
            Outcome::Here(answer) => answer,
            Outcome::Read(mut receiver) | Outcome::Write(mut receiver) => loop {
                match receiver.try_recv() {
                    Ok(answer) => break answer,
                    Err(TryRecvError::Empty) => wait(self),
                    Err(TryRecvError::Closed) => return None,
                }
            },
        };
        if self.node(name).is_dirty() {
            self.sync(name);
        }
        Some(answer)
    }

    /// Unless a write is forwarded, its copies are still with its node when this returns.
    fn ask(&mut self, name: u8, key: &str, operation: Operation<'_>) -> String {
        let wait = |network: &mut Self| {
            if !network.exchange() {
                network.run(Duration::from_millis(100));
            }
        };
        words(self.try_ask(name, (key, operation), wait).unwrap())
    }

    fn total(&self, count: fn(&mesh::store::Store) -> usize) -> usize {
        self.nodes.values().map(|node| count(&node.store)).sum()
    }
}
