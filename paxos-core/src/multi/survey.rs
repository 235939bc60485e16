//! Quorum reads at any member, without the leader, `[Charapko19]`.
//!
//! Every acknowledged write is accepted by a phase 2 quorum, which intersects every phase 1 quorum.
//! So a reader asks a phase 1 quorum where their logs end, and waits until it has applied the log
//! up to the highest answer. It has then seen every write that was acknowledged before the query.
//!
//! The reader may also wait for proposals that are not acknowledged yet, including abandoned ones
//! of a former leader. It reports the awaited slot to the current leader, which fills the log up to
//! there with no-ops. It also repeats the query, because the answers to any later query are
//! sufficient. So a wrong answer delays reads only until the next correct ones.
//!
//! The leader sends one reply for all reads that arrive within a round trip, and members that are
//! close together need not wait for a distant one. A read takes about as long as the writes in
//! flight.

use clocks::{BufferTooSmall, Canonical, Duration, Instant};
use quorum::{Member, MemberSet, System};

use super::frame::{HEAD_BYTES_MAX, Head};
use super::node::Multi;
use super::phase::Phase;
use super::{Entry, Frame, ReadState, Slot};
use crate::Ballot;
use crate::config::is_far_ahead;

/// A pending quorum read. It waits first for a quorum of replies, and then for a slot to be
/// applied.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "ask `read_state` until it is ready"]
pub struct SurveyTicket {
    round: u32,
    /// Once known: all slots before this one must be applied.
    slot: Option<Slot>,
}

/// Quorum reads at any member, which asks a quorum where their logs end.
///
/// It is separate from [`Multi`], so that only its users pay for it. Its frames share the log's
/// transport, so pass each received frame to both.
///
/// - *Inputs*: [`handle_frame`](Self::handle_frame), [`handle_timeout`](Self::handle_timeout).
/// - *Requests*: [`read`](Self::read).
/// - *Outputs, returned once*: [`poll_frame`](Self::poll_frame).
/// - *Outputs, repeated until handled*: [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`read_state`](Self::read_state).
#[doc(alias = "quorum_read")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Survey {
    /// The number of the latest query.
    round: u32,
    /// The members that have answered it. `end` is their highest answer.
    heard: MemberSet,
    end: Slot,
    /// The members that have not been sent the query yet.
    unasked: MemberSet,
    /// The result of the latest query that a quorum answered.
    known: Slot,
    stage: Stage,
    /// Some reads are waiting for the next query.
    is_wanted: bool,
    timer: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Stage {
    Idle,
    /// The query has not been sent yet, so new reads can still share it.
    Gathering,
    /// The query is in flight.
    Asking,
    /// A quorum has answered, and the state has yet to catch up.
    Waiting,
}

impl Survey {
    /// The minimum buffer length for [`poll_frame`](Self::poll_frame).
    pub const FRAME_BYTES_MIN: usize = HEAD_BYTES_MAX;

