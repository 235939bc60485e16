//! Hosts of many groups. Most tests run on `testing::Hosts`, and those of `threads` and
//! `loop_thread` do not.

mod additions;
mod backups;
mod catalog;
mod comparison;
mod database;
mod first_state;
mod fixtures;
mod health;
mod isolation;
mod journal;
mod loop_thread;
mod memory;
mod mistakes;
mod overload;
mod quiet;
mod repairs;
mod restores;
mod roles;
mod rollouts;
mod simulation;
mod storage;
mod threads;
mod truth;
mod upgrades;
mod world;
