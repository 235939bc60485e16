//! Uncertainty intervals, checked against a simulated true time.

mod clock;
mod interval;
mod stamp;
/// True time and drifting oscillators.
pub(crate) mod truth;
