//! All tests of the journal, in one program.

#[macro_use]
extern crate test_tiers;

mod aging;
mod backend;
mod contract;
mod faults;
mod first_open;
mod geometry;
mod migration;
mod range;
mod stored;
mod wear;
mod workload;
