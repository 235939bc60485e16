//! Digests (hashes) of states.
//!
//! Each member hashes its state at the same log index. The module `replica::verify` exchanges and
//! compares the digests. [`structure`] hashes a serde state, and [`shape`] tells whether two
//! programs write their states alike.
//!
//! A digest has to detect only accidental differences, not deliberate ones, so it has 64 bits.
//! Members compare digests across restarts and builds, so another hash of a value needs another
//! format of their announcements.

pub(crate) mod shape;
pub(crate) mod structure;

use shape::Shape;

/// The digest of a state. It is `pub` only because a hidden method of `Frozen` returns it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hashes {
    /// The hash that decides whether two states differ. For a serde state without `DIGEST`, it
    /// ignores empty fields, and the order of maps and sequences.
    pub(crate) content: u64,
    /// Like `content`, but the order of some sequences counts, as the [`Occasion`] says.
    pub(crate) ordered: u64,
    /// How the program has written the state. `None` if that is unknown, so that a difference in
    /// `content` proves nothing.
    pub(crate) shape: Option<Shape>,
}

/// Why a state is hashed. It is `pub` only because a hidden method of `Frozen` takes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    /// A needless difference would raise an alarm, or stop a member. So only the order of a
    /// sequence that is known to be a list counts, and the sign of a decimal zero does not.
    Comparison,
    /// A needless difference only restores the stored first state, and a missed one would rewrite
    /// history. So the order of every sequence counts. These hashes are stored, and never change.
    FirstState,
}

/// Hashes two words, whose order matters. The constants are those of SplitMix64.
const fn mix(first: u64, second: u64) -> u64 {
    let word = first.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 32)).wrapping_add(second);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

#[cfg(test)]
mod tests;
