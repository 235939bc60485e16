//! A local clock with a known, injected error.

use std::time::{self, SystemTime};

use clocks::{Instant, WallTime};

/// Shows microseconds since 1970, as this machine has them, plus an error that somebody chose. It counts on by itself and
/// is never set.
#[derive(Clone, Copy)]
pub(crate) struct LocalClock {
    started: time::Instant,
    start: u64,
    drift_ppb: i64,
}

impl LocalClock {
    /// A clock that is `ahead` microseconds ahead of this machine's now, and runs `drift_ppb` too fast.
    pub(crate) fn start(ahead: i64, drift_ppb: i64) -> Self {
        // Two clocks cannot be read at once. Of many attempts the one with the least time between is the best.
        let attempts = (0..1_000).map(|_| {
            let started = time::Instant::now();
            let wall = SystemTime::now();
            (started.elapsed(), started, wall)
        });
        let (_, started, wall) = attempts.min().expect("a thousand attempts");
        let since = wall.duration_since(SystemTime::UNIX_EPOCH);
        let micros = since.map_or(0, |since| since.as_micros() as u64);
        Self {
            started,
            start: micros.saturating_add_signed(ahead),
            drift_ppb,
        }
    }

    /// What it showed first.
    pub(crate) fn first(&self) -> WallTime {
        WallTime::from_micros(self.start)
    }

    pub(crate) fn now(&self) -> Instant {
        let elapsed = self.started.elapsed().as_nanos() as i128;
        let shown = elapsed + elapsed * i128::from(self.drift_ppb) / 1_000_000_000;
        Instant::from_micros(self.start + (shown / 1_000) as u64)
    }
}
