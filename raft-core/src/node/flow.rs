//! Flow control on the leader: limits on appends in flight and on uncommitted bytes.
//!
//! A counter that is incremented and decremented in different places can drift and block all
//! proposals. So uncommitted bytes are computed from the log on demand, and the in-flight counts
//! (`crate::flight`) are part of a follower's replication state and are dropped with it.
//!
//! An unanswered message may be lost. But the follower may also be down, or behind a link that
//! carries less than one frame per heartbeat, and then resending only lengthens the queue. So an
//! unresponsive follower gets only empty appends. Earlier data is resent once the follower responds
//! to one of these heartbeats. As a result, a lost frame costs one more round trip.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* holds the uncompacted log, in the fixed-size buffer `memory`.
//! - A *slot* is a member's row in the member table.
//! - A follower's *room* is the free space in its window.

use core::mem::take;
use core::num::NonZeroU32;

use clocks::Instant;
use quorum::NodeId;

use super::{Node, Role};
use crate::error::{Fault, ProposeError};
use crate::flight::{Delay, InFlight};
use crate::message::Ack;
use crate::slot::{AckAge, Flow, Progress};
use crate::types::{LogIndex, Round, low_half};
use crate::window::BYTES_PER_OFFSET_MAX;

/// The most bytes of entries in a probe. They are sent again if the follower answers a heartbeat
/// while it stores them, so long entries wait until the probe has succeeded.
const PROBE_BYTES_MAX: u32 = 64 << 10;

/// An append that is about to be sent.
pub(super) struct SentAppend {
    pub(super) prev: LogIndex,
    /// The index of its last entry.
    pub(super) end: LogIndex,
    pub(super) commit: LogIndex,
    pub(super) round: Round,
    /// The space that its entries take in the follower's window. `None` for a trial append: one
    /// entry that exceeds the follower's reported free space. A trial does not count as sent, and
    /// the response shows whether it was accepted.
    pub(super) bytes: Option<u32>,
}

impl Progress {
    /// Starts the heartbeat of `round`. A follower that has been silent since `cutoff`, or has not
    /// answered a probe, is treated as having no room until it responds.
    pub(super) fn on_heartbeat(&mut self, round: Round, cutoff: Instant) {
        self.last_ack = match self.last_ack {
            AckAge::Current => AckAge::Previous,
            AckAge::Previous | AckAge::Older => AckAge::Older,
        };
        let is_silent = self.is_silent(cutoff);
        let is_probe_lost = match &mut self.flow {
            Flow::Probe { sent } => take(sent),
            Flow::Replicate(_) => false,
            Flow::Fetch {
                is_requested: sent,
                overdue,
            }
            | Flow::Snapshot { sent, overdue, .. } => {
                // Remember the first round after the data was sent. If the follower acknowledges
                // that round but not the data, the data was lost.
                let round = NonZeroU32::new(low_half(round.value()));
                *overdue = overdue.or(round).filter(|_| *sent);
                false
            }
        };
        if is_silent || is_probe_lost {
            self.room = 0;
        }
    }

