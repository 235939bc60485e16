//! The Precision Time Protocol (PTP, IEEE 1588): the arithmetic of the delay request exchange.
//!
//! PTP synchronises the machines of one network to well below a millisecond by removing the effect
//! of queues in the sender and in the switches.
//!
//! The network hardware timestamps each message as it leaves and arrives. In two-step mode, the
//! exact departure time follows in a second message `[IEEE1588]`. Switches add their residence time
//! to the message's *correction field*, which leaves only the propagation delay. The master's
//! `Sync` message and the slave's `Delay_Req` each measure the offset between the clocks. One
//! result is too low by that delay and the other too high, so together they bound the offset.
//!
//! This module has only the arithmetic. Packets, ports and master selection are up to the driver.
//! Cables, fibres and transceivers have asymmetric delays, which no protocol can measure, so
//! declare their bounds in a [`Path`].
//!
//! An exchange takes six words, and an estimate needs four divisions by a constant.

use super::path::{self, Path, TooFast};
use crate::bounded::Drift;
use crate::{Estimate, Instant};

/// The four timestamps of one exchange, in nanoseconds, and the correction fields.
///
/// The master's timestamps count from the PTP epoch, and the local ones from the local clock's
/// origin. They may be up to 292 years apart.
///
/// PTP uses atomic time (TAI), and so does the estimate. TAI has been 37 seconds ahead of UTC since
/// 2017, and the master's `Announce` message has the current difference.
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
    /// t1: when the master sent `Sync`, by its clock, as reported in `Follow_Up`.
    pub sync_sent_nanos: u64,
    /// t2: when `Sync` arrived, by the local clock.
    pub sync_received_nanos: u64,
    /// The sum of the correction fields of `Sync` and `Follow_Up`, in their wire unit of 2^-16 ns.
    pub sync_correction: i64,
    /// t3: when `Delay_Req` was sent, by the local clock.
    pub request_sent_nanos: u64,
    /// t4: when the master received `Delay_Req`, by its clock, as reported in `Delay_Resp`.
    pub request_received_nanos: u64,
    /// The correction field of `Delay_Resp`.
    pub request_correction: i64,
}

impl Exchange {
    /// How far the master is ahead, assuming a symmetric path. Use it for a clock with a finer
    /// resolution than an [`Estimate`].
    #[must_use]
    pub const fn offset_nanos(self) -> i64 {
        let (min, max) = self.offset_bounds();
        max.midpoint(min)
    }

    /// The mean path delay. It is negative only if the timestamps are inconsistent.
    #[must_use]
    pub const fn delay_nanos(self) -> i64 {
        let (min, max) = self.offset_bounds();
        max.saturating_sub(min) / 2
    }

    /// The estimate for the earlier of the two local timestamps.
    ///
    /// # Errors
    ///
    /// [`TooFast`] if the timestamps are impossible for this path.
    pub fn estimate(self, path: Path, drift: Drift) -> Result<Estimate, TooFast> {
        let received = self.sync_received_nanos;
        let sent = self.request_sent_nanos;
        let first = Instant::from_micros(received.min(sent) / 1_000);
        let last = Instant::from_micros(received.max(sent) / 1_000);

        let delay_min = i128::from(path.one_way_min().as_micros());
        let (min, max) = self.offset_bounds();
        // Round outwards to microseconds, and add one more for the truncation of readings and
        // corrections.
        let offset_min = i128::from(min.div_euclid(1_000) - 1) + delay_min;
        let offset_max = i128::from(max.div_euclid(1_000) + 2) - delay_min;
        path::estimate((first, last), (offset_min, offset_max), drift)
    }

    /// The minimum and maximum offset of the master, assuming a minimum delay of zero.
    const fn offset_bounds(self) -> (i64, i64) {
        // Wrapping subtraction gives the right difference for any two origins.
        let sync = self.sync_sent_nanos.wrapping_sub(self.sync_received_nanos);
        let request = self
            .request_received_nanos
            .wrapping_sub(self.request_sent_nanos);

        // `t1 - t2` is too low by the delay of `Sync`, and `t4 - t3` is too high by that of
        // `Delay_Req`. The correction fields, shifted to nanoseconds, remove the time in switches.
        let min = sync
            .cast_signed()
            .saturating_add(self.sync_correction >> 16);
        let max = request
            .cast_signed()
            .saturating_sub(self.request_correction >> 16);
        (min, max)
    }
}
