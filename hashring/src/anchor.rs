//! AnchorHash: consistent hashing in little memory, for membership that follows a log.
//!
//! It suits hundreds of nodes, any of which may fail and return, when a lookup must take only a few
//! steps. [`jump`](crate::jump) can remove only the last node, and
//! [`rendezvous`](crate::rendezvous) scores every node for each lookup.
//!
//! There is a fixed number of buckets. A bucket is *working* if it has a node, and otherwise
//! *free*. A key hashes to any bucket. If that bucket's node was removed, the key is hashed again
//! among the buckets that were in use at the time of the removal, until it reaches a working one
//! `[Mendelson21]`. So only the keys of a removed node move. They spread evenly over the other
//! nodes, and move back when it returns.
//!
//! # Changes must be ordered
//!
//! The result depends on the **order** of all changes. Two machines that see the same two nodes
//! fail in different orders route keys differently from then on, and neither notices. So use this
//! only where a single log, such as Raft's, orders the changes. Each change carries the index of
//! its log entry, and a repeated entry is ignored. Indexes may have gaps, because a log has other
//! entries too, so a lost change cannot be detected from them. [`Anchor::fingerprint`] shows
//! whether two machines agree. With gossip, or with a list of live nodes, use a placement that
//! depends only on the set of nodes ([`basis::Members`]).
//!
//! For the same reason, a snapshot must contain [`Anchor::saved`], not just the list of nodes.
//!
//! # Bounds
//!
//! There are up to 65,535 buckets, each of 8 bytes plus an identifier. A lookup takes fewer than
//! two hashes on average if half of the buckets are in use, and about three if a tenth are, so do
//! not provide more than you will need. A change scans all buckets once.
//!
//! # Limits
//!
//! There are no weights. More nodes than buckets need a new table, which moves most keys.

mod saved;

pub use saved::{NotRestored, Saved};

use core::hint::select_unpredictable;

use crate::bits::{halves, uniform_below};
use crate::{Identifier, Key, Placement, Refused, basis, hash, list};

/// The memory for one bucket, which the API calls a place. Provide as many as there will ever be
/// nodes at the same time, with some to spare.
#[doc(alias("bucket", "slot"))]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Place<I> {
    /// The node that has this bucket. It has no meaning while the bucket is free.
    node: I,
    /// The number of working buckets just after this one was removed, or 0 while it is working.
    working_after_removal: u16,
    /// The bucket that took this one's position when it was removed.
    successor: u16,
    /// This bucket's position in `order`. A free bucket keeps the position that it had when it was
    /// removed.
    position: u16,
    /// This field does not describe this bucket. Taken over all buckets, it forms a separate array
    /// of bucket indexes: the working buckets, then the free ones, most recently freed first.
    order: u16,
}

impl<I> Place<I> {
    /// An unused bucket. `any` only initialises the memory, and its value does not matter.
    pub const fn unused(any: I) -> Self {
        Self {
            node: any,
            working_after_removal: 0,
            successor: 0,
            position: 0,
            order: 0,
        }
    }
}

/// A membership change, as recorded in a log entry.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Change<I> {
    /// Adds a node. It takes the most recently freed bucket and that bucket's keys. So nodes get
    /// their own keys back only if they return in the reverse order of their removal.
    Insert(I),
    /// Removes a node.
    Remove(I),
}

/// The result of an accepted change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Applied {
    /// The change was applied.
    Now,
    /// An entry with this index or a later one was applied before. Nothing changed.
    Before,
}

/// AnchorHash over nodes that join and leave in the order of a log.
///
/// ```
/// use hashring::{Key, Placement, Refused};
/// use hashring::anchor::{Anchor, Applied, Change, Place};
///
/// let mut nodes = Anchor::new([Place::unused(0u8); 8], &[1, 2, 3])?;
/// let key = Key::of(b"user:42");
/// let owner = nodes.owner(key);
///
/// assert_eq!(nodes.apply(17, Change::Remove(owner))?, Applied::Now);
/// assert_ne!(nodes.owner(key), owner);
///
/// // After a restart the log is replayed, and entries that were applied are ignored.
/// assert_eq!(nodes.apply(17, Change::Remove(owner))?, Applied::Before);
///
/// nodes.apply(21, Change::Insert(owner))?;
/// assert_eq!(nodes.owner(key), owner);
/// # Ok::<(), Refused<u8>>(())
/// ```
#[doc(alias = "AnchorHash")]
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Anchor<I, M> {
    buckets: M,
    /// The number of buckets, working or free. The memory may be larger.
    capacity: u16,
    /// The number of buckets that have a node.
    working: u16,
    /// The log index of the last change.
    applied: u64,
    /// The result of a lookup if `M` has shrunk since construction, which avoids a panic.
    fallback: I,
}

