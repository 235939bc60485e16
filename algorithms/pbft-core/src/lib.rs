#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![deny(missing_docs)]
#![cfg_attr(
    not(test),
    deny(
        clippy::allow_attributes_without_reason,
        clippy::cast_possible_truncation,
        clippy::cast_possible_wrap,
        clippy::cast_sign_loss,
        clippy::expect_used,
        clippy::float_arithmetic,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::string_slice,
        clippy::todo,
        clippy::unimplemented,
        clippy::unreachable,
        clippy::unwrap_used
    )
)]
//! Practical Byzantine Fault Tolerance (PBFT), `[Castro99]`, as a sans-IO state machine.
//!
//! A group of 3f + 1 replicas executes its clients' commands in one order, even if f of them are
//! Byzantine: they may crash, lie or collude. The crate is part of Quorate. It is `no_std`, never
//! allocates and has no `unsafe` code. **Most applications also need the `pbft-driver` crate**,
//! which adds the event loop with storage, snapshots and timers.
//!
//! Here three replicas of four order a request. `NoKeys` stands for your implementation of
//! [`Keys`].
//!
//! ```
//! use pbft_core::*;
//! # struct NoKeys;
//! # impl Verifier for NoKeys {
//! #     fn digest(&self, parts: &[&[u8]]) -> Digest { Digest([parts.concat().len() as u8; 32]) }
//! #     fn verify(&self, _: Party, _: &[u8], _: &Signature) -> bool { true }
//! # }
//! # impl Keys for NoKeys {
//! #     fn sign(&self, _: &[u8]) -> Signature { Signature([0; 64]) }
//! #     fn tag(&self, _: Party, _: &[&[u8]]) -> Tag { Tag([0; 16]) }
//! # }
//!
//! // Sized for f = 1, a window of 8 slots, 4 clients, and commands of 16 bytes.
//! type Member = Replica<NoKeys, 1, 8, 4, 16>;
//!
//! let (group, now, buffer) = (Group::new(1, 4)?, Instant::ZERO, &mut [0; Member::FRAME_BYTES]);
//! let start = |me| Member::found(Config::new(group, me), NoKeys, /* seed: */ 0, now);
//! let mut replicas = [start(0)?, start(1)?, start(2)?]; // the fourth is down
//! let mut client = Client::<_, 16>::new(group, 0, NoKeys, Duration::from_millis(500));
//! client.request(now, 1, b"x=1")?;
//!
//! let (mut network, mut executed) = (Vec::new(), 0);
//! while let Some((to, frame)) = client.poll_transmit(buffer) {
//!     network.push((to, frame.to_vec()));
//! }
//! while let Some((Party::Member(to), frame)) = network.pop() {
//!     let Some(replica) = replicas.get_mut(usize::from(to)) else { continue };
//!     replica.handle_frame(now, &frame)?;
//!     if let Some(write) = replica.poll_persist() {
//!         let ticket = write.into_ticket(); // a real driver stores `write.encode(..)` first
//!         replica.handle_persisted(now, ticket);
//!     }
//!     while let Some((to, frame)) = replica.poll_transmit(buffer) {
//!         network.push((to, frame.to_vec()));
//!     }
//!     while let Some(committed) = replica.poll_committed() {
//!         let request = match committed {
//!             Committed::Execute(_, Some(request)) => request,
//!             Committed::Execute(_, None) => continue, // the null request
//!             Committed::Checkpoint | Committed::Save(_) => panic!("no checkpoint is due yet"),
//!         };
//!         assert_eq!(request.command, b"x=1");
//!         executed += 1;
//!     }
//! }
//! assert_eq!(executed, 3);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Main types
//!
//! | Type | Purpose |
//! |---|---|
//! | [`Service`] | Your deterministic state machine. [`Replicated`] adds the client sessions to it. |
//! | [`Keys`], [`Verifier`] | Your cryptography: a hash, signatures and message authentication codes. |
//! | [`Group`], [`Config`] | The size of the group, and the timeouts of one replica. |
//! | [`Replica`] | Orders requests, with view changes, checkpoints and state transfer. |
//! | [`Batching`] | Several requests in one slot, and how a running group turns that on. |
//! | [`Client`] | Sends a request, and accepts a result once f + 1 replicas agree on it. |
//! | [`Write`], [`Recovery`] | What a replica must store, and how it restarts from that. |
//! | [`Evidence`] | Proof of equivocation that any party can verify. |
//!
//! # Features
//!
//! Both are off by default.
//!
//! - `serde`: `Serialize` and `Deserialize` for plain data types.
//! - `defmt`: `defmt::Format`, for logging on embedded targets.
//!
//! # Limits
//!
//! - Replicas and clients are fixed, with at most 13 replicas. You distribute the keys. Nothing is
//!   encrypted, and there has been no outside audit.
//! - A replica whose storage is lost, rolled back or hung, or whose id is used twice, counts as
//!   one of the f faulty ones. The caller must checksum each record, as the disks of `pbft-driver`
//!   do.
//! - A client has one request in flight.
//! - Every checkpoint hashes and stores the whole state. Under load, a state transfer must take
//!   less than half the view timeout.
//! - A Byzantine primary can slow the group to one request per view timeout.
//!
//! The README has an example with a service and replies, all limits, and the cost of a request.

mod bytes;
mod client;
mod config;
mod keys;
mod members;
mod message;
mod proof;
mod replica;
mod request;
#[cfg(feature = "serde")]
mod serde;
mod service;
mod wire;

pub use client::{Client, Outcome, RequestError};
pub use clocks;
pub use clocks::{Duration, Instant};
pub use config::{Batching, Config, ConfigError, Group};
pub use keys::{Digest, Keys, Party, Signature, Statement, Tag, Verifier};
pub use message::{Message, Status};
pub use proof::{Checkpoint, Evidence, Prepared, Quorum, ViewChange, Vote};
pub use replica::{
    Admit, Committed, Errand, Recovery, Replay, Replica, RestoreError, Ticket, Verified, Write,
};
pub use request::Request;
pub use service::{Replicated, Service};
pub use wire::{Frame, Refusal};

/// The number of a view. Member `view % members` is its primary.
pub type View = u32;

/// A request's sequence number in the total order, starting at 1.
pub type Sequence = u64;

/// The examples of the README run as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
pub struct Readme;
