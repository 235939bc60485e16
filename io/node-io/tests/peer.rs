//! Helpers for the tests of peer connections.

mod bulk;
mod handshake;
mod history;
mod links;
mod malformed;
mod messages;
mod reactor;
mod releases;
mod sessions;
mod simulation;
mod sockets;
mod succession;
mod timers;
mod tls;

use std::net::SocketAddr;
use std::time::Instant;

use node_io::peer::{Connection, Dialer, History, Peers, Settings, frames, push_frame};
use node_io::{ClusterId, Identity, NodeId};

fn id(node: u64) -> NodeId {
    NodeId::new(node)
}

fn identity(cluster: u64, node: u64) -> Identity {
    Identity {
        program: "test".into(),
        cluster: (cluster != 0).then_some(ClusterId::new(cluster)),
        node: id(node),
        incarnation: cluster * 100 + node,
    }
}

fn settings(node: u64) -> Settings {
    Settings::new(&format!("host-{node}:1"))
}

/// A new process with a new start number.
fn start(identity: Identity, settings: Settings, mut history: History) -> Peers {
    history.add_start(node_io::random().unwrap());
    Peers::new(identity, settings, history, node_io::random().unwrap()).unwrap()
}

/// Cluster 0 means that the node has no cluster.
fn node(cluster: u64, node: u64) -> Peers {
    node_with(cluster, node, settings(node))
}

fn node_with(cluster: u64, node: u64, settings: Settings) -> Peers {
    start(identity(cluster, node), settings, History::default())
}

fn restarted(cluster: u64, node: u64, history: History) -> Peers {
    start(identity(cluster, node), settings(node), history)
}

fn remote() -> SocketAddr {
    ([127, 0, 0, 1], 1).into()
}

/// Both ends of a connection, joined without sockets.
struct Pair {
    now: Instant,
    dialer: Connection,
    acceptor: Connection,
    received: Vec<Vec<u8>>,
}

impl Pair {
    /// Nodes 1 and 2 of one cluster.
    fn of_members() -> Self {
        Self::connect(&node(1, 1), &node(1, 2))
    }

    fn connect(from: &Peers, to: &Peers) -> Self {
        Self::dial(&mut Dialer::new(from, Some(to.identity().node)), to)
    }

    fn dial(dialer: &mut Dialer, to: &Peers) -> Self {
        let now = Instant::now();
        let mut pair = Self {
            now,
            dialer: dialer.connect(now, remote(), b"hello"),
            acceptor: Connection::incoming(now, to, remote()),
            received: Vec::new(),
        };
        pair.exchange();
        pair
    }

    fn exchange(&mut self) {
        let now = self.now;
        while !self.dialer.poll_output().is_empty() || !self.acceptor.poll_output().is_empty() {
            pass(now, &mut self.dialer, &mut self.acceptor);
            self.acceptor.accept(now, b"welcome");
            while let Some(arrived) = self.acceptor.poll_frames(now) {
                self.received.extend(frames(arrived).map(<[u8]>::to_vec));
            }
            pass(now, &mut self.acceptor, &mut self.dialer);
            assert!(self.dialer.poll_frames(now).is_none());
        }
        if self.acceptor.closed().is_some() {
            self.dialer
                .handle_lost(now, std::io::ErrorKind::UnexpectedEof);
        }
    }

    /// Returns whether a frame gets through.
    fn carries(&mut self, frame: &[u8]) -> bool {
        let mut queue = Vec::new();
        push_frame(&mut queue, &[frame]);
        self.dialer.send(self.now, &mut queue);
        self.exchange();
        std::mem::take(&mut self.received) == [frame]
    }

    fn tick(&mut self) {
        self.now = self.dialer.poll_timeout().max(self.acceptor.poll_timeout());
        self.acceptor.handle_timeout(self.now);
        self.exchange();
        self.dialer.handle_timeout(self.now);
        self.exchange();
    }

    /// Why the dialer's and the acceptor's end were closed.
    fn reasons(&self) -> [String; 2] {
        [&self.dialer, &self.acceptor]
            .map(|it| it.closed().map(ToString::to_string).unwrap_or_default())
    }
}

fn pass(now: Instant, from: &mut Connection, to: &mut Connection) {
    let bytes = from.poll_output().to_vec();
    from.handle_sent(bytes.len());
    bytes
        .chunks(4000)
        .for_each(|part| to.handle_input(now, part));
}
