//! Interval tree clocks (ITC): causality under dynamic membership, without allocating ids.
//!
//! A vector clock needs an index for each member, so a coordinator must allocate and reclaim
//! indexes. Devices that join through a neighbour and leave for good have no coordinator. Without
//! reclamation vectors grow without bound, and two members that share an index make concurrent
//! events look ordered.
//!
//! In an interval tree clock `[Almeida08]`, an id is a part of the interval from 0 to 1, and the
//! first stamp owns all of it. Any member can admit another without coordination: it
//! [forks](Stamp::fork) its stamp and gives away half of its id. When a member leaves, another one
//! [takes over](Stamp::take_over) its stamp.
//!
//! A stamp also has an event tree, which holds a counter for each part of the interval. An
//! [event](Stamp::event) raises counters only where the stamp is the owner, so no other member can
//! make the same change. One history precedes another if none of its counters is higher. When
//! adjacent parts have a single owner again, their counters merge, so the size of the tree follows
//! the current membership.
//!
//! ```
//! use clocks::{Causality, itc::Stamp};
//!
//! let mut a = Stamp::<8>::seed();
//! let mut b = a.fork()?; // travels to the new member as bytes
//! let mut c = b.fork()?;
//!
//! let message = a.send()?.clone();
//! b.receive(&message)?;
//! c.event()?;
//! assert_eq!(message.causality(b.peek()), Causality::Before);
//! assert_eq!(message.causality(c.peek()), Causality::Concurrent);
//!
//! a.take_over(c)?; // c leaves
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # Bounds
//!
//! The id tree and the event tree each hold up to `LEAVES` leaves, from 1 to 256. A stamp takes 11
//! bytes per leaf and up to 30 more. Its [encoding](crate::Canonical) has only the leaves in use,
//! at one or two bytes each while the counters are close together. Every call makes a fixed number
//! of passes over the trees, without recursion, and uses several times the size of a stamp on the
//! stack. An operation whose result does not fit fails and changes nothing.
//!
//! The number of leaves that a group needs depends on how it handles churn, because ids fragment. A
//! new member should fork from the member with the lowest [`id_depth`](Stamp::id_depth). A leaving
//! member should be taken over by the member whose id would then have the fewest
//! [`id_leaves`](Stamp::id_leaves). To find that member, try the takeover on clones.
//!
//! In the test `churn_fragments_ids_unless_the_best_member_is_chosen`, 1,000 members pass through a
//! group of 8. The stamps need 8 leaves if each choice compares all members, 21 if it compares
//! three random ones, and 50 if it is random.
//!
//! # Members that die
//!
//! The id of a member that dies without leaving is never reclaimed, and the other ids only get
//! deeper. The member that admitted it can keep a copy of the forked stamp and
//! [take over](Stamp::take_over) that copy. This is safe only if
//!
//! - the dead member never sends again, and none of its messages is still in flight;
//! - it has neither forked nor joined a stamp, so that the copy still has its id;
//! - the member that takes over has received a message from every member that may have heard from
//!   it.
//!
//! Otherwise two members count events in the same part of the interval. That also happens if a
//! stamp is copied or restored from an old backup, so persist a stamp before its events become
//! visible to others. A stamp that receives a higher counter for its own part than it has issued
//! fails with [`JoinError::Overlap`]. Events before that may already be ordered wrongly.
//!
//! # Deviations
//!
//! The paper's trees have a number at each node, and a leaf's value is the sum along its path. This
//! implementation stores only the leaves, with their sums. That represents the same functions with
//! the same normal forms, in one array and half the memory. The encoding also differs from the
//! paper's.
//!
//! The two steps of recording an event, `fill` and `grow`, make the same choices as in the paper.
//! The paper's `grow` avoids new leaves by giving each a cost of 1,000. Here the cost is a triple
//! that is compared lexicographically, with the number of new leaves first.

mod bytes;
mod error;
mod event;
mod events;
mod id;
#[cfg(feature = "serde")]
mod serde;
mod tree;
mod walk;

pub use error::{EventError, Full, JoinError, NotTaken, ReceiveError};
pub use events::Events;

use tree::Tree;
use walk::overlay;

/// An interval tree clock stamp: the events that a member knows of, and the id that it owns.
///
/// It is not `Copy`. After cloning it, use only one of the two stamps, or two members share an id.
///
/// The paper's four operations are [`fork`](Self::fork), [`event`](Self::event),
/// [`take_over`](Self::take_over) (its *join*) and [`peek`](Self::peek). [`send`](Self::send) and
/// [`receive`](Self::receive) are built from them.
///
/// A capacity that is not between 1 and 256 does not compile:
///
/// ```compile_fail,E0080
/// let stamp = clocks::itc::Stamp::<257>::seed();
/// ```
#[doc(alias("ITC", "IntervalTreeClock"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamp<const LEAVES: usize> {
    /// The parts of the interval that this stamp owns, as `true` leaves.
    id: Tree<bool, LEAVES>,
    /// The event counter for each part of the interval.
    events: Events<LEAVES>,
}

