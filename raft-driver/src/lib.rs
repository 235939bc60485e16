#![no_std]
#![forbid(unsafe_code)]
#![doc = include_str!("../README.md")]

#[cfg(feature = "std")]
extern crate std;

#[cfg(feature = "std")]
mod book;
mod clients;
mod disk;
#[cfg(feature = "std")]
pub mod files;
#[cfg(feature = "flash")]
mod flash;
mod letter;
#[cfg(feature = "std")]
mod member;
mod node;
mod output;
mod state;
#[cfg(feature = "std")]
pub mod tcp;
#[cfg(feature = "std")]
mod threaded;
#[cfg(feature = "std")]
pub mod udp;

pub use clients::Place;
pub use disk::{Disk, Part, Stored, load, save};
#[cfg(feature = "flash")]
pub use flash::Flash;
pub use node::{Node, Origin};
pub use output::{Failure, Outcome, Output, Why};
pub use state::{Sink, Source, State};
#[cfg(feature = "std")]
pub use {
    files::Files,
    member::{Machine, Member},
    threaded::Threaded,
};

// What the types above are made of, so that users need no other dependency.
pub use clocks::{Duration, Instant};
pub use quorum::NodeId;
pub use raft_core::Change;
pub use raft_core::{Config, Entry, EntryId, Event, GroupId, Raft, Ready, Snapshot};
