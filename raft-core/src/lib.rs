#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(docsrs, doc(auto_cfg(hide(quorate_loom))))]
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
//! The Raft consensus algorithm as a sans-IO state machine: `no_std`, no allocator, no `unsafe`.
//!
//! You pass in messages and the time; it tells you what to store, what to send and what is
//! committed. It is part of Quorate.
//!
//! **Most applications should use the `raft-driver` crate**, which adds storage, transport,
//! snapshots and bootstrap. Use this one when you need your own write-ahead log or event loop, or
//! the smallest firmware. For many groups on one disk, that crate has a `Host`.
//!
//! ```
//! use raft_core::{Committed, Config, RECORD_HEADER_BYTES_MAX, Raft, Ready};
//! use raft_core::{clocks::Instant, quorum::NodeId};
//!
//! let config = Config::builder(NodeId::new(1)).frame_bytes_max(1500).build()?;
//! let seed = 42; // take it from an entropy source at every start
//! // Bootstrap a cluster of one, with 4 KiB for the log and room for three members.
//! let mut raft = Raft::<_, 3>::found(config, [0; 4096], seed, Instant::ZERO)?;
//! let (mut wal, mut state) = (Vec::new(), Vec::new());
//! let (mut incoming, mut snapshot) = (Vec::new(), Vec::new());
//! let (mut inbox, mut buffer) = (Vec::<(NodeId, Vec<u8>)>::new(), [0; 1500]);
//!
//! for millisecond in 1..=2_000 {
//!     let now = Instant::from_micros(millisecond * 1_000);
//!     for (from, frame) in inbox.drain(..) {
//!         // A frame can bring a chunk of the leader's snapshot. A malformed one is dropped.
//!         if let Ok(Some(chunk)) = raft.handle_frame(now, from, &frame) {
//!             incoming.truncate(usize::try_from(chunk.offset())?);
//!             incoming.extend_from_slice(chunk.data());
//!             if chunk.is_last() {
//!                 snapshot.clone_from(&incoming); // and fsync, beside the previous one
//!             }
//!             raft.handle_stored(now, chunk.into_receipt())?;
//!         }
//!     }
//!     raft.handle_timeout(now)?;
//!     if millisecond == 1_500 {
//!         raft.propose(b"x=1")?; // only the leader accepts proposals
//!     }
//!     while let Some(_draft) = raft.poll_draft(now, Ready::All, &mut buffer)? {
//!         // Send the encoded message. A cluster of one has no messages.
//!     }
//!     while let Some(committed) = raft.poll_committed() {
//!         match committed {
//!             Committed::Command(entry) => state.extend_from_slice(entry.payload),
//!             Committed::Snapshot(_) => state.clone_from(&snapshot),
//!         }
//!     }
//!     // Store last, so that the followers store at the same time. A real loop then polls again.
//!     if let Some(write) = raft.poll_persist() {
//!         wal.push(write.record(&mut [0; RECORD_HEADER_BYTES_MAX]).concat()); // and fsync
//!         let ticket = write.into_ticket();
//!         raft.handle_persisted(now, ticket)?;
//!     }
//! }
//! assert_eq!(state, b"x=1");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Each write has a [`Ticket`], which you return once the write is durable. A vote or an
//! acknowledgement that depends on the write cannot be built before then, so no order of calls
//! sends it too early. Before you write an event loop, read [the driver's contract](contract).
//! `examples/event_loop` is a complete loop to copy, with storage and snapshots, also on tokio.
//!
//! # Main types
//!
//! | To | Use |
//! |---|---|
//! | configure and run a node | [`Config`], [`Raft`] (`RawNode` in etcd and raft-rs) |
//! | bootstrap, join or restart | [`Raft::found`], [`Raft::found_after`], [`Raft::join`], [`Recovered`], [`Raft::restore`] |
//! | replicate a command | [`Raft::propose`], [`Raft::poll_committed`], [`Committed`] |
//! | write the log | [`Raft::poll_persist`], [`Write`], [`Raft::handle_persisted`] |
//! | serve a lagging member from storage | [`Raft::poll_fetch`], [`Record`], [`Raft::lend`], [`Raft::lend_chunk`] |
//! | exchange bytes | [`Raft::handle_frame`], [`Raft::poll_draft`], [`Draft`], [`Raft::poll_draft_vectored`] |
//! | exchange typed messages | [`Raft::handle_message`], [`Raft::poll_transmit`], [`wire`] |
//! | read by ReadIndex or lease | [`Raft::read`], [`ReadOutcome`], [`ConfigBuilder::lease`] |
//! | change the membership (joint consensus) | [`Raft::change`], [`Change`] |
//! | transfer leadership | [`Raft::transfer`] |
//! | compact the log, receive a snapshot | [`Raft::snapshot_due`], [`Raft::can_compact`], [`Raft::compact`], [`Snapshot`], [`Piece`] |
//! | execute retried commands exactly once | [`session`] |
//! | observe a node | [`Status`], [`Event`], [`MemberProgress`] |
//!
//! Pre-vote, check-quorum and leader stickiness are always on. Times and node ids come from
//! [`clocks`] and [`quorum`], which are re-exported.
//!
//! # Features
//!
//! | Feature | Default | Adds |
//! |---|---|---|
//! | `reads` | yes | ReadIndex and lease reads |
//! | `quiet` | yes | [quiescence](ConfigBuilder::quiet_after): an idle group sends no heartbeats |
//! | `witnesses` | yes | [witnesses](Change::AddWitness), which vote but store no payloads |
//! | `status` | no | the module `status`, a lock-free view for other threads and interrupts |
//! | `serde` | no | `Serialize` and `Deserialize` for configurations, messages and events |
//! | `defmt` | no | `defmt::Format`, for logging on embedded targets |
//!
//! # Limits
//!
//! - A group has at most 64 members, and a command must fit in one frame (one encoded message).
//! - Entries that are not compacted yet live in the *log window*, a buffer of fixed size that you
//!   provide. When it is full, proposals are refused until you compact.
//! - Followers do not forward proposals. They refuse them and name the leader.
//! - Raft tolerates crashes, not Byzantine members. The transport must authenticate senders.

