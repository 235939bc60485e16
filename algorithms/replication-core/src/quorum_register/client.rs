//! The ABD client, whose reads and writes are linearizable.
//!
//! An operation has two rounds. The first queries a read quorum of replicas for the version with
//! the highest tag. The second stores a version at a write quorum: a write stores its value under a
//! higher tag, and a read writes back the version that it found. [The parent module](super)
//! explains why.

use core::mem;

use clocks::{Duration, Instant};
use quorum::systems::ReadWrite;
use quorum::{Member, MemberSet, System};

use super::{Busy, Message, Outcome, Round, Tag, Transmit, Version, Writer, pop, tag_of};
use crate::timer::Timer;

/// The progress of the current operation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Phase<V> {
    Idle,
    /// The first round. The field is the value to write, or `None` in a read.
    Querying(Option<V>),
    /// The second round of a write.
    Storing,
    /// The second round of a read.
    WritingBack,
    /// The operation has ended, and its outcome has not been polled yet.
    Over(Outcome<V>),
}

/// Reads and writes one register, one operation at a time. It stores nothing.
///
/// `R` and `W` are any two quorum systems that [always intersect](ReadWrite), such as majorities,
/// fixed sizes, grids or weights.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout).
/// - *Commands*: [`read`](Self::read), [`write`](Self::write).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit),
///   [`poll_outcome`](Self::poll_outcome).
/// - *Outputs, repeated until handled*: [`poll_timeout`](Self::poll_timeout).
///
/// After any call, at most one message is pending for each member. The [module](super) shows the
/// loop.
#[doc(alias = "ABD")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Client<V, R, W> {
    quorums: ReadWrite<R, W>,
    // Fields that are cleared together are not adjacent, because zeroing them in one piece would
    // link `memclr`, which costs flash.
    /// The counter of this client's last write. That write may have timed out, and its tag must not
    /// be used for another value.
    counter: u64,
    /// Members that have answered the query.
    answered: MemberSet,
    /// The id of the current operation.
    round: Round,
    /// Members that have durably stored `latest`, or a version with a higher tag.
    stored_at: MemberSet,
    /// When the operation times out.
    until: Instant,
    /// Members to which `poll_transmit` must still send the request of the current round.
    unsent: MemberSet,
    /// The retransmission timer.
    timer: Timer,
    phase: Phase<V>,
    /// The latest version that this operation has found, or that it writes.
    latest: Option<Version<V>>,
}

impl<V: Clone, R: System, W: System> Client<V, R, W> {
    /// Creates a client. `timeout` is the retransmission timeout, and should cover a few round
    /// trips with a write each.
    #[must_use]
    pub fn new(writer: Writer, quorums: ReadWrite<R, W>, timeout: Duration) -> Self {
        Self {
            quorums,
            round: Round { writer, number: 0 },
            counter: 0,
            phase: Phase::Idle,
            latest: None,
            answered: MemberSet::EMPTY,
            stored_at: MemberSet::EMPTY,
            unsent: MemberSet::EMPTY,
            timer: Timer::new(Instant::ZERO, timeout),
            until: Instant::MAX,
        }
    }

    /// Begins a read, which times out at `until`.
    ///
    /// # Errors
    ///
    /// [`Busy`].
    pub fn read(&mut self, now: Instant, until: Instant) -> Result<(), Busy> {
        if !matches!(self.phase, Phase::Idle) {
            return Err(Busy(()));
        }
        self.begin_first_round(now, None, until);
        Ok(())
    }

    /// Begins a write, which times out at `until`.
    ///
    /// # Errors
    ///
    /// [`Busy`].
    pub fn write(&mut self, now: Instant, value: V, until: Instant) -> Result<(), Busy<V>> {
        if !matches!(self.phase, Phase::Idle) {
            return Err(Busy(value));
        }
        self.begin_first_round(now, Some(value), until);
        Ok(())
    }

