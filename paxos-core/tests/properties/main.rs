//! Tests of all state machines: the papers' examples, regressions, and simulations with faults.

mod abandoned;
mod bytes;
mod calm;
mod causes;
mod chain;
mod contention;
mod deaf;
mod deletion;
#[cfg(feature = "egalitarian")]
mod egalitarian;
mod elect;
mod entering;
mod epochs;
mod found;
mod group;
mod host;
mod laws;
mod log_causes;
mod log_stories;
mod log_users;
mod memory;
mod multi;
mod papers;
mod reads;
mod register;
mod resting;
#[cfg(feature = "serde")]
mod serde_checks;
mod stalled;
mod stored;
mod synod;
mod table;
#[path = "../../examples/three_nodes.rs"]
mod three_nodes;
mod traps;
mod users;
mod wire;
mod witness;
mod wrong_clock;
