//! The remaining time of a deadline, locally and across hops.

use resilience_core::{Deadline, Duration, Instant};

use crate::{at, ms};

#[test]
fn it_never_gets_later_on_the_way() {
    let deadline = Deadline::after(at(0), ms(100));
    assert_eq!(deadline.within(at(50), ms(20)), Deadline::new(at(70)));
    assert_eq!(deadline.within(at(90), ms(20)), deadline);
    assert_eq!(deadline.within(at(90), Duration::MAX), deadline);
    assert_eq!(Deadline::NEVER.within(at(0), ms(1)), Deadline::new(at(1)));
}

#[test]
fn no_budget_is_passed_on_without_time_to_answer() {
    let deadline = Deadline::new(at(100));
    assert_eq!(deadline.left_for(at(0), ms(10)), Some(ms(90)));
    for (now, way_back) in [(at(90), ms(10)), (at(100), ms(0)), (Instant::MAX, ms(0))] {
        assert_eq!(deadline.left_for(now, way_back), None);
    }
}

#[test]
fn it_is_over_at_its_moment() {
    let deadline = Deadline::new(at(100));
    assert!(!deadline.is_over(Instant::from_micros(99_999)) && deadline.is_over(at(100)));
    assert!(Deadline::NEVER.at() == Instant::MAX);
}
