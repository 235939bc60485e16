//! Compares the order of the timestamps with the true happened-before relation.

use anyhow::{Result, ensure};
use clocks::Causality;
use clocks::trace::Event;

use super::world::Happened;

/// Counts accumulated over runs.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) pairs: u64,
    /// Pairs of which neither event can have influenced the other.
    pub(super) concurrent: u64,
    /// Of those, the ones whose Lamport counters differ, as if one had come first.
    pub(super) invented: u64,
    pub(super) messages: u64,
    /// Messages that arrive before they were sent, if one believes the physical clocks.
    pub(super) inverted: u64,
    /// How far each hybrid stamp was ahead of the physical clock beside it, in microseconds.
    pub(super) ahead: Vec<u64>,
}

/// For each event, which ones happened before it: the one before it on its process, the one that sent what it receives,
/// and all that happened before those `[Lamport78]`.
fn causes<const N: usize>(events: &[Event<Happened, N>]) -> Vec<Vec<bool>> {
    let mut causes: Vec<Vec<bool>> = Vec::new();
    for (place, event) in events.iter().enumerate() {
        let mut earlier = events[..place].iter();
        let previous = earlier.rposition(|earlier| earlier.process == event.process);
        let mut known = vec![false; place];
        for cause in previous.into_iter().chain(event.what.cause) {
            known[cause] = true;
            for (known, more) in known.iter_mut().zip(&causes[cause]) {
                *known |= more;
            }
        }
        causes.push(known);
    }
    causes
}

impl Tally {
    /// Compares every stamp with every other one, and both with the definition.
    pub(super) fn judge<const N: usize>(&mut self, events: &[Event<Happened, N>]) -> Result<()> {
        for (second, causes) in causes(events).iter().enumerate() {
            let b = &events[second];
            for (first, is_cause) in causes.iter().enumerate() {
                let a = &events[first];
                let truth = if *is_cause {
                    Causality::Before
                } else {
                    Causality::Concurrent
                };
                let says = a.causality(b);
                ensure!(
                    says == truth,
                    "vectors: {first} and {second} are {says:?}, not {truth:?}"
                );
                if *is_cause {
                    ensure!(
                        a.what.lamport < b.what.lamport,
                        "Lamport: {second} before {first}"
                    );
                    ensure!(
                        a.what.hybrid < b.what.hybrid,
                        "hybrid: {second} before {first}"
                    );
                } else {
                    self.concurrent += 1;
                    self.invented += u64::from(a.what.lamport != b.what.lamport);
                }
            }
            self.pairs += second as u64;
        }
        for event in events {
            let Happened {
                physical,
                hybrid,
                cause,
                ..
            } = &event.what;
            ensure!(
                hybrid.wall() >= *physical,
                "hybrid: behind the physical clock"
            );
            let ahead = hybrid.wall().saturating_since(*physical);
            self.ahead.push(ahead.as_micros());
            if let Some(sent) = cause {
                self.messages += 1;
                self.inverted += u64::from(events[*sent].what.physical >= *physical);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::world::{Setting, live};
    use super::*;

    const SETTING: Setting = Setting {
        events: 60,
        messages: 50,
        drift: 50,
        seed: 1,
    };

    #[test]
    fn the_judge_knows_a_chain_and_a_stranger() {
        let events = live::<3>(SETTING).unwrap();
        let causes = causes(&events);
        let (arrival, sent) = (0..60)
            .find_map(|place| Some((place, events[place].what.cause?)))
            .unwrap();
        assert!(causes[arrival][sent]);
        let third = 3 - events[arrival].process - events[sent].process;
        let stranger = events[..arrival].iter().position(|e| e.process == third);
        // Nobody has heard of the third process before the first message arrives.
        assert!(stranger.is_none_or(|stranger| !causes[arrival][stranger]));
    }

    #[test]
    fn a_wrong_stamp_of_any_clock_is_noticed() {
        let events = live::<3>(SETTING).unwrap();
        assert!(Tally::default().judge(&events).is_ok());
        let wrongs: [fn(&mut Event<Happened, 3>); 3] = [
            |event| event.stamp = clocks::vector::Dense::new(),
            |event| event.what.lamport = 0,
            |event| event.what.hybrid = clocks::hybrid::Time::ZERO,
        ];
        for wrong in wrongs {
            let mut events = events.clone();
            wrong(&mut events[40]);
            assert!(Tally::default().judge(&events).is_err());
        }
    }

    #[test]
    fn messages_leave_less_concurrent() {
        let concurrent = |messages| {
            let mut tally = Tally::default();
            for seed in 1..10 {
                let setting = Setting {
                    messages,
                    seed,
                    ..SETTING
                };
                tally.judge(&live::<5>(setting).unwrap()).unwrap();
            }
            tally.concurrent
        };
        assert!(concurrent(80) < concurrent(10));
    }
}
