//! All tests of this crate, in one program.

#[macro_use]
extern crate test_tiers;

mod can;
mod congestion;
mod executor;
mod fixtures;
mod fragments;
mod incarnations;
mod lora;
mod sealed;
mod serial;
mod stacked;
mod udp;
