//! All tests of the transports, in one program.

#[macro_use]
extern crate test_tiers;

mod airtime;
mod duty_cycle;
mod radio;
mod serial;
