//! Detects stalled storage.
//!
//! The wait is counted in election rounds (the heartbeat periods of `crate::elect`), not read from
//! the clock. So neither a paused process nor a wrong reading makes healthy storage look stalled.
//!
//! Storage is *stalled* once no write has succeeded for the *persist timeout*. The *window* is the
//! fixed-size buffer of log slots that have not been compacted.

use clocks::Duration;

use super::{Durability, Log, WindowMemory};
use crate::multi::Role;

/// The lower bound of the persist timeout, in rounds. One round should be enough for a write.
const ROUNDS_MIN: u16 = 4;

/// `timeout / round`, rounded up and clamped to `1..=u16::MAX`. This is binary long division,
/// because the compiler's 64-bit division takes about a kilobyte of flash on 32-bit targets.
fn rounds_in(timeout: Duration, round: Duration) -> u16 {
    let round = round.as_micros().max(1);
    let (mut remainder, mut quotient) = (timeout.as_micros().saturating_sub(1), 0_u16);
    for bit in (0..u16::BITS).rev() {
        if remainder >> bit >= round {
            remainder -= round << bit;
            quotient |= 1 << bit;
        }
    }
    quotient.saturating_add(1)
}

impl<V: Clone + Eq, const W: usize, M: WindowMemory<V>> Log<V, W, M> {
    /// Sets the persist timeout, given the length of the shortest round.
    pub(crate) fn set_timeout(&mut self, timeout: Duration, round: Duration) {
        let rounds = rounds_in(timeout, round);
        self.rounds_waited_max = rounds.clamp(ROUNDS_MIN, u16::MAX - 1);
    }

    /// Counts an election round, and returns whether the wait has reached the persist timeout.
    ///
    /// Rounds also count while a leader's window is full of chosen slots, because the leader then
    /// waits for the application to store a snapshot. That count is reset each time it reaches the
    /// timeout: the member can still store votes, so it must not be considered stalled.
    pub(crate) fn count_round(&mut self, role: Role) -> bool {
        let needs_write =
            self.promise_durability != Durability::Durable || self.has_unwritten_votes();
        let is_window_full = role == Role::Leader && self.chosen() >= self.window_end();
        self.rounds_waited = self.rounds_waited.saturating_add(1);
        let has_timed_out = self.is_stalled();
        if !needs_write && (has_timed_out || !is_window_full) {
            self.rounds_waited = 0;
        }
        has_timed_out && (needs_write || is_window_full)
    }

    /// Whether no write has succeeded for a whole round, although one was needed. The first round
    /// counted may have been partial, so this takes two.
    #[inline]
    pub(crate) const fn is_slow(&self) -> bool {
        self.rounds_waited > 1
    }

    /// Whether no write has succeeded for the persist timeout. The comparison is strict because the
    /// first round counted may have been partial.
    #[inline]
    pub(crate) const fn is_stalled(&self) -> bool {
        self.rounds_waited > self.rounds_waited_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_division_agrees_with_the_built_in_one() {
        let edges = [1, 3, 1_000, 65_535, 196_605, 10_000_000, 1 << 48, u64::MAX];
        let values = edges.map(|edge| [edge - 1, edge, edge.saturating_add(1)]);
        for &timeout in values.as_flattened() {
            for &round in values.as_flattened() {
                let expected = timeout.div_ceil(round.max(1)).clamp(1, u16::MAX.into());
                let rounds =
                    rounds_in(Duration::from_micros(timeout), Duration::from_micros(round));
                assert_eq!(u64::from(rounds), expected, "{timeout} / {round}");
            }
        }
    }
}
