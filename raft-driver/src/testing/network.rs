//! The simulated network, with the virtual clock and the random numbers of a cluster.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::time::Duration;

use quorum::NodeId;

use crate::network::Link;
use crate::server::prelude::*;

/// Disturbances for the tests of the engine itself. The default has none.
#[derive(Clone, Copy, Default, Debug)]
pub struct Chaos {
    /// A job waits for up to this long before it runs, and again before its result arrives.
    pub job_delay_max: Duration,
    /// The share of frames that arrive a second time.
    pub duplication: f64,
    /// The longest extra delay of such a copy.
    pub duplicate_delay_max: Duration,
    /// The share of a node's turns in which the transport says that its peers are busy.
    pub congestion: f64,
}

/// SplitMix64.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    const fn up_to(&mut self, most: u64) -> u64 {
        match most {
            0 => 0,
            _ => self.next() % most.saturating_add(1),
        }
    }

    /// Mostly far less than `most`, as the times of a disk are.
    pub(super) const fn skewed(&mut self, most: u64) -> u64 {
        self.up_to(most) >> self.up_to(10)
    }

    #[allow(clippy::float_arithmetic, reason = "users give shares as floats")]
    pub(super) fn happens(&mut self, share: f64) -> bool {
        share > 0.0 && ((self.next() >> 11) as f64) < share * (1u64 << 53) as f64
    }
}

pub(super) fn micros(duration: Duration) -> u64 {
    clocks::Duration::from(duration).as_micros()
}

/// Ordered by arrival, and then by departure.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Frame {
    due: u64,
    number: u64,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) bytes: Vec<u8>,
}

/// All times are in microseconds.
pub(super) struct Network {
    pub(super) now: u64,
    pub(super) random: Random,
    pub(super) latency: (u64, u64),
    pub(super) loss: f64,
    pub(super) chaos: Chaos,
    /// Each set is cut off from all other nodes.
    pub(super) partitions: Vec<Vec<NodeId>>,
    /// Senders and receivers between which nothing arrives.
    pub(super) cuts: BTreeSet<(NodeId, NodeId)>,
    /// The node whose turn it is.
    pub(super) sender: NodeId,
    pub(super) is_congested: bool,
    pub(super) in_flight: BinaryHeap<Reverse<Frame>>,
    sent: u64,
    /// Buffers of frames that have arrived.
    spare: Vec<Vec<u8>>,
}

impl Network {
    pub(super) fn new(seed: u64) -> Self {
        Network {
            now: 0,
            random: Random(seed),
            latency: (100, 100),
            loss: 0.0,
            chaos: Chaos::default(),
            partitions: Vec::new(),
            cuts: BTreeSet::new(),
            sender: NodeId::new(0),
            is_congested: false,
            in_flight: BinaryHeap::new(),
            sent: 0,
            spare: Vec::new(),
        }
    }

    pub(super) fn connects(&self, from: NodeId, to: NodeId) -> bool {
        let separates = |side: &Vec<NodeId>| side.contains(&from) != side.contains(&to);
        !self.partitions.iter().any(separates) && !self.cuts.contains(&(from, to))
    }

    pub(super) fn next_arrival(&self) -> u64 {
        self.in_flight.peek().map_or(u64::MAX, |frame| frame.0.due)
    }

    /// The next frame that has arrived.
    pub(super) fn poll(&mut self) -> Option<Frame> {
        while self.next_arrival() <= self.now {
            let Reverse(frame) = self.in_flight.pop()?;
            if self.connects(frame.from, frame.to) {
                return Some(frame);
            }
        }
        None
    }

    pub(super) fn recycle(&mut self, frame: Frame) {
        self.spare.push(frame.bytes);
    }

    pub(super) fn push(&mut self, from: NodeId, to: NodeId, frame: &[u8], delay: u64) {
        let mut bytes = self.spare.pop().unwrap_or_default();
        frame.clone_into(&mut bytes);
        self.sent += 1;
        self.in_flight.push(Reverse(Frame {
            due: self.now.saturating_add(delay),
            number: self.sent,
            from,
            to,
            bytes,
        }));
    }
}

impl Link for Network {
    fn send(&mut self, to: NodeId, frame: &[u8]) {
        if !self.connects(self.sender, to) || self.random.happens(self.loss) {
            return;
        }
        let delay = self.latency.0 + self.random.up_to(self.latency.1 - self.latency.0);
        self.push(self.sender, to, frame, delay);
        if self.random.happens(self.chaos.duplication) {
            let extra = self.random.skewed(micros(self.chaos.duplicate_delay_max));
            self.push(self.sender, to, frame, delay.saturating_add(extra));
        }
    }

    fn is_busy(&self, _: NodeId) -> bool {
        self.is_congested
    }
}
