//! What keeps the nonces of a sealed link from repeating: a stored counter, and entropy.
//!
//! The counter alone is enough as long as its storage is neither erased nor restored from a copy.
//! For those cases a [`Start`] has two random parts. A counter that is missing begins at one of 2³⁰
//! numbers, and the messages of every start begin at one of 2³⁹. So two starts that get the same
//! number, and send `n` messages each to one peer, share a nonce with a probability of `n` in 2³⁸.

#[cfg(feature = "std")]
mod directory;

use core::num::NonZeroU32;

#[cfg(feature = "std")]
pub use directory::next;

/// Half of the numbers that a frame can hold, so that as many remain for messages.
const FIRST_MESSAGES: u64 = 1 << 39;
/// A start that has to pass another board's number leaves at least this gap, so that neither takes
/// the other's numbers for its own.
const GAP: u32 = 1 << 16;
/// So many low bits of a gap are a hash of the `start_min` that it follows. The others are random,
/// so two starts that follow one `start_min` get the same number once in 2¹⁰.
const HASH_BITS: u32 = 6;

/// One start of a sealed link. It is not `Clone`, because it must be used only once.
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Start {
    number: NonZeroU32,
    pub(crate) first_message: u64,
}

impl Start {
    /// The start that follows the `stored` number, which is 0 if there is none. Store its
    /// [`number`](Self::number) durably before you make a link with it.
    ///
    /// `start_min` is 1 unless a link has stopped with [`StartReused`](crate::Error::StartReused).
    /// `entropy` is new at each call, from a random number generator. Returns `None` if the numbers
    /// are used up; then change the key and erase the counters of all nodes.
    pub fn next(stored: u32, start_min: NonZeroU32, entropy: u64) -> Option<Self> {
        let following = NonZeroU32::MIN.checked_add(stored)?;
        let entropy = mix(entropy);
        let [.., a, b, c, d] = mix(entropy).to_le_bytes();
        let random = u32::from_le_bytes([a, b, c, d]);
        let skipped = match start_min > NonZeroU32::MIN && start_min >= following {
            // Another peer may remember a slightly later start than the one that has objected.
            true => GAP + (random >> 16 >> HASH_BITS << HASH_BITS) + hash(start_min.get()),
            false if stored == 0 => random >> 2,
            false => 0,
        };
        let number = following.max(start_min).saturating_add(skipped);
        Some(Self::new(number, entropy))
    }

    /// Whether the `start_min` of a [`StartReused`](crate::Error::StartReused) was caused by a node
    /// with this id that has just restarted to pass `number`, this node's own start. Two such nodes
    /// would restart in turns for ever, so stop after a few of these errors.
    ///
    /// Allow many more of the other errors. They come from the nodes that had this id before, or from
    /// their recorded frames, and at most one in 64 of those passes for a rival. They can also come
    /// from two rivals at once, or from one of commit 639d299d or earlier.
    pub fn has_rival(number: u32, start_min: NonZeroU32) -> bool {
        let passed = number.wrapping_add(1);
        let rival = start_min.get() - 1;
        let extra = rival.wrapping_sub(passed).wrapping_sub(GAP);
        extra < GAP && extra % (1 << HASH_BITS) == hash(passed)
    }

    /// A start with this very number, for a caller that keeps its own counter. The number is higher
    /// than in every earlier start with this node id and key, and is durable already.
    pub const fn new(number: NonZeroU32, entropy: u64) -> Self {
        Self {
            number,
            first_message: entropy % FIRST_MESSAGES,
        }
    }

    /// The number to store.
    pub const fn number(&self) -> NonZeroU32 {
        self.number
    }
}

/// Fibonacci hashing, to [`HASH_BITS`] bits.
fn hash(number: u32) -> u32 {
    number.wrapping_mul(0x9e37_79b9) >> (u32::BITS - HASH_BITS)
}

/// A step of SplitMix64, so that every bit of the entropy counts in every part.
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}
