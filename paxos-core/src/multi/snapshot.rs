//! Snapshots: when to take one, when to compact the window, and which member needs one.
//!
//! The *window* holds the uncompacted log slots. A leader repeats a lost frame only from there, so
//! it waits with a compaction for slower members. The wait ends before the window is full, so it
//! never costs a proposal.

use clocks::Canonical;
use quorum::{Member, MemberSet, System};

use super::frame::Header;
use super::node::Multi;
use super::phase::Phase;
use super::{Slot, WindowMemory};

/// A snapshot is due when this many quarters of the window are used.
const SNAPSHOT_QUARTERS: u64 = 2;
/// A compaction waits for other members until this many quarters are used.
const WAIT_QUARTERS_MAX: u64 = 3;

/// # Snapshots and compaction
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// The slot at which to take a snapshot, if one is due. It is [`applied`](Self::applied), so
    /// the snapshot covers all earlier slots.
    ///
    /// Store the snapshot, and call [`compact`](Self::compact) once
    /// [`can_compact`](Self::can_compact) agrees. Every member does this in each pass of its loop:
    ///
    /// ```
    /// # use paxos_core::multi::{Multi, Slot};
    /// # use paxos_core::quorum::Majority;
    /// fn compact(
    ///     node: &mut Multi<u32, Majority, Majority, 3, 16>,
    ///     stored: &mut Option<Slot>,
    ///     mut store_snapshot: impl FnMut(Slot),
    /// ) {
    ///     if stored.is_none() {
    ///         *stored = node.snapshot_due().inspect(|slot| store_snapshot(*slot)); // and fsync
    ///     }
    ///     if let Some(slot) = stored.take_if(|slot| node.can_compact(*slot)) {
    ///         node.compact(slot);
    ///     }
    /// }
    /// ```
    ///
    /// A snapshot is due when the window is half full, or three quarters while a member receives
    /// the current snapshot. It is due earlier if this member needs room in order to lead.
    ///
    /// Takes O(1) below half of the window, and O(members) above.
    #[must_use]
    pub fn snapshot_due(&self) -> Option<Slot> {
        let base = self.log.base();
        let is_due = self.is_short_of_room(SNAPSHOT_QUARTERS)
            && self.log.first_to_keep(self.applied) > base
            && self.can_compact(base);
        is_due.then_some(self.applied)
    }

    /// Whether to [`compact`](Self::compact) up to `slot` now, for a driver that has stored a
    /// snapshot of the earlier slots. See [`snapshot_due`](Self::snapshot_due) for the loop.
    ///
    /// On a leader it is false while a member lacks one of those slots, so that a lost frame costs
    /// a retransmission and not a snapshot. The wait ends when the window is three quarters full.
    /// Once a member has been silent for 18 heartbeats, it delays one more compaction at most.
    ///
    /// Takes O(members).
    #[must_use]
    pub fn can_compact(&self, slot: Slot) -> bool {
        if !self.is_leader() || self.is_short_of_room(WAIT_QUARTERS_MAX) {
            return true;
        }
        let peers = self.others.iter();
        let mut peers = peers.filter_map(|member| self.peers.get(member.index()));
        // A silent member that needs a snapshot anyway loses nothing by a newer one.
        peers.all(|peer| {
            peer.acked_end >= slot || (peer.acked_end < self.log.base() && peer.is_silent())
        })
    }

    /// Reports that the application's durable state covers all slots before `slot`, so that the
    /// window can advance. Returns the new start of the window.
    pub fn compact(&mut self, slot: Slot) -> Slot {
        self.log
            .compact(slot.min(self.log.first_to_keep(self.applied)))
    }

    /// On a leader: the members that need slots which it has compacted. The driver sends each a
    /// snapshot of the application's state, which they [`install`](Self::install).
    ///
    /// Finish sending the snapshot that you began with, or a transfer under steady writes may never
    /// end. If a transfer outlasts the window, keep the entries after that snapshot outside the
    /// window, as `examples/three_nodes` does.
    #[must_use]
    pub fn lagging(&self) -> MemberSet {
        let Phase::Leading { .. } = self.phase else {
            return MemberSet::EMPTY;
        };
        let is_lagging = |member: &Member| {
            let peer = self.peers.get(member.index());
            peer.is_some_and(|peer| peer.has_replied() && peer.acked_end < self.log.base())
        };
        self.others.iter().filter(is_lagging).collect()
    }

    /// The member whose snapshot this one needs before it can lead, because that member has
    /// compacted slots that are missing here. The driver fetches the snapshot and
    /// [installs](Self::install) it.
    #[inline]
    #[must_use]
    pub fn ahead(&self) -> Option<Member> {
        let gap = self.gap.filter(|_| self.is_behind())?;
        Some(gap.member)
    }

    /// Reports that the application has installed a snapshot that covers all slots before `slot`,
    /// and has made it durable. The window advances as it does with [`compact`](Self::compact).
    ///
    /// If the snapshot contains an [`Entry::Stop`](super::Entry::Stop), this epoch is over. Start
    /// the next one with [`enter`](Self::enter) instead.
    ///
    /// A leader steps down if the snapshot has slots that it does not know to be chosen. A higher
    /// ballot may have chosen other entries there, while its followers would apply its own.
    #[doc(alias = "InstallSnapshot")]
    pub fn install(&mut self, slot: Slot) {
        if matches!(self.phase, Phase::Leading { .. }) && slot > self.log.chosen() {
            self.become_following();
        }
        self.log.install(slot);
        self.applied = self.applied.max(slot);
        self.compact(slot);
        self.pending.accepted = true;
        self.maybe_propose_stop();
    }

    /// Builds a frame for a [lagging](Self::lagging) member from compacted entries that the caller
    /// has kept, as an alternative to a snapshot.
    ///
    /// `entries` must be what this member has applied in this epoch from `first` on, each encoded
    /// with [`Canonical::put`]. The receiver answers even if there are none. Its first
    /// unacknowledged slot, [`held`](Self::held), then shows where to continue.
    ///
    /// It is an ordinary proposal, which is safe because its values are chosen. Returns `None` if
    /// this member does not lead, `first` is not before the window, or `buffer` is too short.
    pub fn catch_up_frame<'a>(
        &mut self,
        first: Slot,
        entries: &[u8],
        buffer: &'a mut [u8],
    ) -> Option<&'a [u8]> {
        let Phase::Leading { ballot, .. } = self.phase else {
            return None;
        };
        if first >= self.log.base() || self.must_stop_sending() {
            return None;
        }
        let header = Header::Accept {
            first,
            chosen: self.log.chosen(),
            round: self.round,
            wants_reply: true,
        };
        self.is_round_unsent = false;
        let size = buffer.len();
        let rest = header.put(ballot, buffer).ok()?;
        let (body, rest) = rest.split_at_mut_checked(entries.len())?;
        body.copy_from_slice(entries);
        let used = size.saturating_sub(rest.len());
        buffer.get(..used)
    }

    /// Whether this many quarters of the window are used, or another member's votes do not fit.
    fn is_short_of_room(&self, quarters: u64) -> bool {
        let used = self.log.end().since(self.log.base());
        used.saturating_mul(4) >= (W as u64).saturating_mul(quarters) || self.is_behind()
    }
}
