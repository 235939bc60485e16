//! The Precision Time Protocol (PTP, IEEE 1588): the arithmetic of the delay request exchange.
//!
//! # The problem
//!
//! Machines on one network want to agree to well below a millisecond. What stands in the way are queues: in the sender
//! before the message leaves, and in every switch between.
//!
//! # The idea
//!
//! The network hardware notes when a message really leaves and arrives, and the exact time of departure follows in a
//! second message, the "two steps" `[IEEE1588]`. Switches add how long they held a message to its *correction field*.
//! What is left is the delay of the cables. The master's message and the slave's give two differences between the
//! clocks, with the delay in one direction in the one and in the other direction in the other.
//!
//! # Bounds
//!
//! A value of six words; four divisions by a constant.
//!
//! It is only the arithmetic: packets, ports and the choice of a master are the driver's. Cables, optical fibres and
//! the circuits at their ends are longer one way than the other, which PTP sees as little as any protocol; what is
//! known of that is declared in a [`Path`].

use super::path::{self, Path, TooFast};
use crate::bounded::Drift;
use crate::{Estimate, Instant};

/// The four times of one exchange, in nanoseconds, and what the switches between added.
///
/// The master's count from the epoch of PTP and ours from that of the local clock. They may lie up to 292 years apart.
///
/// PTP counts atomic time (TAI), which is 37 seconds ahead of UTC since 2017, and so does the estimate. The master's
/// `Announce` says by how much.
///
/// ```
/// use clocks::sync::ptp::Exchange;
///
/// let exchange = Exchange {
///     sync_sent_nanos: 7_000_000_000,
///     sync_received_nanos: 1_000_002_500,
///     sync_correction: 2_000 << 16,
///     request_sent_nanos: 1_000_500_000,
///     request_received_nanos: 7_000_500_500,
///     request_correction: 0,
/// };
/// assert_eq!(exchange.delay_nanos(), 500);
/// assert_eq!(exchange.offset_nanos(), 6_000_000_000);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Exchange {
    /// When the master's `Sync` left, by its clock, as its `Follow_Up` says: "t1".
    pub sync_sent_nanos: u64,
    /// When it arrived here, by ours: "t2".
    pub sync_received_nanos: u64,
    /// The correction fields of `Sync` and `Follow_Up` together, as they are written: parts of 2^16 of a nanosecond.
    pub sync_correction: i64,
    /// When our `Delay_Req` left, by our clock: "t3".
    pub request_sent_nanos: u64,
    /// When it arrived at the master, by its clock, as its `Delay_Resp` says: "t4".
    pub request_received_nanos: u64,
    /// The correction field of `Delay_Resp`.
    pub request_correction: i64,
}

impl Exchange {
    /// By how much the master is ahead of us, if both ways take equally long: for a clock that is finer than an
    /// [`Estimate`].
    #[must_use]
    pub const fn offset_nanos(self) -> i64 {
        let (min, max) = self.bounds();
        max.midpoint(min)
    }

    /// How long a message takes, in the mean of both ways; negative only if the times cannot be right.
    #[must_use]
    pub const fn delay_nanos(self) -> i64 {
        let (min, max) = self.bounds();
        max.saturating_sub(min) / 2
    }

    /// What the exchange says about the time when its first message was here.
    ///
    /// # Errors
    ///
    /// [`TooFast`]: it cannot have happened like this.
    pub fn estimate(self, path: Path, drift: Drift) -> Result<Estimate, TooFast> {
        let (received, sent) = (self.sync_received_nanos, self.request_sent_nanos);
        let first = Instant::from_micros(received.min(sent) / 1_000);
        let last = Instant::from_micros(received.max(sent) / 1_000);
        let shortest = i128::from(path.one_way_min().as_micros());
        let (min, max) = self.bounds();
        // Outward to whole microseconds, and one more for the nanoseconds that readings and corrections lost.
        let offset_min = i128::from(min.div_euclid(1_000) - 1) + shortest;
        let offset_max = i128::from(max.div_euclid(1_000) + 2) - shortest;
        path::estimate((first, last), (offset_min, offset_max), drift)
    }

    /// The least and the most that the master can be ahead, if a message takes no time at all.
    const fn bounds(self) -> (i64, i64) {
        // Differences of the whole circle: right wherever the origins lie.
        let sync = self.sync_sent_nanos.wrapping_sub(self.sync_received_nanos);
        let request = self
            .request_received_nanos
            .wrapping_sub(self.request_sent_nanos);
        (
            sync.cast_signed()
                .saturating_add(self.sync_correction >> 16),
            request
                .cast_signed()
                .saturating_sub(self.request_correction >> 16),
        )
    }
}
