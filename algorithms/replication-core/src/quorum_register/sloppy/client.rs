//! The client of a sloppy register: it asks the owners, falls back to stand-ins, and repairs stale
//! owners after a read.
//!
//! The *owners* are the replicas that normally hold the register. A *stand-in* stores a write for a
//! silent owner, and hands it over later. An owner is *covered* once it has the latest version, or
//! a stand-in holds that version for it. An operation has its outcome when a quorum has answered,
//! and continues in the background until every owner is covered.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::Quorums;
use crate::quorum_register::{
    Busy, Message, Outcome, Round, Tag, Transmit, Version, Writer, pop, tag_of,
};
use crate::timer::Timer;

/// The kind of operation that is running. It can outlast the outcome, to reach every owner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Task {
    Idle,
    Reading,
    Writing,
}

/// Reads and writes one sloppy register, one operation at a time. It stores nothing.
///
/// It is driven like the linearizable [`Client`](crate::quorum_register::Client). An operation
/// continues after its outcome, to bring the value to every owner. It stops when that is done, when
/// it times out, or when the next operation begins.
///
/// After any call, at most two messages are pending for each owner.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Client<V> {
    quorums: Quorums,
    /// Members that the caller's failure detector suspects.
    suspected: MemberSet,
    /// The id of the current operation.
    round: Round,
    /// The highest counter that this client has written or seen.
    counter: u64,
    task: Task,
    /// Whether the operation has no outcome yet, because too few members have answered.
    awaits_quorum: bool,
    /// The outcome, until `poll_outcome` takes it.
    outcome: Option<Outcome<V>>,
    /// The latest version that this operation has found, or that it writes.
    latest: Option<Version<V>>,
    /// Owners and stand-ins that have answered.
    answered: MemberSet,
    /// Owners that have `latest`, or that a stand-in will hand it to.
    covered: MemberSet,
    /// Owners to which `poll_transmit` must still send a request.
    unsent: MemberSet,
    /// Silent or suspected owners for which `poll_transmit` must still ask a stand-in.
    needs_stand_in: MemberSet,
    /// Stand-ins that this operation has not tried yet.
    untried: MemberSet,
    /// The retransmission timer.
    timer: Timer,
    /// When the operation times out.
    until: Instant,
}

impl<V: Clone> Client<V> {
    /// A client that turns to a stand-in when an owner has been silent for `timeout`.
    #[must_use]
    pub fn new(writer: Writer, quorums: Quorums, timeout: Duration) -> Self {
        Self {
            quorums,
            suspected: MemberSet::EMPTY,
            round: Round { writer, number: 0 },
            counter: 0,
            task: Task::Idle,
            awaits_quorum: false,
            outcome: None,
            latest: None,
            answered: MemberSet::EMPTY,
            covered: MemberSet::EMPTY,
            unsent: MemberSet::EMPTY,
            needs_stand_in: MemberSet::EMPTY,
            untried: MemberSet::EMPTY,
            timer: Timer::new(Instant::ZERO, timeout),
            until: Instant::ZERO,
        }
    }

    /// Sets the members that a failure detector suspects. Later operations use stand-ins for them
    /// at once.
    pub fn handle_suspected(&mut self, suspected: MemberSet) {
        self.suspected = suspected;
    }

    /// Begins a read, which times out at `until`.
    ///
    /// # Errors
    ///
    /// [`Busy`].
    pub fn read(&mut self, now: Instant, until: Instant) -> Result<(), Busy> {
        if self.awaits_quorum || self.outcome.is_some() {
            return Err(Busy(()));
        }
        self.begin(now, Task::Reading, None, until);
        Ok(())
    }

