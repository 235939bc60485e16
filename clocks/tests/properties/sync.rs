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
