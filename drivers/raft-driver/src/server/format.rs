//! The formats of what the members replicate.
//!
//! `codec` encodes the application's commands, answers and states, and `envelope` wraps a command
//! into a log entry. `roster` is the list of members, and `terms` the table of terms, which
//! snapshots carry beside the state. `group` is the placement of one group on hosts. `digest` is
//! the hash by which members compare their states.

pub(crate) mod codec;
pub(crate) mod digest;
pub(super) mod envelope;
pub(super) mod group;
pub(super) mod roster;
pub(super) mod sections;
pub(super) mod terms;
