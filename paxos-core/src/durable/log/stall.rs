//! How long a log has waited for its storage.
//!
//! The wait is counted in election rounds, not read from the clock. So neither a paused process nor
//! a wrong reading makes healthy storage look stalled.

use clocks::Duration;

use super::{Log, Medium};
use crate::multi::Role;

/// The shortest persist timeout, in rounds. A round is meant to have room for a write.
const ROUNDS_MIN: u16 = 4;

impl<V: Clone + Eq, const W: usize> Log<V, W> {
    /// Sets the persist timeout, given the length of the shortest round.
    pub(crate) fn set_timeout(&mut self, timeout: Duration, round: Duration) {
        let rounds = timeout.as_micros().div_ceil(round.as_micros().max(1));
        let rounds = u16::try_from(rounds).unwrap_or(u16::MAX);
        self.waited_max = rounds.clamp(ROUNDS_MIN, u16::MAX - 1);
    }

    /// An election round has ended. Says whether the wait has reached the persist timeout.
    ///
    /// A leader whose window is full of chosen slots waits for storage too: for the snapshot that
    /// lets it compact. That wait begins again each time that it is reported, because the member
    /// can still vote.
    pub(crate) fn count_round(&mut self, role: Role) -> bool {
        let is_writing = self.promise != Medium::Current || self.has_unstored();
        let is_full = role == Role::Leader && self.chosen() >= self.limit();
        self.waited = self.waited.saturating_add(1);
        let is_over = self.is_stalled();
        if !is_writing && (is_over || !is_full) {
            self.waited = 0;
        }
        is_over && (is_writing || is_full)
    }

    /// Whether no write has succeeded for a whole round, although one was needed.
    #[inline]
    pub(crate) const fn is_slow(&self) -> bool {
        self.waited > 1
    }

    /// Whether that has lasted for the persist timeout. The first round may have been a partial one.
    #[inline]
    pub(crate) const fn is_stalled(&self) -> bool {
        self.waited > self.waited_max
    }
}
