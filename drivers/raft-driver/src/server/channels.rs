//! The two channels between a node's event loop and other threads.
//!
//! Requests and finished jobs reach the loop through the `mailbox`. In the other direction, the
//! node's status and events are `published`.

pub(crate) mod mailbox;
pub(super) mod published;

// The modules above reach these through `super`, so that the loom models can replace them.
use super::calls::{bundle, call, open_calls};
use super::sync;
