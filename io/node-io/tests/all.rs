//! All tests of node-io, as one program.

#[macro_use]
extern crate test_tiers;

mod background;
mod errors;
mod files;
mod folder;
mod health;
mod journal;
mod journal_damage;
mod journal_faults;
mod net;
mod peer;
mod seeds;
mod snapshot;
mod stored;
