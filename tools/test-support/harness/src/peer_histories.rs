//! Histories of `node-io`'s sans-IO peer protocol, read from bytes: for its tests and its fuzz target.
//!
//! Three nodes form a cluster. A node of another cluster has their addresses in its list, and a copy of
//! node 2 may run beside it. Bytes arrive in any pieces, connections are cut with and without notice,
//! and nodes crash, restart, and come back from older copies. The invariants:
//!
//! - A frame arrives only in its own cluster, in order, and at most once.
//! - A node that was never copied or rolled back never stops.
//! - Frames from a process that has forgotten a start of its node never reach a node that has seen
//!   that start.
//! - When the faults have ended, frames pass between all such healthy nodes, and at most one of two
//!   processes with the same id keeps running.
//!
//! Once the input has forged a byte, only panics count.

use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use node_io::peer::{
    Closed, Connection, Dialer, History, Peers, Phase, Settings, Stop, frames, push_frame,
};
use node_io::{ClusterId, Identity, NodeId};

use crate::bytes::Bytes;

/// The cluster and the id of each machine. Node N is dialled at machine N - 1.
const MACHINES: [(u64, u64); 5] = [(1, 1), (1, 2), (1, 3), (2, 3), (1, 2)];
const COPY: usize = 4;
const STEP: Duration = Duration::from_millis(125);

/// How often each case was reached.
pub type Counters = BTreeMap<&'static str, u64>;

/// A data directory, and what the model knows to be in it.
#[derive(Clone, Default)]
struct Disk {
    history: History,
    starts: Vec<u64>,
    /// For each node, the start number of the last frame received from it.
    heard: BTreeMap<u64, u64>,
}

/// One end of a connection, and the bytes in flight to it.
struct End {
    machine: usize,
    connection: Option<Connection>,
    arriving: VecDeque<u8>,
    /// The other end has closed its socket.
    is_hung_up: bool,
}

struct Pipe {
    /// The dialer, then the acceptor.
    ends: [End; 2],
    dialer: Dialer,
    starts: Vec<u64>,
    sent: u64,
    received: u64,
}

struct World {
    now: Instant,
    starts: u64,
    disks: [Disk; 5],
    backups: [Disk; 5],
    running: [Option<Peers>; 5],
    is_tainted: [bool; 5],
    is_forged: bool,
    pipes: Vec<Pipe>,
    counters: Counters,
}

/// Runs a history in which no byte is forged, and adds to the counters.
pub fn run(data: &[u8], counters: &mut Counters) {
    for (case, count) in World::run(data, 16).counters {
        *counters.entry(case).or_default() += count;
    }
}

/// Runs a history in which bytes may be forged.
pub fn peer_handshakes(data: &[u8]) {
    World::run(data, 19);
}

impl World {
    fn run(data: &[u8], kinds: usize) -> Self {
        let mut world = Self {
            now: Instant::now(),
            starts: 0,
            disks: Default::default(),
            backups: Default::default(),
            running: Default::default(),
            is_tainted: [false; 5],
            is_forged: false,
            pipes: Vec::new(),
            counters: Counters::new(),
        };
        (0..COPY).for_each(|machine| world.start(machine));
        let mut bytes = Bytes::new(&data[..data.len().min(4096)]);
        while let Some(kind) = bytes.first() {
            world.step(usize::from(kind) % kinds, &mut bytes);
        }
        if !world.is_forged {
            world.settle();
        }
        world
    }

    fn step(&mut self, kind: usize, bytes: &mut Bytes<'_>) {
        let (machine, side) = (bytes.below(5), bytes.below(2));
        let pipe = (!self.pipes.is_empty()).then(|| bytes.below(self.pipes.len()));
        match (kind, pipe) {
            (0..=2, _) => self.dial(machine, bytes.below(3)),
            (3..=6, Some(pipe)) => self.deliver(pipe, side, 1 + bytes.below(200)),
            (7, Some(pipe)) => self.send(pipe),
            (8 | 9, _) => self.tick(),
            (10 | 11, _) => self.round(),
            (12, Some(pipe)) => self.close(pipe, side, bytes.one_in(2)),
            (13, _) if machine != COPY => {
                self.kill(machine, side == 0);
                self.start(machine);
            }
            (14, _) => self.backups[machine] = self.disk(machine),
            (15, _) if bytes.one_in(6) => {
                self.kill(machine, side == 0);
                let original = if machine == COPY { 1 } else { machine };
                self.disks[machine] = self.backups[original].clone();
                (self.is_tainted[machine], self.is_tainted[original]) = (true, true);
                self.start(machine);
            }
            (16..=18, Some(pipe)) => {
                self.is_forged = true;
                let arriving = &mut self.pipes[pipe].ends[side].arriving;
                match (kind, arriving.get_mut(bytes.below(256))) {
                    (16, Some(byte)) => *byte ^= bytes.u8(),
                    (17, _) => arriving.clear(),
                    _ => {
                        let len = bytes.below(256);
                        arriving.extend(bytes.take(len));
                    }
                }
            }
            _ => {}
        }
    }