impl<const LEAVES: usize> Stamp<LEAVES> {
    /// The first stamp of a group, which owns the whole interval and has seen no events.
    ///
    /// All other stamps must be forked from it. A second seed starts a separate group.
    #[must_use]
    pub fn seed() -> Self {
        Self {
            id: Tree::uniform(true),
            events: Events::new(),
        }
    }

    /// Creates a stamp for a new member, with the same events and half of this stamp's id.
    ///
    /// Deliver it to at most one member. If it can be lost in transit, keep a copy and see
    /// [members that die](self#members-that-die).
    ///
    /// # Errors
    ///
    /// [`Full`]: nothing changed.
    pub fn fork(&mut self) -> Result<Self, Full> {
        let (kept, given) = self.id.split()?;
        self.id = kept;
        Ok(Self {
            id: given,
            events: self.events.clone(),
        })
    }

    /// Records a local event, which no other stamp has seen yet.
    ///
    /// # Errors
    ///
    /// [`EventError`]: nothing changed.
    pub fn event(&mut self) -> Result<(), EventError> {
        self.events.0.event(&self.id)
    }

    /// The events that this stamp has seen, to compare, store with data, or send.
    #[inline]
    #[must_use]
    pub fn peek(&self) -> &Events<LEAVES> {
        &self.events
    }

    /// Records a send event, and returns the events to attach to the message.
    ///
    /// # Errors
    ///
    /// [`EventError`]: nothing changed.
    pub fn send(&mut self) -> Result<&Events<LEAVES>, EventError> {
        self.event()?;
        Ok(&self.events)
    }

    /// Merges a message's events and records a receive event. Late and duplicate messages are
    /// harmless.
    ///
    /// # Errors
    ///
    /// [`ReceiveError`]: nothing changed.
    pub fn receive(&mut self, message: &Events<LEAVES>) -> Result<(), ReceiveError> {
        // Work on a copy, so that nothing changes if recording the event fails.
        let mut events = self.joined_events(message)?;
        events.0.event(&self.id)?;
        self.events = events;
        Ok(())
    }

    /// Takes over the id and the events of a member that has left. This is the paper's *join*.
    ///
    /// It consumes the other stamp, which must not be used again:
    ///
    /// ```compile_fail,E0382
    /// let mut a = clocks::itc::Stamp::<8>::seed();
    /// let mut b = a.fork().unwrap();
    /// a.take_over(b).unwrap();
    /// b.event();
    /// ```
    ///
    /// # Errors
    ///
    /// [`NotTaken`]: nothing changed. The error returns the other stamp, which is still valid.
    pub fn take_over(&mut self, other: Self) -> Result<(), NotTaken<LEAVES>> {
        match self.join_stamp(&other) {
            Ok(()) => Ok(()),
            Err(error) => Err(NotTaken {
                stamp: other,
                error,
            }),
        }
    }

    /// Adds the id and the events of `other` to this stamp.
    fn join_stamp(&mut self, other: &Self) -> Result<(), JoinError> {
        // Both joins can fail, so the id is replaced only after the events have been joined.
        let id = self.id.sum(&other.id)?;
        self.events = self.joined_events(&other.events)?;
        self.id = id;
        Ok(())
    }

    /// The depth of the id tree. It grows with forks, and shrinks when adjacent ids are joined.
    #[must_use]
    pub fn id_depth(&self) -> usize {
        self.id.depth()
    }

    /// The number of leaves in the id tree, at most `LEAVES`.
    #[inline]
    #[must_use]
    pub fn id_leaves(&self) -> usize {
        self.id.values().len()
    }

    /// The join of both event trees. Fails if `other` has a higher counter within this stamp's id.
    fn joined_events(&self, other: &Events<LEAVES>) -> Result<Events<LEAVES>, JoinError> {
        // Only this stamp raises counters within its id. A higher one there means that the id has
        // a second user, or that this stamp is out of date.
        //
        // `overlay` yields `(shape, (left value, right value))` for each part of the interval.
        let both = overlay(self.events.0.leaves(), other.0.leaves());
        let mut owned = overlay(self.id.leaves(), both).filter(|(_, (owned, _))| *owned);
        if owned.any(|(_, (_, (ours, theirs)))| theirs > ours) {
            return Err(JoinError::Overlap);
        }
        Ok(Events(self.events.0.merge(&other.0, Ord::max)?))
    }

    /// Builds a decoded stamp. Returns `None` for an empty id, which no valid stamp has.
    fn from_parts(id: Tree<bool, LEAVES>, events: Events<LEAVES>) -> Option<Self> {
        (!id.owns_nothing()).then_some(Self { id, events })
    }
}
