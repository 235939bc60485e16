//! Quorum reads at any member, without the leader, `[Charapko19]`. A [`Survey`] runs them.
//!
//! Every acknowledged write is accepted by a phase 2 quorum, which intersects every phase 1 quorum.
//! So a reader asks a phase 1 quorum where their logs end, and waits until it has applied the log
//! up to the highest answer. It has then seen every write that was acknowledged before the query.
//!
//! The reader may also wait for proposals that are not acknowledged yet, including abandoned ones
//! of a former leader. It reports the awaited slot to the current leader, which fills the log up to
//! there with no-ops. The reader also repeats the query, because the answers to any later query are
//! sufficient too. So an answer that is too high delays reads only until the next query completes.
//!
//! Reads that arrive within a round trip share one query, so the leader sends at most one reply for
//! all of them. Members that are close together need not wait for a distant one. A read takes about
//! as long as the writes in flight.
//!
//! `config.patience` is the retransmission timeout, and `rule.read()` gives the phase 1 quorums. An
//! *epoch* is a period of fixed membership.

use clocks::{BufferTooSmall, Canonical, Duration, Instant};
use quorum::{Member, MemberSet, System};

use super::frame::{HEADER_BYTES_MAX, Header};
use super::node::Multi;
use super::phase::Phase;
use super::{Entry, Frame, ReadState, Slot, WindowMemory};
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
    /// The members that have answered that query.
    replied: MemberSet,
    /// The highest log end in their answers.
    end: Slot,
    /// The members that have not been sent the query yet.
    unsent: MemberSet,
    /// The result of the latest query that a quorum answered.
    quorum_end: Slot,
    stage: Stage,
    /// Some reads are waiting for the next query.
    needs_next_query: bool,
    timer: Instant,
}

/// The progress of the latest query.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Stage {
    Idle,
    /// The query has not been sent yet, so new reads can still share it.
    Unsent,
    /// The query is in flight.
    InFlight,
    /// A quorum has answered, and this member has yet to apply the log up to the result.
    CatchingUp,
}

