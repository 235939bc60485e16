//! The storage interface of `Multi`, and the response to stalled storage.
//!
//! A leader treats a slot as chosen only after storing it, and a candidate sends nothing before its
//! ballot is stored. With stalled storage both would still answer election heartbeats, so no other
//! member would take over. A stalled member therefore steps down. It also stops answering
//! heartbeats, as if it had crashed, so that a leader does not count it towards a quorum and wait
//! for votes that never come.

use clocks::{Canonical, Duration, Instant};
use quorum::System;

use super::node::Multi;
use super::phase::Phase;
use super::{Slot, WindowMemory};
use crate::durable::log::Write;
use crate::durable::{ForeignTicket, Ticket};

/// The default of [`Multi::with_persist_timeout`].
pub(super) const PERSIST_TIMEOUT: Duration = Duration::from_secs(10);

/// # Storage
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// The write that must be durable before promises and votes are sent.
    #[inline]
    pub fn poll_persist(&mut self) -> Option<Write<'_, V, W, M>> {
        self.log.poll_persist()
    }

    /// A write of the [whole log](Write::everything), even if nothing has changed. It lets an idle
    /// node replace its journal after [`compact`](Self::compact), which causes no write by itself.
    /// Returns `None` while another write is in flight.
    pub fn persist_everything(&mut self) -> Option<Write<'_, V, W, M>> {
        self.log.persist_everything()
    }

    /// Reports that the write of this ticket is durable.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub fn handle_persisted(&mut self, now: Instant, ticket: &Ticket) -> Result<(), ForeignTicket> {
        let has_votes = self.log.persisted(ticket)?;
        self.read_clock(now);
        match self.phase {
            Phase::Following => {
                // Acknowledge the votes that are now durable. They may also extend the chosen
                // prefix: passing `Slot::ZERO` only re-applies what the leader has already reported
                // as chosen.
                self.pending.accepted |= has_votes;
                self.log.learn_chosen(Slot::ZERO);
            }
            Phase::Preparing { .. } => self.on_own_promise_stored(now),
            Phase::Leading { .. } => self.on_own_votes_stored(),
        }
        Ok(())
    }

    /// Reports that the write of this ticket failed. It is offered again, and messages that depend
    /// on it wait.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.log.persist_failed(ticket)
    }

    /// Reports that the ticket of the outstanding write was dropped, for example with a cancelled
    /// future. [`poll_persist`](Self::poll_persist) offers the write again, with what is new.
    /// Without an outstanding write nothing changes, and returning the dropped ticket later changes
    /// nothing either.
    ///
    /// First make sure that no byte of the dropped write can still reach storage. The journal may
    /// keep that record if it is whole; remove a torn one before you append the next.
    pub fn handle_persist_abandoned(&mut self) {
        self.log.persist_abandoned();
    }

    /// Sets how long the slowest healthy write may take. The default is 10 seconds. After that time
    /// without a successful write the member [is stalled](Self::is_stalled).
    ///
    /// The time is counted in election rounds (heartbeat periods), from 4 to 65,534 of them. A
    /// round takes between one and 1.25 times the timeout,
    /// [`Config::patience`](crate::Config::patience), so a stall is noticed up to 25% late. A
    /// member whose writes always take longer than the persist timeout cannot lead.
    ///
    /// A leader also steps down if all `W` slots of its log stay chosen but uncompacted for this
    /// long. That happens when the snapshot that precedes [`compact`](Self::compact) hangs. Such a
    /// member does not count as stalled.
    #[inline]
    #[must_use]
    pub fn with_persist_timeout(mut self, timeout: Duration) -> Self {
        self.log.set_timeout(timeout, self.config.patience);
        self
    }

    /// Whether writes have hung or failed for longer than the
    /// [persist timeout](Self::with_persist_timeout). Report this to the operator.
    ///
    /// If the other members form quorums without it, a stalled member steps down and stays out of
    /// elections until a write succeeds.
    #[inline]
    #[must_use]
    pub const fn is_stalled(&self) -> bool {
        self.log.is_stalled()
    }

    /// Whether the other members form quorums of both phases (`read` and `write`) without this one.
    /// If not, a stalled leader stays leader, because it can still serve reads.
    pub(super) fn is_replaceable(&self) -> bool {
        let rule = &self.config.rule;
        rule.read().is_quorum(self.others) && rule.write().is_quorum(self.others)
    }

    /// Counts an election round towards the persist timeout. Returns whether storage is healthy
    /// enough for this member to lead.
    pub(super) fn check_storage(&mut self) -> bool {
        if self.log.count_round(self.role()) && self.is_replaceable() {
            self.resign();
        }
        // A follower whose storage is already slow does not campaign, which would only add another
        // write.
        !(matches!(self.phase, Phase::Following) && self.log.is_slow())
    }
}
