//! Tests of all state machines: the papers' examples, regressions, and simulations with faults.

#[macro_use]
extern crate test_tiers;

mod abandoned;
mod bytes;
mod canonical;
mod chain;
mod cluster;
mod compaction;
mod contention;
mod deletion;
#[cfg(feature = "egalitarian")]
mod egalitarian;
mod elect;
mod election_rounds;
mod entering;
mod epochs;
mod example;
mod extremes;
mod failover;
mod group;
mod host;
mod idle;
mod idle_traffic;
mod invariants;
mod known_bugs;
mod log_calls;
mod log_regressions;
mod log_scenarios;
mod log_user_regressions;
mod lost_frames;
mod multi;
mod on_tokio;
mod one_way_links;
mod papers;
mod reads;
mod register;
mod register_regressions;
mod regressions;
mod roles;
#[cfg(feature = "serde")]
mod serde_checks;
mod sizes;
mod slow_uplink;
mod stable_leader;
mod stalled;
mod stored;
mod survey;
mod synod;
mod texts;
#[path = "../../examples/three_nodes/main.rs"]
mod three_nodes;
mod user_regressions;
mod vectored;
mod window_memory;
mod wire;
mod witness;
mod wrong_clock;
