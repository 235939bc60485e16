//! HLC tests: against the paper's algorithm and its bounds, and across crashes.

mod conversions;
mod paper;
mod persisted;
mod restarts;
mod rule;
mod values;
mod watch;

use clocks::hybrid::Limits;
use clocks::{Duration, WallTime};

const UNLIMITED: Limits = limits(u64::MAX, u64::MAX);

const fn limits(accept_ahead: u64, mint_ahead: u64) -> Limits {
    Limits {
        accept_ahead: Duration::from_micros(accept_ahead),
        mint_ahead: Duration::from_micros(mint_ahead),
    }
}

const fn at(micros: u64) -> WallTime {
    WallTime::from_micros(micros)
}

#[test]
fn default_clock_follows_a_peer_that_is_half_a_second_ahead() {
    use clocks::hybrid::Clock;

    assert_eq!(Limits::default(), limits(1_000_000, 500_000));
    let at = WallTime::from_micros;
    let observe = |ahead| {
        let sent = Clock::default().tick(at(ahead)).unwrap();
        Clock::default().observe(at(0), sent)
    };
    assert!(observe(500_000).is_ok());
    assert!(observe(500_001).is_err());
}