impl Survey {
    /// The minimum buffer length for [`poll_frame`](Self::poll_frame).
    pub const FRAME_BYTES_MIN: usize = HEADER_BYTES_MAX;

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
            replied: MemberSet::EMPTY,
            end: Slot::ZERO,
            unsent: MemberSet::EMPTY,
            quorum_end: Slot::ZERO,
            stage: Stage::Idle,
            needs_next_query: false,
            timer: Instant::ZERO,
        }
    }

    /// Starts a read at this member. Any number can be pending, and those that arrive while a query
    /// is in flight share the next one.
    pub fn read<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>(
        &mut self,
        now: Instant,
        node: &Multi<V, P, A, N, W, impl WindowMemory<V>>,
    ) -> SurveyTicket {
        let round = match self.stage {
            Stage::Unsent => {
                // This member is part of the quorum, and its log may have grown since the query was
                // made.
                self.end = self.end.max(node.log.end());
                self.round
            }
            Stage::InFlight => {
                self.needs_next_query = true;
                self.round.wrapping_add(1)
            }
            Stage::Idle | Stage::CatchingUp => {
                self.start_query(now, node);
                self.maybe_complete(now, node);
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
        node: &Multi<V, P, A, N, W, impl WindowMemory<V>>,
    ) -> ReadState {
        let is_answered = match self.stage {
            Stage::Unsent | Stage::InFlight => self.has_query_after(ticket.round),
            Stage::Idle | Stage::CatchingUp => true,
        };
        if is_answered {
            // The result of any later query is sufficient, but it can be higher, so keep the
            // lowest.
            let lowest = ticket
                .slot
                .map_or(self.quorum_end, |slot| slot.min(self.quorum_end));
            ticket.slot = Some(lowest);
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
        node: &Multi<V, P, A, N, W, impl WindowMemory<V>>,
    ) {
        self.correct_clock(now, node.config.patience);
        if let Ok((Header::ReadReply { round, end }, ballot, _)) = Header::take(frame)
            && self.stage == Stage::InFlight
            && (round, ballot) == (self.round, Ballot::first(node.config.epoch, from))
            && node.others.contains(from)
        {
            self.replied.insert(from);
            self.end = self.end.max(end);
            self.maybe_complete(now, node);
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
        node: &mut Multi<V, P, A, N, W, impl WindowMemory<V>>,
    ) {
        self.correct_clock(now, node.config.patience);
        if self.poll_timeout().is_none_or(|timer| now < timer) {
            return;
        }
        if self.stage == Stage::CatchingUp && node.applied >= self.quorum_end {
            self.stage = Stage::Idle;
            return;
        }
        // Either a frame was lost, or no leader is deciding the awaited slots. If this member
        // leads, it fills those slots now. Otherwise the repeated query tells the leader to.
        node.fill_with_noops(self.awaited());
        if self.stage == Stage::CatchingUp {
            self.start_query(now, node);
            self.maybe_complete(now, node);
        }
        self.unsent = node.others;
        self.timer = now.saturating_add(node.config.patience);
    }

    /// Makes the timer fire at once if it was set from a wrong clock reading far in the future.
    #[inline(never)]
    fn correct_clock(&mut self, now: Instant, timeout: Duration) {
        if is_far_ahead(self.timer, now, timeout) {
            self.timer = now;
        }
    }

    /// The highest log end reported for the current query or the previous one.
    fn awaited(&self) -> Slot {
        self.end.max(self.quorum_end)
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        match self.stage {
            Stage::Idle => None,
            Stage::Unsent | Stage::InFlight | Stage::CatchingUp => Some(self.timer),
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
        node: &Multi<V, P, A, N, W, impl WindowMemory<V>>,
    ) -> Result<Option<Frame<'a>>, BufferTooSmall> {
        if buffer.len() < Self::FRAME_BYTES_MIN {
            return Err(BufferTooSmall);
        }
        let Some(to) = self.unsent.iter().next() else {
            return Ok(None);
        };
        self.unsent.remove(to);
        if self.stage == Stage::Unsent {
            self.stage = Stage::InFlight;
        }
        let (round, end) = (self.round, self.awaited());
        let size = buffer.len();
        let query = Header::ReadQuery { round, end };
        let unused = query.put(node.sender_ballot(), buffer)?.len();
        let bytes = buffer.get(..size.saturating_sub(unused));
        Ok(bytes.map(|bytes| Frame { to, bytes }))
    }

    /// Starts a new query, and counts this member's own answer.
    fn start_query<
        V: Canonical + Clone + Eq,
        P: System,
        A: System,
        const N: usize,
        const W: usize,
    >(
        &mut self,
        now: Instant,
        node: &Multi<V, P, A, N, W, impl WindowMemory<V>>,
    ) {
        self.round = self.round.wrapping_add(1);
        self.replied = MemberSet::single(node.config.me);
        // Discard earlier answers, which may have been wrong.
        self.end = node.log.end();
        self.unsent = node.others;
        (self.stage, self.needs_next_query) = (Stage::Unsent, false);
        self.timer = now.saturating_add(node.config.patience);
    }

    /// Completes the query if a quorum has answered. It loops because this member alone may be a
    /// quorum for the next query too.
    fn maybe_complete<
        V: Canonical + Clone + Eq,
        P: System,
        A: System,
        const N: usize,
        const W: usize,
    >(
        &mut self,
        now: Instant,
        node: &Multi<V, P, A, N, W, impl WindowMemory<V>>,
    ) {
        while node.config.rule.read().is_quorum(self.replied) {
            self.quorum_end = self.end;
            self.unsent = MemberSet::EMPTY;
            self.stage = Stage::CatchingUp;
            if !self.needs_next_query {
                break;
            }
            self.start_query(now, node);
        }
    }

    /// Whether the latest query came after the query numbered `round`. The numbers wrap, so a
    /// difference below 2^31 counts as later.
    const fn has_query_after(&self, round: u32) -> bool {
        let ahead = self.round.wrapping_sub(round);
        ahead != 0 && ahead < 1 << 31
    }
}

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// A placeholder ballot that identifies the sender and its epoch in quorum read frames.
    #[inline]
    pub(super) const fn sender_ballot(&self) -> Ballot {
        Ballot::first(self.config.epoch, self.config.me)
    }

    /// Handles a query from a reader that is waiting for the slots before `end`.
    pub(super) fn on_read_query(&mut self, from: Member, round: u32, end: Slot) {
        self.quorum_reads.add(from, round);
        self.fill_with_noops(end);
    }

    /// On a leader: appends no-ops up to `end`, because a reader waits for slots that an earlier
    /// leader proposed but never got chosen.
    fn fill_with_noops(&mut self, end: Slot) {
        let Phase::Leading {
            ballot,
            has_stop: false,
            ..
        } = self.phase
        else {
            return;
        };
        while self.log.end() < end.min(self.log.window_end()) {
            let slot = self.log.end();
            self.log.accept(slot, ballot, Entry::Noop);
            self.request_due = self.others;
        }
    }
}
