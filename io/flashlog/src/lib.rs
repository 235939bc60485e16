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
//! A power-fail-safe write-ahead log (a journal) on NOR flash, blocking or async, without an
//! allocator.
//!
//! ```
//! use flashlog::embedded_storage_async::nor_flash::NorFlash;
//! use flashlog::{AsyncJournal, OpenError};
//!
//! /// Records this boot, and returns how many there have been.
//! async fn count_boots<F: NorFlash>(flash: F) -> Result<u32, OpenError<F::Error>> {
//!     let range = 0xf_0000..0xf_6000; // pages that the linker script keeps free
//!     let (mut buffer, mut boots) = ([0; 16], 0); // the buffer holds the longest record
//!     let count = |_: &[u8]| boots += 1;
//!     let mut journal = AsyncJournal::open_range(flash, range, &mut buffer, count).await?;
//!     journal.append(&[b"booted"]).await?; // durable when this returns
//!     Ok(boots + 1)
//! }
//! # use harness::async_flash::{Prompt, now};
//! # let mut flash = Prompt(simulator::contract::Flash::<8, 4096>::new(256));
//! # assert_eq!(now(count_boots(&mut flash)), Ok(1));
//! # assert_eq!(now(count_boots(&mut flash)), Ok(2));
//! ```
//!
//! [`Journal`] is the log for blocking drivers and [`AsyncJournal`] for async ones.
//! [`open_range`](Journal::open_range) replays it, [`append`](Journal::append) adds a record, and
//! [`begin_anew`](Journal::begin_anew) replaces all records atomically. [`OpenError`] and [`Error`]
//! say what failed, and [`Wear`] how long the flash will last.
//!
//! # Design
//!
//! Flash is erased a page at a time, and each word is programmed once. A power cut in either
//! operation can leave words that read differently from one day to the next or not at all, and
//! pages that only look erased. A checksum that matched once proves nothing about them.
//!
//! The pages form a ring. The records are in a numbered *segment* of consecutive good pages, which
//! grows to at most half of the ring. Then the live records move to a new segment right after it.
//!
//! - *A rewrite is appended* like a record while the segment has room, and pages are erased only as
//!   they are needed. So wear depends on the bytes written, and is spread over all pages.
//! - *Opening starts a new segment*, because the words at the end of the old one may be half
//!   programmed even if they look blank. So does the first call after an error or a cancellation.
//! - *Every write and erase is read back.* After a mismatch or an error of the driver, the call
//!   starts a new segment, which names the bad pages and skips them.
//! - *A marker follows each record.* A record without one was never acknowledged, and is dropped if
//!   nothing follows it. Any other bad record is an error.
//! - *A new segment is verified and then sealed twice.* Only the second seal allows the old
//!   segment to be erased. If that seal is half programmed and later fades, the first one is still
//!   there. This is why two pages are enough.
//! - *The old segment is then marked as retired*, so that the loss of the new one is an error and
//!   does not bring back older records.
//! - *Every page has a label* with its index and the number of pages, so a range that has changed
//!   is refused if it overlaps the journal anywhere.
//! - *A failed read counts as a torn word* only if it fails again after another read has succeeded.
//!   So a burst of bus errors is reported, and hides nothing.
//!
//! # Features
//!
//! `defmt` and `serde` implement those crates' traits for [`Wear`] and the error types. Both are
//! off by default.
//!
//! # Limits
//!
//! - The flash needs two pages, read words of at most 8 bytes, write words of at most 32, and
//!   erased bytes that read as `0xff`. The live records must fit in half of the pages.
//! - On flash with ECC, the driver must report an unreadable word as an error instead of faulting.
//! - It survives two power cuts in a row if only one of them leaves an operation half done.
//!
//! The README has the other limits, and notes on chips and on upgrading.

mod device;
mod error;
mod format;
mod geometry;
mod journal;
mod legacy;
mod log;
mod mode;
mod records;
mod survey;
mod wear;

pub use error::{Error, Misfit, OpenError};
pub use journal::{AsyncJournal, Journal, whole_flash};
pub use wear::Wear;

pub use {embedded_storage, embedded_storage_async};

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
