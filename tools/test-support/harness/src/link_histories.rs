//! Histories of the two state machines of `links`, driven by bytes: for fuzzing and seeded tests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU32;

use links::fragments::{Reassembler, Splitter};
use links::sealed::{OVERHEAD_BYTES, Sessions, Start};
use links::{Error, NodeId};

use crate::bytes::Bytes;

const OPERATIONS_MAX: usize = 300;
const NODES: usize = 3;

/// How often a history reached each case.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reached {
    /// Messages that arrived before the recovery phase.
    pub delivered: u32,
    /// Wrongly reassembled messages that the checksum rejected, or replays that the window
    /// rejected.
    pub refused: u32,
    /// Evicted messages, or frames of earlier starts.
    pub outdated: u32,
}

/// Bytes that depend only on the seed.
pub fn noise(seed: u64, len: usize) -> Vec<u8> {
    let byte = |index: u64| {
        let mixed = (seed << 24 | index).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 40) as u8
    };
    (1..=len as u64).map(byte).collect()
}

fn id(node: usize) -> NodeId {
    NodeId::new(node as u64)
}

/// The fragments of a message.
pub fn fragments<const FRAME: usize>(number: u8, message: &[u8]) -> Vec<Vec<u8>> {
    let mut splitter = Splitter::<FRAME>::new(number, message).expect("it fits");
    std::iter::from_fn(|| splitter.next_fragment(&mut [0; FRAME]).map(<[u8]>::to_vec)).collect()
}

/// Fragments are lost, repeated and reordered, message numbers recur, and one sender sends junk.
///
/// # Panics
///
/// If a message is delivered that its sender never sent, or leftovers keep a later message out.
pub fn link_fragments(data: &[u8]) {
    run_fragments(data);
}

/// [`link_fragments`], with the cases that it reached.
pub fn run_fragments(data: &[u8]) -> Reached {
    let mut bytes = Bytes::new(data);
    let mut reassembler = Reassembler::<8, 40, 4>::new();
    let (mut sent, mut flying) = (BTreeSet::new(), Vec::new());
    let mut buffer = [0; 40];
    let mut delivered = 0;
    for serial in 0..OPERATIONS_MAX as u64 {
        let Some(operation) = bytes.first() else {
            break;
        };
        match operation % 16 {
            0 | 1 => {
                let (from, message) = (id(bytes.below(NODES)), noise(serial, bytes.below(37)));
                let parts = fragments::<8>(bytes.u8() % 3, &message);
                flying.extend(parts.into_iter().map(|part| (from, part)));
                sent.insert((from, message));
            }
            2 => {
                let len = bytes.below(11);
                reassembler.handle_fragment(id(NODES), bytes.take(len));
            }
            3..=5 => {
                if let Some(polled) = reassembler.poll_message(&mut buffer) {
                    let (from, len) = polled.expect("it fits");
                    assert!(from == id(NODES) || sent.contains(&(from, buffer[..len].to_vec())));
                    delivered += 1;
                }
            }
            _ if flying.is_empty() => {}
            6 => drop(flying.remove(0)),
            operation => {
                let at = bytes.below(flying.len().min(6));
                reassembler.handle_fragment(flying[at].0, &flying[at].1);
                if operation != 7 {
                    flying.remove(at);
                }
            }
        }
    }
    let counters = reassembler.counters();
    while reassembler.poll_message(&mut buffer).is_some() {}
    for node in 0..NODES {
        let message = noise((OPERATIONS_MAX + node) as u64, 30);
        for part in fragments::<8>(node as u8, &message) {
            reassembler.handle_fragment(id(node), &part);
        }
        let polled = reassembler.poll_message(&mut buffer);
        assert_eq!(
            polled,
            Some(Ok((id(node), 30))),
            "leftovers block a message"
        );
        assert_eq!(buffer[..30], message);
    }
    Reached {
        delivered,
        refused: counters.damaged,
        outdated: counters.evicted,
    }
}

#[derive(Clone)]
struct Flight {
    from: usize,
    to: usize,
    frame: Vec<u8>,
}

/// Three nodes, and a network that records every frame.
struct Group {
    nodes: [(NonZeroU32, Sessions<{ NODES - 1 }>); NODES],
    flying: VecDeque<Flight>,
    recorded: Vec<Flight>,
    /// The frame of each nonce: sender, receiver and trailer.
    nonces: BTreeMap<(usize, usize, Vec<u8>), Vec<u8>>,
    /// The sender and receiver of each message that was sealed and not yet delivered.
    undelivered: BTreeMap<Vec<u8>, (usize, usize)>,
    reached: Reached,
}

fn start(node: usize, start: NonZeroU32) -> (NonZeroU32, Sessions<{ NODES - 1 }>) {
    let entropy = u64::from(start.get()).wrapping_mul(0x9e37_79b9_7f4a_7c15) << node;
    let sessions = Sessions::new(id(node), &[7; 32], Start::new(start, entropy));
    (start, sessions.expect("a small id"))
}

