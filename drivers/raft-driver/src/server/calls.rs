//! A call on its way from a caller's thread to its result.
//!
//! `call` has the slot in which the caller and the node meet. `bundle` collects the commands of
//! many calls in one buffer, and `open_calls` ends the calls whose deadline has passed.

pub(super) mod bundle;
pub(crate) mod call;
pub(super) mod open_calls;

// The modules above reach this as `super::sync`, so that the loom models can replace it.
use super::sync;
