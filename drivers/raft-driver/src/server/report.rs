//! What a node tells its callers and its operator: errors, events, alarms and its status.
//!
//! These are plain values with their texts. The replica decides when to report them.

pub(super) mod advice;
pub(super) mod alarm;
pub(crate) mod error;
pub(super) mod event;
pub(super) mod position;
pub(super) mod reason;
pub(super) mod restore_outcome;
pub(super) mod serialize;
pub(super) mod status;
pub(super) mod verification;
pub(super) mod waiting;
