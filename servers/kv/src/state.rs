//! The replicated state machine: commands, log entries, the key-value map and its replies.
//!
//! [`command`] parses a request, [`operation`] encodes a write as a log entry, [`store`] applies
//! it, and [`answer`] turns the outcome into a reply. [`archive`] is the file format of a backup.
//! These modules handle strings and keys themselves. They leave bitmaps and HyperLogLogs to
//! [`bits`], and all other values to [`types`].

pub mod answer;
pub mod archive;
pub mod bits;
pub mod command;
pub mod operation;
pub mod store;
pub mod transaction;
pub mod types;
