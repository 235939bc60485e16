//! All tests of the crate, in one program.

mod boards;
mod protocol;
mod runner;
mod sealed;
mod simulation;
mod specimens;
mod technician;
