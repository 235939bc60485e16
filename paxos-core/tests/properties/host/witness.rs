//! Groups whose last member is a witness.

use clocks::{Canonical, Instant};
use paxos_core::Ballot;
use paxos_core::synod::{Memory, Message, Witness};
use quorum::expression::Expression;
use quorum::{Member, MemberSet};

use super::{Cell, Config, Counter, Host, OneValue, bytes_of};

/// The tag of `Message::AcceptUnseen`.
const ASK_WITNESS: u8 = 8;

/// The member that is the witness.
fn witness(config: &Config) -> Member {
    let members = config.rule.read().members();
    members.iter().next_back().expect("a member")
}

/// A host that can have witnesses.
pub(crate) trait FullMember: Host {
    fn config(&self) -> &Config;
    /// Declares the witnesses, as is needed after each start.
    fn with_witnesses(self, witnesses: MemberSet) -> Self;
    /// The ballot of the stored vote.
    fn voted(&self) -> Option<Ballot>;
}

impl FullMember for OneValue {
    fn config(&self) -> &Config {
        &self.config
    }

    fn with_witnesses(mut self, witnesses: MemberSet) -> Self {
        let node = self.node.with_witnesses(witnesses);
        self.node = node.expect("the others are full members");
        self
    }

    fn voted(&self) -> Option<Ballot> {
        self.storage.fact.vote().map(|vote| vote.ballot)
    }
}

impl FullMember for Counter {
    fn config(&self) -> &Config {
        &self.config
    }

    fn with_witnesses(mut self, witnesses: MemberSet) -> Self {
        let node = self.node.with_witnesses(witnesses);
        self.node = node.expect("the others are full members");
        self
    }

    fn voted(&self) -> Option<Ballot> {
        self.storage.fact.vote().map(|vote| vote.ballot)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum WithWitness<M> {
    Member(M),
    Witness(Box<WitnessHost>),
}

#[derive(Clone, Debug)]
pub(crate) struct WitnessHost {
    config: Config,
    node: Witness<Expression<9>, Expression<9>>,
    storage: Cell<Memory<[u8; 0]>>,
    /// Copied from a full member, because a witness learns no values.
    decided: Vec<u32>,
}

/// Tells a freshly started full member which member is the witness.
fn knowing_the_witness<M: FullMember>(member: M) -> WithWitness<M> {
    let witnesses = MemberSet::single(witness(member.config()));
    WithWitness::Member(member.with_witnesses(witnesses))
}

impl<M: FullMember> WithWitness<M> {
    /// The ballot of the stored vote.
    pub(crate) fn voted(&self) -> Option<Ballot> {
        match self {
            Self::Member(member) => member.voted(),
            Self::Witness(host) => host.storage.fact.vote().map(|vote| vote.ballot),
        }
    }
}

impl<M: FullMember> Host for WithWitness<M> {
    const DECIDES_ONCE: bool = M::DECIDES_ONCE;
    const IS_SHARED: bool = M::IS_SHARED;
    const IS_FINAL: bool = M::IS_FINAL;

    fn start(config: Config, seed: u64, now: Instant) -> Self {
        if witness(&config) != config.me {
            return knowing_the_witness(M::start(config, seed, now));
        }
        Self::Witness(Box::new(WitnessHost {
            config,
            node: Witness::restore(config, Memory::BLANK, seed),
            storage: Cell {
                fact: Memory::BLANK,
                write: None,
            },
            decided: Vec::new(),
        }))
    }

    fn restart(&mut self, seed: u64, now: Instant, is_stored: bool) {
        match self {
            Self::Member(member) => {
                member.restart(seed, now, is_stored);
                *self = knowing_the_witness(member.clone());
            }
            Self::Witness(host) => {
                host.storage.end(is_stored);
                host.node = Witness::restore(host.config, host.storage.fact, seed);
            }
        }
    }

    fn receive(&mut self, now: Instant, from: Member, bytes: &[u8]) -> bool {
        match self {
            Self::Member(member) => member.receive(now, from, bytes),
            Self::Witness(host) => {
                let message = Message::<[u8; 0]>::from_bytes(bytes);
                message.is_ok_and(|message| host.node.handle_message(from, &message).is_ok())
            }
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Self::Member(member) = self {
            member.handle_timeout(now);
        }
    }

    fn timer(&self) -> Option<Instant> {
        match self {
            Self::Member(member) => member.timer(),
            Self::Witness(_) => None,
        }
    }

    fn write(&mut self) -> bool {
        match self {
            Self::Member(member) => member.write(),
            Self::Witness(host) => {
                let Some(write) = host.node.poll_persist() else {
                    return false;
                };
                let fact = *write.fact();
                host.storage.write = Some((write.into_ticket(), fact));
                true
            }
        }
    }

    fn end_write(&mut self, now: Instant, is_stored: bool) {
        match self {
            Self::Member(member) => member.end_write(now, is_stored),
            Self::Witness(host) => {
                if let Some(ticket) = host.storage.end(is_stored) {
                    let done = match is_stored {
                        true => host.node.handle_persisted(&ticket),
                        false => host.node.handle_persist_failed(&ticket),
                    };
                    done.expect("its own ticket");
                }
            }
        }
    }

    fn transmit(&mut self) -> Option<(Member, Vec<u8>)> {
        match self {
            Self::Member(member) => {
                let (to, bytes) = member.transmit()?;
                let asked = Ballot::from_bytes(&bytes[1..bytes.len().min(9)]).ok();
                let is_stored = bytes[0] != ASK_WITNESS || member.voted() >= asked;
                assert!(is_stored, "a witness is asked too early");
                Some((to, bytes))
            }
            Self::Witness(host) => {
                let transmit = host.node.poll_transmit::<u32>()?;
                Some((transmit.to, bytes_of(&transmit.message)))
            }
        }
    }

    fn submit(&mut self, now: Instant) {
        if let Self::Member(member) = self {
            member.submit(now);
        }
    }

    fn run_app(&mut self, now: Instant) {
        if let Self::Member(member) = self {
            member.run_app(now);
        }
    }

    fn decided(&self) -> &[u32] {
        match self {
            Self::Member(member) => member.decided(),
            Self::Witness(host) => &host.decided,
        }
    }

    fn transfer(&self) -> Option<(Member, Member)> {
        match self {
            Self::Witness(host) if M::IS_SHARED && host.decided.is_empty() => {
                let first = host.config.rule.read().members().iter().next()?;
                Some((first, host.config.me))
            }
            Self::Member(_) | Self::Witness(_) => None,
        }
    }

    fn install(&mut self, other: &Self) {
        if let Self::Witness(host) = self {
            host.decided = other.decided().to_vec();
        }
    }

    fn promised(&self) -> Option<Ballot> {
        match self {
            Self::Member(member) => member.promised(),
            Self::Witness(host) => host.storage.fact.promised(),
        }
    }

    fn required_promise(bytes: &[u8]) -> Option<Ballot> {
        M::required_promise(bytes)
    }

    fn proposals(bytes: &[u8]) -> Vec<(Ballot, u64, Vec<u8>)> {
        M::proposals(bytes)
    }
}
