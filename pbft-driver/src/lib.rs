#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![doc = include_str!("../README.md")]

mod node;
mod snapshot;

pub use node::{Failure, Node, Output};
pub use pbft_core;
pub use raft_driver;
pub use snapshot::Saved;
