//! A duty cycle limiter: the share of each hour in which a radio may transmit.
//!
//! In many bands a sender may transmit for only 1% or 0.1% of any one-hour window (ETSI EN 300
//! 220-1, duty cycle). Pausing after each frame would delay responses needlessly, and a token
//! bucket would allow twice the limit in the hour after an idle period. So the limiter records the
//! last hour's airtime, minute by minute.
//!
//! A restart loses that record. So in the first hour, the budget accrues with the time since the
//! start, and a station in a reset loop keeps to its share of the time. An hour with a reset in it
//! can still have up to twice the limit, if the station used its whole budget just before.
//!
//! It takes 280 bytes. A frame's airtime is returned to the budget at most one minute and two
//! frames late. The station sends one frame at a time.

use clocks::{Duration, Instant};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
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
    past: Past,
}

/// What is known of the airtime before the limiter's own records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Past {
    /// Nothing, and the limiter has not seen the clock yet.
    Unknown,
    /// The records begin at this time.
    UnknownBefore(Instant),
    /// The station was silent for an hour.
    Silent,
}

impl DutyCycle {
    /// A limiter that allows `share` thousandths of each hour. The limit is 10 or 1 in most of the
    /// European 868 MHz band.
    ///
    /// The budget is empty at the first call of [`next`](Self::next), and grows by that share of
    /// the time. So at 1 %, a frame in the first hour waits at most 100 times its own airtime.
    pub const fn per_mille(share: u16) -> Self {
        DutyCycle {
            hourly: Duration::from_millis(3_600 * share as u64),
            sent: [0; MINUTES],
            latest: 0,
            past: Past::Unknown,
        }
    }

    /// Starts with the budget of a whole hour. Call it only if the station has sent nothing in the
    /// last hour, as after a deep sleep of that length.
    #[must_use]
    pub const fn after_silent_hour(mut self) -> Self {
        self.past = Past::Silent;
        self
    }

    /// The airtime of a whole hour.
    pub const fn hourly(&self) -> Duration {
        self.hourly
    }

    /// Whether the budget is still accruing, as it does in the first hour.
    pub fn is_accruing(&self, now: Instant) -> bool {
        match self.past {
            Past::Unknown => true,
            Past::UnknownBefore(start) => now < start.saturating_add(HOUR),
            Past::Silent => false,
        }
    }

    /// The earliest time at which a frame of this airtime may be sent, if nothing else is sent
    /// first. `None` if it exceeds the budget of a whole hour. It examines each recorded minute.
    pub fn next(&mut self, now: Instant, airtime: Duration) -> Option<Instant> {
        if self.past == Past::Unknown {
            self.past = Past::UnknownBefore(now);
        }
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

        let Past::UnknownBefore(start) = self.past else {
            return Some(now);
        };
        // The airtime fits into an hour's budget, so it has accrued within an hour of the start.
        let needed = (used + airtime.as_micros()).saturating_mul(1_000);
        let share = self.hourly.as_micros() / (HOUR.as_micros() / 1_000);
        let wait = Duration::from_micros(needed.div_ceil(share.max(1)));
        Some(now.max(start.saturating_add(wait)))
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
