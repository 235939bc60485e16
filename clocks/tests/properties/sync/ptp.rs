//! `Exchange` against clocks that are known to the nanosecond.

use clocks::bounded::Drift;
use clocks::sync::{Path, TooFast, ptp::Exchange};
use clocks::{Duration, Instant, WallTime};
use proptest::prelude::*;

use crate::sync::path_in_micros;

/// The timestamps when the master is `ahead` of a perfect local clock, the delays are `there` and
/// `back`, and the switches' residence time is `held`, all in nanoseconds.
fn exchange(local: u64, ahead: u64, there: u64, back: u64, held: u32) -> Exchange {
    let held_corrected = i64::from(held) << 16;
    let request_sent = local + there + 40_000;
    Exchange {
        sync_sent_nanos: local.wrapping_add(ahead),
        sync_received_nanos: local + there + u64::from(held),
        sync_correction: held_corrected,
        request_sent_nanos: request_sent,
        request_received_nanos: (request_sent + back + u64::from(held)).wrapping_add(ahead),
        request_correction: held_corrected,
    }
}

#[test]
fn symmetric_path_gives_the_exact_offset() {
    let exchange = exchange(1_000, 1 << 60, 480, 480, 7_000);
    assert_eq!(exchange.offset_nanos(), 1 << 60);
    assert_eq!(exchange.delay_nanos(), 480);
}

#[test]
fn asymmetry_is_invisible_and_must_be_declared() {
    // 30 us and 10 us look like 20 us each way and a master that is 10 us less ahead.
    let exchange = exchange(1_000, 5_000_000, 30_000, 10_000, 0);
    assert_eq!(exchange.delay_nanos(), 20_000);
    assert_eq!(exchange.offset_nanos(), 5_000_000 - 10_000);
    let holds = |asymmetry| {
        let path = path_in_micros(20, asymmetry);
        let interval = exchange
            .estimate(path, Drift::from_ppb(0))
            .unwrap()
            .interval();
        interval.contains(WallTime::from_micros(5_031))
    };
    assert!(holds(20));
    assert!(!holds(0));
}

#[test]
fn impossible_exchange_is_refused() {
    let mut exchange = exchange(1_000_000, 5_000_000, 3_000, 3_000, 0);
    exchange.sync_correction = 100_000 << 16;
    assert_eq!(
        exchange.estimate(Path::default(), Drift::from_ppb(0)),
        Err(TooFast)
    );
}

proptest! {
    #[test]
    fn true_time_is_within_the_error(
        local in 0..1_u64 << 60,
        ahead in 0..1_u64 << 62,
        there in 0..100_000_u64,
        back in 0..100_000_u64,
        held: u32,
        later in 0..10_000_u64,
    ) {
        let exchange = exchange(local, ahead, there, back, held);
        let drift = Drift::from_ppb(0);
        let path = path_in_micros((there + back) / 2_000, there.abs_diff(back).div_ceil(1_000));
        let nanos = exchange.sync_received_nanos + later;
        let truth = WallTime::from_micros((nanos + ahead) / 1_000);
        for path in [Path::default(), path] {
            let estimate = exchange.estimate(path, drift).unwrap();
            let now = estimate.carried_to(Instant::from_micros(nanos / 1_000), drift);
            prop_assert!(now.interval().contains(truth), "{now:?} {truth:?}");
            let error = (there + back) / 2_000 - path.one_way_min().as_micros();
            prop_assert!(estimate.error.as_micros() <= error + 4);
        }
    }

    #[test]
    fn arbitrary_exchange_does_not_panic(nanos: [u64; 4], corrections: [i64; 2], delay: u64, ppb: u32) {
        let exchange = Exchange {
            sync_sent_nanos: nanos[0],
            sync_received_nanos: nanos[1],
            sync_correction: corrections[0],
            request_sent_nanos: nanos[2],
            request_received_nanos: nanos[3],
            request_correction: corrections[1],
        };
        let path = Path { delay_min: Duration::from_micros(delay), asymmetry_max: Duration::ZERO };
        _ = exchange.estimate(path, Drift::from_ppb(ppb));
        _ = (exchange.offset_nanos(), exchange.delay_nanos());
    }
}

#[test]
fn error_is_the_unexplained_delay_with_rounding_and_drift() {
    // The offset is from 4,970 to 5,010 us, or from 4,969 to 5,012 after rounding. The local clock
    // counts up to 42 us, which at a drift of 10 % adds a ninth of that.
    let exchange = exchange(1_000_000, 5_000_000, 30_000, 10_000, 0);
    for (delay_min, ppb, error) in [(0, 0, 22), (5, 0, 17), (0, 100_000_000, 27)] {
        let path = path_in_micros(delay_min, 0);
        let estimate = exchange.estimate(path, Drift::from_ppb(ppb)).unwrap();
        assert_eq!(estimate.at, Instant::from_micros(1_030));
        assert_eq!(estimate.offset.as_micros(), 4_990);
        assert_eq!(estimate.error.as_micros(), error);
    }
}
