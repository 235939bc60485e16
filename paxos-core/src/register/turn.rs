//! The value, and the right to change it.

use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use quorum::System;

use super::Register;
use crate::Ballot;

/// What a register holds.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct State<V> {
    /// The attempt that it was first proposed in: no two states have the same.
    pub(super) origin: Ballot,
    pub(super) version: u32,
    pub(super) kind: Kind,
    pub(super) value: V,
}

/// What can become of a state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Kind {
    /// There is no value any more, but somebody may still hold an earlier one.
    Deleted,
    /// The value may change.
    Value,
    /// The last value of its epoch.
    Stop,
    /// There is no value any more, and nobody holds an earlier one.
    Gone,
}

impl<V> State<V> {
    /// The value.
    #[inline]
    #[must_use]
    pub const fn value(&self) -> &V {
        &self.value
    }

    /// The attempt that it was first proposed in. No two states have the same one, so a value that was read with this origin is
    /// unchanged as long as [`Turn::current`] has the same: to change it only if nobody else has.
    #[inline]
    #[must_use]
    pub const fn origin(&self) -> Ballot {
        self.origin
    }

    /// How many changes led to it. The count ends with the largest number, and what is made again after it was
    /// [forgotten](crate::synod::Memory::forget) counts from 1 again: so equal versions need not be the same state.
    #[deprecated(
        since = "0.1.1",
        note = "compare `origin` to see whether the value has changed: versions come to an end"
    )]
    #[inline]
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Whether it says that there is no value any more. The one that it has is the default then.
    #[inline]
    #[must_use]
    pub const fn is_deleted(&self) -> bool {
        matches!(self.kind, Kind::Deleted | Kind::Gone)
    }

    /// Whether it ended its epoch.
    #[inline]
    pub(super) const fn is_last(&self) -> bool {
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

/// The right to change the value, once. Let go without a decision, it is offered again.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "decide with `write`, `keep`, `delete` or `stop`"]
pub struct Turn<'a, V, P, A> {
    pub(super) register: &'a mut Register<V, P, A>,
    pub(super) now: Instant,
}

impl<V: Clone + Eq, P: System, A: System> Turn<'_, V, P, A> {
    /// What the next value is to be made of: `None` if there never was a value, or it was deleted.
    ///
    /// **Nobody may be told of it.** It need not be chosen, and then it may never be: a later reader can find an earlier value. To
    /// read, [`keep`](Self::keep) it and take the value of the [outcome](super::Register::poll_outcome).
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

    /// Leaves the value as it is: a read, or a change that the value does not allow.
    #[inline]
    pub fn keep(self) {
        self.register.keep(self.now);
    }

    /// Proposes that there is no value any more. Afterwards everybody can [forget](crate::synod::Memory::forget) the register.
    ///
    /// Whoever has to wait for that for long, because the member that deleted it crashed or was interrupted, deletes it again.
    #[inline]
    pub fn delete(self)
    where
        V: Default,
    {
        self.register.write(self.now, V::default(), Kind::Deleted);
    }

    /// Proposes `next` as the last value of this epoch, for a change of members. Once it is chosen nobody gets a turn any more:
    /// each request ends with [`Outcome::Stopped`](super::Outcome::Stopped). The members of the next epoch begin with a memory
    /// that they [enter](crate::synod::Memory::enter) with it.
    #[inline]
    pub fn stop(self, next: V) {
        self.register.write(self.now, next, Kind::Stop);
    }
}
