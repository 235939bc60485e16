//! Keeps the nonces of a sealed link from repeating, with a stored counter and with entropy.
//!
//! A *start* is one run of a node's link, from its creation until it is dropped or the node resets.
//! The counter gives each start a higher number, which is part of every nonce.
//!
//! The counter alone is enough as long as its storage is neither erased nor restored from a
//! copy. For those cases a [`Start`] has two random parts. A counter that is missing begins at
//! one of 2³⁰ numbers, and the messages of every start begin at one of 2³⁹. So two starts that
//! get the same number, and send `n` messages each to one peer, share a nonce with a
//! probability of `n` in 2³⁸.

#[cfg(feature = "std")]
mod directory;

use core::num::NonZeroU32;

#[cfg(feature = "std")]
pub use directory::next;

/// The first message number of a start is below this. It is half of the numbers that a frame can
/// hold, so that as many remain for messages.
const FIRST_MESSAGES: u64 = 1 << 39;
/// A start that has to exceed another board's number leaves at least this gap, so that neither
/// board takes the other's numbers for its own.
const GAP: u32 = 1 << 16;
/// The number of low bits of a gap that are a hash of the `start_min` that it follows. `has_rival`
/// recognises a gap by them. The other bits are random, so two starts that follow one `start_min`
/// get the same number once in 2¹⁰.
const HASH_BITS: u32 = 6;

/// One start of a sealed link. It is not `Clone`, because it must be used only once.
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Start {
    number: NonZeroU32,
    /// The number of the first message to each peer.
    pub(crate) first_message: u64,
}

impl Start {
    /// The start that follows the `stored` number, which is 0 if there is none. Store its
    /// [`number`](Self::number) durably before you create a link with it.
    ///
    /// `start_min` is 1 unless a link has stopped with [`StartReused`](crate::Error::StartReused).
    /// `entropy` is new at each call, from a random number generator. Returns `None` if the numbers
    /// are used up; then change the key and erase the counters of all nodes.
    pub fn next(stored: u32, start_min: NonZeroU32, entropy: u64) -> Option<Self> {
        let following = NonZeroU32::MIN.checked_add(stored)?;
        let entropy = mix(entropy);
        let [.., a, b, c, d] = mix(entropy).to_le_bytes();
        let random = u32::from_le_bytes([a, b, c, d]);

        let skipped = if start_min > NonZeroU32::MIN && start_min >= following {
            // Leave a gap, because another peer may remember a slightly later start than the peer
            // that has objected. The part beyond `GAP` has 16 bits: random ones, then the hash.
            GAP + (random >> 16 >> HASH_BITS << HASH_BITS) + hash(start_min.get())
        } else if stored == 0 {
            // The counter may have been erased, so begin at a random number below 2³⁰.
            random >> 2
        } else {
            0
        };
        let number = following.max(start_min).saturating_add(skipped);
        Some(Self::new(number, entropy))
    }

    /// Whether the `start_min` of a [`StartReused`](crate::Error::StartReused) was caused by a
    /// rival: a node with this id that has just restarted to exceed `number`, this node's own
    /// start. Two such nodes would restart in turns for ever, so stop after a few of these errors.
    ///
    /// Allow many more of the errors for which this returns `false`. They come from the nodes that
    /// had this id before, or from their recorded frames, and at most one in 64 of those passes for
    /// a rival. They can also come from two rivals at once, or from one of commit 639d299d or
    /// earlier.
    pub fn has_rival(number: u32, start_min: NonZeroU32) -> bool {
        // A rival was given `number + 1` as its `start_min`. Its own start number is then that,
        // plus `GAP`, plus an extra whose low bits are the hash; see `next`.
        let passed = number.wrapping_add(1);
        let rival = start_min.get() - 1;
        let extra = rival.wrapping_sub(passed).wrapping_sub(GAP);
        extra < GAP && extra % (1 << HASH_BITS) == hash(passed)
    }

    /// A start with exactly this number, for a caller that keeps its own counter. The number must
    /// be higher than in every earlier start with this node id and key, and must already be
    /// durable.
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
