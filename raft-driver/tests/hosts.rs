//! Hosts of many groups. All but `threads` run on `testing::Hosts`.

mod catalog;
mod fixtures;
mod health;
mod isolation;
mod journal;
mod memory;
mod overload;
mod quiet;
mod repairs;
mod simulation;
mod storage;
mod threads;
mod truth;
mod world;
