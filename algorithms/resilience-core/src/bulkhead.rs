//! A bulkhead: a concurrency limit that keeps one slow service from using up all resources.
//!
//! When a service hangs, calls to it pile up until no memory, thread or socket is left for other
//! services. A counter of calls in flight limits them, but leaks a slot whenever a caller forgets
//! to decrement it, until none is left.
//!
//! Here each slot (a [`Place`] in the API) is a lease that expires at the call's deadline, or
//! earlier if the caller releases it. A full bulkhead has no queue, because waiting turns fast
//! failures into late answers.
//!
//! # Bounds
//!
//! Each slot takes 8 bytes. Entering scans the slots for a free one.

use core::fmt;

use clocks::Instant;

use crate::word::{REST_BITS, after, start_of, tick};
use crate::{Deadline, Duration};

/// The mask of a slot's generation counter.
const GENERATION_MASK: u64 = (1 << REST_BITS) - 1;

/// A concurrency limit of `PLACES` calls in flight.
///
/// Take its time from a [`SteadyClock`](crate::SteadyClock), or one reading far ahead can keep the
/// slots of dropped calls taken until that time.
///
/// ```
/// use resilience_core::{Bulkhead, Deadline, Duration, Instant};
///
/// let now = Instant::ZERO;
/// let deadline = Deadline::after(now, Duration::from_secs(1));
/// let mut bulkhead = Bulkhead::<1>::new();
/// let place = bulkhead.enter(now, deadline)?;
/// assert!(bulkhead.enter(now, deadline).is_err());
/// bulkhead.leave(place);
/// assert!(bulkhead.enter(now, deadline).is_ok());
/// # Ok::<(), resilience_core::bulkhead::Full>(())
/// ```
#[doc(alias("ConcurrencyLimit", "semaphore"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Bulkhead<const PLACES: usize> {
    /// One word per slot. The upper 42 bits are the time at which its lease expires, in ticks of
    /// 1,024 microseconds; the slot is free from then on. The low 22 bits are its generation, which
    /// grows with each lease.
    places: [u64; PLACES],
}

/// The slot that a call holds until it leaves, or until its deadline. Leaving twice does nothing.
#[doc(alias("slot", "permit"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "leave when the call has ended"]
pub struct Place {
    index: usize,
    /// The slot's word when it was acquired.
    lease: u64,
}

/// The concurrency limit has been reached.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Full {
    /// When the first lease expires. A slot becomes free earlier if a call leaves.
    pub until: Instant,
}

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too many calls are in flight; wait for one to finish")
    }
}

impl core::error::Error for Full {}

impl<const PLACES: usize> Bulkhead<PLACES> {
    /// Creates an empty bulkhead.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            places: [0; PLACES],
        }
    }

    /// Acquires a slot for a call.
    ///
    /// # Errors
    ///
    /// [`Full`]; nothing changed.
    pub fn enter(&mut self, now: Instant, deadline: Deadline) -> Result<Place, Full> {
        let now = tick(now);
        let mut earliest = u64::MAX;
        for (index, place) in self.places.iter_mut().enumerate() {
            let until = *place >> REST_BITS;
            if until <= now {
                // The new generation keeps the previous holder from releasing this lease.
                let generation = place.wrapping_add(1) & GENERATION_MASK;
                let until = after(tick(deadline.at()), Duration::ZERO);
                *place = until << REST_BITS | generation;
                let lease = *place;
                return Ok(Place { index, lease });
            }
            earliest = earliest.min(until);
        }

        // Only a bulkhead without slots has no expiry.
        let until = match earliest {
            u64::MAX => Instant::MAX,
            earliest => start_of(earliest),
        };
        Err(Full { until })
    }

    /// Releases the slot of a finished call.
    pub fn leave(&mut self, place: Place) {
        if let Some(lease) = self.places.get_mut(place.index)
            && *lease == place.lease
        {
            // Clear the expiry, and keep the generation.
            *lease &= GENERATION_MASK;
        }
    }

    /// The number of calls in flight.
    #[must_use]
    pub fn calls(&self, now: Instant) -> usize {
        let now = tick(now);
        let taken = self
            .places
            .iter()
            .filter(|place| **place >> REST_BITS > now);
        taken.count()
    }
}

impl<const PLACES: usize> Default for Bulkhead<PLACES> {
    fn default() -> Self {
        Self::new()
    }
}
