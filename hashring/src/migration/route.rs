//! Where to read and write while keys move.
//!
//! A migration moves keys from an old placement to a new one in the order of their positions, the
//! high 32 bits of their hashes. Its [`Progress`] is sent to every *router*: a client or proxy that
//! sends requests to a key's owners. From the progress and the [`Plan`], a router computes the
//! [`Route`] of any key.

use core::iter;

use crate::plan::{Holders, Plan};
use crate::{Key, Ranged};

/// The current owner or owners of a key.
///
/// A write is acknowledged once all [`nodes`](Route::nodes) have it. A read consults all of them,
/// and the newest version wins. With several copies, `I` is a set of replicas ([`Holders`]), and
/// each set needs a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Route<I> {
    /// A single owner. The key does not move, has not started to, or has finished.
    One(I),
    /// The key is moving.
    Both {
        /// The old owner.
        old: I,
        /// The new owner.
        new: I,
    },
}

impl<I: Copy> Route<I> {
    /// The nodes to write to and read from, with the old owner first.
    pub fn nodes(self) -> impl Iterator<Item = I> {
        let (first, second) = match self {
            Self::One(node) => (node, None),
            Self::Both { old, new } => (old, Some(new)),
        };
        iter::once(first).chain(second)
    }
}

/// The progress of a migration, as two key [positions](Key::position). It must be persisted and
/// sent to all routers.
///
/// It only grows, so the value with the larger numbers is the newer one. The default is a migration
/// that has not started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Progress {
    /// All positions below this have moved. It ranges from 0 to 2^32.
    pub moved: u64,
    /// No position from this one on has started to move. It ranges from 0 to 2^32.
    pub opened: u64,
}

impl Progress {
    /// One past the last position.
    pub(super) const END: u64 = 1 << 32;

    /// Whether everything has moved.
    #[inline]
    #[must_use]
    pub const fn is_done(self) -> bool {
        self.moved >= Self::END
    }

    /// The owner or owners of `key` at this point of the migration along `plan`.
    pub fn route<Old, New>(self, plan: &Plan<Old, New>, key: Key) -> Route<Old::Node>
    where
        Old: Ranged,
        New: Ranged<Node = Old::Node>,
    {
        self.choose(
            key,
            || plan.old.owner(key),
            || plan.new.owner(key),
            |old, new| old == new,
        )
    }

    /// The replicas of `key` at this point of the migration along `plan`, with up to `K` copies.
    pub fn holders<Old, New, const K: usize>(
        self,
        plan: &Plan<Old, New, K>,
        key: Key,
    ) -> Route<Holders<Old::Node, K>>
    where
        Old: Ranged,
        New: Ranged<Node = Old::Node>,
    {
        self.choose(
            key,
            || plan.old.holders(key),
            || plan.new.holders(key),
            Holders::same_nodes,
        )
    }

    /// Chooses the old owner, the new owner or both, by the position of `key`. The owners are
    /// closures, so that only the needed lookups are made.
    fn choose<I: Copy>(
        self,
        key: Key,
        old: impl FnOnce() -> I,
        new: impl FnOnce() -> I,
        are_same: impl FnOnce(I, I) -> bool,
    ) -> Route<I> {
        let position = u64::from(key.position());
        if position < self.moved {
            return Route::One(new());
        }
        let old = old();
        if position >= self.opened {
            return Route::One(old);
        }
        match new() {
            new if are_same(old, new) => Route::One(old),
            new => Route::Both { old, new },
        }
    }
}
