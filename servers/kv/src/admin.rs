//! Operator commands: `kv status`, `kv backup`, `kv restore`, `kv recover`, `kv cluster` and
//! `kv import`.

pub mod backup;
pub mod cluster;
pub mod import;
pub mod overview;
pub mod recover;
pub mod restore;
