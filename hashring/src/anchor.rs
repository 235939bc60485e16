//! AnchorHash: consistent hashing in little memory, for membership that follows a log.
//!
//! # The problem
//!
//! Any node may fail and come back, there are hundreds of them, and each key should be found in a few steps. Numbered nodes
//! ([`jump`](crate::jump)) can only lose the last one; bids ([`rendezvous`](crate::rendezvous)) ask everybody.
//!
//! # What works
//!
//! There is a fixed number of places, and a key draws one of them. If its node is gone, the key draws again among the nodes that
//! were left at that moment, until it finds one that works `[Mendelson21]`. So only keys of a node that goes move, they spread
//! evenly over all others, and they return when it does.
//!
//! # The trap
//!
//! "Left at that moment" means that answers depend on the **order** of all changes. Two machines that see the same two nodes fail,
//! one after the other but in different orders, send keys to different nodes from then on, and neither notices. So use this only
//! where one log orders the changes, such as that of Raft: each change comes with the index of its entry, and an entry that
//! comes again does nothing. Indexes may have gaps, since a log has other entries too; that one of the changes was lost can
//! therefore not be seen here. [`Anchor::fingerprint`] tells whether two machines agree. With gossip, or with a list of who is
//! alive, take a placement whose basis is [`basis::Members`].
//!
//! For the same reason a snapshot of the log has to carry what [`Anchor::saved`] gives, not just the list of nodes.
//!
//! # Bounds
//!
//! Up to 65,535 places of 8 bytes and an identifier each. With as many free places as nodes a key takes less than two draws on
//! average; with ten places for each node, about three: lend no more places than you will need. A change looks at every place once.
//!
//! # What it does not do
//!
//! Weights. More nodes than places need a new table, which moves most keys.

mod saved;

pub use saved::{NotRestored, Saved};

use core::hint::select_unpredictable;

use crate::bits::{halves, part};
use crate::{Identifier, Key, Placement, Refused, basis, hash, list};

/// The memory for one bucket. Provide as many as there will ever be nodes at the same time, with
/// some to spare.
#[doc(alias("bucket", "slot"))]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Place<I> {
    node: I,
    /// How many nodes were left when this one went; 0 while it works.
    left: u16,
    /// Which place stands in for this one among those that were left.
    successor: u16,
    /// The node's own position in `order`.
    position: u16,
    /// Not of this place: the list of all places, those that work first, then those that are free, the last freed one first.
    order: u16,
}

impl<I> Place<I> {
    /// A place that is not in use. It needs some identifier to fill the memory; which one does not matter.
    pub const fn unused(any: I) -> Self {
        Self {
            node: any,
            left: 0,
            successor: 0,
            position: 0,
            order: 0,
        }
    }
}

/// What an entry of the log does to the set of nodes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Change<I> {
    /// The node comes, or comes back. It takes the place that was freed last, and with it the keys of whoever had that: if nodes
    /// return in another order than they went, they return to the keys of each other.
    Insert(I),
    /// The node goes.
    Remove(I),
}

/// What became of a change that was not refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Applied {
    /// It was made.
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
/// // The log is read again after a restart: nothing happens twice.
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
    places: M,
    /// How many places are in use or free. The memory may have more.
    capacity: u16,
    working: u16,
    applied: u64,
    /// Named if the memory were shorter than it was.
    first: I,
}

impl<I: Identifier, M: AsRef<[Place<I>]>> Anchor<I, M> {
    /// The index of the last change; 0 if there was none.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    /// How many nodes there can be at the same time.
    #[must_use]
    pub const fn capacity(&self) -> u16 {
        self.capacity
    }

    fn place(&self, number: u16) -> Option<&Place<I>> {
        self.places.as_ref().get(usize::from(number))
    }

    fn all(&self) -> impl Iterator<Item = &Place<I>> {
        self.places.as_ref().iter().take(self.capacity.into())
    }

    /// The node that a key with these draws finds. There always is one, if the memory is as long as it was.
    #[inline]
    fn search(&self, draws: Draws) -> Option<I> {
        let drawn = self.place(draws.below(self.capacity))?;
        // Whether the first place is free cannot be predicted, so the second is looked up in any case.
        let second = self.place(draws.below(drawn.left))?;
        let mut place = select_unpredictable(drawn.left == 0, drawn, second);
        let mut among = drawn.left;
        while place.left != 0 {
            place = if place.left < among {
                among = place.left;
                self.place(draws.below(among))?
            } else {
                // It had gone before: in the list of those who were left, another place had its position.
                self.place(place.successor)?
            };
        }
        Some(place.node)
    }

    /// The place of a node that works.
    fn find(&self, node: I) -> Option<u16> {
        let mut places = (0..self.capacity).zip(self.all());
        places.find_map(|(number, place)| (place.left == 0 && place.node == node).then_some(number))
    }
}

