#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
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
//! Superseded by `raft_driver::runner`: a hand-written Raft driver for a microcontroller.
//!
//! It joins [`raft_core`], a journal on NOR flash ([`flashlog`]) and your state machine, without an
//! allocator. It keeps working, and gets only fixes.
//!
//! ```
//! use device::member::{MEMORY_BYTES, Member};
//! use device::{Origin, raft_core::clocks::Instant};
//!
//! # let flash = simulator::contract::Flash::<4, 4096>::new(3);
//! let (memory, mut now) = (MEMORY_BYTES.map(|len| vec![0; len]), Instant::ZERO);
//! let mut member = Member::start(1, Origin::Found, flash, memory, 42, now)?;
//! let mut send = |_to: u8, _message: [&[u8]; 2]| {}; // your radio or serial line
//! while member.readings().of(1) != Some(7) {
//!     now = member.poll_timeout().unwrap_or(now); // a board sleeps until then
//!     member.measure(7, &mut send);
//!     member.serve(now, &mut send)?; // persists, sends and applies
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Main types
//!
//! - [`Node`] is the driver, and [`State`] the state machine that you implement for it.
//! - [`Origin`] says whether a node with empty flash bootstraps a cluster or joins one.
//! - [`Output`] is a frame to send, an applied command or an event; [`Failure`] stops the node.
//! - [`member::Member`] is a complete application that replicates meter readings.
//! - [`agent::Agent`] is a node whose clock, network and power a test program controls.
//!
//! # Features
//!
//! `defmt` and `serde` implement those crates' traits for the value types. With `defmt`, a `Member`
//! also logs its Raft events. Both are off by default.
//!
//! # Limits
//!
//! A frame has at most [`FRAME_BYTES_MAX`] bytes, flash writes block, and snapshots are kept in
//! RAM. The transport must deliver frames undamaged and identify their sender. The limits of
//! [`flashlog`] apply. The crate has not run on real hardware.

pub mod agent;
pub mod member;
mod node;
mod state;

pub use raft_core::GroupId;
pub use {clocks, embedded_storage, flashlog, quorum, raft_core};

pub use node::{FRAME_BYTES_MAX, Failure, Node, Origin, Output};
pub use state::State;

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
