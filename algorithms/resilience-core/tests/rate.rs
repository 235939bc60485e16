//! Compares the bucket with a conventional fractional one, and checks the bound that every rate
//! limiter must keep.

use proptest::prelude::*;
use resilience_core::rate::{Bucket, Rate, Refused};
use resilience_core::{Duration, Instant};

use crate::{at, ms};

const INTERVAL: u64 = 100;
const BURST: u64 = 5;
const RATE: Rate = Rate::every(Duration::from_micros(INTERVAL), BURST as u32);

/// The grants: the time by the caller's clock, and the number of tokens.
type Grants = Vec<(u64, u64)>;

/// Whether every period has at most the burst plus one token per interval.
fn is_within_bound(grants: &Grants) -> bool {
    grants.iter().enumerate().all(|(first, (from, _))| {
        let mut sum = 0;
        grants[first..].iter().all(|(to, count)| {
            sum += count;
            // This also applies if the clock went back, which lowers the bound.
            sum * INTERVAL + from <= BURST * INTERVAL + to
        })
    })
}

fn granted(asked: &[(u64, u32)], mut take: impl FnMut(u64, u32) -> bool) -> Grants {
    let granted = asked.iter().filter(|(now, count)| take(*now, *count));
    granted
        .map(|(now, count)| (*now, u64::from(*count)))
        .collect()
}

proptest! {
    #[test]
    fn no_clock_makes_it_grant_more(asked in prop::collection::vec((0..3_000u64, 1..7u32), 0..60)) {
        let mut bucket = Bucket::new();
        let take = |now, count| bucket.take(Instant::from_micros(now), count, &RATE).is_ok();
        prop_assert!(is_within_bound(&granted(&asked, take)));
    }

    #[test]
    fn it_is_a_bucket_that_fills_with_time(asked in prop::collection::vec((0..400u64, 1..7u32), 0..60)) {
        let mut bucket = Bucket::new();
        // The level is in fractions of a token, and one interval adds a whole token.
        let (mut level, mut now) = (BURST * INTERVAL, 0);
        for (pause, count) in asked {
            now += pause;
            level = (level + pause).min(BURST * INTERVAL);
            let cost = u64::from(count) * INTERVAL;
            let expected = match cost {
                cost if cost <= level => Ok(()),
                cost if cost > BURST * INTERVAL => Err(Refused::Never),
                cost => Err(Refused::Until(Instant::from_micros(now + cost - level))),
            };
            if expected.is_ok() {
                level -= cost;
            }
            let before = bucket.clone();
            let found = bucket.take(Instant::from_micros(now), count, &RATE);
            prop_assert_eq!(found, expected);
            prop_assert!(found.is_ok() || bucket == before);
        }
    }
}

/// The bound detects two bugs known from other limiters.
#[test]
fn rate_bound_detects_faulty_limiters() {
    let asked: Vec<_> = (0..8).map(|_| (1_000, 1)).chain([(0, 1); 9]).collect();
    // A limiter whose burst is one too large.
    let mut taken = 0;
    let generous = |_, _| {
        taken += 1;
        taken <= BURST + 1
    };
    assert!(!is_within_bound(&granted(&asked, generous)));
    // A limiter that mistakes a backward clock step for a long elapsed time.
    let (mut level, mut last) = (BURST, 0_u64);
    let wrapped = |now: u64, _| {
        level = (level + now.wrapping_sub(last) / INTERVAL).min(BURST);
        last = now;
        let is_left = level > 0;
        level -= u64::from(is_left);
        is_left
    };
    assert!(!is_within_bound(&granted(&asked, wrapped)));
    // This crate's bucket, with the same requests.
    let mut bucket = Bucket::new();
    let take = |now, count| bucket.take(Instant::from_micros(now), count, &RATE).is_ok();
    let grants = granted(&asked, take);
    assert!(is_within_bound(&grants) && grants.len() as u64 == BURST);
}

#[test]
fn the_burst_is_not_one_too_many() {
    let mut bucket = Bucket::new();
    let now = Instant::ZERO;
    let grants = (0..20).filter(|_| bucket.take(now, 1, &RATE).is_ok());
    assert_eq!(grants.count() as u64, BURST);
}

#[test]
fn each_reservation_gets_its_own_time() {
    let rate = Rate::every(ms(10), 1);
    let mut bucket = Bucket::new();
    let turns = [(); 3].map(|()| bucket.reserve(at(0), at(20), 1, &rate));
    assert_eq!(turns, [Ok(at(0)), Ok(at(10)), Ok(at(20))]);
    let before = bucket.clone();
    let late = bucket.reserve(at(0), at(20), 1, &rate);
    assert_eq!((late, &bucket), (Err(Refused::Until(at(30))), &before));
    assert_eq!(bucket.take(at(29), 1, &rate), Err(Refused::Until(at(30))));
    assert_eq!(bucket.take(at(30), 1, &rate), Ok(()));
}