impl<I: Identifier, M: AsRef<[Place<I>]> + AsMut<[Place<I>]>> Anchor<I, M> {
    /// These nodes, before the first entry of the log, and as many places as `memory` has, up to 65,535.
    ///
    /// All machines must give the same nodes in the same order and have the same number of places. The list is compared with
    /// itself for duplicates, which takes time in proportion to the square of its length.
    ///
    /// # Errors
    ///
    /// [`Refused::NoNodes`] if there is no node, [`Refused::Duplicate`] if one is there twice, [`Refused::NoRoom`] if there are
    /// more nodes than places.
    pub fn new(memory: M, nodes: &[I]) -> Result<Self, Refused<I>> {
        let capacity = u16::try_from(memory.as_ref().len()).unwrap_or(u16::MAX);
        let first = list::first_of(nodes, |node| *node)?;
        let working = match u16::try_from(nodes.len()) {
            Ok(count) if count <= capacity => count,
            _ => {
                return Err(Refused::NoRoom {
                    needed: nodes.len(),
                });
            }
        };
        let mut anchor = Self::all_working(memory, capacity, first);
        for number in (working..capacity).rev() {
            anchor.free(number);
        }
        for (place, node) in anchor.places.as_mut().iter_mut().zip(nodes) {
            place.node = *node;
        }
        Ok(anchor)
    }

    /// Makes the change that the entry `index` of the log asks for. Indexes start at 1 and grow, with any gaps; an entry that
    /// comes again changes nothing.
    ///
    /// # Errors
    ///
    /// Nothing changed, and every machine that reads the same log refuses the same: [`Refused::Duplicate`] if the node to insert
    /// is there, [`Refused::NoRoom`] if there is no free place, [`Refused::Unknown`] if the node to remove is not there,
    /// [`Refused::NoNodes`] if it is the last one.
    pub fn apply(&mut self, index: u64, change: Change<I>) -> Result<Applied, Refused<I>> {
        if index <= self.applied {
            return Ok(Applied::Before);
        }
        match change {
            Change::Insert(node) => self.insert(node)?,
            Change::Remove(node) => match self.find(node) {
                None => return Err(Refused::Unknown(node)),
                Some(_) if self.working == 1 => return Err(Refused::NoNodes),
                Some(number) => self.free(number),
            },
        }
        self.applied = index;
        Ok(Applied::Now)
    }

    fn insert(&mut self, node: I) -> Result<(), Refused<I>> {
        if self.find(node).is_some() {
            return Err(Refused::Duplicate(node));
        }
        if self.working == self.capacity {
            let needed = usize::from(self.capacity) + 1;
            return Err(Refused::NoRoom { needed });
        }
        self.take_back(node);
        Ok(())
    }

    /// Each place has a node that works, all of them called `any`.
    fn all_working(mut places: M, capacity: u16, any: I) -> Self {
        for (number, place) in (0..capacity).zip(places.as_mut()) {
            *place = Place {
                node: any,
                left: 0,
                successor: number,
                position: number,
                order: number,
            };
        }
        Self {
            places,
            capacity,
            working: capacity,
            applied: 0,
            first: any,
        }
    }

    /// The last place of those that work takes the position of this one, which becomes the first of those that are free.
    fn free(&mut self, number: u16) {
        let left = self.working.saturating_sub(1);
        let last = self.place(left).map_or(number, |slot| slot.order);
        let position = self.place(number).map_or(left, |place| place.position);
        self.change(position, |slot| slot.order = last);
        self.change(last, |place| place.position = position);
        self.change(left, |slot| slot.order = number);
        self.change(number, |place| {
            place.left = left;
            place.successor = last;
            // Kept for the way back, also where the place was the last one itself.
            place.position = position;
        });
        self.working = left;
    }

    /// Undoes the last [`free`](Self::free) that was not undone.
    fn take_back(&mut self, node: I) {
        let left = self.working;
        let number = self.place(left).map_or(left, |slot| slot.order);
        let Some(Place {
            successor,
            position,
            ..
        }) = self.place(number).copied()
        else {
            return;
        };
        self.change(left, |slot| slot.order = successor);
        self.change(successor, |place| place.position = left);
        self.change(position, |slot| slot.order = number);
        self.change(number, |place| {
            place.node = node;
            place.left = 0;
            place.successor = number;
            place.position = position;
        });
        self.working = left.saturating_add(1);
    }

    fn change(&mut self, number: u16, change: impl FnOnce(&mut Place<I>)) {
        if let Some(place) = self.places.as_mut().get_mut(usize::from(number)) {
            change(place);
        }
    }
}

impl<I: Identifier, M: AsRef<[Place<I>]>> Placement for Anchor<I, M> {
    type Node = I;
    type Basis = basis::History;

    #[inline]
    fn owner(&self, key: Key) -> I {
        self.search(Draws::new(key)).unwrap_or(self.first)
    }

    fn nodes(&self) -> impl Iterator<Item = I> {
        self.all()
            .filter(|place| place.left == 0)
            .map(|place| place.node)
    }
}

/// The random numbers of one key: one for each number of nodes that were left, which no two free places share.
#[derive(Clone, Copy)]
struct Draws(u64);

impl Draws {
    /// The complement, so that these are not the draws of `JumpBack`, which may have chosen a group of nodes already.
    #[inline]
    const fn new(key: Key) -> Self {
        Self(hash::mix64(!key.hash()))
    }

    /// A number below `end`, or 0.
    #[inline]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a part of 16 bits has no more"
    )]
    const fn below(self, end: u16) -> u16 {
        let mixed = self.0 ^ (end as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (drawn, _) = halves(mixed.wrapping_mul(0xbf58_476d_1ce4_e5b9));
        part(end as u32, drawn) as u16
    }
}
