//! Reading at any member without the leader: quorum reads, `[Charapko19]`.
//!
//! # The idea
//!
//! What was acknowledged is accepted by a quorum of the second phase, and each quorum of the first phase has one of its members.
//! So whoever asks such a quorum up to which slot it has accepted anything, and waits until its own state has come that far, has
//! seen all that was acknowledged before it asked.
//!
//! It may wait for more than that: for proposals that nobody has acknowledged yet. And a slot may have been proposed in vain, by
//! a leader that has gone: then the present one hears of it, and decides that nothing is there. Meanwhile the question is asked
//! again, because the answers to any later question are enough. So a wrong answer delays reads, and no longer than until the next
//! right ones.
//!
//! # When it pays
//!
//! The leader gives one answer for all reads that come within a round trip together, and members that are near each other need
//! not wait for one that is far away. A read takes about as long as the writes that are under way.

use clocks::{BufferTooSmall, Canonical, Duration, Instant};
use quorum::{Member, MemberSet, System};

use super::frame::{HEAD_BYTES_MAX, Head};
use super::node::Multi;
use super::phase::Phase;
use super::{Entry, Frame, ReadState, Slot};
use crate::Ballot;
use crate::config::is_far_ahead;

/// A read that waits: first for answers to a question, then for a slot.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "ask `read_state` until it is ready"]
pub struct SurveyTicket {
    round: u32,
    /// The state must contain everything before it, once that is known.
    slot: Option<Slot>,
}

/// Quorum reads at any member, leader or not: it asks the others how far they are. It is separate
/// from [`Multi`], so that only its users pay for it. Its frames share the log's transport: give
/// each frame that arrives to both.
///
/// - *Something happened*: [`handle_frame`](Self::handle_frame), [`handle_timeout`](Self::handle_timeout).
/// - *The application wants*: [`read`](Self::read).
/// - *The machine wants, once*: [`poll_frame`](Self::poll_frame).
/// - *The machine needs, until met*: [`poll_timeout`](Self::poll_timeout).
/// - *Questions*: [`read_state`](Self::read_state).
#[doc(alias = "quorum_read")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Survey {
    /// The latest question.
    round: u32,
    /// Who has answered it, and how far anybody was.
    heard: MemberSet,
    end: Slot,
    /// Who is still to be asked.
    unasked: MemberSet,
    /// What the latest question that enough members have answered came to.
    known: Slot,
    stage: Stage,
    /// Reads wait for the next question.
    is_wanted: bool,
    timer: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Stage {
    Idle,
    /// Nobody has heard of the question yet, so that reads can still share it.
    Gathering,
    /// The question is on its way.
    Asking,
    /// It is answered, and the state is not yet that far.
    Waiting,
}

impl Survey {
    /// The shortest buffer that its frames fit into.
    pub const FRAME_BYTES_MIN: usize = HEAD_BYTES_MAX;

    /// `seed` must differ at every start, so that answers to questions of an earlier life do not count.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "half of the seed is as random"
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

    /// Begins a read at this member. Any number can wait; those that come while a question is on its way share the next one.
    pub fn read<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>(
        &mut self,
        now: Instant,
        node: &Multi<V, P, A, N, W>,
    ) -> SurveyTicket {
        let round = match self.stage {
            Stage::Gathering => {
                // This member answers too, and may have accepted more since the question was made.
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

    /// Whether the read may be answered from the state as it is now. [`ReadState::Lost`] says that this epoch is over: members of the
    /// next one may have gone on, so ask there.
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
            // Whatever came of a later question is enough, but the answers to one can come to more than those to an earlier one.
            let least = ticket.slot.map_or(self.known, |slot| slot.min(self.known));
            ticket.slot = Some(least);
        }
        if node.may_be_over() {
            return ReadState::Lost;
        }
        match ticket.slot {
            Some(slot) if node.applied >= slot => ReadState::Ready,
            Some(_) | None => ReadState::Pending,
        }
    }

    /// A frame has arrived. Those of the log are none of its business.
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

    /// Time has passed. Too early is a no-op.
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
        // Something was lost, or nobody decides what stands there: the leader hears how far it has to go.
        node.fill(self.awaited());
        if self.stage == Stage::Waiting {
            self.ask(now, node);
            self.count(now, node);
        }
        self.unasked = node.others;
        self.timer = now.saturating_add(node.config.patience);
    }

    /// Ends a wait that began at a reading far in the future.
    #[inline(never)]
    fn correct(&mut self, now: Instant, patience: Duration) {
        if is_far_ahead(self.timer, now, patience) {
            self.timer = now;
        }
    }

    /// Up to where anybody was, as far as this question and the one before it have shown.
    fn awaited(&self) -> Slot {
        self.end.max(self.known)
    }

    /// When [`handle_timeout`](Self::handle_timeout) is wanted next.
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
    /// [`BufferTooSmall`]: it has less than [`FRAME_BYTES_MIN`](Self::FRAME_BYTES_MIN) bytes.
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
        // What was heard before may have been wrong.
        self.end = node.log.end();
        self.unasked = node.others;
        (self.stage, self.is_wanted) = (Stage::Gathering, false);
        self.timer = now.saturating_add(node.config.patience);
    }

    /// Whether enough members have answered. This one alone can be enough for the next question, too.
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

    /// Whether the latest question came after this one.
    const fn is_later(&self, round: u32) -> bool {
        let ahead = self.round.wrapping_sub(round);
        ahead != 0 && ahead < 1 << 31
    }
}

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Says for whom a member speaks where no attempt is meant.
    #[inline]
    pub(super) const fn own_ballot(&self) -> Ballot {
        Ballot::first(self.config.epoch, self.config.me)
    }

    /// Somebody asks how far this member is, and has heard of slots before `end`.
    pub(super) fn on_ask(&mut self, from: Member, round: u32, end: Slot) {
        self.survey.add(from, round);
        self.fill(end);
    }

    /// A leader decides that there is nothing up to `end` where nobody has proposed anything: somebody waits for what an earlier
    /// leader has proposed there in vain.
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
            self.unserved = self.others;
        }
    }
}
