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
//! Async links that carry the messages of a node on a microcontroller, without an allocator.
//!
//! A [`Link`] sends and receives whole messages, addressed by [`NodeId`]. Links stack: one at the
//! bottom talks to the hardware, and those above it add longer messages or encryption.
//!
//! ```
//! use links::{Error, Link};
//!
//! async fn echo<L: Link>(link: &mut L) -> Result<(), Error<L::DriverError>> {
//!     let mut buffer = [0; 256];
//!     let (from, len) = link.receive(&mut buffer).await?;
//!     link.send(from, &buffer[..len]).await
//! }
//! ```
//!
//! # Main types and features
//!
//! No feature is on by default.
//!
//! | type | feature | what it is |
//! |---|---|---|
//! | `can::Can` | `can` | a link over classic CAN or CAN FD, with fragmentation |
//! | `udp::embassy::Udp` | `embassy-net` | a link over embassy-net's UDP sockets |
//! | `udp::host::Udp` | `tokio` | the same link for a node with an operating system |
//! | [`Addressed`] | | a link over any [`Transceiver`], such as ESP-NOW |
//! | `serial::Serial` | `serial` | a transceiver over `embedded-io-async` |
//! | `lora::Lora` | `lora` | a transceiver over an SX127x, within a duty cycle |
//! | `fragments::Fragmented` | `fragments` | longer messages over any link |
//! | `sealed::Sealed` | `sealed` | authenticated encryption and replay protection over any link |
//!
//! `embassy-time` and `tokio` each add a [`Timer`], and `std` adds a sealed link's start counter in
//! a data directory. `defmt` and `serde` implement those crates' traits.
//!
//! # Limits
//!
//! Links do not retransmit. The drivers are tested against models, and have not run on hardware.
//! The README has examples and the other limits, and `WIRE.md` has the formats.

#[cfg(feature = "std")]
extern crate std;

/// Implements `Debug` and `defmt::Format` so that they print only the type's name, for types that
/// hold drivers or keys.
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

mod addressed;
#[cfg(feature = "can")]
pub mod can;
mod error;
#[cfg(feature = "fragments")]
pub mod fragments;
mod link;
#[cfg(feature = "lora")]
pub mod lora;
#[cfg(feature = "sealed")]
pub mod sealed;
#[cfg(feature = "serial")]
pub mod serial;
#[cfg(any(feature = "sealed", feature = "std"))]
pub mod start;
mod timer;
#[cfg(any(feature = "embassy-net", feature = "tokio"))]
pub mod udp;

pub use addressed::{ADDRESS_BYTES, Addressed, Transceiver};
pub use error::Error;
pub use link::Link;
#[cfg(feature = "embassy-time")]
pub use timer::EmbassyTimer;
pub use timer::Timer;
#[cfg(feature = "tokio")]
pub use timer::TokioTimer;

pub use clocks::{self, Duration, Instant};
#[cfg(feature = "embassy-net")]
pub use embassy_net;
#[cfg(feature = "serial")]
pub use embedded_io_async;
#[cfg(feature = "std")]
pub use node_io;
pub use quorum::{self, NodeId};
#[cfg(feature = "tokio")]
pub use tokio;
#[cfg(any(feature = "lora", feature = "serial"))]
pub use transports;
#[cfg(feature = "serial")]
pub use transports::embedded_io;
#[cfg(feature = "can")]
pub use {embedded_can, nb};
#[cfg(feature = "lora")]
pub use {embedded_hal, embedded_hal_async};

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