    fn count(&mut self, case: &'static str) {
        *self.counters.entry(case).or_default() += 1;
    }

    fn disk(&self, machine: usize) -> Disk {
        let mut disk = self.disks[machine].clone();
        if let Some(peers) = &self.running[machine] {
            disk.history = peers.history();
        }
        disk
    }

    fn start(&mut self, machine: usize) {
        let ((cluster, node), disk) = (MACHINES[machine], &mut self.disks[machine]);
        self.starts += 1;
        disk.starts.push(self.starts);
        disk.history.add_start(self.starts);
        let identity = Identity {
            program: "test".into(),
            cluster: Some(ClusterId::new(cluster)),
            node: NodeId::new(node),
            incarnation: cluster * 10 + node,
        };
        let settings = Settings::new(&format!("machine-{machine}:1"));
        let peers = Peers::new(identity, settings, disk.history.clone(), self.starts).unwrap();
        self.running[machine] = Some(peers);
    }

    /// The system closes the sockets of a killed process. After a power cut nothing does.
    fn kill(&mut self, machine: usize, is_noticed: bool) {
        self.disks[machine] = self.disk(machine);
        self.running[machine] = None;
        for pipe in 0..self.pipes.len() {
            for side in 0..2 {
                if self.pipes[pipe].ends[side].machine == machine {
                    self.close(pipe, side, is_noticed);
                }
            }
        }
    }

    fn close(&mut self, pipe: usize, side: usize, is_noticed: bool) {
        let ends = &mut self.pipes[pipe].ends;
        if ends[side].connection.take().is_some() {
            ends[1 - side].is_hung_up = is_noticed;
        }
    }

    fn dial(&mut self, from: usize, to: usize) {
        let is_open = |end: &End| end.connection.is_some();
        self.pipes.retain(|pipe| pipe.ends.iter().any(is_open));
        let is_same = |pipe: &&Pipe| pipe.ends.each_ref().map(|end| end.machine) == [from, to];
        let is_dialled = self
            .pipes
            .iter()
            .filter(is_same)
            .any(|it| is_open(&it.ends[0]));
        let (Some(own), Some(other)) = (&self.running[from], &self.running[to]) else {
            return;
        };
        if is_dialled || MACHINES[from].1 == MACHINES[to].1 {
            return;
        }
        let remote = SocketAddr::from(([127, 0, 0, 1], 1));
        let mut dialer = Dialer::new(own, Some(NodeId::new(MACHINES[to].1)));
        let end = |machine, connection| End {
            machine,
            connection: Some(connection),
            arriving: VecDeque::new(),
            is_hung_up: false,
        };
        let dialled = end(from, dialer.connect(self.now, remote, b"hello"));
        self.pipes.push(Pipe {
            ends: [
                dialled,
                end(to, Connection::incoming(self.now, other, remote)),
            ],
            dialer,
            starts: self.disks[from].starts.clone(),
            sent: 0,
            received: 0,
        });
        self.advance(self.pipes.len() - 1, 0);
    }

    fn send(&mut self, index: usize) {
        let pipe = &mut self.pipes[index];
        if let Some(connection) = &mut pipe.ends[0].connection
            && connection.phase() == Phase::Open
        {
            let mut queue = Vec::new();
            pipe.sent += 1;
            push_frame(&mut queue, &[&pipe.sent.to_le_bytes()]);
            connection.send(self.now, &mut queue);
            self.advance(index, 0);
        }
    }