impl Group {
    fn emit(&mut self, from: usize, to: usize, frame: &[u8]) {
        let trailer = frame[frame.len() - OVERHEAD_BYTES..][..14].to_vec();
        let earlier = self.nonces.insert((from, to, trailer), frame.to_vec());
        assert!(
            earlier.is_none_or(|it| it == frame),
            "a nonce is used twice"
        );
        let frame = frame.to_vec();
        self.recorded.push(Flight { from, to, frame });
        self.flying.extend(self.recorded.last().cloned());
    }

    fn shake_hands(&mut self, node: usize) {
        while let Some((to, frame)) = self.nodes[node].1.poll_handshake() {
            self.nodes[node].1.handle_handshake_sent(to);
            self.emit(node, to.value() as usize, &frame);
        }
    }

    fn send(&mut self, from: usize, to: usize) {
        let (message, mut frame) = (self.recorded.len().to_le_bytes(), [0; 64]);
        match self.nodes[from].1.seal(id(to), &message, &mut frame) {
            Ok(len) => {
                self.undelivered.insert(message.to_vec(), (from, to));
                self.emit(from, to, &frame[..len]);
            }
            Err(error) => assert_eq!(error, Error::NotConnected),
        }
        self.shake_hands(from);
    }

    fn deliver(&mut self, mut flight: Flight) {
        let opened = self.nodes[flight.to]
            .1
            .open(id(flight.from), &mut flight.frame);
        if let Some(message) = opened.expect("a healthy node goes on") {
            let route = Some((flight.from, flight.to));
            assert_eq!(
                self.undelivered.remove(message),
                route,
                "replayed or forged"
            );
            self.reached.delivered += 1;
        }
        self.shake_hands(flight.to);
    }

    /// A frame that was changed, or that takes another route, is refused without an answer.
    fn deliver_changed(&mut self, mut flight: Flight, bytes: &mut Bytes<'_>) {
        let at = bytes.below(flight.frame.len());
        match bytes.below(5) {
            0 => flight.frame.truncate(at),
            1 => (flight.from, flight.to) = (flight.to, flight.from),
            2 => flight.to = NODES - flight.from - flight.to,
            3 => flight.from = NODES - flight.from - flight.to,
            _ => flight.frame[at] ^= bytes.u8().max(1),
        }
        let node = &mut self.nodes[flight.to].1;
        let before = node.counters().unauthentic;
        assert_eq!(node.open(id(flight.from), &mut flight.frame), Ok(None));
        assert_eq!(node.counters().unauthentic, before + 1);
        assert_eq!(node.poll_handshake(), None);
    }

    fn restart(&mut self, node: usize) {
        let (number, sessions) = &self.nodes[node];
        self.reached.refused += sessions.counters().replayed;
        self.reached.outdated += sessions.counters().stale;
        self.nodes[node] = start(node, number.saturating_add(1));
    }

    fn settle(&mut self) {
        for _ in 0..8 * self.flying.len() {
            if let Some(flight) = self.flying.pop_front() {
                self.deliver(flight);
            }
        }
        assert!(self.flying.is_empty(), "a handshake does not end");
    }
}

/// Sealed frames are lost, reordered, changed and replayed, while nodes lose power.
///
/// # Panics
///
/// If a nonce is used twice, a message is delivered twice or on another route, a node stops, or two
/// nodes do not find each other again.
pub fn link_sealed(data: &[u8]) {
    run_sealed(data);
}

/// [`link_sealed`], with the cases that it reached.
pub fn run_sealed(data: &[u8]) -> Reached {
    let mut bytes = Bytes::new(data);
    let mut group = Group {
        nodes: std::array::from_fn(|node| start(node, NonZeroU32::MIN)),
        flying: VecDeque::new(),
        recorded: Vec::new(),
        nonces: BTreeMap::new(),
        undelivered: BTreeMap::new(),
        reached: Reached::default(),
    };
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        let (node, choice) = (bytes.below(NODES), usize::from(bytes.u8()));
        let age = choice % (1 + 120 * node);
        let recorded = group.recorded.iter().rev().nth(age).cloned();
        match (operation % 32, recorded) {
            (0, _) => group.restart(node),
            (1, _) => drop(group.flying.pop_front()),
            (2, Some(flight)) => group.deliver_changed(flight, &mut bytes),
            (3..=9, Some(flight)) => group.deliver(flight),
            (10..=18, _) => group.send(node, (node + 1 + choice % 2) % NODES),
            _ => {
                if let Some(flight) = group.flying.remove(choice % 3) {
                    group.deliver(flight);
                }
            }
        }
    }
    let reached = group.reached;
    group.settle();
    for from in 0..NODES {
        for to in (0..NODES).filter(|to| *to != from) {
            // The first message may be spent on a handshake.
            group.send(from, to);
            group.settle();
            let before = group.reached.delivered;
            group.send(from, to);
            group.settle();
            assert_eq!(group.reached.delivered, before + 1, "{from} to {to}");
        }
    }
    reached
}