#[doc(hidden)]
pub mod adapter;
#[doc(hidden)]
pub mod canonical;
mod capacity;
mod compiled;
mod config;
mod configuration;
mod durable;
mod entry;
pub mod error;
mod event;
mod flight;
mod hollow;
mod lend;
#[cfg(feature = "defmt")]
mod logging;
pub mod message;
mod node;
mod progress;
mod raft;
mod read;
#[cfg(feature = "serde")]
mod serde;
pub mod session;
mod slices;
mod slot;
mod snapshot;
#[cfg(feature = "status")]
pub mod status;
mod types;
mod varint;
mod window;
pub mod wire;

pub use capacity::Capacity;
pub use config::{Config, ConfigBuilder, PRIORITY_MAX};
pub use configuration::{Change, Seat, Standing};
pub use durable::{RECORD_HEADER_BYTES_MAX, Record, Ticket, Write};
pub use entry::{ENTRY_HEADER_BYTES, Entries, Entry, EntryIter, EntryKind, PAYLOAD_BYTES_MAX};
pub use error::Fault;
pub use event::{DropReason, Event};
pub use flight::InFlight;
pub use lend::Fetch;
pub use message::{Message, Transmit};
pub use node::amnesia::Acknowledged;
pub use node::outbox::{Draft, Outgoing, Ready, Wanted};
pub use node::poll::Committed;
pub use node::recover::Survivor;
pub use node::restore::Recovered;
pub use progress::{CatchingUp, MemberProgress};
pub use raft::{Raft, Status};
pub use read::{ReadFailure, ReadOutcome, ReadTicket};
pub use snapshot::{Piece, Receipt};
pub use types::{
    EntryId, GroupId, HardState, Identity, Incarnation, LogIndex, Role, Snapshot, Term,
};

// Nearly every call takes a time or a node id, so these crates are re-exported.
pub use {clocks, quorum};

#[cfg(doc)]
#[doc = include_str!("../CONTRACT.md")]
pub mod contract {}

/// The examples of the README run as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
