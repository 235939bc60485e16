//! The Paxos register. Each change increments the value, which exposes lost or duplicated changes.
//!
//! The member that made the last change needs one round trip for the next; any other needs two.

use clocks::{Canonical, Instant};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message};
use quorum::{Majority, Member};

use super::carrier::{self, Cluster};
use super::config;
use crate::contender::{Contender, Load, Registered, Side};

/// One change, from the request to its outcome, everything encoded and decoded.
pub(crate) const REGISTERS: &[Registered] = &[
    Registered::alone("paxos-core, one member changes it", Side::Ours, |load| {
        Box::new(Changes::new(load, 0))
    }),
    Registered::alone("paxos-core, each in turn", Side::Ours, |load| {
        Box::new(Changes::new(load, 1))
    }),
];

/// The number, and eight bytes more.
type Value = [u8; 16];

struct Node {
    register: Register<Value, Majority, Majority>,
    now: Instant,
}

impl Node {
    fn persist(&mut self) {
        while let Some(write) = self.register.poll_persist() {
            let ticket = write.into_ticket();
            let persisted = self.register.handle_persisted(self.now, &ticket);
            persisted.expect("its own ticket");
        }
    }
}

/// One more than there is.
fn next(current: Option<&State<Value>>) -> Value {
    let current = current.map_or(0, |state| u128::from_le_bytes(*state.value()));
    (current + 1).to_le_bytes()
}

impl carrier::Node for Node {
    fn begin_turn(&mut self) -> bool {
        self.persist();
        if let Some(turn) = self.register.poll_turn(self.now) {
            let next = next(turn.current());
            turn.write(next);
            self.persist();
        }
        true
    }

    fn say(&mut self, room: &mut [u8]) -> Option<(Member, usize)> {
        let transmit = self.register.poll_transmit()?;
        let bytes = transmit.message.to_bytes(room).expect("room for a message");
        Some((transmit.to, bytes.len()))
    }

    fn hear(&mut self, from: Member, frame: &[u8]) {
        let message = Message::from_bytes(frame).expect("a message of this group");
        let heard = self.register.handle_message(self.now, from, message);
        heard.expect("a message that makes sense");
    }
}

struct Changes {
    cluster: Cluster<Node>,
    /// Who makes the next change, and how many members further on the one after it is made.
    writer: usize,
    step: usize,
    last: u128,
}

impl Changes {
    fn new(load: Load, step: usize) -> Self {
        let node = |at| Node {
            register: Register::restore(config(at, load.members), Memory::BLANK, at as u64 + 1),
            now: Instant::ZERO,
        };
        Self {
            cluster: Cluster::new((0..load.members).map(node).collect(), 4 << 10),
            writer: 0,
            step,
            last: 0,
        }
    }
}

impl Contender for Changes {
    fn run(&mut self, batches: usize) {
        for _ in 0..batches {
            let writer = &mut self.cluster.nodes[self.writer];
            let requested = writer.register.request(writer.now);
            requested.expect("one change at a time");
            self.cluster.settle(self.writer);
            let outcome = self.cluster.nodes[self.writer].register.poll_outcome();
            let Some(Outcome::Applied(state)) = outcome else {
                panic!("nobody competed, and it was not applied");
            };
            self.last = u128::from_le_bytes(*state.value());
            self.writer = (self.writer + self.step) % self.cluster.nodes.len();
        }
    }

    fn verify(&self, batches: usize) {
        assert_eq!(self.last, batches as u128);
    }
}
