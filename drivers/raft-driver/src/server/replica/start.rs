//! How a replica starts, and how its node comes into a cluster.
//!
//! These modules have nearly all of the replica's blocking I/O. `open` and `rebuilt` read the
//! journal and the snapshot before the first turn. `origin` also writes its small file while the
//! replica runs, when the node enters or begins a cluster. A command passes through none of them.

mod alone;
pub(in crate::server) mod backup;
pub(super) mod creation;
pub(crate) mod database;
pub(in crate::server) mod dry_run;
pub(super) mod first_state;
pub(crate) mod open;
pub(super) mod origin;
mod rebuilt;
