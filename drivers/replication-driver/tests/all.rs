//! All tests of the crate, in one program.

#[macro_use]
extern crate test_tiers;

mod boards;
mod fixtures;
mod protocol;
mod runner;
mod sealed;
mod simulation;
mod technician;