    /// An idle survey. `seed` must differ at every start, so that replies to an earlier
    /// incarnation's queries are ignored.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "32 bits of the seed are enough"
    )]
    pub const fn new(seed: u64) -> Self {
        Self {
            round: seed as u32,
            heard: MemberSet::EMPTY,
            end: Slot::ZERO,
            unasked: MemberSet::EMPTY,
            known: Slot::ZERO,
            stage: Stage::Idle,
            is_wanted: false,
            timer: Instant::ZERO,
        }
    }

    /// Starts a read at this member. Any number can be pending, and those that arrive while a query
    /// is in flight share the next one.
    pub fn read<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>(
        &mut self,
        now: Instant,
        node: &Multi<V, P, A, N, W>,
    ) -> SurveyTicket {
        let round = match self.stage {
            Stage::Gathering => {
                // This member is part of the quorum, and its log may have grown since the query was
                // made.
                self.end = self.end.max(node.log.end());
                self.round
            }
            Stage::Asking => {
                self.is_wanted = true;
                self.round.wrapping_add(1)
            }
            Stage::Idle | Stage::Waiting => {
                self.ask(now, node);
                self.count(now, node);
                self.round
            }
        };
        SurveyTicket { round, slot: None }
    }

    /// Whether the read may be answered from the current state.
    ///
    /// [`ReadState::Lost`] means that this epoch is over. Retry in the next one, which may already
    /// have newer writes.
    #[must_use]
    pub fn read_state<
        V: Canonical + Clone + Eq,
        P: System,
        A: System,
        const N: usize,
        const W: usize,
    >(
        &self,
        ticket: &mut SurveyTicket,
        node: &Multi<V, P, A, N, W>,
    ) -> ReadState {
        let is_answered = match self.stage {
            Stage::Gathering | Stage::Asking => self.is_later(ticket.round),
            Stage::Idle | Stage::Waiting => true,
        };
        if is_answered {
            // The result of any later query is sufficient, but it can be higher, so keep the
            // lowest.
            let least = ticket.slot.map_or(self.known, |slot| slot.min(self.known));
            ticket.slot = Some(least);
        }
        if node.may_be_stopped() {
            return ReadState::Lost;
        }
        match ticket.slot {
            Some(slot) if node.applied >= slot => ReadState::Ready,
            Some(_) | None => ReadState::Pending,
        }
    }

    /// Handles a received frame. Frames for the log are ignored.
    pub fn handle_frame<
        V: Canonical + Clone + Eq,
        P: System,
        A: System,
        const N: usize,
        const W: usize,
    >(
        &mut self,
        now: Instant,
        from: Member,
        frame: &[u8],
        node: &Multi<V, P, A, N, W>,
    ) {
        self.correct(now, node.config.patience);
        if let Ok((Head::Held { round, end }, ballot, _)) = Head::take(frame)
            && self.stage == Stage::Asking
            && (round, ballot) == (self.round, Ballot::first(node.config.epoch, from))
            && node.others.contains(from)
        {
            self.heard.insert(from);
            self.end = self.end.max(end);
            self.count(now, node);
        }
    }

    /// Fires the timers that are due. Calling it early is harmless.
    pub fn handle_timeout<
        V: Canonical + Clone + Eq,
        P: System,
        A: System,
        const N: usize,
        const W: usize,
    >(
        &mut self,
        now: Instant,
        node: &mut Multi<V, P, A, N, W>,
    ) {
        self.correct(now, node.config.patience);
        if self.poll_timeout().is_none_or(|timer| now < timer) {
            return;
        }
        if self.stage == Stage::Waiting && node.applied >= self.known {
            self.stage = Stage::Idle;
            return;
        }
        // A frame was lost, or no leader is deciding the awaited slots. Have the leader fill them:
        // directly if it is this member, otherwise through the query.
        node.fill(self.awaited());
        if self.stage == Stage::Waiting {
            self.ask(now, node);
            self.count(now, node);
        }
        self.unasked = node.others;
        self.timer = now.saturating_add(node.config.patience);
    }

    /// Restarts a wait that was timed by a wrong clock reading far in the future.
    #[inline(never)]
    fn correct(&mut self, now: Instant, timeout: Duration) {
        if is_far_ahead(self.timer, now, timeout) {
            self.timer = now;
        }
    }

    /// The highest log end reported for the current query or the previous one.
    fn awaited(&self) -> Slot {
        self.end.max(self.known)
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        match self.stage {
            Stage::Idle => None,
            Stage::Gathering | Stage::Asking | Stage::Waiting => Some(self.timer),
        }
    }

    /// Writes the next frame into `buffer`.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`] if `buffer` is shorter than [`FRAME_BYTES_MIN`](Self::FRAME_BYTES_MIN).
    pub fn poll_frame<
        'a,
        V: Canonical + Clone + Eq,
        P: System,
        A: System,
        const N: usize,
        const W: usize,
    >(
        &mut self,
        buffer: &'a mut [u8],
        node: &Multi<V, P, A, N, W>,
    ) -> Result<Option<Frame<'a>>, BufferTooSmall> {
        if buffer.len() < Self::FRAME_BYTES_MIN {
            return Err(BufferTooSmall);
        }
        let Some(to) = self.unasked.iter().next() else {
            return Ok(None);
        };
        self.unasked.remove(to);
        if self.stage == Stage::Gathering {
            self.stage = Stage::Asking;
        }
        let (round, end) = (self.round, self.awaited());
        let size = buffer.len();
        let ask = Head::Ask { round, end };
        let left = ask.put(node.own_ballot(), buffer)?.len();
        let bytes = buffer.get(..size.saturating_sub(left));
        Ok(bytes.map(|bytes| Frame { to, bytes }))
    }

    fn ask<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>(
        &mut self,
        now: Instant,
        node: &Multi<V, P, A, N, W>,
    ) {
        self.round = self.round.wrapping_add(1);
        self.heard = MemberSet::single(node.config.me);
        // Discard earlier answers, which may have been wrong.
        self.end = node.log.end();
        self.unasked = node.others;
        (self.stage, self.is_wanted) = (Stage::Gathering, false);
        self.timer = now.saturating_add(node.config.patience);
    }

    /// Completes the query if a quorum has answered. It loops because this member alone may be a
    /// quorum for the next query too.
    fn count<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>(
        &mut self,
        now: Instant,
        node: &Multi<V, P, A, N, W>,
    ) {
        while node.config.rule.read().is_quorum(self.heard) {
            self.known = self.end;
            self.unasked = MemberSet::EMPTY;
            self.stage = Stage::Waiting;
            if !self.is_wanted {
                break;
            }
            self.ask(now, node);
        }
    }

    /// Whether the latest query came after the query numbered `round`.
    const fn is_later(&self, round: u32) -> bool {
        let ahead = self.round.wrapping_sub(round);
        ahead != 0 && ahead < 1 << 31
    }
}

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// A placeholder ballot that identifies the sender and its epoch in quorum read frames.
    #[inline]
    pub(super) const fn own_ballot(&self) -> Ballot {
        Ballot::first(self.config.epoch, self.config.me)
    }

    /// Handles a query from a reader that is waiting for the slots before `end`.
    pub(super) fn on_ask(&mut self, from: Member, round: u32, end: Slot) {
        self.quorum_reads.add(from, round);
        self.fill(end);
    }

    /// On a leader: appends no-ops up to `end`, because a reader waits for slots that an earlier
    /// leader proposed but never got chosen.
    fn fill(&mut self, end: Slot) {
        let Phase::Leading {
            ballot,
            is_sealed: false,
            ..
        } = self.phase
        else {
            return;
        };
        while self.log.end() < end.min(self.log.limit()) {
            let slot = self.log.end();
            self.log.accept(slot, ballot, Entry::Noop);
            self.request_due = self.others;
        }
    }
}
