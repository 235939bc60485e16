//! Clock synchronisation, checked against a simulated true time.

mod berkeley;
mod cristian;
mod discipline;
mod ntp;
mod ptp;
mod select;
mod synchroniser;