    /// Handles a message about this register. Late or duplicate ones are harmless.
    pub fn handle_message(&mut self, now: Instant, from: Member, message: &Message<V>) {
        self.timer.observe_until(now, &mut self.until);
        match (message, &self.phase) {
            (
                Message::Held {
                    round,
                    version,
                    is_stored,
                },
                Phase::Querying(_),
            ) if *round == self.round && self.quorums.read().members().contains(from) => {
                // Track the members that have stored the highest version. If they form a write
                // quorum, a read needs no write-back.
                if tag_of(version) > tag_of(&self.latest) {
                    self.latest.clone_from(version);
                    self.stored_at = MemberSet::EMPTY;
                }
                if *is_stored && tag_of(version) == tag_of(&self.latest) {
                    self.stored_at.insert(from);
                }
                self.answered.insert(from);
                self.unsent.remove(from);
                self.maybe_begin_second_round();
            }
            // A higher tag counts too: that replica can never return an older value again.
            (Message::Stored(tag), Phase::Storing | Phase::WritingBack)
                if Some(*tag) >= tag_of(&self.latest) =>
            {
                self.stored_at.insert(from);
                self.unsent.remove(from);
                self.maybe_finish();
            }
            _ => {}
        }
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.timer.is_early(now, self.poll_timeout()) {
            return;
        }
        self.timer.observe_until(now, &mut self.until);
        if self.timer.has_reached(self.poll_timeout()) {
            if self.timer.now() >= self.until {
                self.phase = Phase::Over(Outcome::TimedOut);
            } else {
                self.schedule_requests();
            }
        }
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit<V>> {
        let to = pop(&mut self.unsent)?;
        let message = match self.phase {
            Phase::Querying(_) => Message::Query(self.round),
            Phase::Storing | Phase::WritingBack => Message::Store(self.latest.clone()?),
            Phase::Idle | Phase::Over(_) => return None,
        };
        Some(Transmit { to, message })
    }

    /// The operation's outcome. Once it is taken, the next operation can begin.
    pub fn poll_outcome(&mut self) -> Option<Outcome<V>> {
        match mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Over(outcome) => {
                self.answered = MemberSet::EMPTY;
                self.stored_at = MemberSet::EMPTY;
                self.unsent = MemberSet::EMPTY;
                self.latest = None;
                Some(outcome)
            }
            phase => {
                self.phase = phase;
                None
            }
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    #[inline(never)]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let is_over = matches!(self.phase, Phase::Idle | Phase::Over(_));
        (!is_over).then(|| self.timer.timeout(self.timer.due.min(self.until)))
    }

    /// Begins a write of `value`, or a read if it is `None`.
    fn begin_first_round(&mut self, now: Instant, value: Option<V>, until: Instant) {
        self.round.number = self.round.number.wrapping_add(1);
        self.timer.observe_until(now, &mut self.until);
        self.until = until;
        self.phase = Phase::Querying(value);
        self.schedule_requests();
    }

    /// Begins the second round when a read quorum has answered.
    fn maybe_begin_second_round(&mut self) {
        let Phase::Querying(value) = &mut self.phase else {
            return;
        };
        if !self.quorums.read().is_quorum(self.answered) {
            return;
        }

        // A write needs a counter above both the highest one found and this client's last one.
        let found = tag_of(&self.latest).map_or(0, |tag| tag.counter);
        self.phase = match (value.take(), found.max(self.counter).checked_add(1)) {
            // The register was never written, so a read has nothing to write back.
            (None, _) if self.latest.is_none() => Phase::Over(Outcome::Read(None)),
            (None, _) => Phase::WritingBack,
            (Some(_), None) => Phase::Over(Outcome::Exhausted),
            (Some(value), Some(counter)) => {
                let writer = self.round.writer;
                let tag = Tag { counter, writer };
                self.latest = Some(Version { tag, value });
                self.counter = counter;
                self.stored_at = MemberSet::EMPTY;
                Phase::Storing
            }
        };
        self.schedule_requests();
        // A read ends here if the first round showed that a write quorum has the value.
        self.maybe_finish();
    }

    /// Ends the second round when a write quorum has stored `latest`.
    fn maybe_finish(&mut self) {
        if !self.quorums.write().is_quorum(self.stored_at) {
            return;
        }
        self.phase = Phase::Over(match self.phase {
            Phase::Storing => Outcome::Written,
            Phase::WritingBack => Outcome::Read(self.latest.take().map(|version| version.value)),
            Phase::Idle | Phase::Querying(_) | Phase::Over(_) => return,
        });
    }

    /// Schedules the current round's request for each member that has not answered it, and restarts
    /// the retransmission timer.
    fn schedule_requests(&mut self) {
        self.unsent = match self.phase {
            Phase::Querying(_) => self.quorums.read().members() - self.answered,
            Phase::Storing | Phase::WritingBack => self.quorums.write().members() - self.stored_at,
            Phase::Idle | Phase::Over(_) => MemberSet::EMPTY,
        };
        self.timer.restart();
    }
}
