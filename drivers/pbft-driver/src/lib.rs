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
//! A Byzantine fault tolerant (PBFT) node for your own state machine, with the write-ahead log,
//! snapshots and state transfer included.
//!
//! It is part of Quorate and runs a replica of [`pbft_core`]. You provide the transport, a
//! [`Service`] and the [`Keys`]. The crate is `no_std`, never allocates, starts no threads and has
//! no `unsafe` code.
//!
//! This is the body of the event loop. The README has a complete program with four nodes.
//!
//! ```
//! use pbft_driver::pbft_core::{Instant, Keys, Party, Service};
//! use pbft_driver::raft_driver::Disk;
//! use pbft_driver::{Failure, Node, Output, Saved};
//!
//! /// Call this when a frame arrives, and without a frame at `node.poll_timeout()`.
//! fn turn<S: Service, D: Disk<Saved<S, 4, 16>>, K: Keys>(
//!     node: &mut Node<S, D, K, Vec<u8>, 1, 8, 4, 16>,
//!     now: Instant,
//!     frame: Option<&[u8]>,
//!     mut send: impl FnMut(Party, &[u8]),
//! ) -> Result<(), Failure<D::Error>> {
//!     let out = &mut |output: Output<'_>| {
//!         if let Output::Send(to, frame) = output {
//!             send(to, frame);
//!         }
//!     };
//!     if let Some(frame) = frame {
//!         node.handle_frame(now, frame, out)?;
//!     }
//!     node.serve(now, out)
//! }
//! ```
//!
//! # Main types
//!
//! | Type | Purpose |
//! |---|---|
//! | [`Node`] | A replica with its service and storage. [`Node::start_in`] resumes from the disk. |
//! | [`Output`] | Frames to send, executed requests and refused frames. |
//! | [`Event`] | View changes, lag, a damaged snapshot and a diverged checkpoint. |
//! | [`Failure`] | Why a node did not start, or has stopped. Start it again from its disk. |
//! | [`Saved`] | Adapts a service to any [`Disk`]: files, flash or your own. |
//!
//! # Features
//!
//! All are off by default.
//!
//! - `std`: the disks `raft_driver::Files` and `raft_driver::Threaded`.
//! - `flash`: the disk `raft_driver::Flash`.
//! - `serde`: `Serialize` and `Deserialize` for plain data types.
//! - `defmt`: `defmt::Format`, for logging on embedded targets.
//!
//! # Limits
//!
//! - The limits of [`pbft_core`] apply: a fixed group of at most 13 replicas, and a small state.
//! - A node needs a buffer of [`Node::BUFFER_BYTES`].
//! - [`Node::start`] returns the node by value, and needs more stack than any other call. On a
//!   microcontroller, use [`Node::start_in`].

mod event;
mod node;
mod snapshot;

pub use event::Event;
pub use node::{Failure, Node, Output};
pub use snapshot::Saved;

pub use pbft_core::{
    Batching, Checkpoint, Client, Config, Digest, Duration, Group, Instant, Keys, Party, Refusal,
    Replica, Replicated, Request, Sequence, Service, Signature, Tag, Verifier, View,
};
pub use raft_driver::{Disk, Stored};

pub use pbft_core::clocks;
pub use {pbft_core, raft_core, raft_driver};

/// The examples of the README run as doctests.
#[cfg(all(doctest, feature = "std"))]
#[doc = include_str!("../README.md")]
struct Readme;