    /// Begins a write, which times out at `until`. The value with the highest `stamp` wins. `stamp`
    /// is raised above every stamp that this client has written, read or seen at an owner. So a
    /// stamp from a wrong clock hides only the next write of each other client, and none if that
    /// client reads first.
    ///
    /// # Errors
    ///
    /// [`Busy`].
    pub fn write(
        &mut self,
        now: Instant,
        value: V,
        stamp: u64,
        until: Instant,
    ) -> Result<(), Busy<V>> {
        if self.awaits_quorum || self.outcome.is_some() {
            return Err(Busy(value));
        }
        let Some(next) = self.counter.checked_add(1) else {
            self.outcome = Some(Outcome::Exhausted);
            return Ok(());
        };

        self.counter = next.max(stamp);
        let counter = self.counter;
        let writer = self.round.writer;
        let tag = Tag { counter, writer };
        self.begin(now, Task::Writing, Some(Version { tag, value }), until);
        Ok(())
    }

    /// Handles a message about this register. Late or duplicate ones are harmless.
    pub fn handle_message(&mut self, from: Member, message: &Message<V>) {
        let Quorums {
            owners, stand_ins, ..
        } = self.quorums;
        match (message, self.task) {
            _ if !(owners | stand_ins).contains(from) => return,
            (Message::Held { round, version, .. }, Task::Reading) if *round == self.round => {
                self.on_held(from, version);
            }
            // The reply to a read repair. An owner that has not answered the query must not count
            // as covered, or it would not be asked again.
            (Message::Stored(tag), Task::Reading)
                if self.covers_latest(tag) && self.answered.contains(from) =>
            {
                self.covered.insert(from);
            }
            (Message::Stored(tag), Task::Writing) if self.covers_latest(tag) => {
                self.counter = self.counter.max(tag.counter);
                self.answered.insert(from);
                self.covered.insert(from);
            }
            (Message::Hinted(tag, hinted), Task::Writing) if self.covers_latest(tag) => {
                // A stand-in counts only while it holds the value for an owner; otherwise it may
                // drop it.
                if !(*hinted & owners).is_empty() {
                    self.answered.insert(from);
                    self.covered = self.covered | *hinted;
                }
            }
            _ => return,
        }
        self.maybe_finish();
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.timer.is_early(now, self.poll_timeout()) {
            return;
        }
        self.timer.observe_until(now, &mut self.until);
        if !self.timer.has_reached(self.poll_timeout()) {
            return;
        }

        if self.timer.now() >= self.until {
            if self.awaits_quorum {
                self.outcome = Some(Outcome::TimedOut);
            }
            self.task = Task::Idle;
            self.awaits_quorum = false;
            return;
        }

        // Retransmit, and turn to a stand-in for each silent owner. Once every stand-in has been
        // tried, start over with all of them.
        self.ask(self.quorums.owners - self.covered);
        self.needs_stand_in = self.quorums.owners - self.answered;
        if (self.untried - self.answered).is_empty() {
            self.untried = self.quorums.stand_ins;
        }
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit<V>> {
        let is_writing = match self.task {
            Task::Idle => return None,
            Task::Reading => false,
            Task::Writing => true,
        };

        self.unsent = self.unsent - self.covered;
        if let Some(to) = pop(&mut self.unsent) {
            // In a read, an owner that has answered but is not covered needs a read repair.
            let message = if is_writing || self.answered.contains(to) {
                Message::Store(self.latest.clone()?)
            } else {
                Message::Query(self.round)
            };
            return Some(Transmit { to, message });
        }

        let Some((to, owner)) = self.next_stand_in() else {
            self.needs_stand_in = MemberSet::EMPTY;
            return None;
        };
        let message = if is_writing {
            Message::Hint(self.latest.clone()?, owner)
        } else {
            Message::Query(self.round)
        };
        Some(Transmit { to, message })
    }

    /// The operation's outcome. Once it is taken, the next operation can begin.
    pub fn poll_outcome(&mut self) -> Option<Outcome<V>> {
        self.outcome.take()
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next, or `None` if the operation has
    /// finished.
    #[must_use]
    #[inline(never)]
    pub fn poll_timeout(&self) -> Option<Instant> {
        (self.task != Task::Idle).then(|| self.timer.timeout(self.timer.due.min(self.until)))
    }

    /// Resets the state for a new operation. `latest` is the version to write, or `None` in a read.
    fn begin(&mut self, now: Instant, task: Task, latest: Option<Version<V>>, until: Instant) {
        self.round.number = self.round.number.wrapping_add(1);
        self.timer.observe_until(now, &mut self.until);
        self.until = until;
        self.task = task;
        self.latest = latest;
        self.awaits_quorum = true;
        self.answered = MemberSet::EMPTY;
        self.covered = MemberSet::EMPTY;

        // Ask every owner. For a suspected one, also ask a stand-in without waiting for a timeout.
        self.ask(self.quorums.owners);
        self.needs_stand_in = self.quorums.owners & self.suspected;
        self.untried = self.quorums.stand_ins - self.suspected;
    }

    /// Whether `tag` is at least as high as the tag of `latest`.
    #[inline(never)]
    fn covers_latest(&self, tag: &Tag) -> bool {
        Some(*tag) >= tag_of(&self.latest)
    }

    /// Schedules a request to each of `owners`, and restarts the retransmission timer.
    #[inline(never)]
    fn ask(&mut self, owners: MemberSet) {
        self.unsent = owners;
        self.timer.restart();
    }

    /// Picks the next stand-in to ask. Returns it and the owner that it replaces, or `None` if no
    /// stand-in is needed or left.
    fn next_stand_in(&mut self) -> Option<(Member, Member)> {
        self.untried = self.untried - self.answered;
        let uncovered = (self.needs_stand_in - self.covered).iter().next();
        let (to, owner) = match uncovered {
            // If no untried stand-in is left, a stand-in that already has the value takes the hint
            // for this owner too.
            Some(owner) if self.task == Task::Writing => {
                let mut holders = self.quorums.stand_ins & self.answered;
                (pop(&mut self.untried).or_else(|| pop(&mut holders))?, owner)
            }
            // Too few members have answered, so ask another stand-in, even if the owner is covered.
            _ if self.awaits_quorum => {
                (pop(&mut self.untried)?, self.needs_stand_in.iter().next()?)
            }
            _ => return None,
        };
        self.needs_stand_in.remove(owner);
        Some((to, owner))
    }

    /// Handles the answer to a query, and schedules a read repair for every owner that has shown an
    /// older value than the latest.
    fn on_held(&mut self, from: Member, version: &Option<Version<V>>) {
        self.answered.insert(from);
        let mut stale = MemberSet::single(from);
        if let Some(newer) = version
            .as_ref()
            .filter(|version| Some(version.tag) > tag_of(&self.latest))
        {
            self.counter = self.counter.max(newer.tag.counter);
            self.latest = Some(newer.clone());
            self.covered = MemberSet::EMPTY;
            // All earlier answers are now out of date.
            stale = self.answered;
        }
        if tag_of(version) == tag_of(&self.latest) {
            self.covered.insert(from);
        }
        // `poll_transmit` skips the owners that are covered.
        self.unsent = self.unsent | (stale & self.quorums.owners);
    }

    /// Sets the outcome once enough members have answered, and ends the operation once every owner
    /// is covered.
    fn maybe_finish(&mut self) {
        let Quorums { read, write, .. } = self.quorums;
        if self.awaits_quorum {
            self.outcome = match self.task {
                Task::Reading if read.is_enough(self.answered) => Some(Outcome::Read(
                    self.latest.clone().map(|version| version.value),
                )),
                // An owner and its stand-in are two copies now but one after the handoff, so count
                // owners too.
                Task::Writing
                    if write.is_enough(self.answered) && write.strict().is_quorum(self.covered) =>
                {
                    Some(Outcome::Written)
                }
                Task::Idle | Task::Reading | Task::Writing => return,
            };
            self.awaits_quorum = false;
        }
        if self.quorums.owners.is_subset(self.covered) {
            self.task = Task::Idle;
        }
    }
}
