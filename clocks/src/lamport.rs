//! Lamport clocks: logical timestamps, and a total order that respects causality.
//!
//! # The problem
//!
//! Processes that share no clock must agree on one order of what they did, and it must never put an effect before its
//! cause.
//!
//! # The idea
//!
//! Everyone counts events, and whoever receives a message goes on from the larger of the two counts `[Lamport78]`. So if
//! `a` happened before `b`, the number of `a` is smaller. Two processes can reach the same number; the identifier of the
//! process, as the second part of a [`Stamp`], makes the order total.
//!
//! The reverse does not hold: a smaller number may belong to an event that `b` never heard of. A vector clock can tell.
//!
//! A message can carry any number, and one close to the end would leave nothing to count with. So a clock refuses what
//! is too far ahead of it. That protects the numbers, not the group: whoever lies step by step can drive one clock so far
//! ahead that honest ones refuse it. What comes from strangers needs a signature.
//!
//! # Bounds
//!
//! A clock is 16 bytes and every call is constant time. At a million events in each second the numbers last
//! for half a million years. They end with an error and never start again.

use core::fmt;

use crate::{BufferTooSmall, Canonical, DecodeError};

/// A Lamport clock: it counts events so that a cause always has the smaller number.
///
/// ```
/// use clocks::lamport::{Clock, Stamp};
///
/// // No message moves a clock by more than 2^32: it takes four billion of them to use one up.
/// let (mut here, mut there) = (Clock::new(1 << 32), Clock::new(1 << 32));
/// here.tick()?;
/// let sent = Stamp { counter: here.tick()?, id: 'h' };
/// let received = Stamp { counter: there.observe(sent.counter)?, id: 't' };
/// assert!(sent < received);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias("LamportClock", "logical clock"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Clock {
    last: u64,
    accept_ahead: u64,
}

impl Clock {
    /// A clock that has counted nothing, and accepts numbers that are at most `accept_ahead` larger than its own.
    ///
    /// Choose it larger than the number of events that the group can have while this process hears of none, or honest
    /// messages are refused afterwards; and far smaller than 2^64.
    #[inline]
    #[must_use]
    pub const fn new(accept_ahead: u64) -> Self {
        Self::restore(accept_ahead, 0)
    }

    /// A clock that goes on after `last`, for a process that starts again.
    ///
    /// That must be no less than the last number it gave away, or it gives away the same ones again. It need not
    /// be exact: whoever stores a number a thousand ahead, before it is reached, writes once in a thousand events.
    #[inline]
    #[must_use]
    pub const fn restore(accept_ahead: u64, last: u64) -> Self {
        Self { last, accept_ahead }
    }

    /// The number of an event here, such as sending a message.
    ///
    /// # Errors
    ///
    /// [`Exhausted`]; nothing changed.
    #[inline]
    pub const fn tick(&mut self) -> Result<u64, Exhausted> {
        match after(self.last) {
            Ok(next) => {
                self.last = next;
                Ok(next)
            }
            Err(error) => Err(error),
        }
    }

    /// The number of receiving a message that was sent with the number `remote`.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    #[inline]
    pub const fn observe(&mut self, remote: u64) -> Result<u64, ObserveError> {
        match after_both(self.last, remote, self.accept_ahead) {
            Ok(next) => {
                self.last = next;
                Ok(next)
            }
            Err(error) => Err(error),
        }
    }

    /// The last number that this clock gave, 0 before the first.
    #[inline]
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.last
    }
}

/// The rule for an event, apart from where the last number is kept.
#[inline]
pub(crate) const fn after(last: u64) -> Result<u64, Exhausted> {
    match last.checked_add(1) {
        Some(next) => Ok(next),
        None => Err(Exhausted),
    }
}

/// The rule for receiving a message.
#[inline]
pub(crate) const fn after_both(
    last: u64,
    remote: u64,
    accept_ahead: u64,
) -> Result<u64, ObserveError> {
    let ahead = remote.saturating_sub(last);
    if ahead > accept_ahead {
        return Err(ObserveError::TooFarAhead { ahead });
    }
    match after(if ahead > 0 { remote } else { last }) {
        Ok(next) => Ok(next),
        Err(Exhausted) => Err(ObserveError::Exhausted),
    }
}

/// When and where something happened: a total order in which no effect precedes its cause.
///
/// `id` must tell apart all processes that stamp, or else two events can have the same stamp.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamp<I> {
    /// What the clock gave. It decides first.
    pub counter: u64,
    /// Whose clock it was. It decides between equal numbers, for no better reason than that everybody decides alike.
    pub id: I,
}

/// The bytes sort as the stamps do if those of `I` sort as it does.
impl<I: Canonical> Canonical for Stamp<I> {
    const LEN_MAX: usize = u64::LEN_MAX + I::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.id.put(self.counter.put(buffer)?)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (counter, rest) = Canonical::take(bytes)?;
        let (id, rest) = Canonical::take(rest)?;
        Ok((Self { counter, id }, rest))
    }
}

/// All numbers are used up. The group needs new clocks, and a way to tell old stamps from new ones. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Exhausted;

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("all numbers of this clock are used up; the group needs new clocks")
    }
}

impl core::error::Error for Exhausted {}

/// Why a number of somebody else was not followed. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ObserveError {
    /// It is ahead of this clock by more than the clock accepts: the sender is broken or hostile, or this process heard of
    /// nothing for too long. Drop the message; in the second case [`restore`](Clock::restore) from a number that
    /// somebody trusted vouches for.
    TooFarAhead {
        /// How far it is ahead.
        ahead: u64,
    },
    /// As [`Exhausted`].
    Exhausted,
}

impl fmt::Display for ObserveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFarAhead { ahead } => write!(
                f,
                "the number is {ahead} ahead of this clock, more than it accepts; drop the message"
            ),
            Self::Exhausted => Exhausted.fmt(f),
        }
    }
}

impl core::error::Error for ObserveError {}
