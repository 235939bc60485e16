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
//!
//! A peer may remember a higher number for the node's id, from a board that has been replaced. The
//! node then restarts above that number, and leaves a *gap*. A *rival* is another running node with
//! the same id: the two would keep restarting above each other, which [`Start::has_rival`] detects.

#[cfg(feature = "std")]
mod directory;

use core::num::NonZeroU32;

#[cfg(feature = "std")]
pub use directory::next;

/// The exclusive upper bound of a start's first message number. It is half of the numbers that a
/// frame can hold, so that the other half remains for messages.
const FIRST_MESSAGES: u64 = 1 << 39;
/// A start that has to exceed another board's number leaves at least this gap, so that neither
/// board takes the other's numbers for its own.
const GAP: u32 = 1 << 16;
/// A gap is `GAP` plus an extra of 16 bits. This many low bits of the extra are a hash of
/// `start_min`, by which `has_rival` recognises a gap. The other ten are random, so two starts that
/// follow one `start_min` get the same number once in 2¹⁰.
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
    /// Returns the start that follows the `stored` number, which is 0 if there is none. Store its
    /// [`number`](Self::number) durably before you create a link with it.
    ///
    /// `start_min` is 1 unless a link has stopped with [`StartReused`](crate::Error::StartReused).
    /// `entropy` is new at each call, from a random number generator. Returns `None` if the numbers
    /// are used up; then change the key and erase the counters of all nodes.
    pub fn next(stored: u32, start_min: NonZeroU32, entropy: u64) -> Option<Self> {
        let following = NonZeroU32::MIN.checked_add(stored)?;

        let entropy = mix(entropy);
        // Mix again, so that the start number and the first message number use different bits.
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
    /// Tolerate many more errors for which this returns `false`. They come from nodes that had this
    /// id before, or from their recorded frames; at most one in 64 of such errors is mistaken for a
    /// rival. The result can also be `false` if there are two rivals at once, or if the rival runs
    /// release 4 or earlier.
    pub fn has_rival(number: u32, start_min: NonZeroU32) -> bool {
        // A rival was given `number + 1` as its `start_min`. Its own start number is then that,
        // plus `GAP`, plus an extra whose low bits are the hash; see `next`.
        let rival_start_min = number.wrapping_add(1);
        let rival_start = start_min.get() - 1;
        let extra = rival_start.wrapping_sub(rival_start_min).wrapping_sub(GAP);
        extra < GAP && extra % (1 << HASH_BITS) == hash(rival_start_min)
    }

    /// Creates a start with exactly this number, for a caller that keeps its own counter. The
    /// number must be higher than in every earlier start with this node id and key, and must
    /// already be durable.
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

/// A step of SplitMix64, which makes every bit of the result depend on every bit of `value`.
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}
