//! All tests of node-io, as one program.

#[macro_use]
extern crate test_tiers;

mod background;
mod files;
mod folder;
mod journal;
mod journal_damage;
mod journal_faults;
mod peer;
mod seeds;
mod snapshot;
mod stored;
