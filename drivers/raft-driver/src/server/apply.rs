//! Applies committed entries to the application's state machine.
//!
//! `applier` is the job that owns the state. It reaches the state through `state_wrapper`, which
//! also writes and reads snapshots. `entries` decodes each command and calls `apply`, after it has
//! looked up the command's key in `idempotency`. `run_limit` says how long a run of commands may
//! take, and `watches` when the watches see the state.

pub(crate) mod applier;
pub(crate) mod digest;
mod entries;
mod idempotency;
pub(crate) mod run_limit;
pub(crate) mod state_wrapper;
pub(crate) mod watches;
