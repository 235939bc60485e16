//! Clock synchronisation, checked against a simulated true time.

mod berkeley;
mod cristian;
mod discipline;
mod ntp;
mod ptp;
mod select;
mod synchroniser;

use clocks::Duration;
use clocks::sync::Path;

fn path_in_micros(delay_min: u64, asymmetry_max: u64) -> Path {
    Path {
        delay_min: Duration::from_micros(delay_min),
        asymmetry_max: Duration::from_micros(asymmetry_max),
    }
}

/// A corrected clock with microsecond ticks, whose error bounds are tight enough to check exactly.
fn fine_clock() -> clocks::sync::ntp::Assumptions {
    clocks::sync::ntp::Assumptions {
        drift: clocks::bounded::Drift::from_ppb(15_000),
        precision: clocks::Duration::from_micros(1),
        ..Default::default()
    }
}