    fn deliver(&mut self, pipe: usize, side: usize, len: usize) {
        let end = &mut self.pipes[pipe].ends[side];
        let bytes: Vec<u8> = end.arriving.drain(..len.min(end.arriving.len())).collect();
        match &mut end.connection {
            Some(connection) if !bytes.is_empty() => connection.handle_input(self.now, &bytes),
            Some(connection) if end.is_hung_up => {
                connection.handle_lost(self.now, ErrorKind::UnexpectedEof)
            }
            Some(_) | None => {}
        }
        self.advance(pipe, side);
    }

    fn tick(&mut self) {
        self.now += STEP;
        for (pipe, side) in (0..self.pipes.len()).flat_map(|pipe| [(pipe, 0), (pipe, 1)]) {
            if let Some(connection) = &mut self.pipes[pipe].ends[side].connection {
                connection.handle_timeout(self.now);
                assert!(
                    connection.closed().is_some() || connection.poll_timeout() > self.now,
                    "a timer spins"
                );
            }
            self.advance(pipe, side);
        }
    }

    /// Every machine dials and sends, and all bytes arrive.
    fn round(&mut self) {
        (0..15).for_each(|pair| self.dial(pair / 3, pair % 3));
        for pipe in 0..self.pipes.len() {
            self.send(pipe);
            [1, 1, 0, 0]
                .into_iter()
                .for_each(|side| self.deliver(pipe, side, usize::MAX));
        }
        self.tick();
    }

    /// Runs the steps that a driver takes after any event, for one end of a connection.
    fn advance(&mut self, index: usize, side: usize) {
        let Some(mut connection) = self.pipes[index].ends[side].connection.take() else {
            return;
        };
        connection.accept(self.now, b"welcome");
        while let Some(arrived) = connection.poll_frames(self.now) {
            frames(arrived).for_each(|frame| self.check_frame(index, frame));
        }
        let pipe = &mut self.pipes[index];
        pipe.ends[1 - side]
            .arriving
            .extend(connection.poll_output());
        connection.handle_sent(connection.poll_output().len());
        let (machine, closed) = (pipe.ends[side].machine, connection.closed().cloned());
        pipe.ends[side].connection = Some(connection);
        let Some(closed) = closed else {
            return;
        };
        pipe.dialer.handle_closed(&closed);
        self.close(index, side, true);
        self.count(match closed {
            Closed::Stop(Stop::RolledBack { .. }) => "rolled back",
            Closed::Stop(Stop::Duplicate { .. }) => "duplicate",
            Closed::Deferred => "deferred",
            Closed::Silent => "silent",
            Closed::Replaced => "replaced",
            Closed::RefusedByPeer(_) => "refused",
            _ => "other end",
        });
        if let Closed::Stop(stop) = closed {
            assert!(
                self.is_tainted[machine] || self.is_forged,
                "a healthy node stops: {stop}"
            );
            self.kill(machine, true);
        }
    }

    fn check_frame(&mut self, index: usize, frame: &[u8]) {
        if self.is_forged {
            return;
        }
        self.count("frame");
        let pipe = &mut self.pipes[index];
        let [from, to] = pipe.ends.each_ref().map(|end| end.machine);
        pipe.received += 1;
        assert_eq!(
            frame,
            pipe.received.to_le_bytes(),
            "a frame is out of order"
        );
        assert_eq!(
            MACHINES[from].0, MACHINES[to].0,
            "a frame of another cluster"
        );
        let heard = self.disks[to]
            .heard
            .insert(MACHINES[from].1, *pipe.starts.last().unwrap());
        assert!(
            heard.is_none_or(|it| pipe.starts.contains(&it)),
            "a frame of a node that was rolled back"
        );
    }

    fn settle(&mut self) {
        (0..48).for_each(|_| self.round());
        let is_healthy = |machine: usize| !self.is_tainted[machine];
        for (from, to) in (0..9).map(|pair| (pair / 3, pair % 3)) {
            let carries = |pipe: &Pipe| {
                let is_open = pipe.ends.iter().all(|end| end.connection.is_some());
                is_open
                    && pipe.received > 0
                    && pipe.ends.each_ref().map(|it| it.machine) == [from, to]
            };
            let is_due = from != to && is_healthy(from) && is_healthy(to);
            assert!(
                !is_due || self.pipes.iter().any(carries),
                "no link from {from} to {to}"
            );
        }
        let [first, original, third, _, copy] = self.running.each_ref().map(Option::is_some);
        assert!(
            !(original && copy && (first || third)),
            "two processes keep one id"
        );
    }
}
