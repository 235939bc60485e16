//! Cristian's algorithm: an offset and an error bound from one request to a time server.
//!
//! # The problem
//!
//! A server tells the time, but its answer is old when it arrives, and how old nobody measured.
//!
//! # The idea
//!
//! The client knows when it asked and when the answer came. The server read its clock in between `[Cristian89]`: most
//! likely half-way, and certainly not sooner after the question, or later before the answer, than a message needs. So
//! the answer is the middle, and the error is half of the round trip less the shortest way. A round trip that happened
//! to be short tells more than the average of many: ask several times and keep the best ([`Estimate::better`]).
//!
//! # Bounds
//!
//! A value of four words; no division.
//!
//! The error covers any asymmetry of the delays, because it counts on nothing but the shortest of them; what is assumed
//! about those is declared in a [`Path`]. A server that lies is not noticed: ask several.

use super::path::{self, Path, TooFast};
use crate::bounded::{Drift, Interval};
use crate::{Estimate, Instant};

/// A question and its answer. Which answer belongs to which question is for the caller to ensure, with a number that
/// nobody can guess in both.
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
/// // Half of the round trip, and 2 for clocks that are read in whole microseconds.
/// assert_eq!(estimate.error, Duration::from_micros(2_002));
/// # Ok::<(), clocks::sync::TooFast>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Exchange {
    /// The local clock just before the question left.
    pub sent: Instant,
    /// What the server answered: an exact time, or what it knows itself if it is synchronised to others.
    pub server: Interval,
    /// The local clock just after the answer came.
    pub received: Instant,
}

impl Exchange {
    /// What the exchange says about the time at [`sent`](Exchange::sent).
    ///
    /// # Errors
    ///
    /// [`TooFast`]: it cannot have happened like this.
    pub fn estimate(self, path: Path, drift: Drift) -> Result<Estimate, TooFast> {
        let shortest = i128::from(path.one_way_min().as_micros());
        let [sent, received] = [self.sent, self.received].map(|at| i128::from(at.as_micros()));
        let [earliest, latest] =
            [self.server.earliest(), self.server.latest()].map(|time| i128::from(time.as_micros()));
        // A clock that shows `x` is anywhere from `x` up to, but not including, `x + 1`.
        let offset_min = earliest - (received + 1) + shortest;
        let offset_max = latest + 1 - sent - shortest;
        path::estimate((self.sent, self.received), (offset_min, offset_max), drift)
    }
}