impl<I: Identifier, M: AsRef<[Place<I>]>> Anchor<I, M> {
    /// The log index of the last change, or 0 if there was none.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    /// The maximum number of nodes.
    #[must_use]
    pub const fn capacity(&self) -> u16 {
        self.capacity
    }

    fn bucket(&self, index: u16) -> Option<&Place<I>> {
        self.buckets.as_ref().get(usize::from(index))
    }

    fn all_buckets(&self) -> impl Iterator<Item = &Place<I>> {
        self.buckets.as_ref().iter().take(self.capacity.into())
    }

    /// The node for a key with these hashes. It is `None` only if the memory has shrunk.
    #[inline]
    fn lookup(&self, hashes: KeyHashes) -> Option<I> {
        let initial = self.bucket(hashes.below(self.capacity))?;
        // If the first bucket is free, the key is hashed again among those that were working at its
        // removal. That case is unpredictable, so the second bucket is loaded without a branch.
        let second = self.bucket(hashes.below(initial.working_after_removal))?;
        let mut bucket = select_unpredictable(initial.working_after_removal == 0, initial, second);

        // The last hash chose among this number of buckets: those that were working just after the
        // removal of the bucket that led here.
        let mut candidates = initial.working_after_removal;
        while bucket.working_after_removal != 0 {
            bucket = if bucket.working_after_removal < candidates {
                // This bucket was among the candidates, but was removed later, so hash again.
                candidates = bucket.working_after_removal;
                self.bucket(hashes.below(candidates))?
            } else {
                // This bucket was removed before the one that led here. Its successor had taken its
                // position by then.
                self.bucket(bucket.successor)?
            };
        }
        Some(bucket.node)
    }

    /// The bucket of a working node.
    fn find(&self, node: I) -> Option<u16> {
        let mut buckets = (0..self.capacity).zip(self.all_buckets());
        buckets.find_map(|(index, bucket)| {
            (bucket.working_after_removal == 0 && bucket.node == node).then_some(index)
        })
    }
}

impl<I: Identifier, M: AsRef<[Place<I>]> + AsMut<[Place<I>]>> Anchor<I, M> {
    /// Creates the table for the nodes that exist before the first log entry.
    ///
    /// It has as many buckets as `memory`, up to 65,535. All machines must pass the same nodes in
    /// the same order, with the same number of buckets. The check for duplicates takes quadratic
    /// time.
    ///
    /// # Errors
    ///
    /// [`Refused::NoNodes`] for an empty list, [`Refused::Duplicate`] for a repeated node, and
    /// [`Refused::NoRoom`] if there are more nodes than buckets.
    pub fn new(memory: M, nodes: &[I]) -> Result<Self, Refused<I>> {
        let capacity = u16::try_from(memory.as_ref().len()).unwrap_or(u16::MAX);
        let fallback = list::check_distinct(nodes, |node| *node)?;
        let working = match u16::try_from(nodes.len()) {
            Ok(count) if count <= capacity => count,
            _ => {
                return Err(Refused::NoRoom {
                    needed: nodes.len(),
                });
            }
        };

        // Free the spare buckets from the last one down, so that insertions reuse them in
        // ascending order.
        let mut anchor = Self::all_working(memory, capacity, fallback);
        for index in (working..capacity).rev() {
            anchor.free(index);
        }
        for (bucket, node) in anchor.buckets.as_mut().iter_mut().zip(nodes) {
            bucket.node = *node;
        }
        Ok(anchor)
    }

    /// Applies the change of the log entry `index`.
    ///
    /// Indexes start at 1 and increase, possibly with gaps. A repeated entry changes nothing.
    ///
    /// # Errors
    ///
    /// Nothing changed, and every machine that applies the same log gets the same error. An
    /// insertion fails with [`Refused::Duplicate`] if the node exists, and with [`Refused::NoRoom`]
    /// if no bucket is free. A removal fails with [`Refused::Unknown`] if the node does not exist,
    /// and with [`Refused::NoNodes`] if it is the last one.
    pub fn apply(&mut self, index: u64, change: Change<I>) -> Result<Applied, Refused<I>> {
        if index <= self.applied {
            return Ok(Applied::Before);
        }

        match change {
            Change::Insert(node) => self.insert(node)?,
            Change::Remove(node) => match self.find(node) {
                None => return Err(Refused::Unknown(node)),
                Some(_) if self.working == 1 => return Err(Refused::NoNodes),
                Some(bucket) => self.free(bucket),
            },
        }
        self.applied = index;
        Ok(Applied::Now)
    }

