//! One interface over each state machine with its driver and application, so that each invariant is
//! written once.

mod log;
mod witness;

use std::fmt::Debug;

use clocks::{Canonical, Duration, Instant};
use paxos_core::elect::{self, Election};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message, Synod, Vote};
use paxos_core::{Ballot, Ticket};
use quorum::Member;
use quorum::expression::Expression;

pub(crate) use log::Log;
pub(crate) use witness::WithWitness;

pub(crate) type Config = paxos_core::Config<Expression<9>, Expression<9>>;

/// All member indexes are below this.
pub(crate) const INDEXES: usize = 64;

pub(crate) trait Host: Clone + Debug {
    /// Starts with empty storage.
    fn start(config: Config, seed: u64, now: Instant) -> Self;
    /// Crashes and restarts. `is_stored` says whether the write in flight reached storage.
    fn restart(&mut self, seed: u64, now: Instant, is_stored: bool);
    /// Delivers a message, and returns whether it was accepted.
    fn receive(&mut self, now: Instant, from: Member, bytes: &[u8]) -> bool;
    fn handle_timeout(&mut self, now: Instant);
    fn timer(&self) -> Option<Instant>;
    /// Starts the pending write, and returns whether there was one.
    fn write(&mut self) -> bool;
    /// Completes or fails the write in flight.
    fn end_write(&mut self, now: Instant, is_stored: bool);
    fn transmit(&mut self) -> Option<(Member, Vec<u8>)>;
    /// Submits a client request, unless one is still pending.
    fn submit(&mut self, now: Instant);
    /// Lets the application consume the node's outputs.
    fn run_app(&mut self, now: Instant);
    /// What this member knows to be decided.
    fn decided(&self) -> &[u32];
    /// Whether all requests of this member have completed.
    fn is_idle(&self) -> bool {
        true
    }
    /// The sender and the receiver of a snapshot that is needed.
    fn transfer(&self) -> Option<(Member, Member)> {
        None
    }
    /// Installs a snapshot of another host.
    fn install(&mut self, _: &Self) {}
    /// Whether all members eventually learn the same decisions.
    const IS_SHARED: bool = true;
    /// Whether each member decides once.
    const DECIDES_ONCE: bool = false;
    /// Whether decisions never change.
    const IS_FINAL: bool = true;
    /// The promise in storage.
    fn promised(&self) -> Option<Ballot>;
    /// The ballot that must be durable before a message is sent: the promise behind a reply, or the
    /// ballot of a request, which its owner must not reuse.
    fn required_promise(bytes: &[u8]) -> Option<Ballot>;
    /// What a message proposes: the ballot, the slot and the value as bytes.
    fn proposals(bytes: &[u8]) -> Vec<(Ballot, u64, Vec<u8>)>;
}

/// Storage for one value, with at most one write in flight.
#[derive(Clone, Debug)]
struct Cell<F> {
    fact: F,
    write: Option<(Ticket, F)>,
}

impl<F> Cell<F> {
    fn end(&mut self, is_stored: bool) -> Option<Ticket> {
        let (ticket, fact) = self.write.take()?;
        if is_stored {
            self.fact = fact;
        }
        Some(ticket)
    }
}

/// The ballot that must be durable before this message is sent.
fn promise_of<V>(message: &Message<V>) -> Option<Ballot> {
    match message {
        Message::Prepare { ballot }
        | Message::Promise { ballot, .. }
        | Message::PromiseUnseen { ballot, .. }
        | Message::Accept(Vote { ballot, .. })
        | Message::AcceptUnseen { ballot, .. }
        | Message::Accepted { ballot } => Some(*ballot),
        Message::Refused { .. } | Message::Chosen { .. } => None,
    }
}

/// The methods of [`Host`] that are the same for `Synod` and `Register`, which share no trait.
macro_rules! acceptor_calls {
    () => {
        fn receive(&mut self, now: Instant, from: Member, bytes: &[u8]) -> bool {
            let message = Message::from_bytes(bytes);
            message.is_ok_and(|message| self.node.handle_message(now, from, message).is_ok())
        }

        fn handle_timeout(&mut self, now: Instant) {
            self.node.handle_timeout(now);
        }

        fn timer(&self) -> Option<Instant> {
            self.node.poll_timeout()
        }

        fn write(&mut self) -> bool {
            let Some(write) = self.node.poll_persist() else {
                return false;
            };
            let fact = *write.fact();
            self.storage.write = Some((write.into_ticket(), fact));
            true
        }

        fn end_write(&mut self, now: Instant, is_stored: bool) {
            if let Some(ticket) = self.storage.end(is_stored) {
                let done = if is_stored {
                    self.node.handle_persisted(now, &ticket)
                } else {
                    self.node.handle_persist_failed(&ticket)
                };
                done.expect("its own ticket");
            }
        }

        fn transmit(&mut self) -> Option<(Member, Vec<u8>)> {
            let transmit = self.node.poll_transmit()?;
            Some((transmit.to, bytes_of(&transmit.message)))
        }

        fn decided(&self) -> &[u32] {
            &self.decided
        }

        fn promised(&self) -> Option<Ballot> {
            self.storage.fact.promised()
        }

        fn proposals(bytes: &[u8]) -> Vec<(Ballot, u64, Vec<u8>)> {
            let is_accept = bytes[0] == 4;
            let ballot = Ballot::from_bytes(&bytes[1..bytes.len().min(9)]);
            let proposal = ballot.ok().filter(|_| is_accept);
            let proposal = proposal.map(|ballot| (ballot, 0, bytes[9..].to_vec()));
            proposal.into_iter().collect()
        }
    };
}

