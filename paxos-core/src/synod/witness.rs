//! Witnesses: acceptors that break ties but store no values.
//!
//! A *full* member is one that does store values. `AcceptUnseen` and `PromiseUnseen` are phases 2a
//! and 1b without the value. `rule.write()` gives the phase 2 quorums.

use quorum::{Member, MemberSet, System};

use super::acceptor::{Acceptor, Memory};
use super::error::{Dropped, WitnessError};
use super::message::{Message, Transmit, Vote};
use crate::Ballot;
use crate::config::Config;
use crate::durable::{ForeignTicket, Ticket, Write};

/// An acceptor that stores no value, `[Paris86]`. With two full members and a witness, any two can
/// decide.
///
/// A ballot has only one value, so a vote is identified by its ballot. A witness stores its promise
/// and the ballot of its vote. That takes 17 bytes whatever the size of the value, and no message
/// to a witness is longer.
///
/// # Why it is safe
///
/// 1. A ballot has only one value: see [`Permit`](super::Permit).
/// 2. A witness promises and accepts like an [`Acceptor`], and stores that before it replies.
/// 3. Its promise counts only once another member has reported the value of its vote, or of a
///    higher one. A proposer that continued with an older value could overwrite one that the
///    witness helped to choose. It would not be enough to show that nothing was chosen in that
///    ballot, because the last vote of a witness hides its earlier ones.
/// 4. A witness is asked to accept only what the proposer has stored, so the value of its vote
///    always survives on a full member. Otherwise a proposer's crash could leave a ballot without a
///    value.
/// 5. Witnesses alone are not a phase 2 quorum. So the full members, if all are up, can find any
///    chosen value without a witness.
///
/// Mutation tests in `tools/simulator/museum` check that breaking any of the first four rules is
/// detected. A test checks the fifth for all groups of five.
///
/// # Availability
///
/// A value chosen by one full member and witnesses has only one copy. While that member is down,
/// the others wait for it rather than choose again. The table shows how many arbitrary members may
/// be down. The third column assumes that the remaining members know all values, and the fourth
/// holds in every case.
///
/// | Full members + witnesses | Phase 2 quorum | Tolerated at best | Tolerated always |
/// |---|---|---|---|
/// | 3 + 0 | 2 | 1 | 1 |
/// | 2 + 1 | 2 | 1 | 0 |
/// | 5 + 0 | 3 | 2 | 2 |
/// | 3 + 2 | 3 | 2 | 0 |
/// | 3 + 2 | 4 | 1 | 1 |
/// | 3 + 2 | 3, with two full members | 1 | 1 |
///
/// So a single failure never blocks a group in which two full members accept each value. The full
/// members could achieve that alone. Witnesses are useful if you would rather continue with one
/// copy than stop.
///
/// # Choosing the quorum system
///
/// Choose a quorum system in which the full members are a quorum of both phases. One in which the
/// witnesses alone are a phase 2 quorum is rejected. They may be a phase 1 quorum, but that is
/// rarely useful: every value then needs a witness's vote, so nothing is decided while the
/// witnesses are down, even if all full members are up.
///
/// When a [`Register`](crate::register::Register) changes its membership, it starts a new epoch and
/// carries its value over, but witnesses do not have that value. So after the first epoch, a phase
/// 1 that has found no value also waits for the promise of one full voter.
///
/// # Usage
///
/// After each [`handle_message`](Self::handle_message), store what
/// [`poll_persist`](Self::poll_persist) offers, return the ticket, and send what
/// [`poll_transmit`](Self::poll_transmit) yields. A witness has no timer. Declare the witnesses on
/// the full members with [`Synod::with_witnesses`](super::Synod::with_witnesses) or
/// [`Register::with_witnesses`](crate::register::Register::with_witnesses). When a register changes
/// epoch, a witness keeps its stored state.
///
/// ```
/// use paxos_core::synod::{Memory, Synod, Witness};
///
/// # use clocks::{Duration, Instant};
/// # use paxos_core::{Config, Epoch};
/// # use quorum::{Member, MemberSet, systems::Sizes};
/// # let rule = Sizes { read: 2, write: 2 }.among(MemberSet::first(3))?;
/// # let [one, other, third] = [0, 1, 2].map(|index| Member::new(index).unwrap());
/// # let timeout = Duration::from_millis(50);
/// # let config = |me| Config::new(me, Epoch::FIRST, rule, MemberSet::EMPTY, timeout);
/// # let now = Instant::ZERO;
/// // Three members. The second is down, and the third is a witness.
/// let node = Synod::restore(config(one)?, Memory::BLANK, 42, now);
/// let mut node = node.with_witnesses(MemberSet::single(third))?;
/// let mut witness = Witness::restore(config(third)?, Memory::BLANK, 43);
/// node.propose(now, "a long manifest")?;
/// while node.chosen().is_none() {
///     while let Some(write) = node.poll_persist() {
///         let ticket = write.into_ticket(); // when write.fact() is stored
///         node.handle_persisted(now, &ticket)?;
///     }
///     while let Some(transmit) = node.poll_transmit() {
///         if transmit.to == third {
///             witness.handle_message(one, &transmit.message)?;
///         }
///     }
///     while let Some(write) = witness.poll_persist() {
///         let ticket = write.into_ticket();
///         witness.handle_persisted(&ticket)?;
///     }
///     while let Some(transmit) = witness.poll_transmit() {
///         node.handle_message(now, third, transmit.message)?;
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Witness<P, A> {
    config: Config<P, A>,
    acceptor: Acceptor<[u8; 0]>,
    /// One message may raise the ballot only by a bounded step. This is the highest ballot reached
    /// by such steps towards ballots that were further ahead.
    highest_capped: Option<Ballot>,
}

