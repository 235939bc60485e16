//! Splitting, merging and reassigning shards. Each shard has a generation that every change
//! increases, and a change names the generation that it expects. So a duplicate or late change has
//! no effect.
//!
//! A *shard* is a range of ordered keys with one owner, and a *boundary* is the first key of any
//! shard but the lowest. [`Shards`] holds up to `N` boundaries.

use core::borrow::Borrow;
use core::{fmt, mem};

use super::{Ownership, Shards};
use crate::list;

/// Why a change was rejected. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RefusedChange<I> {
    /// The shard does not have the expected generation. It has changed meanwhile, possibly through
    /// this same change. Read it again and reconsider.
    Stale {
        /// Its current generation.
        generation: u64,
    },
    /// A split was requested at a key that is already a boundary.
    Border,
    /// There is no room for another boundary. Merge some shards, or use a larger `N`.
    Full,
    /// This is the last shard: there is none after it to merge with.
    Last,
    /// The next shard belongs to this other owner. Move its data and assign it first.
    OtherOwner(I),
}

impl<K: Ord, I: Clone + PartialEq, const N: usize> Shards<K, I, N> {
    /// Splits the shard that `at` belongs to, so that `at` becomes the lowest key of a new one.
    /// Both parts keep the owner.
    ///
    /// `generation` is the expected generation of the [shard](Self::shard). Both parts get the next
    /// one.
    ///
    /// # Errors
    ///
    /// [`Stale`](RefusedChange::Stale), [`Border`](RefusedChange::Border) or
    /// [`Full`](RefusedChange::Full). Nothing changed.
    pub fn split(&mut self, at: K, generation: u64) -> Result<(), RefusedChange<I>> {
        let index = self.index(&at);
        let new_generation = self.next_generation(index, generation)?;
        if self.shard_at(index).start == Some(&at) {
            return Err(RefusedChange::Border);
        }

        let owner = self.ownership(index).owner.clone();
        let new = Ownership {
            owner,
            generation: new_generation,
        };
        // Insert first, so that the old shard keeps its generation if the map is full.
        list::insert(&mut self.others, index, (at, new)).map_err(|_| RefusedChange::Full)?;
        self.ownership_mut(index).generation = new_generation;
        Ok(())
    }

    /// Merges the shard that `key` belongs to with the next one, which must have the same owner.
    ///
    /// `generation` is the expected generation of the first [shard](Self::shard), and the second
    /// may have any. The result gets a higher generation than both.
    ///
    /// # Errors
    ///
    /// [`Stale`](RefusedChange::Stale), [`Last`](RefusedChange::Last) or
    /// [`OtherOwner`](RefusedChange::OtherOwner). Nothing changed.
    pub fn merge<Q: Ord + ?Sized>(
        &mut self,
        key: &Q,
        generation: u64,
    ) -> Result<(), RefusedChange<I>>
    where
        K: Borrow<Q>,
    {
        let index = self.index(key);
        let new_generation = self.next_generation(index, generation)?;
        // `others` starts at shard 1, so this entry is the shard after `index`.
        let Some((_, second)) = self.others.get(index) else {
            return Err(RefusedChange::Last);
        };
        if second.owner != self.ownership(index).owner {
            return Err(RefusedChange::OtherOwner(second.owner.clone()));
        }

        // The generation must also rise for the keys of the second shard.
        let new_generation = new_generation.max(second.generation.saturating_add(1));

        // Rotate the second shard to the end and pop it. `Vec::remove` would link in a panic.
        let moved = self.others.get_mut(index..).unwrap_or_default();
        if let Some((last, others)) = moved.split_last_mut() {
            others
                .iter_mut()
                .rev()
                .for_each(|other| mem::swap(other, last));
        }
        self.others.pop();
        self.ownership_mut(index).generation = new_generation;
        Ok(())
    }

    /// Assigns the shard of `key` to `owner`, which must already have its data.
    ///
    /// `generation` is the expected generation of the [shard](Self::shard). It is incremented even
    /// if the owner stays the same.
    ///
    /// # Errors
    ///
    /// [`Stale`](RefusedChange::Stale). Nothing changed.
    pub fn assign<Q: Ord + ?Sized>(
        &mut self,
        key: &Q,
        owner: I,
        generation: u64,
    ) -> Result<(), RefusedChange<I>>
    where
        K: Borrow<Q>,
    {
        let index = self.index(key);
        let generation = self.next_generation(index, generation)?;
        *self.ownership_mut(index) = Ownership { owner, generation };
        Ok(())
    }

    /// Checks that the shard has `generation`, and returns the next one.
    fn next_generation(&self, index: usize, generation: u64) -> Result<u64, RefusedChange<I>> {
        match self.ownership(index).generation {
            current if current == generation => Ok(generation.saturating_add(1)),
            generation => Err(RefusedChange::Stale { generation }),
        }
    }
}

impl<I: fmt::Debug> fmt::Display for RefusedChange<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stale { generation } => {
                write!(f, "the shard was changed: it has generation {generation}")
            }
            Self::Border => f.write_str("there is already a shard boundary at this key"),
            Self::Full => f.write_str("the table has no room for another shard boundary"),
            Self::Last => f.write_str("there is no shard after the last one"),
            Self::OtherOwner(owner) => write!(f, "the next shard belongs to {owner:?}"),
        }
    }
}

impl<I: fmt::Debug> core::error::Error for RefusedChange<I> {}
