//! The clock filter, against a model that sorts its samples for each query.

use clocks::bounded::Drift;
use clocks::sync::ntp::{Filter, Measure, Sample};
use clocks::{Estimate, Offset};

use super::*;

const DRIFT: Drift = Drift::from_ppb(15_000);

fn sample(at: u64, offset: i64, error: u64) -> Sample {
    Sample {
        estimate: Estimate {
            at: Instant::from_micros(at),
            offset: Offset::from_micros(offset),
            error: Duration::from_micros(error),
        },
        delay: Duration::from_micros(error * 2),
    }
}

/// The specification's algorithm, in floating point.
fn expected(samples: &[Sample], now: u64) -> Option<(Sample, f64, f64)> {
    let mut latest: Vec<_> = samples.iter().rev().take(8).collect();
    let error = |sample: &Sample| {
        let age = now.abs_diff(sample.estimate.at.as_micros()) as f64;
        sample.estimate.error.as_micros() as f64 + (age * 15e-6).ceil()
    };
    latest.sort_by(|a, b| error(a).total_cmp(&error(b)));
    let best = **latest.first()?;
    let squares = latest.iter().map(|sample| {
        let distance = sample.estimate.offset.distance(best.estimate.offset);
        (distance.as_micros() as f64).powi(2)
    });
    let jitter = (squares.sum::<f64>() / (latest.len() - 1).max(1) as f64).sqrt();
    let errors = latest.iter().map(|sample| error(sample));
    let errors = errors.chain(std::iter::repeat(16e6));
    let dispersion = errors
        .zip(1..=8)
        .map(|(error, stage)| error / 2f64.powi(stage));
    Some((best, jitter, dispersion.sum()))
}

proptest! {
    #[test]
    fn filter_matches_a_sorted_list(
        samples in prop::collection::vec((0..1_000_000_000u64, -1_000_000..1_000_000i64, 0..900_000u64), 0..20),
        later in 0..1_000_000_000u64,
    ) {
        let mut filter = Filter::new();
        let samples: Vec<_> = samples.into_iter().map(|(at, offset, error)| sample(at, offset, error)).collect();
        samples.iter().for_each(|sample| filter.insert(*sample));
        let now = 1_000_000_000 + later;
        let measured = filter.measure(Instant::from_micros(now), DRIFT);
        match (measured, expected(&samples, now)) {
            (None, None) => {}
            (Some(Measure { sample, jitter, dispersion }), Some((best, expected_jitter, expected_dispersion))) => {
                prop_assert_eq!(sample, best);
                prop_assert!((jitter.as_micros() as f64 - expected_jitter).abs() <= 1.0);
                prop_assert!((dispersion.as_micros() as f64 - expected_dispersion).abs() <= 2.0);
            }
            (measured, _) => prop_assert!(false, "{measured:?}"),
        }
    }
}

/// Queueing delays one response and skews its offset, which must not affect the result.
#[test]
fn slow_answer_changes_nothing() {
    let mut filter = Filter::new();
    for at in 0..7 {
        filter.insert(sample(at, 100, 50));
    }
    filter.insert(sample(7, 40_100, 40_050));
    let measured = filter.measure(Instant::from_micros(8), DRIFT);
    assert_eq!(measured.unwrap().sample.estimate.offset.as_micros(), 100);
}

/// In an hour the crystal can drift by more than the queueing delay.
#[test]
fn newer_sample_wins_once_the_clock_has_wandered() {
    let mut filter = Filter::new();
    let hour = 3_600_000_000;
    filter.insert(sample(0, 100, 50));
    filter.insert(sample(hour, 40_100, 40_050));
    let at = |micros| {
        let measured = filter.measure(Instant::from_micros(micros), DRIFT);
        measured.unwrap().sample.estimate.at.as_micros()
    };
    assert_eq!(at(hour / 2), 0);
    assert_eq!(at(hour), hour);
}

#[test]
fn filter_needs_264_bytes() {
    assert_eq!(size_of::<Filter>(), 264);
}

#[test]
fn latest_of_equally_good_samples_is_chosen_however_many_came() {
    let mut filter = Filter::default();
    for offset in 0..300 {
        filter.insert(sample(0, offset, 50));
        let measured = filter.measure(Instant::ZERO, DRIFT).unwrap();
        assert_eq!(measured.sample, sample(0, offset, 50));
    }
}
