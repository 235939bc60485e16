//! Operator commands: `kv status`, `kv backup`, `kv restore`, `kv recover`, `kv cluster` and
//! `kv import`.
//!
//! [`recover`] and [`restore`] work on the data directory of a node that is not running. The others
//! are clients of running nodes. The program parses the command line, and calls these modules.

pub mod backup;
pub mod cluster;
pub mod import;
pub mod overview;
pub mod recover;
pub mod restore;
