//! Hosts of many groups. All but `threads` run on `testing::Hosts`.

mod catalog;
mod fixtures;
mod isolation;
mod journal;
mod quiet;
mod repairs;
mod simulation;
mod threads;
mod world;
