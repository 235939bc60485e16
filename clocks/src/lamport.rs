//! Lamport clocks: logical timestamps, and a total order that respects causality.
//!
//! Each process counts its events, and on receiving a message continues from the larger of its own
//! counter and the sender's `[Lamport78]`. So if `a` happened before `b`, `a` has the smaller
//! counter. Two processes can reach the same counter, and a [`Stamp`] breaks the tie by process id.
//!
//! The converse does not hold: an event with a smaller counter may be concurrent with `b`. Use a
//! vector clock to tell the two cases apart.
//!
//! A message with a counter near `u64::MAX` would exhaust the clock, so a clock rejects counters
//! that are too far ahead of its own. This does not stop a Byzantine sender. It can push a victim's
//! clock ahead in small steps, until correct processes reject the victim's messages. Messages from
//! untrusted senders need a signature.
//!
//! A clock is 16 bytes, and every call takes constant time. At a million events per second the
//! counter lasts half a million years. It then returns an error and never wraps.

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
    /// The last counter issued.
    last: u64,
    /// How far a remote counter may be above `last`.
    accept_ahead: u64,
}

impl Clock {
    /// Creates a clock at zero that accepts counters up to `accept_ahead` above its own.
    ///
    /// Choose `accept_ahead` far below 2^64, but above the number of events that the group can have
    /// while this process is disconnected. Otherwise it rejects valid messages afterwards.
    #[inline]
    #[must_use]
    pub const fn new(accept_ahead: u64) -> Self {
        Self::restore(accept_ahead, 0)
    }

    /// Creates a clock that continues after `last`, for a process that restarts.
    ///
    /// `last` must be at least the last counter issued before the restart, or counters are reused.
    /// An upper bound is enough: a process that always persists a value 1,000 ahead needs one write
    /// per 1,000 events.
    #[inline]
    #[must_use]
    pub const fn restore(accept_ahead: u64, last: u64) -> Self {
        Self { last, accept_ahead }
    }

    /// Advances the clock for a local or send event, and returns the new counter.
    ///
    /// # Errors
    ///
    /// [`Exhausted`]; nothing changed.
    #[inline]
    pub const fn tick(&mut self) -> Result<u64, Exhausted> {
        match next_local(self.last) {
            Ok(next) => {
                self.last = next;
                Ok(next)
            }
            Err(error) => Err(error),
        }
    }

    /// Advances the clock past `remote`, the counter of a received message, and returns the new
    /// counter.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    #[inline]
    pub const fn observe(&mut self, remote: u64) -> Result<u64, ObserveError> {
        match next_received(self.last, remote, self.accept_ahead) {
            Ok(next) => {
                self.last = next;
                Ok(next)
            }
            Err(error) => Err(error),
        }
    }

    /// The last counter issued, or 0 before the first.
    #[inline]
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.last
    }
}

/// The counter of a local or send event. The atomic clock uses this too.
#[inline]
pub(crate) const fn next_local(last: u64) -> Result<u64, Exhausted> {
    match last.checked_add(1) {
        Some(next) => Ok(next),
        None => Err(Exhausted),
    }
}

/// The counter of a receive event: one more than the greater of `last` and `remote`.
#[inline]
pub(crate) const fn next_received(
    last: u64,
    remote: u64,
    accept_ahead: u64,
) -> Result<u64, ObserveError> {
    let ahead = remote.saturating_sub(last);
    if ahead > accept_ahead {
        return Err(ObserveError::TooFarAhead { ahead });
    }
    match next_local(if ahead > 0 { remote } else { last }) {
        Ok(next) => Ok(next),
        Err(Exhausted) => Err(ObserveError::Exhausted),
    }
}

/// A Lamport timestamp: a counter and a process id, in a total order that respects causality.
///
/// `id` must be unique among the processes, or two events can have the same stamp.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamp<I> {
    /// The clock's counter, which is compared first.
    pub counter: u64,
    /// The issuing process. It breaks ties, arbitrarily but the same way everywhere.
    pub id: I,
}

/// The encoding preserves the order of stamps if the encoding of `I` preserves the order of ids.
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

/// The counter has reached `u64::MAX`. Nothing changed.
///
/// The group needs new clocks, and a way to tell old stamps from new ones.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Exhausted;

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the Lamport counter is exhausted; replace the clocks of the whole group")
    }
}

impl core::error::Error for Exhausted {}

/// Why a remote counter was rejected. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ObserveError {
    /// The counter is more than `accept_ahead` above this clock's. Drop the message.
    ///
    /// Either the sender is faulty, or this process was disconnected for too long. In the second
    /// case, [`restore`](Clock::restore) the clock from a trusted counter.
    TooFarAhead {
        /// How far it is ahead.
        ahead: u64,
    },
    /// The counter has reached `u64::MAX`; see [`Exhausted`].
    Exhausted,
}

impl fmt::Display for ObserveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFarAhead { ahead } => write!(
                f,
                "the timestamp is {ahead} ahead of this clock, which exceeds the limit; drop the \
                 message"
            ),
            Self::Exhausted => Exhausted.fmt(f),
        }
    }
}

impl core::error::Error for ObserveError {}
