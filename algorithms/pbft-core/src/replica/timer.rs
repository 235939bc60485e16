//! The view timer, PBFT's counterpart of an election timeout. It decides when a member suspects the
//! primary, and [`view`](super::view) then decides when the member leaves the view.
//!
//! The timer runs while requests are pending, and restarts on [progress](super::queue). During a
//! view change it runs from the moment that a quorum has entered the view. The timeout doubles with
//! each view change.
//!
//! # Deviations
//!
//! In the paper a member leaves as soon as its timer expires, and cannot come back. Here it first
//! announces the expiry in its status and keeps voting. It leaves once f others suspect the primary
//! or have left, which is exactly when a view change can begin. A member that is cut off or lags
//! therefore keeps its vote. Safety does not depend on when a member leaves. Liveness holds too: if
//! at most f honest members have executed a request, then f + 1 other honest ones are still waiting
//! for it, and their timers expire.
//!
//! Even slow progress halves the timeout. Otherwise a primary could inherit a long timeout and
//! delay every request by almost that much, as in the attack that the paper on the Prime protocol
//! describes.

use crate::members::Set;
use crate::{Config, Duration, Instant, Sequence};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Phase {
    Stopped,
    Running,
    /// The member suspects the primary, but has not left the view.
    Expired,
}

/// The view timer, with its exponential backoff.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct ViewTimer {
    phase: Phase,
    /// When the timer was last started.
    since: Instant,
    /// How many times the configured timeout has been doubled.
    doublings: u8,
    /// The last slot that was under way at the latest slow progress. Only its low bits are kept, so
    /// that the timer does not grow. When they wrap, a reset comes at most 64 slots late.
    slow_through: u32,
    /// Members whose latest status says that their timer has expired in this view.
    pub(super) expired_peers: Set,
}

/// `duration` times 2 to the power of `times`, saturating.
pub(super) fn doubled(duration: Duration, times: u8) -> Duration {
    (0..times).fold(duration, |total, _| total.saturating_add(total))
}

impl ViewTimer {
    pub(super) const NEW: Self = ViewTimer {
        phase: Phase::Stopped,
        since: Instant::ZERO,
        doublings: 0,
        slow_through: 0,
        expired_peers: Set::EMPTY,
    };

    /// The current timeout: the configured one after its doublings, up to the cap.
    fn timeout(&self, config: &Config) -> Duration {
        doubled(config.view_timeout, self.doublings).min(config.view_timeout_max)
    }

    /// When the timer expires, or `None` if it is not running.
    pub(super) fn deadline(&self, config: &Config) -> Option<Instant> {
        (self.phase == Phase::Running).then(|| self.since.saturating_add(self.timeout(config)))
    }

    pub(super) const fn is_backed_off(&self) -> bool {
        self.doublings > 0
    }

    pub(super) fn is_expired(&self) -> bool {
        self.phase == Phase::Expired
    }

    /// Whether the timer has run for this long without a restart.
    pub(super) fn has_run(&self, duration: Duration, now: Instant) -> bool {
        self.phase != Phase::Stopped && now.saturating_since(self.since) >= duration
    }

    /// Starts the timer, unless it is running or has expired.
    pub(super) fn start(&mut self, now: Instant) {
        if self.phase == Phase::Stopped {
            self.phase = Phase::Running;
            self.since = now;
        }
    }

    pub(super) const fn stop(&mut self) {
        self.phase = Phase::Stopped;
    }

    pub(super) const fn expire(&mut self) {
        self.phase = Phase::Expired;
    }

    /// Stops the timer for a view change, and doubles the timeout.
    pub(super) fn back_off(&mut self, config: &Config) {
        // Stop counting at the cap, so that the count cannot overflow.
        self.doublings += u8::from(self.timeout(config) < config.view_timeout_max);
        self.phase = Phase::Stopped;
        self.expired_peers = Set::EMPTY;
    }

    /// After progress in slot `sequence`, resets the timeout to the configured one if that would
    /// have been enough, and otherwise halves it. `last_voted` is the last slot under way.
    ///
    /// Slots that were under way together are decided together, however slow the network is. So
    /// those that follow a slow one at once do not show that the configured timeout is enough.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "only the low bits are compared"
    )]
    pub(super) fn decay(
        &mut self,
        config: &Config,
        now: Instant,
        sequence: Sequence,
        last_voted: Sequence,
    ) {
        if self.has_run(config.view_timeout, now) {
            self.doublings = self.doublings.saturating_sub(1);
            self.slow_through = last_voted as u32;
        } else if self.slow_through.wrapping_sub(sequence as u32) >= u64::BITS {
            // A window has at most 64 slots, so this slot is after `slow_through`.
            self.doublings = 0;
        }
    }
}
