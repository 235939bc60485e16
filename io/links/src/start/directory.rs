//! The start counter of a sealed link, in a data directory.
//!
//! This is for nodes with an operating system. The counter grows each time the link is created, so
//! that no nonce repeats; the parent module explains how. The file holds the latest start number in
//! decimal, and a newline.

use core::num::NonZeroU32;
use std::format;
use std::hash::{BuildHasher, RandomState};

use node_io::{Directory, Error, file};

use super::Start;

const FILE: &str = "link-start";

/// Stores the next start number durably, and returns its start.
///
/// The number is at least `start_min`, which is 1 unless a link has stopped with
/// [`StartReused`](crate::Error::StartReused). Keep the directory open while the link runs: its
/// lock keeps a second process from running as this node.
///
/// # Errors
///
/// The file `link-start` cannot be read or written, is damaged, or holds the highest possible
/// number.
pub fn next(directory: &mut dyn Directory, start_min: NonZeroU32) -> Result<Start, Error> {
    let previous = match file::load(directory, FILE)? {
        Some(bytes) => parse(&bytes).ok_or(Error::damaged(FILE, 0, "it holds no number"))?,
        None => 0,
    };

    // `RandomState` is seeded by the operating system, so its hash serves as entropy.
    let start = Start::next(previous, start_min, RandomState::new().hash_one(()));
    let used_up = Error::Misuse("the start numbers are used up; change the key and the node id");
    let start = start.ok_or(used_up)?;
    file::store(directory, FILE, format!("{}\n", start.number()).as_bytes())?;
    Ok(start)
}

fn parse(bytes: &[u8]) -> Option<u32> {
    str::from_utf8(bytes).ok()?.strip_suffix('\n')?.parse().ok()
}
