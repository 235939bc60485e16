//! A duty cycle limiter: the share of each hour in which a radio may transmit.
//!
//! In many bands a sender may transmit for only 1% or 0.1% of any one-hour window (ETSI EN 300
//! 220-1, duty cycle). Pausing after each frame would delay responses needlessly, and a token
//! bucket would allow twice the limit in the hour after an idle period. So the limiter records the
//! last hour's airtime, minute by minute.
//!
//! It takes 264 bytes. A frame's airtime is returned to the budget at most one minute and two
//! frames late. The station sends one frame at a time.

use clocks::{Duration, Instant};

const MINUTE: Duration = Duration::from_secs(60);
/// A frame counts for sixty minutes after the minute in which it starts. It may extend into the
/// next minute, but the frame that reuses its budget takes just as long, which compensates for
/// that.
const MINUTES: usize = 61;

/// Tracks the airtime of one station in one band.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct DutyCycle {
    hourly: Duration,
    /// The airtime of each recent minute in microseconds, latest first.
    sent: [u32; MINUTES],
    /// The minute that `sent[0]` covers.
    latest: u64,
}

impl DutyCycle {
    /// A limiter that allows `share` thousandths of each hour. The limit is 10 or 1 in most of the
    /// European 868 MHz band.
    pub const fn per_mille(share: u16) -> Self {
        DutyCycle {
            hourly: Duration::from_millis(3_600 * share as u64),
            sent: [0; MINUTES],
            latest: 0,
        }
    }

    /// The earliest time at which a frame of this airtime may be sent, if nothing else is sent
    /// first. `None` if it exceeds the budget of a whole hour. It examines each recorded minute.
    pub fn next(&self, now: Instant, airtime: Duration) -> Option<Instant> {
        let spare = self.hourly.as_micros().checked_sub(airtime.as_micros())?;
        let mut used = 0;
        for (age, sent) in (0..).zip(self.sent) {
            used += u64::from(sent);
            if used > spare {
                // This minute and all earlier ones must leave the one-hour window first.
                let minute = self.latest.saturating_sub(age) + MINUTES as u64;
                let start = Instant::from_micros(minute.saturating_mul(MINUTE.as_micros()));
                return Some(now.max(start));
            }
        }
        Some(now)
    }

    /// Records a transmission of this airtime that began at `start`.
    pub fn record(&mut self, start: Instant, airtime: Duration) {
        let minute = start.as_micros() / MINUTE.as_micros();
        let passed = minute.saturating_sub(self.latest);
        let shift = usize::try_from(passed).map_or(MINUTES, |passed| passed.min(MINUTES));
        self.sent.rotate_right(shift);
        for sent in self.sent.iter_mut().take(shift) {
            *sent = 0;
        }
        self.latest = self.latest.max(minute);
        let micros = u32::try_from(airtime.as_micros()).unwrap_or(u32::MAX);
        if let Some(sent) = self.sent.first_mut() {
            *sent = sent.saturating_add(micros);
        }
    }
}