impl<P: System, A: System> Witness<P, A> {
    /// Restores a witness from storage. Pass [`Memory::BLANK`] only if it has never taken part.
    ///
    /// `seed` must differ at every start. A witness has no timer, so it ignores the timeout
    /// ([`Config::patience`]).
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "32 bits of the seed are enough"
    )]
    pub const fn restore(config: Config<P, A>, memory: Memory<[u8; 0]>, seed: u64) -> Self {
        Self {
            config,
            acceptor: Acceptor::restore(memory, seed as u32),
            highest_capped: None,
        }
    }

    /// Handles a message. A late or duplicate one is harmless and returns `Ok`.
    ///
    /// The value type can be anything. A witness that does not know it can decode a
    /// `Message<[u8; 0]>`.
    ///
    /// # Errors
    ///
    /// [`Dropped`] if the sender or the contents of the message are invalid.
    pub fn handle_message<V>(&mut self, from: Member, message: &Message<V>) -> Result<(), Dropped> {
        if !self.config.others().contains(from) {
            return Err(Dropped::Stranger);
        }
        match message {
            Message::Prepare { ballot } => {
                if self.check_owner(from, *ballot)? {
                    self.acceptor.handle_prepare(*ballot);
                }
            }
            Message::AcceptUnseen { ballot, next } => {
                if !(self.check_owner(from, *ballot)? && self.check_owner(from, *next)?) {
                    return Ok(());
                }
                let vote = Vote {
                    ballot: *ballot,
                    value: [],
                };
                self.acceptor.accept(vote, *ballot.max(next))?;
            }
            // A witness takes no other message, so the sender has a different idea of the
            // membership. `Stranger` is the error for that.
            Message::Accept(_)
            | Message::Promise { .. }
            | Message::Accepted { .. }
            | Message::Refused { .. }
            | Message::Chosen { .. }
            | Message::PromiseUnseen { .. } => return Err(Dropped::Stranger),
        }
        Ok(())
    }

    /// The write that must be durable before the next reply is sent. It has at most 17 bytes.
    #[inline]
    pub const fn poll_persist(&mut self) -> Option<Write<'_, Memory<[u8; 0]>>> {
        self.acceptor.poll_persist()
    }

    /// Reports that the write of this ticket is durable.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persisted(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persisted(ticket)
    }

    /// Reports that the write of this ticket failed. It is offered again, and messages that depend
    /// on it wait.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persist_failed(ticket)
    }

    /// Reports that the ticket of the outstanding write was dropped, so that it is offered again.
    /// Read [`Acceptor::handle_persist_abandoned`] first.
    pub const fn handle_persist_abandoned(&mut self) {
        self.acceptor.handle_persist_abandoned();
    }

    /// The next reply. It never contains a value, so `V` can be any type.
    pub fn poll_transmit<V>(&mut self) -> Option<Transmit<V>> {
        let (to, message) = self.acceptor.poll_transmit()?;
        let message = match message {
            Message::Promise { ballot, vote } => match vote {
                Some(vote) => Message::PromiseUnseen {
                    ballot,
                    voted: vote.ballot,
                },
                None => Message::Promise { ballot, vote: None },
            },
            Message::Accepted { ballot } => Message::Accepted { ballot },
            Message::Refused { promised } => Message::Refused { promised },
            // An acceptor never sends these.
            Message::Prepare { .. }
            | Message::Accept(_)
            | Message::Chosen { .. }
            | Message::AcceptUnseen { .. }
            | Message::PromiseUnseen { .. } => return None,
        };
        Some(Transmit { to, message })
    }

    /// Checks that a request comes from the owner of its ballot. Returns `false` if the ballot is
    /// still too far ahead, in which case the owner will retransmit.
    fn check_owner(&mut self, from: Member, ballot: Ballot) -> Result<bool, Dropped> {
        let promised = self
            .config
            .if_current_epoch(self.acceptor.memory().promised());
        let latest = promised.max(self.highest_capped);
        let capped = self.config.cap_jump(latest, ballot);
        let capped = capped.filter(|_| ballot.member() == from);
        let capped = capped.ok_or(Dropped::ForeignBallot)?;
        let is_within_limit = capped == ballot;
        if !is_within_limit {
            self.highest_capped = Some(capped);
        }
        Ok(is_within_limit)
    }
}

/// Checks that a proposer with this configuration can use these witnesses.
pub(crate) fn check_witnesses<P: System, A: System>(
    config: &Config<P, A>,
    witnesses: MemberSet,
) -> Result<MemberSet, WitnessError> {
    if witnesses.contains(config.me) {
        Err(WitnessError::Proposer)
    } else if !witnesses.is_subset(config.voters()) {
        Err(WitnessError::Stranger)
    } else if config.rule.write().is_quorum(witnesses) {
        Err(WitnessError::Quorum)
    } else {
        Ok(witnesses)
    }
}
