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
//! Replicated settings without a leader: a CRDT map that microcontrollers keep on flash and sync
//! over any [`links::Link`], without an allocator.
//!
//! Every device reads and writes at any time, also when it is alone. A write is durable before it
//! is acknowledged, shown or sent. Of two concurrent writes to one key, all devices keep the same
//! one.
//!
//! ```
//! use replication_driver::{Handle, WriteError};
//!
//! const BRIGHTNESS: u8 = 0;
//!
//! // 32 settings of up to 16 bytes, and 4 peers.
//! async fn dim(settings: Handle<'_, 32, 16, 4>) -> Result<(), WriteError> {
//!     let level = settings.get(BRIGHTNESS).and_then(|it| it.first().copied());
//!     settings.set(BRIGHTNESS, &[level.unwrap_or(100) / 2]).await
//! }
//! ```
//!
//! # Main types
//!
//! | type | what it is |
//! |---|---|
//! | [`Config`] | the group, this device, its peers and two intervals |
//! | [`Resources`] | the memory that a runner shares with its handles |
//! | [`Runner`] | the task that owns the flash and the link, and seals the link with a key |
//! | [`Handle`], [`Changes`] | reading, writing and waiting for changes |
//! | [`Replica`] | the sans-IO state machine, for a loop of your own |
//!
//! # Features
//!
//! `defmt` and `serde` implement those crates' traits. Both are off by default.
//!
//! # Limits
//!
//! Keys are numbers below `KEYS`, and values are bytes. Keys change independently: there are no
//! transactions and no compare-and-swap. Peers are trusted. The README has a complete example and
//! the other limits, and `WIRE.md` has the formats.

/// Implements `Debug` and `defmt::Format` so that they print only the type's name, since settings
/// can be secrets.
macro_rules! opaque {
    ([$($generics:tt)*] $type:ty, $name:literal) => {
        impl<$($generics)*> core::fmt::Debug for $type {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_struct($name).finish_non_exhaustive()
            }
        }

        #[cfg(feature = "defmt")]
        impl<$($generics)*> defmt::Format for $type {
            fn format(&self, f: defmt::Formatter<'_>) {
                defmt::write!(f, "{=str} {{ .. }}", $name);
            }
        }
    };
}

mod config;
mod error;
mod map;
mod peer;
mod replica;
mod runner;
mod wire;

pub use config::Config;
pub use error::{Busy, ConfigError, Error, RestoreError, WriteError};
pub use map::Value;
pub use replica::{Replica, Status};
pub use runner::{Changes, Handle, Resources, Runner};
pub use wire::{MESSAGE_BYTES_MAX, VALUE_BYTES_MAX, buffer_bytes};

pub use clocks::{self, Duration, Instant};
pub use flashlog::embedded_storage;
pub use quorum::{self, NodeId};
pub use {embedded_storage_async, flashlog, heapless, links};

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
