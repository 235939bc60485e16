//! Slots that are released, and slots that are leaked.

use proptest::prelude::*;
use resilience_core::bulkhead::Full;
use resilience_core::{Bulkhead, Deadline, Instant};

use crate::{at, ms};

#[test]
fn leaked_slot_expires() {
    let mut bulkhead = Bulkhead::<2>::new();
    for deadline in [70, 50] {
        let lost = bulkhead.enter(at(0), Deadline::new(at(deadline)));
        drop(lost.expect("there is room"));
    }
    let Err(Full { until }) = bulkhead.enter(at(0), Deadline::NEVER) else {
        panic!("there is no room")
    };
    assert!(until >= at(50) && until <= at(54), "{until:?}");
    assert_eq!((bulkhead.calls(at(0)), bulkhead.calls(until)), (2, 1));
    assert!(bulkhead.enter(until, Deadline::NEVER).is_ok());
}

#[test]
fn late_or_double_release_frees_no_other_slot() {
    let mut bulkhead = Bulkhead::<1>::new();
    let late = bulkhead.enter(at(0), Deadline::new(at(10))).unwrap();
    let place = bulkhead.enter(at(20), Deadline::new(at(30))).unwrap();
    bulkhead.leave(late);
    assert_eq!(bulkhead.calls(at(20)), 1);
    bulkhead.leave(place.clone());
    // At the same moment, until the same deadline.
    let _next = bulkhead.enter(at(20), Deadline::new(at(30))).unwrap();
    bulkhead.leave(place);
    assert_eq!(bulkhead.calls(at(20)), 1);
}

#[test]
fn a_place_without_a_deadline_is_kept() {
    let mut bulkhead = Bulkhead::<1>::new();
    let _place = bulkhead.enter(at(0), Deadline::NEVER).unwrap();
    let year = at(365 * 86_400_000);
    assert!(bulkhead.enter(year, Deadline::NEVER).is_err());
    assert_eq!(size_of::<Bulkhead<8>>(), 64);
    assert!(Bulkhead::<0>::new().enter(at(0), Deadline::NEVER).is_err());
}

proptest! {
    /// Compares with a list of active leases. Times are far enough apart that rounding does not
    /// matter.
    #[test]
    fn it_is_a_list_of_leases(steps in prop::collection::vec((0..4u8, 0..9u64), 0..60)) {
        let mut bulkhead = Bulkhead::<3>::new();
        let (mut now, mut inside) = (Instant::ZERO, Vec::new());
        for (kind, number) in steps {
            match kind {
                0 => now = now.saturating_add(ms(10 * number)),
                1 if !inside.is_empty() => {
                    let (_, place) = inside.remove(number as usize % inside.len());
                    bulkhead.leave(place);
                }
                _ => {
                    let until = now.saturating_add(ms(10 * number + 5));
                    match bulkhead.enter(now, Deadline::new(until)) {
                        Ok(place) => inside.push((until, place)),
                        Err(full) => {
                            let first = inside.iter().map(|(until, _)| *until).min().unwrap();
                            prop_assert!(full.until >= first && full.until <= first.saturating_add(ms(4)));
                            prop_assert_eq!(inside.len(), 3);
                        }
                    }
                }
            }
            inside.retain(|(until, _)| now < *until);
            prop_assert!(inside.len() <= 3);
            prop_assert_eq!(bulkhead.calls(now), inside.len());
        }
    }
}
