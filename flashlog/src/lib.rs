#![no_std]
#![forbid(unsafe_code)]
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
//! A power-fail-safe write-ahead log (a journal) on NOR flash, without an allocator.
//!
//! ```
//! use flashlog::embedded_storage::nor_flash::NorFlash;
//! use flashlog::{Error, Journal};
//!
//! /// Records this boot, and returns how many there have been.
//! fn count_boots<F: NorFlash>(partition: F) -> Result<u32, Error<F::Error>> {
//!     let (mut buffer, mut boots) = ([0; 16], 0); // the buffer holds the longest record
//!     let mut journal = Journal::open(partition, &mut buffer, |_record| boots += 1)?;
//!     journal.append(&[b"booted"], &mut buffer)?; // durable when this returns
//!     Ok(boots + 1)
//! }
//! # let mut flash = simulator::contract::Flash::<8, 4096>::new(3);
//! assert_eq!(count_boots(&mut flash), Ok(1));
//! assert_eq!(count_boots(&mut flash), Ok(2));
//! ```
//!
//! [`Journal`] is the log: [`open`](Journal::open) replays it, [`append`](Journal::append) adds a
//! record, and [`begin_anew`](Journal::begin_anew) replaces all records atomically. [`Error`] says
//! what failed, and [`Misfit`] why a flash is not supported.
//!
//! # Design
//!
//! Flash is erased a page at a time, and each word is programmed once. A power cut in either
//! operation can leave words that read differently from one day to the next, and pages that only
//! look erased. A checksum that matched once proves nothing about them.
//!
//! The flash is divided into three areas. One is active: it starts with a sequence number, and the
//! records follow. A rewrite, and every `open`, writes the live records to the next area and its
//! sequence number last, so one area is always complete.
//!
//! - *`open` copies*, because it cannot tell whether the last words, or those after them, are half
//!   programmed.
//! - *There are three areas*, because a sequence number can be half programmed too. If the power
//!   fails while it is written and again in the next `open`, the area may look active once and then
//!   not. With two areas, the other one would be erased by then.
//! - *The sequence number is stored twice*, because one flipped bit would otherwise activate the
//!   previous area.
//! - *A commit marker follows each record.* A power cut leaves none, and a flipped bit does not
//!   remove it. So a torn record, which was never acknowledged, is dropped, while a corrupt one is
//!   an error.
//!
//! # Features
//!
//! `defmt` and `serde` implement those crates' traits for the error types. Both are off by default.
//!
//! # Limits
//!
//! - The flash needs a blocking driver, three pages, words of at most 8 bytes, and erased bytes
//!   that read as `0xff`. Any other is refused when it is first opened.
//! - The journal uses and erases all of the flash that it is given, so give it a partition. It does
//!   not store its geometry: moving or resizing the partition can lose records without an error.
//! - On flash with ECC, a torn word that cannot be read may keep the journal from opening again.
//! - A record takes up to 32 bytes more than its length, and all must fit in a third of the flash.
//!   Every `open` and every rewrite erases a third, in rotation.
//! - It survives two power cuts in a row if only one of them leaves an operation half done.

mod area;
mod journal;

pub use journal::{Error, Journal, Misfit};

pub use embedded_storage;

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
