//! Backpressure for members that lag: the primary pauses its proposals while they catch up.
//!
//! Members keep only their latest snapshot and the requests after it. So a member that fetches a
//! snapshot catches up only if the group takes no new checkpoint meanwhile, and a busy group has to
//! wait for it. `repair` starts and ends a pause when a status shows that a member lags or has
//! caught up, and `order` proposes nothing during one.
//!
//! Bounds: a pause lasts at most half the configured view timeout, so that no backup suspects the
//! primary for it. The next pause begins only after nine times the length of the last. A Byzantine
//! member that pretends to lag therefore costs at most a tenth of the time.

use crate::members::Set;
use crate::{Config, Duration, Instant};

/// The time between two pauses, as a multiple of the earlier pause's length.
const REST_FACTOR: u64 = 9;

/// The primary's current pause, or the interval until it may pause again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Pause {
    /// The members that have to catch up. Empty between pauses.
    awaited: Set,
    /// During a pause, when it began. Between pauses, the earliest time for the next one.
    start: Instant,
}

/// The longest that a pause may last.
const fn length_max(config: &Config) -> Duration {
    Duration::from_micros(config.view_timeout.as_micros() / 2)
}

impl Pause {
    pub(super) const NONE: Self = Pause {
        awaited: Set::EMPTY,
        start: Instant::ZERO,
    };

    /// When the pause ends at the latest; `None` if there is none.
    pub(super) fn deadline(&self, config: &Config) -> Option<Instant> {
        (!self.awaited.is_empty()).then(|| self.start.saturating_add(length_max(config)))
    }

    /// Waits for this member too, unless the last pause was too recent.
    pub(super) fn wait_for(&mut self, member: u8, now: Instant) {
        if self.awaited.is_empty() {
            if now < self.start {
                return;
            }
            self.start = now;
        }
        self.awaited.insert(member);
    }

    /// Stops waiting for these members, and returns whether that ended a pause.
    pub(super) fn release(&mut self, members: Set, config: &Config, now: Instant) -> bool {
        let was_paused = !self.awaited.is_empty();
        self.awaited = self.awaited.without(members);
        let has_ended = was_paused && self.awaited.is_empty();
        if has_ended {
            let length = now.saturating_since(self.start).min(length_max(config));
            self.start = now.saturating_add(length.saturating_mul(REST_FACTOR));
        }
        has_ended
    }

    /// Adjusts to a correction that has set the clock back by `by`.
    pub(super) const fn move_back(&mut self, by: Duration) {
        self.start = self.start.saturating_sub(by);
    }
}
