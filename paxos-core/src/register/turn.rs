//! A register's state, and the turn in which the caller changes it.
//!
//! A *turn* is the caller's chance to choose the next value, after phase 1. An *epoch* is a period
//! of fixed membership, which a *stop* ends. A member *forgets* a deleted register by removing it
//! from storage.

use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use quorum::System;

use super::Register;
use crate::Ballot;

/// The replicated state of a register: its value, and which write produced it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct State<V> {
    /// The ballot in which it was first proposed, which is unique to this state.
    pub(super) origin: Ballot,
    /// The number of changes that led to this state. It saturates, and restarts at 1 after the
    /// register is forgotten, so equal versions do not imply equal states.
    pub(super) version: u32,
    pub(super) kind: Kind,
    pub(super) value: V,
}

/// Whether a state is a value, a deletion or a stop.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Kind {
    /// Deleted, but some member may still hold an earlier value.
    Deleted,
    /// An ordinary value.
    Value,
    /// The last value of its epoch.
    Stop,
    /// Deleted, and no member holds an earlier value.
    Gone,
}

impl<V> State<V> {
    /// The value.
    #[inline]
    #[must_use]
    pub const fn value(&self) -> &V {
        &self.value
    }

    /// The ballot in which this state was first proposed, which no other state shares.
    ///
    /// Use it for compare-and-swap: a value is unchanged as long as [`Turn::current`] has the
    /// origin that it was read with.
    #[inline]
    #[must_use]
    pub const fn origin(&self) -> Ballot {
        self.origin
    }

    /// Whether this state is a deletion. Its [`value`](Self::value) is then the default.
    #[inline]
    #[must_use]
    pub const fn is_deleted(&self) -> bool {
        matches!(self.kind, Kind::Deleted | Kind::Gone)
    }

    /// Whether this state ended its epoch.
    #[inline]
    pub(super) const fn is_stop(&self) -> bool {
        matches!(self.kind, Kind::Stop)
    }
}

const DELETED: u8 = 0;
const VALUE: u8 = 1;
const STOP: u8 = 2;
const GONE: u8 = 3;

impl<V: Canonical> Canonical for State<V> {
    const LEN_MAX: usize = 13 + V::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let kind = match self.kind {
            Kind::Deleted => DELETED,
            Kind::Value => VALUE,
            Kind::Stop => STOP,
            Kind::Gone => GONE,
        };
        let rest = kind.put(self.version.put(self.origin.put(buffer)?)?)?;
        self.value.put(rest)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (origin, rest) = Ballot::take(bytes)?;
        let (version, rest) = u32::take(rest)?;
        let (kind, rest) = u8::take(rest)?;
        let kind = match kind {
            DELETED => Kind::Deleted,
            VALUE => Kind::Value,
            STOP => Kind::Stop,
            GONE => Kind::Gone,
            _ => return Err(DecodeError::NotCanonical),
        };
        let (value, rest) = V::take(rest)?;
        let state = Self {
            origin,
            version,
            kind,
            value,
        };
        Ok((state, rest))
    }
}

/// One opportunity to change the value (the change function of CASPaxos). If it is dropped without
/// a decision, it is offered again.
#[doc(alias = "change_function")]
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "decide with `write`, `keep`, `delete` or `stop`"]
pub struct Turn<'a, V, P, A> {
    pub(super) register: &'a mut Register<V, P, A>,
    pub(super) now: Instant,
}

impl<V: Clone + Eq, P: System, A: System> Turn<'_, V, P, A> {
    /// The state on which to base the next value, or `None` if there never was a value or it was
    /// deleted.
    ///
    /// **Do not return it to a client.** It may never be chosen, so a later read could find an
    /// older value. To read, [`keep`](Self::keep) it and use the value of the
    /// [outcome](super::Register::poll_outcome).
    #[inline]
    #[must_use]
    pub fn current(&self) -> Option<&State<V>> {
        let found = self.register.found();
        found.filter(|state| !state.is_deleted())
    }

    /// Proposes `next` as the new value.
    #[inline]
    pub fn write(self, next: V) {
        self.register.write(self.now, next, Kind::Value);
    }

    /// Leaves the value unchanged, for a read or a change whose precondition failed.
    #[inline]
    pub fn keep(self) {
        self.register.keep(self.now);
    }

    /// Proposes to delete the value. Afterwards all members can
    /// [forget](crate::synod::Memory::forget) the register.
    ///
    /// If the deleting member crashes or is preempted, the register may not become forgettable. A
    /// member that has waited too long should delete it again.
    #[inline]
    pub fn delete(self)
    where
        V: Default,
    {
        self.register.write(self.now, V::default(), Kind::Deleted);
    }

    /// Proposes `next` as the final value of this epoch, in order to change the membership.
    ///
    /// Once it is chosen there are no more turns, and every request ends with
    /// [`Outcome::Stopped`](super::Outcome::Stopped). The members of the next epoch pass that state
    /// to [`Memory::enter`](crate::synod::Memory::enter).
    #[inline]
    pub fn stop(self, next: V) {
        self.register.write(self.now, next, Kind::Stop);
    }
}
