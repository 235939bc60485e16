//! Property tests against naive models, and against the test vectors of other programs.

#[macro_use]
extern crate test_tiers;

mod anchor;
mod balance;
mod errors;
mod example;
mod extremes;
mod golden;
#[cfg(feature = "serde")]
mod handoff;
mod handoff_steps;
mod hash;
mod hot;
mod interop;
mod jump;
mod ketama;
mod maglev;
mod migration;
mod partitions;
mod placement;
mod plan;
mod rendezvous;
mod replicas;
mod ring;
#[cfg(feature = "serde")]
mod serde_checks;
mod shards;
mod stats;
#[cfg(feature = "serde")]
mod stored;
