//! Cristian's algorithm: an offset and an error bound from one request to a time server.
//!
//! The server reads its clock at some point between the client's request and the arrival of the
//! response `[Cristian89]`. That point is at least the minimum one-way delay away from both. So the
//! estimate assumes the midpoint, and its error is half the round trip minus that minimum delay.
//! One short round trip is more accurate than the average of many, so query several times and keep
//! the best result ([`Estimate::better`]).
//!
//! The error covers any asymmetry of the delays, because it relies only on the minimum delay that a
//! [`Path`] declares. A faulty server is not detected, so query several.
//!
//! An exchange takes four words, and the computation has no division.

use super::path::{self, Path, TooFast};
use crate::bounded::{Drift, Interval};
use crate::{Estimate, Instant};

/// The timestamps of one request and its response.
///
/// The caller must match responses to requests, with an unguessable nonce.
///
/// ```
/// use clocks::bounded::Drift;
/// use clocks::sync::{Path, cristian::Exchange};
/// use clocks::{Duration, Instant, Offset, WallTime};
///
/// let exchange = Exchange {
///     sent: Instant::from_micros(1_000),
///     server: WallTime::from_micros(9_000_000).into(),
///     received: Instant::from_micros(5_000),
/// };
/// let estimate = exchange.estimate(Path::default(), Drift::from_ppb(50_000))?;
/// assert_eq!(estimate.offset, Offset::from_micros(9_000_000 - 3_000));
/// // Half the round trip, plus 2 µs because clocks are read in whole microseconds.
/// assert_eq!(estimate.error, Duration::from_micros(2_002));
/// # Ok::<(), clocks::sync::TooFast>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Exchange {
    /// The local time just before the request was sent.
    pub sent: Instant,
    /// The server's time: an exact value, or its uncertainty interval if it is synchronised itself.
    pub server: Interval,
    /// The local time just after the response arrived.
    pub received: Instant,
}

impl Exchange {
    /// The estimate for the instant [`sent`](Exchange::sent).
    ///
    /// # Errors
    ///
    /// [`TooFast`] if the timestamps are impossible for this path.
    pub fn estimate(self, path: Path, drift: Drift) -> Result<Estimate, TooFast> {
        let delay_min = i128::from(path.one_way_min().as_micros());
        let [sent, received] = [self.sent, self.received].map(|at| i128::from(at.as_micros()));
        let [earliest, latest] =
            [self.server.earliest(), self.server.latest()].map(|time| i128::from(time.as_micros()));

        // The server read its clock at least `delay_min` after `sent` and before `received`.
        // Readings are rounded down to a microsecond, so the true time may be up to 1 µs later.
        let offset_min = earliest - (received + 1) + delay_min;
        let offset_max = latest + 1 - sent - delay_min;
        path::estimate((self.sent, self.received), (offset_min, offset_max), drift)
    }
}
