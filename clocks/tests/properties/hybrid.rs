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