    /// Gives the most recently freed bucket to `node`.
    fn insert(&mut self, node: I) -> Result<(), Refused<I>> {
        if self.find(node).is_some() {
            return Err(Refused::Duplicate(node));
        }
        if self.working == self.capacity {
            let needed = usize::from(self.capacity) + 1;
            return Err(Refused::NoRoom { needed });
        }
        self.undo_free(node);
        Ok(())
    }

    /// A table in which all buckets are working and hold the node `any`.
    fn all_working(mut buckets: M, capacity: u16, any: I) -> Self {
        for (index, bucket) in (0..capacity).zip(buckets.as_mut()) {
            *bucket = Place {
                node: any,
                working_after_removal: 0,
                successor: index,
                position: index,
                order: index,
            };
        }
        Self {
            buckets,
            capacity,
            working: capacity,
            applied: 0,
            fallback: any,
        }
    }

    /// Frees a bucket. In `order`, the last working bucket takes its position, and the freed bucket
    /// becomes the first free one.
    fn free(&mut self, index: u16) {
        // `boundary` is the last working position in `order`, and so also the number of working
        // buckets afterwards. The closures say `slot` where they use a place as an element of
        // `order`, and `bucket` where they use it as the bucket with that index.
        let boundary = self.working.saturating_sub(1);
        let last = self.bucket(boundary).map_or(index, |slot| slot.order);
        let position = self
            .bucket(index)
            .map_or(boundary, |bucket| bucket.position);

        self.update(position, |slot| slot.order = last);
        self.update(last, |bucket| bucket.position = position);
        self.update(boundary, |slot| slot.order = index);
        self.update(index, |bucket| {
            bucket.working_after_removal = boundary;
            bucket.successor = last;
            // Keep the bucket's old position, for `undo_free`.
            bucket.position = position;
        });
        self.working = boundary;
    }

    /// Undoes the most recent [`free`](Self::free) that is still in effect, and gives that bucket
    /// to `node`.
    fn undo_free(&mut self, node: I) {
        // The most recently freed bucket directly follows the working ones in `order`.
        let boundary = self.working;
        let index = self.bucket(boundary).map_or(boundary, |slot| slot.order);
        let Some(Place {
            successor,
            position,
            ..
        }) = self.bucket(index).copied()
        else {
            return;
        };

        // The successor returns to the last working position, and the bucket to its old one.
        self.update(boundary, |slot| slot.order = successor);
        self.update(successor, |bucket| bucket.position = boundary);
        self.update(position, |slot| slot.order = index);
        self.update(index, |bucket| {
            bucket.node = node;
            bucket.working_after_removal = 0;
            bucket.successor = index;
            bucket.position = position;
        });
        self.working = boundary.saturating_add(1);
    }

    /// Changes the place with this index. It does nothing if the memory has shrunk.
    fn update(&mut self, index: u16, change: impl FnOnce(&mut Place<I>)) {
        if let Some(bucket) = self.buckets.as_mut().get_mut(usize::from(index)) {
            change(bucket);
        }
    }
}

impl<I: Identifier, M: AsRef<[Place<I>]>> Placement for Anchor<I, M> {
    type Node = I;
    type Basis = basis::History;

    #[inline]
    fn owner(&self, key: Key) -> I {
        self.lookup(KeyHashes::new(key)).unwrap_or(self.fallback)
    }

    fn nodes(&self) -> impl Iterator<Item = I> {
        self.all_buckets()
            .filter(|bucket| bucket.working_after_removal == 0)
            .map(|bucket| bucket.node)
    }
}

/// The hashes of one key: an independent one for each number of working buckets. Each removal
/// leaves a different number, so each free bucket rehashes the key differently.
#[derive(Clone, Copy)]
struct KeyHashes(u64);

impl KeyHashes {
    /// Complements the key's hash. That makes the results independent of those of a `JumpBack`,
    /// which may have routed the key to this group of nodes.
    #[inline]
    const fn new(key: Key) -> Self {
        Self(hash::mix64(!key.hash()))
    }

    /// A number in `0..end`, or 0 if `end` is 0.
    #[inline]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the result is below `end`, a u16"
    )]
    const fn below(self, end: u16) -> u16 {
        // Mix `end` into the hash, and use the high half of the product, which is the better mixed.
        // The two constants are those of SplitMix64.
        let mixed = self.0 ^ (end as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (high, _) = halves(mixed.wrapping_mul(0xbf58_476d_1ce4_e5b9));
        uniform_below(end as u32, high) as u16
    }
}