#[derive(Clone, Debug)]
pub(crate) struct OneValue {
    config: Config,
    node: Synod<u32, Expression<9>, Expression<9>>,
    storage: Cell<Memory<u32>>,
    decided: Vec<u32>,
}

impl Host for OneValue {
    const DECIDES_ONCE: bool = true;

    fn start(config: Config, seed: u64, now: Instant) -> Self {
        Self {
            config,
            node: Synod::restore(config, Memory::BLANK, seed, now),
            storage: Cell {
                fact: Memory::BLANK,
                write: None,
            },
            decided: Vec::new(),
        }
    }

    fn restart(&mut self, seed: u64, now: Instant, is_stored: bool) {
        self.storage.end(is_stored);
        self.node = Synod::restore(self.config, self.storage.fact, seed, now);
    }

    acceptor_calls!();

    fn submit(&mut self, now: Instant) {
        let _ = self.node.propose(now, self.config.me.index() as u32);
    }

    fn run_app(&mut self, _: Instant) {
        if let (Some(value), []) = (self.node.chosen(), &self.decided[..]) {
            self.decided.push(*value);
        }
    }

    fn required_promise(bytes: &[u8]) -> Option<Ballot> {
        promise_of(&Message::<u32>::from_bytes(bytes).expect("its own bytes"))
    }
}

/// The count at which the next request deletes the register.
const DELETED_AT: u32 = 3;

/// A register that all members increment, and delete at `DELETED_AT`.
#[derive(Clone, Debug)]
pub(crate) struct Counter {
    config: Config,
    node: Register<u32, Expression<9>, Expression<9>>,
    storage: Cell<Memory<State<u32>>>,
    /// The counts that this member has seen, in order.
    decided: Vec<u32>,
    is_waiting: bool,
}

impl Host for Counter {
    const IS_SHARED: bool = false;
    const IS_FINAL: bool = false;

    fn start(config: Config, seed: u64, _: Instant) -> Self {
        Self {
            config,
            node: Register::restore(config, Memory::BLANK, seed),
            storage: Cell {
                fact: Memory::BLANK,
                write: None,
            },
            decided: Vec::new(),
            is_waiting: false,
        }
    }

    fn restart(&mut self, seed: u64, _: Instant, is_stored: bool) {
        self.storage.end(is_stored);
        self.is_waiting = false;
        self.node = Register::restore(self.config, self.storage.fact, seed);
    }

    acceptor_calls!();

    fn submit(&mut self, now: Instant) {
        self.is_waiting |= self.node.request(now).is_ok();
    }

    fn run_app(&mut self, now: Instant) {
        if let Some(turn) = self.node.poll_turn(now) {
            match turn.current().map_or(0, |state| *state.value()) {
                DELETED_AT => turn.delete(),
                count => turn.write(count.saturating_add(1)),
            }
        }
        if let Some(outcome) = self.node.poll_outcome() {
            self.is_waiting = false;
            match outcome {
                // A Byzantine member can stop the epoch.
                Outcome::Applied(state)
                | Outcome::Unknown(Some(state))
                | Outcome::Stopped(state) => {
                    self.decided.push(*state.value());
                }
                Outcome::Kept(_) | Outcome::Unknown(None) => {}
            }
        }
    }

    fn is_idle(&self) -> bool {
        !self.is_waiting
    }

    fn required_promise(bytes: &[u8]) -> Option<Ballot> {
        promise_of(&Message::<State<u32>>::from_bytes(bytes).expect("its own bytes"))
    }
}

/// A leader election. It stores nothing, so a restart passes in the member's latest ballot.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    config: Config,
    node: Election<Expression<9>, Expression<9>, INDEXES>,
    decided: Vec<u32>,
}

impl Host for Leader {
    const DECIDES_ONCE: bool = true;
    const IS_FINAL: bool = false;

    fn start(config: Config, seed: u64, now: Instant) -> Self {
        Self {
            config,
            node: Election::restore(config, None, 0, seed, now).expect("room for all"),
            decided: Vec::new(),
        }
    }

    fn restart(&mut self, seed: u64, now: Instant, _: bool) {
        let node = Election::restore(self.config, self.node.leader(), 0, seed, now);
        self.node = node.expect("room for all");
    }

    fn receive(&mut self, _: Instant, from: Member, bytes: &[u8]) -> bool {
        let message = elect::Message::from_bytes(bytes);
        message.is_ok_and(|message| self.node.handle_message(from, message).is_ok())
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.node.handle_timeout(now);
    }

    fn timer(&self) -> Option<Instant> {
        Some(self.node.poll_timeout())
    }

    fn write(&mut self) -> bool {
        false
    }

    fn end_write(&mut self, _: Instant, _: bool) {}

    fn transmit(&mut self) -> Option<(Member, Vec<u8>)> {
        let transmit = self.node.poll_transmit()?;
        Some((transmit.to, bytes_of(&transmit.message)))
    }

    fn submit(&mut self, _: Instant) {}

    fn run_app(&mut self, _: Instant) {
        self.decided.clear();
        if let (Some(leader), true) = (self.node.leader(), self.node.is_content()) {
            self.decided.push(leader.member().index() as u32);
        }
    }

    fn decided(&self) -> &[u32] {
        &self.decided
    }

    fn promised(&self) -> Option<Ballot> {
        None
    }

    fn required_promise(_: &[u8]) -> Option<Ballot> {
        None
    }

    fn proposals(_: &[u8]) -> Vec<(Ballot, u64, Vec<u8>)> {
        Vec::new()
    }
}

pub(crate) fn bytes_of(value: &impl Canonical) -> Vec<u8> {
    let mut buffer = [0; 64];
    value.to_bytes(&mut buffer).expect("room").to_vec()
}

/// A few round trips.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(20);
