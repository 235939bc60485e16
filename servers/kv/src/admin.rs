//! Operator commands: `kv status`, `kv backup`, `kv restore` and `kv recover`.

pub mod backup;
pub mod overview;
pub mod recover;
pub mod restore;
