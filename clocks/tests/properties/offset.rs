//! `Offset` and `Estimate` against 128-bit arithmetic.

use clocks::bounded::Drift;
use clocks::{Duration, Estimate, Instant, Offset, WallTime};
use proptest::prelude::*;

proptest! {
    #[test]
    fn offset_converts_local_to_wall_time(local: u64, wall: u64, other: i64) {
        let offset = Offset::between(Instant::from_micros(local), WallTime::from_micros(wall));
        let exact = i128::from(wall) - i128::from(local);
        let clamped = exact.clamp(-i128::from(i64::MAX), i128::from(i64::MAX));
        prop_assert_eq!(i128::from(offset.as_micros()), clamped);
        if clamped == exact {
            prop_assert_eq!(offset.wall(Instant::from_micros(local)), WallTime::from_micros(wall));
        }
        let distance = (clamped - i128::from(other)).unsigned_abs();
        let distance = Duration::from_micros(u64::try_from(distance).unwrap());
        let other = Offset::from_micros(other);
        prop_assert_eq!(offset.distance(other), distance);
        let sum = offset.saturating_add(other);
        prop_assert_eq!(sum.as_micros(), offset.as_micros().saturating_add(other.as_micros()));
        let difference = offset.saturating_sub(other);
        prop_assert_eq!(difference.as_micros(), offset.as_micros().saturating_sub(other.as_micros()));
    }

    #[test]
    fn estimates_contradict_each_other_if_no_time_satisfies_both(
        ats: [u16; 2],
        offsets: [i16; 2],
        errors: [u16; 2],
        ppb in 0..400_000_000_u32,
    ) {
        let [a, b] = [0, 1].map(|i| Estimate {
            at: Instant::from_micros(ats[i].into()),
            offset: Offset::from_micros((1 << 40) + i64::from(offsets[i])),
            error: Duration::from_micros(errors[i].into()),
        });
        let drift = Drift::from_ppb(ppb);
        let both = a.interval().intersection(b.carried_to(a.at, drift).interval());
        prop_assert_eq!(a.contradicts(b, drift), both.is_none());
        prop_assert_eq!(b.contradicts(a, drift), both.is_none());
    }
}

#[test]
fn newer_of_two_equally_good_estimates_is_the_better() {
    let [older, newer] = [1, 2].map(|at| Estimate {
        at: Instant::from_micros(at),
        offset: Offset::default(),
        error: Duration::from_micros(5),
    });
    assert_eq!(older.better(newer, Drift::from_ppb(0)), newer);
    assert_eq!(newer.better(older, Drift::from_ppb(0)), newer);
}
