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
//! Serial framing, a LoRa driver and a duty cycle for microcontrollers.
//!
//! They run over [`embedded_hal`] and [`embedded_io`], without an allocator. The crate `links`
//! builds its async, encrypted links on them.
//!
//! ```
//! use transports::serial::{Receiver, encode, line_bytes_max};
//!
//! const LINE: usize = line_bytes_max(64); // for frames of up to 64 bytes
//!
//! let bytes = encode::<LINE>(&[b"a Raft frame"]).expect("it fits"); // write these to the UART
//!
//! let mut receiver = Receiver::<LINE>::new();
//! let mut frames = Vec::new();
//! for byte in bytes {
//!     frames.extend(receiver.accept(byte).map(<[u8]>::to_vec));
//! }
//! assert_eq!(frames, [b"a Raft frame"]);
//! ```
//!
//! # Main types
//!
//! - [`serial::send`] and [`serial::Receiver`] frame a byte stream with COBS and a CRC-32.
//! - [`radio::Radio`] drives an SX1276, SX1277 or SX1278 over SPI.
//! - [`airtime::Modulation`] gives a frame's time on air, and [`duty_cycle::DutyCycle`] says when
//!   the next frame may be sent.
//! - [`signal::Signal`] lets an interrupt handler wake the main loop.
//!
//! # Features
//!
//! `defmt` and `serde` implement those crates' traits for the value and error types. Both are off
//! by default.
//!
//! # Limits
//!
//! Frames are neither authenticated nor encrypted. The radio driver is tested against a model of
//! the chip, and has not run on real hardware.

pub mod airtime;
pub mod duty_cycle;
pub mod radio;
pub mod serial;
pub mod signal;

pub use {clocks, embedded_hal, embedded_io, heapless};

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
