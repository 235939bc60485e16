//! All tests of the server, in one program.

#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

// `#[test]` stays the standard one, so the optimised build runs the quick tests too.
#[macro_use(long, slow)]
extern crate test_tiers;

mod addresses;
mod backup;
mod bad_input;
mod bounds;
mod clients;
mod cluster;
mod commands;
mod disasters;
mod discovery;
mod disk;
mod fault_test;
mod forward;
mod fuzz;
mod group;
mod growth;
mod identity;
mod import;
mod membership;
mod metrics;
mod moves;
mod past;
mod pipelines;
mod reads;
mod recorded;
mod refusals;
mod removal;
mod scripts;
mod shard_traps;
mod shutdown;
mod slow_links;
mod status;
mod stored;
mod stored_types;
mod subscribers;
mod support;
mod timeouts;
mod tls;
mod transactions;
mod types;
mod upgrade;