    /// Whether the follower has an unacknowledged round and has not responded since `cutoff`.
    ///
    /// `heard_at` is the start of a round, so over a long round trip it is always old. A response
    /// in this or the previous heartbeat interval therefore counts too, however late it was.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_silent(&self, cutoff: Instant) -> bool {
        self.last_ack == AckAge::Older
            && self.heard_at < cutoff
            && self.round_acked < self.round_sent
    }

    /// The bytes of entries that the next append may carry, or `None` if none may be sent now.
    pub(super) fn send_budget(&self, limit: InFlight) -> Option<u32> {
        match &self.flow {
            Flow::Replicate(flight) => Some(flight.send_budget(limit)),
            Flow::Probe { sent: false } => Some(PROBE_BYTES_MAX),
            Flow::Probe { sent: true } | Flow::Fetch { .. } | Flow::Snapshot { .. } => None,
        }
    }

    /// Handles an acknowledgement from a follower that is catching up from storage or a snapshot.
    #[inline(never)]
    pub(super) fn on_catch_up_ack(&mut self, ack: &Ack) {
        let (sent, overdue) = match &mut self.flow {
            Flow::Fetch {
                is_requested,
                overdue,
            } => (is_requested, overdue),
            Flow::Snapshot {
                index,
                offset,
                sent,
                overdue,
            } => {
                if let Some(chunk) = &ack.chunk
                    && chunk.index == *index
                    && chunk.stored != *offset
                {
                    *offset = chunk.stored;
                    (*sent, *overdue) = (false, None);
                }
                (sent, overdue)
            }
            Flow::Probe { .. } | Flow::Replicate(_) => return,
        };
        // Only the low 32 bits of a round are kept, so compare with wraparound.
        let rounds_after =
            |since: NonZeroU32| low_half(ack.round.value()).wrapping_sub(since.get());
        if overdue.is_some_and(|since| rounds_after(since) <= u32::MAX / 2) {
            (*sent, *overdue) = (false, None);
        }
    }

    /// Records an append as sent. Returns `None` if it carries nothing new.
    pub(super) fn on_sent(&mut self, append: &SentAppend) -> Option<()> {
        let has_entries = append.end > append.prev;
        let is_needed = has_entries
            || append.commit > self.commit_sent
            || append.round > self.round_sent
            || matches!(self.flow, Flow::Probe { .. });
        if !is_needed {
            return None;
        }
        match (&mut self.flow, append.bytes) {
            (_, None) => {}
            (Flow::Replicate(flight), Some(bytes)) if has_entries => {
                flight.on_sent(append.end, bytes);
                self.room = self.room.saturating_sub(bytes);
                self.next = append.end.next();
            }
            (Flow::Replicate(_), Some(_)) => {}
            (flow, Some(_)) => *flow = Flow::Probe { sent: true },
        }
        self.commit_sent = self.commit_sent.max(append.commit);
        self.round_sent = append.round;
        Some(())
    }
}

impl Node {
    /// At a heartbeat: adapts the default limit on appends in flight to each member's delay.
    pub(super) fn adapt_flight_limits(&mut self) {
        // The latest round that a member has answered is one heartbeat old at best.
        let short = self.config.heartbeat_interval.saturating_mul(2);
        let timeout = self.with_backoff(self.config.election_timeout_min);
        for slot in self.slots.iter_mut() {
            let delay = match self.now.saturating_since(slot.progress.heard_at) {
                age if age < short => Delay::Short,
                age if age.saturating_mul(2) <= timeout => Delay::Long,
                _ => Delay::Critical,
            };
            let messages = match &slot.progress.flow {
                Flow::Replicate(flight) => flight.total().messages,
                Flow::Probe { .. } | Flow::Fetch { .. } | Flow::Snapshot { .. } => 0,
            };
            slot.growth.adapt(delay, messages);
        }
    }

    /// Refuses a proposal of `size` bytes if it would exceed `limit` uncommitted bytes. If nothing
    /// is uncommitted, any size passes. Otherwise a command above the limit could never be
    /// proposed.
    #[inline(never)]
    pub(super) fn check_uncommitted(
        &self,
        memory: &[u8],
        size: usize,
        limit: u32,
    ) -> Result<(), ProposeError> {
        let damaged = ProposeError::Faulted(Fault::WindowDamaged);
        let bytes = self.uncommitted_bytes(memory).ok_or(damaged)?;
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        // A window also limits the number of entries: it is only sure to hold one for every
        // `BYTES_PER_OFFSET_MAX` bytes. If `limit` comes from a voter's window, check that too.
        let count = self.window.last().index.since(self.commit);
        let has_too_many_entries = limit < self.config.uncommitted_bytes_max
            && count.saturating_mul(BYTES_PER_OFFSET_MAX) >= u64::from(limit);
        if bytes > 0 && (has_too_many_entries || bytes.saturating_add(size) > limit) {
            return Err(ProposeError::Uncommitted { bytes });
        }
        Ok(())
    }

    /// The size of the entries after the commit index.
    pub(crate) fn uncommitted_bytes(&self, memory: &[u8]) -> Option<u32> {
        let last = self.window.last().index;
        let entries = self.window.entries(memory, self.commit, last)?;
        u32::try_from(entries.len()).ok()
    }

    /// The appends in flight to a member. `None` unless this node leads.
    pub(crate) fn in_flight(&self, member: NodeId) -> Option<InFlight> {
        let Role::Leader(_) = &self.role else {
            return None;
        };
        let slot = self
            .slots
            .iter()
            .find(|slot| slot.identity.node == member)?;
        match &slot.progress.flow {
            Flow::Replicate(flight) => Some(flight.total()),
            Flow::Probe { .. } | Flow::Fetch { .. } | Flow::Snapshot { .. } => {
                Some(InFlight::default())
            }
        }
    }
}
