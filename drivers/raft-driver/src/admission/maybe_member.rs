//! A consensus node that may not know its group yet.
//!
//! The protocol cannot be created without a group id, and a node with empty storage learns that id
//! only through admission. Until then, [`MaybeMember`] keeps the configuration and the memory from
//! which the instance is built. `B` is the memory of the log window, `P` is the instance or a
//! pointer to it, and `N` is the most members.

use raft_core::Config;

use super::Blanks;
use crate::protocol::{Protocol, Start};

/// The protocol instance of a node. A node with empty storage is *blank*: it has no instance until
/// it bootstraps or joins a group.
#[derive(Clone, Debug)]
pub(crate) enum MaybeMember<B, P, const N: usize> {
    /// The group is not known yet. Holds the configuration and the memory for creating the member
    /// (`None` in a placeholder), and which seeds have reported empty storage.
    Blank(Option<(Config, B)>, Blanks<N>),
    /// The group is known. The node need not have been admitted to it yet.
    Member(P),
}

/// A protocol instance or a pointer to one, which can be created from the memory `B`.
pub(crate) trait Holder<B> {
    /// The protocol: `Self` in a `Node`, and a trait object in a server.
    type Target: Protocol + ?Sized;

    /// An uninitialised instance, which does nothing until it bootstraps or joins a group.
    fn vacant(memory: B) -> Self;
    #[cfg(feature = "admission")]
    fn get(&self) -> &Self::Target;
    fn get_mut(&mut self) -> &mut Self::Target;
}

impl<B, P: Start<B>> Holder<B> for P {
    type Target = P;

    #[inline(always)]
    fn vacant(memory: B) -> Self {
        Start::vacant(memory)
    }

    #[cfg(feature = "admission")]
    fn get(&self) -> &P {
        self
    }

    fn get_mut(&mut self) -> &mut P {
        self
    }
}

impl<B, P, const N: usize> MaybeMember<B, P, N> {
    /// A node with empty storage, which looks for its group at the seeds.
    pub(crate) const fn blank(config: Config, memory: B) -> Self {
        MaybeMember::Blank(Some((config, memory)), Blanks::new())
    }

    /// Takes the member out, and leaves a blank node that can neither bootstrap nor join a group.
    #[cfg(feature = "std")]
    pub(crate) fn take(&mut self) -> Option<P> {
        match core::mem::replace(self, MaybeMember::Blank(None, Blanks::new())) {
            MaybeMember::Member(raft) => Some(raft),
            MaybeMember::Blank(..) => None,
        }
    }

    /// Stores `member` in place of the current state, and returns a reference to it. The result is
    /// always `Some`; the `Option` avoids linking a panic.
    #[inline(always)]
    pub(crate) fn insert(&mut self, member: P) -> Option<&mut P> {
        *self = MaybeMember::Member(member);
        self.member_mut()
    }

    /// The protocol instance, or `None` while the node is blank.
    pub(crate) const fn member(&self) -> Option<&P> {
        match self {
            MaybeMember::Member(raft) => Some(raft),
            MaybeMember::Blank(..) => None,
        }
    }

    pub(crate) const fn member_mut(&mut self) -> Option<&mut P> {
        match self {
            MaybeMember::Member(raft) => Some(raft),
            MaybeMember::Blank(..) => None,
        }
    }
}

impl<B, P: Holder<B>, const N: usize> MaybeMember<B, P, N> {
    /// Like `member`, but dereferences the holder.
    #[cfg(feature = "admission")]
    pub(crate) fn raft(&self) -> Option<&P::Target> {
        self.member().map(P::get)
    }

    pub(crate) fn raft_mut(&mut self) -> Option<&mut P::Target> {
        self.member_mut().map(P::get_mut)
    }

    /// Turns a blank node into an uninitialised member, for the caller to initialise in place.
    /// Returns `None` if the node is a member already, or a placeholder.
    #[cfg(feature = "admission")]
    pub(crate) fn leave_blank(&mut self) -> Option<(Config, &mut P::Target)> {
        let MaybeMember::Blank(parts, _) = self else {
            return None;
        };
        let (config, memory) = parts.take()?;
        self.vacate(memory);
        Some((config, self.raft_mut()?))
    }

    /// Replaces this with an uninitialised member. Not inlined, so that a member takes stack space
    /// only during this call, if at all.
    #[inline(never)]
    pub(crate) fn vacate(&mut self, memory: B) {
        *self = MaybeMember::Member(P::vacant(memory));
    }
}
