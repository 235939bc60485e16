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
pub(crate) trait Keeper: Host {
    fn config(&self) -> &Config;
    /// Declares the witnesses, as is needed after each start.
    fn with_witnesses(self, witnesses: MemberSet) -> Self;
    /// The ballot of the stored vote.
    fn voted(&self) -> Option<Ballot>;
}

impl Keeper for OneValue {
    fn config(&self) -> &Config {
        &self.config
    }

    fn with_witnesses(mut self, witnesses: MemberSet) -> Self {
        let node = self.node.with_witnesses(witnesses);
        self.node = node.expect("others keep values");
        self
    }

    fn voted(&self) -> Option<Ballot> {
        self.medium.fact.vote().map(|vote| vote.ballot)
    }
}

impl Keeper for Counter {
    fn config(&self) -> &Config {
        &self.config
    }

    fn with_witnesses(mut self, witnesses: MemberSet) -> Self {
        let node = self.node.with_witnesses(witnesses);
        self.node = node.expect("others keep values");
        self
    }

    fn voted(&self) -> Option<Ballot> {
        self.medium.fact.vote().map(|vote| vote.ballot)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Tied<M> {
    Member(M),
    Witness(Box<Tie>),
}

#[derive(Clone, Debug)]
pub(crate) struct Tie {
    config: Config,
    node: Witness<Expression<9>, Expression<9>>,
    medium: Cell<Memory<[u8; 0]>>,
    /// Copied from a full member, because a witness learns no values.
    decided: Vec<u32>,
}

/// Tells a freshly started full member which member is the witness.
fn informed<M: Keeper>(member: M) -> Tied<M> {
    let witnesses = MemberSet::single(witness(member.config()));
    Tied::Member(member.with_witnesses(witnesses))
}

impl<M: Keeper> Tied<M> {
    /// The ballot of the stored vote.
    pub(crate) fn voted(&self) -> Option<Ballot> {
        match self {
            Self::Member(member) => member.voted(),
            Self::Witness(tie) => tie.medium.fact.vote().map(|vote| vote.ballot),
        }
    }
}

impl<M: Keeper> Host for Tied<M> {
    const IS_LAST: bool = M::IS_LAST;
    const IS_SHARED: bool = M::IS_SHARED;
    const IS_FINAL: bool = M::IS_FINAL;

    fn start(config: Config, seed: u64, now: Instant) -> Self {
        if witness(&config) != config.me {
            return informed(M::start(config, seed, now));
        }
        Self::Witness(Box::new(Tie {
            config,
            node: Witness::restore(config, Memory::BLANK, seed),
            medium: Cell {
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
                *self = informed(member.clone());
            }
            Self::Witness(tie) => {
                tie.medium.end(is_stored);
                tie.node = Witness::restore(tie.config, tie.medium.fact, seed);
            }
        }
    }

    fn hear(&mut self, now: Instant, from: Member, bytes: &[u8]) -> bool {
        match self {
            Self::Member(member) => member.hear(now, from, bytes),
            Self::Witness(tie) => {
                let message = Message::<[u8; 0]>::from_bytes(bytes);
                message.is_ok_and(|message| tie.node.handle_message(from, &message).is_ok())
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
            Self::Witness(tie) => {
                let Some(write) = tie.node.poll_persist() else {
                    return false;
                };
                let fact = *write.fact();
                tie.medium.write = Some((write.into_ticket(), fact));
                true
            }
        }
    }

    fn end_write(&mut self, now: Instant, is_stored: bool) {
        match self {
            Self::Member(member) => member.end_write(now, is_stored),
            Self::Witness(tie) => {
                if let Some(ticket) = tie.medium.end(is_stored) {
                    let done = match is_stored {
                        true => tie.node.handle_persisted(&ticket),
                        false => tie.node.handle_persist_failed(&ticket),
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
            Self::Witness(tie) => {
                let transmit = tie.node.poll_transmit::<u32>()?;
                Some((transmit.to, bytes_of(&transmit.message)))
            }
        }
    }

    fn wish(&mut self, now: Instant) {
        if let Self::Member(member) = self {
            member.wish(now);
        }
    }

    fn tend(&mut self, now: Instant) {
        if let Self::Member(member) = self {
            member.tend(now);
        }
    }

    fn decided(&self) -> &[u32] {
        match self {
            Self::Member(member) => member.decided(),
            Self::Witness(tie) => &tie.decided,
        }
    }

    fn transfer(&self) -> Option<(Member, Member)> {
        match self {
            Self::Witness(tie) if M::IS_SHARED && tie.decided.is_empty() => {
                let first = tie.config.rule.read().members().iter().next()?;
                Some((first, tie.config.me))
            }
            Self::Member(_) | Self::Witness(_) => None,
        }
    }

    fn install(&mut self, other: &Self) {
        if let Self::Witness(tie) = self {
            tie.decided = other.decided().to_vec();
        }
    }

    fn promised(&self) -> Option<Ballot> {
        match self {
            Self::Member(member) => member.promised(),
            Self::Witness(tie) => tie.medium.fact.promised(),
        }
    }

    fn rests_on(bytes: &[u8]) -> Option<Ballot> {
        M::rests_on(bytes)
    }

    fn proposals(bytes: &[u8]) -> Vec<(Ballot, u64, Vec<u8>)> {
        M::proposals(bytes)
    }
}
