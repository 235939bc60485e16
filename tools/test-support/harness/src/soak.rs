//! The seeds of random tests in `cargo xtask soak`.
//!
//! CI runs the same seeds each time. With `SOAK=N`, a test runs ten times as many, and no two values
//! of N share a seed.

use std::io::Write as _;
use std::ops::Range;

const FACTOR: u64 = 10;
/// More seeds than any test takes.
const STRIDE: u64 = 100_000_000;

/// The seeds that a test runs in place of its `usual` ones.
///
/// # Panics
///
/// If `SOAK` is set to something other than a number.
pub fn seeds(usual: Range<u64>) -> Range<u64> {
    let Ok(slice) = std::env::var("SOAK") else {
        return usual;
    };
    let slice: u32 = slice.parse().expect("SOAK is the number of a slice");
    let first = usual.start + (u64::from(slice) + 1) * STRIDE;
    let count = (usual.end - usual.start) * FACTOR;
    // For the report. The test runner would swallow what `println!` prints.
    let _ = std::io::stderr().write_all(format!("\nfigure tests seeds {count} sum\n").as_bytes());
    first..first + count
}
