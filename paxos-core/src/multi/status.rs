//! What a Multi-Paxos node tells about itself and about the other members.
//!
//! The *window* holds the uncompacted log slots. An *epoch* is a period of fixed membership.

use core::ops::Range;

use clocks::Canonical;
use quorum::{Member, System};

use super::node::{Multi, Role};
use super::phase::Phase;
use super::{Entry, Slot, WindowMemory};
use crate::Ballot;

/// # Status
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// This member's current role.
    #[inline]
    #[must_use]
    pub const fn role(&self) -> Role {
        match self.phase {
            Phase::Following => Role::Follower,
            Phase::Preparing { .. } => Role::Candidate,
            Phase::Leading { .. } => Role::Leader,
        }
    }

    /// Whether this member's role is [`Role::Leader`]. Another member may have taken over without
    /// its knowledge, so a linearizable read still needs [`read`](Self::read).
    #[inline]
    #[must_use]
    pub const fn is_leader(&self) -> bool {
        matches!(self.role(), Role::Leader)
    }

    /// The leader or candidate that this member currently recognises, if any.
    #[inline]
    #[must_use]
    pub fn leader(&self) -> Option<Member> {
        let (me, promised) = (self.config.me, self.log.promised().map(Ballot::member));
        if matches!(self.phase, Phase::Following) && promised == Some(me) {
            // This member's own ballot is no longer active, but it may know whose superseded it.
            let latest = self.elector.highest_seen().map(Ballot::member);
            return latest.filter(|latest| *latest != me);
        }
        promised
    }

    /// The promised ballot. Like a Raft term, it distinguishes two periods of leadership of one
    /// member.
    #[inline]
    #[must_use]
    pub const fn ballot(&self) -> Option<Ballot> {
        self.log.promised()
    }

    /// The slots in the window, from the first uncompacted one to where a leader would propose
    /// next.
    #[inline]
    #[must_use]
    pub const fn window(&self) -> Range<Slot> {
        self.log.base()..self.log.end()
    }

    /// The ballot and the entry of this member's vote in a slot of the window. For a slot before
    /// [`chosen`](Self::chosen), that is the chosen entry.
    #[inline]
    #[must_use]
    pub fn vote(&self, slot: Slot) -> Option<(Ballot, &Entry<V>)> {
        self.log.vote(slot)
    }

    /// The first slot that this member does not know to be chosen.
    #[inline]
    #[must_use]
    pub const fn chosen(&self) -> Slot {
        self.log.chosen()
    }

    /// The next slot that [`poll_chosen`](Self::poll_chosen) returns. The application's state
    /// covers all earlier ones.
    #[inline]
    #[must_use]
    pub const fn applied(&self) -> Slot {
        self.applied
    }

    /// Whether the application has received the [`Entry::Stop`] that ends this epoch.
    #[inline]
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.is_stopped
    }

    /// On a leader: the first slot that `member` has not acknowledged in this ballot (Raft's
    /// `matchIndex` + 1). It never decreases. A driver can send it to that member, which passes it
    /// to [`has_lost`](Self::has_lost) to detect lost storage.
    #[doc(alias("matchIndex", "matched"))]
    #[must_use]
    pub fn held(&self, member: Member) -> Option<Slot> {
        let is_leading = matches!(self.phase, Phase::Leading { .. });
        let peer = self.peers.get(member.index())?;
        (is_leading && self.others.contains(member) && peer.has_replied()).then_some(peer.acked_end)
    }

    /// Whether this member has lost votes that it acknowledged, given a leader's
    /// [`held`](Self::held) for it in this epoch.
    ///
    /// If so, its storage is an older copy or has dropped its last record, and it must be stopped
    /// permanently. The answer is correct however late `held` arrives.
    #[doc(alias = "amnesia")]
    #[must_use]
    pub fn has_lost(&self, held: Slot) -> bool {
        // A vote may be replaced, but is only dropped once its slot is known to be chosen.
        (self.log.chosen().number()..held.number())
            .any(|slot| self.log.vote(Slot::new(slot)).is_none())
    }
}
