//! Interval tree clocks (ITC): causality under dynamic membership, without allocating ids.
//!
//! # The problem
//!
//! A vector clock has a slot for each member, so somebody has to give out the slots and to know when one is free again.
//! Devices that join through a neighbour and leave for good have nobody to ask. Slots that nobody takes back make vectors
//! grow for ever, and a slot that two members use orders what has no order.
//!
//! # The idea
//!
//! Interval tree clocks `[Almeida08]`. The first stamp owns the whole interval from 0 to 1. Any member lets another one in
//! by itself: it [forks](Stamp::fork) its stamp and gives away half of what it owns. A member that goes has its stamp
//! [taken over](Stamp::take_over) by another one.
//!
//! Beside that id, a stamp has a number for each part of the interval. An [event](Stamp::event) raises numbers where the
//! stamp is the owner, so that nobody else can have done the same; a history lies in another one's past if none of its
//! numbers is higher. Where parts have one owner again, one number replaces theirs: the tree follows the group as it is
//! and forgets what it was.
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
//! Both trees of a stamp have room for `LEAVES` leaves, from 1 to 256: 11 bytes for each, and up to 30 more. In
//! [canonical bytes](crate::Canonical) only the leaves in use count, with one or two bytes while counters lie close
//! together. Every call goes through the trees a fixed number of times, without recursion, and works on the stack with
//! several times the size of a stamp. What does not fit is refused and changes nothing.
//!
//! How many leaves a group needs depends on who lets members in, best the one with the lowest
//! [`id_depth`](Stamp::id_depth), and on who takes over from those that go, best the one that then has the fewest
//! [`id_leaves`](Stamp::id_leaves), which is tried with clones. When 1,000 members pass through a group of 8, it needs 8
//! leaves if everybody is asked, 21 if three are, and 50 if chance decides, because ids fall into pieces (the test
//! `churn_leaves_pieces_behind_unless_members_are_asked`).
//!
//! # Members that die
//!
//! What a member owned when it died without a word stays divided for ever, and ids only get deeper. Whoever let it in
//! can keep a copy of the stamp that it gave away, and [take over](Stamp::take_over) that copy. It may do so only if
//!
//! - the member never speaks again, and nothing that it said is still on its way;
//! - the member has neither forked nor joined a stamp, so that the copy still tells what it owned;
//! - the one who takes over has received from everybody who may have heard of the member.
//!
//! Otherwise two members count in the same part, as they do if a stamp is copied, or comes back from an old
//! backup after a restart: store a stamp before anything that it counted is seen outside. A stamp notices when others know
//! of more in its part than it has counted itself, and refuses with [`JoinError::Overlap`]; what happened before that
//! may be in a wrong order.
//!
//! # Deviations
//!
//! The paper's trees have a number at each node, to be added up on the way to a leaf. Here are the leaves alone,
//! with their sums: the same functions and the same normal forms, in one array and half the memory. `fill` and `grow`
//! choose as in the paper; its weight of 1,000 for a new leaf is the first of three numbers that are compared one after
//! the other. The bytes are our own.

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
/// Not `Copy`, and to be cloned with care: of two equal stamps only one may go on.
///
/// Four operations are the paper's: [`fork`](Self::fork), [`event`](Self::event), [`take_over`](Self::take_over), which the paper
/// calls *join*, and [`peek`](Self::peek). [`send`](Self::send) and [`receive`](Self::receive) are what everyday life makes of them.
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
    id: Tree<bool, LEAVES>,
    events: Events<LEAVES>,
}

impl<const LEAVES: usize> Stamp<LEAVES> {
    /// The first stamp of a group, which owns everything and knows of nothing. All others come from it by forks: two seeds
    /// are two groups.
    #[must_use]
    pub fn seed() -> Self {
        Self {
            id: Tree::uniform(true),
            events: Events::new(),
        }
    }

    /// A stamp for a new member. It knows what this one does, and owns half of what this one owned.
    ///
    /// It must reach one member at most. If it may be lost on the way, keep a copy and see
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

    /// Counts an event: from now on this stamp knows of something that no other one does.
    ///
    /// # Errors
    ///
    /// [`EventError`]: nothing changed.
    pub fn event(&mut self) -> Result<(), EventError> {
        self.events.0.event(&self.id)
    }

    /// What this stamp knows, to be compared, stored with data, or sent.
    #[inline]
    #[must_use]
    pub fn peek(&self) -> &Events<LEAVES> {
        &self.events
    }

    /// Counts the sending of a message, and lends what goes with it.
    ///
    /// # Errors
    ///
    /// [`EventError`]: nothing changed.
    pub fn send(&mut self) -> Result<&Events<LEAVES>, EventError> {
        self.event()?;
        Ok(&self.events)
    }

    /// Adds what came with a message, and counts its arrival. Late and doubled messages do no harm.
    ///
    /// # Errors
    ///
    /// [`ReceiveError`]: nothing changed.
    pub fn receive(&mut self, message: &Events<LEAVES>) -> Result<(), ReceiveError> {
        let mut events = self.joined(message)?;
        events.0.event(&self.id)?;
        self.events = events;
        Ok(())
    }

    /// Takes over what a member knew and owned that has left.
    ///
    /// The stamp is gone afterwards, because nobody may count with it again:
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
    /// [`NotTaken`]: nothing changed. It gives the other stamp back, which is still good.
    pub fn take_over(&mut self, other: Self) -> Result<(), NotTaken<LEAVES>> {
        match self.merge(&other) {
            Ok(()) => Ok(()),
            Err(error) => Err(NotTaken {
                stamp: other,
                error,
            }),
        }
    }

    /// As [`take_over`](Self::take_over), but the other stamp stays, and **must not be used again**. If both go on, they count
    /// in the same part, and events that have nothing to do with each other compare as if one had caused the other.
    ///
    /// # Errors
    ///
    /// [`JoinError`]: nothing changed, and the other stamp is still good.
    #[deprecated(
        since = "0.1.1",
        note = "the joined stamp can still be used, which spoils the order of events: `take_over` consumes it"
    )]
    pub fn join(&mut self, other: &Self) -> Result<(), JoinError> {
        self.merge(other)
    }

    fn merge(&mut self, other: &Self) -> Result<(), JoinError> {
        let id = self.id.sum(&other.id)?;
        self.events = self.joined(&other.events)?;
        self.id = id;
        Ok(())
    }

    /// How many nodes lie above the deepest leaf of the id. It grows with each fork, and shrinks when neighbours join.
    #[must_use]
    pub fn id_depth(&self) -> usize {
        self.id.depth()
    }

    /// How many leaves of the id are in use, out of `LEAVES`.
    #[inline]
    #[must_use]
    pub fn id_leaves(&self) -> usize {
        self.id.opens().len()
    }

    /// What both know, unless the other side knows better what this stamp has counted.
    fn joined(&self, other: &Events<LEAVES>) -> Result<Events<LEAVES>, JoinError> {
        let both = overlay(self.events.0.leaves(), other.0.leaves());
        let mut owned = overlay(self.id.leaves(), both).filter(|(_, (owned, _))| *owned);
        if owned.any(|(_, (_, (ours, theirs)))| theirs > ours) {
            return Err(JoinError::Overlap);
        }
        Ok(Events(self.events.0.merge(&other.0, Ord::max)?))
    }

    /// As read from outside. `None` if the id owns nothing, which no stamp does.
    fn from_parts(id: Tree<bool, LEAVES>, events: Events<LEAVES>) -> Option<Self> {
        (!id.is_nobody()).then_some(Self { id, events })
    }
}
