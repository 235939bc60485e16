//! All tests of the crate, in one program.

mod boards;
mod fixtures;
mod protocol;
mod runner;
mod sealed;
mod simulation;
mod technician;
