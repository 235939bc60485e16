#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
//! Agreement among members of which some lie: Practical Byzantine Fault Tolerance, `[Castro99]`, as a state machine.
//!
//! A group of 3f + 1 members executes the commands of its clients in one order, whatever f of the members do. Nothing here reads a
//! clock, sends, stores or waits, and all memory is inside the values.
//!
//! | you write | you get |
//! |---|---|
//! | a [`Service`]: what commands do | a [`Replica`], which orders commands |
//! | [`Keys`]: a hash, signatures and tags | a [`Client`], which believes f + 1 equal replies |
//! | a transport for frames | from `pbft-driver`, a `Node`: a replica with its service and its disk |
//!
//! The README of this crate has an example, the limits and the figures.

mod bytes;
mod client;
mod config;
mod keys;
mod members;
mod message;
mod proof;
mod replica;
mod request;
mod service;
mod wire;

pub use client::{Client, Outcome, RequestError};
pub use clocks::{Duration, Instant};
pub use config::{Config, ConfigError, Group};
pub use keys::{Digest, Keys, Party, Signature, Statement, Tag, Verifier};
pub use message::{Message, Status};
pub use proof::{Checkpoint, Evidence, Prepared, Quorum, ViewChange, Vote};
pub use replica::{
    Admit, Committed, Errand, Recovery, Replica, RestoreError, Ticket, Verified, Write,
};
pub use request::Request;
pub use service::{Replicated, Service};
pub use wire::{Frame, Refusal};

/// The number of a view. Member `view % members` is its primary.
pub type View = u32;

/// The place of a request in the order, from 1.
pub type Sequence = u64;

/// The README's program is a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
pub struct Readme;
