//! The start times of the leader's recent *rounds* (numbered heartbeats).
//!
//! A follower that acknowledges a round was still following at that round's start. Leases and
//! check-quorum rely on this time. Only the latest round and the [`EARLIER_ROUNDS`] before it are
//! kept, and an acknowledgement of an older round does not count.
//!
//! The latest round is stored in full, since most acknowledgements are for it. The others are
//! stored as 32-bit deltas, which halves the memory. If a delta overflows (71 minutes, or 2^32
//! rounds), all earlier rounds are forgotten, which is always safe.

use clocks::{Duration, Instant};

use crate::types::Round;

/// The number of rounds kept besides the latest.
const EARLIER_ROUNDS: usize = 7;

/// The distance to the previous recorded round, in rounds and microseconds. Zero rounds means that
/// there is none.
type Delta = (u32, u32);

/// Recent rounds and their start times. `latest` is zero until one is recorded.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct RoundStarts {
    latest: Round,
    latest_start: Instant,
    earlier: [Delta; EARLIER_ROUNDS],
}

impl RoundStarts {
    pub(super) const fn new() -> Self {
        RoundStarts {
            latest: Round::ZERO,
            latest_start: Instant::ZERO,
            earlier: [(0, 0); EARLIER_ROUNDS],
        }
    }

    /// Records a new round, and evicts the oldest.
    pub(super) fn record(&mut self, round: Round, now: Instant) {
        let rounds = round.value().saturating_sub(self.latest.value());
        let micros = now.saturating_since(self.latest_start).as_micros();
        match (u32::try_from(rounds), u32::try_from(micros)) {
            (Ok(rounds), Ok(micros)) if self.latest > Round::ZERO => {
                // Insert at the front, and shift the others back.
                let mut carried = (rounds, micros);
                for delta in &mut self.earlier {
                    carried = core::mem::replace(delta, carried);
                }
            }
            _ => self.earlier = [(0, 0); EARLIER_ROUNDS],
        }
        (self.latest, self.latest_start) = (round, now);
    }

    /// The start time of the latest recorded round at or before `round`.
    pub(super) fn start_time(&self, round: Round) -> Option<Instant> {
        if round >= self.latest {
            return (self.latest > Round::ZERO).then_some(self.latest_start);
        }
        self.earlier_start_time(round)
    }

    #[inline(never)]
    fn earlier_start_time(&self, round: Round) -> Option<Instant> {
        let (_, at) = self.recorded().find(|(recorded, _)| *recorded <= round)?;
        Some(at)
    }

    /// The first recorded round after `round`, and its start time.
    pub(super) fn recorded_after(&self, round: Round) -> Option<(Round, Instant)> {
        self.recorded()
            .take_while(|(recorded, _)| *recorded > round)
            .last()
    }

    /// The recorded rounds, newest first.
    fn recorded(&self) -> impl Iterator<Item = (Round, Instant)> {
        let latest = (self.latest > Round::ZERO).then_some((self.latest, self.latest_start));
        let mut deltas = self.earlier.iter();
        core::iter::successors(latest, move |(recorded, start)| {
            let (rounds, micros) = *deltas.next()?;
            let recorded = Round::new(recorded.value().saturating_sub(u64::from(rounds)));
            let start = start.saturating_sub(Duration::from_micros(u64::from(micros)));
            (rounds > 0).then_some((recorded, start))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time: u64) -> Instant {
        Instant::from_micros(time)
    }

    /// Records only rounds 3, 6, 9, …, at times 30, 60, 90, …
    fn every_third(count: u64) -> RoundStarts {
        let mut rounds = RoundStarts::new();
        for number in 1..=count {
            rounds.record(Round::new(3 * number), at(30 * number));
        }
        rounds
    }

    #[test]
    fn round_uses_the_latest_recorded_time_at_or_before_it() {
        let rounds = every_third(3);
        let start_time = |round| rounds.start_time(Round::new(round)).map(Instant::as_micros);
        assert_eq!([0, 2].map(start_time), [None; 2]);
        assert_eq!(
            [3, 5, 6, 8, 9, 100].map(start_time),
            [30, 30, 60, 60, 90, 90].map(Some)
        );
    }

    #[test]
    fn oldest_round_is_evicted() {
        let rounds = every_third(EARLIER_ROUNDS as u64 + 2);
        assert_eq!(rounds.start_time(Round::new(5)), None);
        assert_eq!(rounds.start_time(Round::new(6)), Some(at(60)));
    }

    #[test]
    fn delta_overflow_forgets_earlier_rounds() {
        let mut rounds = every_third(2);
        let late = at(60 + u64::from(u32::MAX));
        rounds.record(Round::new(9), late);
        assert_eq!(rounds.start_time(Round::new(8)), Some(at(60)));
        let later = at(late.as_micros() + u64::from(u32::MAX) + 1);
        rounds.record(Round::new(10), later);
        assert_eq!(rounds.start_time(Round::new(9)), None);
        assert_eq!(rounds.start_time(Round::new(10)), Some(later));
    }

    #[test]
    fn recorded_after_returns_the_next_round() {
        let rounds = every_third(3);
        let after = |round| rounds.recorded_after(Round::new(round));
        assert_eq!(after(0), Some((Round::new(3), at(30))));
        assert_eq!(after(3), Some((Round::new(6), at(60))));
        assert_eq!(after(9), None);
    }
}