/// Rates whose interval is no whole microsecond: the last one is off by 0.1 %.
#[slow]
#[test]
fn fast_rates_are_as_fast_as_they_say() {
    for (count, least) in [(3, 3), (7, 7), (300_000, 299_900), (999_983, 999_000)] {
        let rate = Rate::per_second(count, 2);
        let mut bucket = Bucket::new();
        let second = (1..=1_000_000).map(Instant::from_micros);
        let granted = second.filter(|now| bucket.take(*now, 1, &rate).is_ok());
        let granted = granted.count() as u32;
        assert!(
            (least..=count + 2).contains(&granted),
            "{granted} of {count}"
        );
    }
}

#[test]
fn a_rate_can_change_at_any_time() {
    let mut bucket = Bucket::new();
    assert_eq!(bucket.take(at(0), 5, &RATE), Ok(()));
    let slower = Rate::every(ms(1), 1);
    assert_eq!(
        bucket.take(at(0), 1, &slower),
        Err(Refused::Until(Instant::from_micros(500)))
    );
    assert_eq!(bucket.take(at(0), 9, &Rate::UNLIMITED), Ok(()));
}

#[test]
fn ends_of_all_values_are_safe() {
    let rates = [
        Rate::UNLIMITED,
        Rate::per_second(0, 0),
        Rate::per_second(u32::MAX, u32::MAX),
        Rate::every(Duration::MAX, u32::MAX),
        Rate::every(Duration::ZERO, 0),
    ];
    for rate in rates {
        let mut bucket = Bucket::new();
        for now in [Instant::ZERO, Instant::MAX, Instant::ZERO, Instant::MAX] {
            for count in [0, 1, u32::MAX] {
                let _ = bucket.take(now, count, &rate);
                let _ = bucket.reserve(now, Instant::MAX, count, &rate);
            }
        }
    }
    // When time ends, nothing more is granted.
    let mut bucket = Bucket::new();
    assert_eq!(bucket.take(Instant::MAX, 1, &RATE), Err(Refused::Never));
    assert_eq!(size_of::<Bucket>(), 8);
}

#[test]
fn changed_rate_refills_the_missing_tokens_at_the_new_pace() {
    let (slow, fast) = (Rate::every(ms(60_000), 60), Rate::every(ms(10), 100));
    let until = |millis| Err(Refused::Until(at(millis)));
    // After a minute 59 are missing.
    let mut bucket = Bucket::new();
    bucket.take(at(0), 60, &slow).unwrap();
    bucket.change_rate(at(60_000), &slow, &fast);
    assert_eq!(bucket.take(at(60_000), 41, &fast), Ok(()));
    assert_eq!(bucket.take(at(60_000), 1, &fast), until(60_010));
    let before = bucket.clone();
    bucket.change_rate(at(60_005), &fast, &fast);
    assert_eq!(bucket, before);
    // A smaller bucket is empty, and owes only what was reserved.
    bucket.reserve(at(60_000), Instant::MAX, 2, &fast).unwrap();
    bucket.change_rate(at(60_000), &fast, &slow);
    assert_eq!(bucket.take(at(60_000), 1, &slow), until(240_000));
    bucket.change_rate(at(60_000), &Rate::UNLIMITED, &slow);
    assert_eq!(bucket.take(at(60_000), 60, &slow), Ok(()));
}

#[cfg(feature = "atomic")]
#[test]
fn shared_bucket_changes_its_rate_too() {
    let (slow, fast) = (Rate::every(ms(60_000), 60), Rate::every(ms(10), 100));
    let bucket = <resilience_core::atomic::AtomicBucket>::new();
    bucket.take(at(0), 60, &slow).unwrap();
    bucket.change_rate(at(0), &slow, &fast).unwrap();
    assert_eq!(bucket.take(at(0), 41, &fast), Err(Refused::Until(at(10))));
}

#[test]
fn radio_of_the_documentation_keeps_to_one_percent_in_its_first_hour() {
    const AIRTIME: Rate = Rate::within(Duration::from_secs(3_600), 35_000, 2_000);
    let mut bucket = Bucket::new();
    let tenths = (0..=36_000).map(|tenth| at(tenth * 100));
    let frames = tenths.filter(|now| bucket.take(*now, 100, &AIRTIME).is_ok());
    assert_eq!(frames.count(), 350);
}

proptest! {
    /// A caller that takes each token as early as it can gets the count, and not one more.
    #[test]
    fn burst_counts_towards_the_limit_of_a_window(
        window in 1_000..100_000u64, count in 0..20u32, burst in 0..25u32,
    ) {
        let rate = Rate::within(ms(window), count, burst);
        let mut bucket = Bucket::new();
        let take = |_| bucket.reserve(at(0), Instant::MAX, 1, &rate).unwrap();
        let times: Vec<_> = (0..60).map(take).collect();
        let count = count.max(1) as usize;
        prop_assert!(times[count - 1] <= at(window));
        prop_assert!(times.windows(count + 1).all(|it| it[count].saturating_since(it[0]) >= ms(window)));
        prop_assert!(times[count] > at(window));
    }
}

#[test]
fn time_beyond_571_years_does_not_wrap_around() {
    let late = Instant::from_micros(1 << 54);
    assert_eq!(Bucket::new().take(late, 1, &RATE), Err(Refused::Never));
}
