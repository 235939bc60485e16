//! Conflict-free replicated data types (CRDTs): counters, registers, flags, sets and a map.
//!
//! # The problem
//!
//! Replicas that accept changes while they are cut off must merge them later. A merge that is
//! commutative, associative and idempotent (a *join*) survives any loss, repetition and reordering
//! of messages `[Shapiro11]`. With fixed memory there is a second problem: two sets that each fit
//! may not fit together. A join that fails leaves two replicas that can never agree.
//!
//! # The idea
//!
//! Each replica has a slot, which is its [`Member`] index below `N`, and writes only to that slot.
//! In the sets and the map a slot has room for `Q` entries, its *quota*. A replica refuses a local
//! change when its slot is full, while the client can still be told.
//!
//! Every change gets its replica's next sequence number, and a state records the highest number
//! that it has seen from each replica: its *context*. An entry that is missing although its number
//! was seen has been removed, so removal needs no tombstone `[Bieniusa12]`. Of any two states, one
//! has seen at least as much of a given replica, and the join keeps only entries of that replica
//! that this state has. So a slot never overflows, and [`Crdt::join`] cannot fail.
//!
//! | type | holds | after concurrent changes |
//! |---|---|---|
//! | [`GrowCounter`], [`Counter`] | a number that grows; one that goes both ways | all of them count |
//! | [`Escrow`] | a number that never falls below zero | all count; a replica spends only its own share |
//! | [`LastWriter`] | one value | the later hybrid stamp wins, and the other write is lost |
//! | [`ManyValues`] | one value | all stay until the next write |
//! | [`EnableWins`], [`DisableWins`] | on or off | as the name says |
//! | [`AddWins`], [`RemoveWins`] | a set | as the name says |
//! | [`Map`] | counters, registers, flags and sets by key | a change wins over the removal of its key |
//!
//! ```
//! use replication_core::Member;
//! use replication_core::crdt::{AddWins, Crdt};
//!
//! let (phone, laptop) = (Member::FIRST, Member::new(1).unwrap());
//! let mut on_phone = AddWins::<&str, 2, 8>::new(); // 2 replicas, 8 elements added by each
//! on_phone.insert(phone, &"milk")?;
//! let mut on_laptop = on_phone.clone();
//!
//! let sent = on_phone.clone();
//! on_phone.remove(phone, &"milk")?;
//! on_laptop.insert(laptop, &"tea")?;
//!
//! on_laptop.apply(&on_phone.since(&sent))?; // only what has changed
//! on_phone.join(&on_laptop); // or the whole state
//! assert_eq!(on_phone, on_laptop);
//! assert!(on_phone.iter().eq(&["tea"]));
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # What the caller must ensure
//!
//! - Give each replica its own slot, the same on all replicas and for the whole life of the data.
//! - Store a changed state before you send it or answer the client. A replica that forgets a change
//!   uses its number again. Changes with that number are then lost, and an [`Escrow`] can be
//!   overdrawn. Replicas still converge if they exchange whole states whenever a hash of their
//!   bytes differs. Their contexts can be equal although their states are not.
//! - Checksum what you store. Give a replica whose storage is lost, damaged or rolled back a new
//!   slot. It may keep the old one only if it first joins the state of every other replica, and no
//!   message of its earlier incarnation is in flight. [`DetectLoss`] notices a loss of which a peer
//!   has the evidence.
//! - Retire the slot of a replica that is gone for good, with [`RemoveWins::retire`] and
//!   [`Escrow::retire`]. The other types wait for no replica. A slot is never used again.
//! - Keep the states of other groups away: a state does not name its group.
//!
//! With `serde`, equal states have equal bytes and unused slots at the end take none. A type with a
//! larger `N` or `Q` reads what a smaller one wrote.
//!
//! # What this does not do
//!
//! There are no lists and no text: their tombstones need a heap. A peer is trusted: it cannot
//! overflow a state or cause a panic, but it can remove or invent entries.

mod counter;
mod dots;
mod escrow;
mod flag;
mod map;
mod register;
mod set;
#[cfg(feature = "serde")]
mod slots;

use core::fmt;

pub use counter::{Counter, GrowCounter};
pub use dots::Delta;
pub use escrow::{Escrow, EscrowDelta, SpendError};
pub use flag::{DisableWins, EnableWins};
pub use map::{Field, Map};
pub use register::{LastWriter, ManyValues, Stale};
pub use set::{AddWins, RemoveWins, Revoked};

use crate::Member;

/// A state that replicas can merge in any order.
///
/// Send whole states and [`join`](Crdt::join) them, or send deltas `[Almeida18]`: keep a copy of
/// the state that a peer has acknowledged, and send the changes [`since`](Crdt::since). If the peer
/// reports a [`Gap`], send the whole state.
#[doc(alias("CvRDT", "merge"))]
pub trait Crdt {
    /// The difference between two states. With `serde` its size follows the changes, plus a few
    /// bytes for each replica.
    type Delta;

    /// Merges `other` into this state, and returns whether anything was new. It cannot fail.
    fn join(&mut self, other: &Self) -> bool;

    /// The changes that this state has and `before` lacks. `before` can be any state, such as an
    /// earlier one or that of a peer.
    fn since(&self, before: &Self) -> Self::Delta;

    /// Merges a delta, and returns whether anything in it was new. If this state includes the
    /// delta's `before`, the result equals a join with the whole state. Late or duplicate deltas
    /// are harmless.
    ///
    /// # Errors
    ///
    /// [`Gap`]; nothing changed. Counters and [`LastWriter`] take any delta.
    fn apply(&mut self, delta: &Self::Delta) -> Result<bool, Gap>;
}

/// A state with a slot for each replica, which can notice that its replica has lost changes.
///
/// ```
/// use replication_core::{Member, crdt::{DetectLoss, GrowCounter}};
///
/// let (me, backup) = (Member::FIRST, GrowCounter::<2>::new());
/// let mut at_peer = backup.clone();
/// at_peer.increment(me, 1)?;
/// assert!(backup.has_lost_changes(me, &at_peer));
/// # Ok::<(), replication_core::crdt::ChangeError>(())
/// ```
pub trait DetectLoss {
    /// Whether `peer` proves that this state of replica `me` lacks a change of `me`, or that the
    /// slot was retired or is used twice. Ask before the join, which erases the evidence. If it
    /// returns `true`, make no more changes as `me`, and go on in a new slot.
    ///
    /// `false` proves nothing: new changes can hide the lost ones, and the peer may not have them.
    fn has_lost_changes(&self, me: Member, peer: &Self) -> bool;
}

/// A delta builds on changes that this replica does not have: an earlier delta is lost or late. Ask
/// for the whole state. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Gap;

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the delta builds on changes that are missing here; ask for the whole state")
    }
}

impl core::error::Error for Gap {}

/// Why a replica refused a change of its own. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ChangeError {
    /// There is no slot for this member, because its index is not below `N`. Use a type with a
    /// larger `N`.
    #[doc(alias = "NoSlot")]
    NoPlace,
    /// This replica already holds `Q` entries. Remove one of them, make the change on another
    /// replica, or use a larger `Q`.
    Quota,
    /// A number of this replica would not fit into 64 bits. Use a smaller amount, or another slot.
    /// A [retired](RemoveWins::retire) slot has no numbers left.
    Overflow,
}

impl fmt::Display for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPlace => "this member has no slot in the type; use a larger N",
            Self::Quota => "this replica has used its quota; remove an entry or use a larger Q",
            Self::Overflow => "a number of this replica would overflow; use a smaller amount",
        })
    }
}

impl core::error::Error for ChangeError {}
