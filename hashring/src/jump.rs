//! Jump consistent hashing and JumpBackHash, for consecutively numbered shards.
//!
//! Shards, partitions and workers are often just numbered `0..count`. With `hash % count`, adding
//! one shard moves nearly every key.
//!
//! In jump hashing, a key jumps to the new shard with probability 1/2 when the second is added, 1/3
//! when the third is added, and so on. All shards then have equal shares, and keys move only to the
//! new one. The algorithms differ in how they find a key's last jump below `count` without trying
//! every shard.
//!
//! | you have | use | because |
//! |---|---|---|
//! | numbered shards, and no memory for a table | [`JumpBack`] | it takes constant time for any count |
//! | other programs that already use jump consistent hashing | [`Jump`] | it gives exactly their results |
//!
//! # Bounds
//!
//! Both take four bytes. [`JumpBack`] draws fewer than two random words on average. [`Jump`]
//! performs one division for each of about ln(`count`) jumps.
//!
//! # Limits
//!
//! Only the last shard can be removed. If any node may fail, fall back to the key's next candidates
//! ([`offers`](Placement::offers)), or use a placement over identifiers, such as
//! [`rendezvous`](crate::rendezvous).

mod published;

use core::{hint::select_unpredictable, num::NonZeroU32};

pub use published::Jump;

use crate::bits::{halves, uniform_below};
use crate::hash::{SPLITMIX_INCREMENT, mix64};
use crate::{Key, Placement, basis};

/// JumpBackHash: constant-time placement on 1 to 2^32 - 1 numbered nodes `[Ertl24]`.
///
/// To change the count, create a new value.
///
/// ```
/// use core::num::NonZeroU32;
/// use hashring::{Key, Placement, jump::JumpBack};
///
/// let (Some(ten), Some(eleven)) = (NonZeroU32::new(10), NonZeroU32::new(11)) else { return };
/// let (before, after) = (JumpBack::new(ten), JumpBack::new(eleven));
///
/// let key = Key::of(b"user:42");
/// assert!(before.owner(key) < 10);
/// assert!(after.owner(key) == before.owner(key) || after.owner(key) == 10);
/// ```
///
/// # Algorithm
///
/// Jumps are found from the last one backwards. Half of the keys jump at least once between one
/// power of two and the next, and their last jump in that range is uniformly distributed. So one
/// bit and one number describe each range, and the highest set bit leads to the last jump of all.
/// Earlier jumps are needed only if that one went to `count` or beyond.
///
/// # Deviations
///
/// The paper redraws until a number is low enough. Here each earlier jump is drawn below the later
/// one, which takes fewer draws. The random numbers come from SplitMix64, seeded with the key. So
/// the results differ from those of other implementations.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct JumpBack(NonZeroU32);

impl JumpBack {
    /// The nodes 0 to `count - 1`.
    #[inline]
    #[must_use]
    pub const fn new(count: NonZeroU32) -> Self {
        Self(count)
    }

    /// The number of nodes.
    #[inline]
    #[must_use]
    pub const fn count(self) -> NonZeroU32 {
        self.0
    }
}

impl Placement for JumpBack {
    type Node = u32;
    type Basis = basis::Count;

    #[inline]
    fn owner(&self, key: Key) -> u32 {
        let count = self.0.get();
        // The top range, `top_bit..2 * top_bit`, contains the last shard, so a jump into it may
        // overshoot `count`. `lower_shard` is the last jump in all lower ranges.
        let low_mask = mask_below_top_bit(count - 1);
        let top_bit = low_mask + 1;

        let word = mix64(key.hash());
        let (high, low) = halves(word);
        // Bit `i` says whether the key jumped within `2^i..2^(i + 1)`, which has probability 1/2.
        let jumps = high ^ low;
        let lower_jumps = jumps & low_mask;

        // Consecutive jumps take their targets from different halves of the word, so that they are
        // independent. The rotation swaps the halves if the number of lower jumps is odd.
        let (top_target, target) = halves(word.rotate_left(lower_jumps.count_ones() % 2 * 32));
        // The highest set bit selects the range, and `target` the shard within it.
        let mask = mask_below_top_bit(lower_jumps);
        let lower_shard = (lower_jumps & !mask) | (target & mask);

        // The last jump within the top range, or 0 if the key did not jump there.
        let last = select_unpredictable(jumps & top_bit == 0, 0, top_bit | (top_target & low_mask));
        let last = last_jump_below(last, count, key);
        // If no jump below `count` is in the top range, the lower ranges decide.
        select_unpredictable(last > low_mask, last, lower_shard)
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = u32> {
        0..self.0.get()
    }
}

/// A mask of all bits below the highest set bit of `number`.
#[inline]
const fn mask_below_top_bit(number: u32) -> u32 {
    (u32::MAX >> 1) >> (number | 1).leading_zeros()
}

/// The key's last jump to a shard below `count`, given a jump to the shard `last`. Each earlier
/// jump is uniformly distributed below the later one.
///
/// The first two steps back are computed unconditionally, because a branch would be unpredictable.
/// They suffice for at least 96 % of the keys.
#[inline]
fn last_jump_below(last: u32, count: u32, key: Key) -> u32 {
    let mut state = key.hash().wrapping_add(SPLITMIX_INCREMENT);
    let (high, low) = halves(mix64(state));
    let one_back = uniform_below(last, high);
    let two_back = uniform_below(one_back, low);
    let mut found = select_unpredictable(one_back < count, one_back, two_back);
    found = select_unpredictable(last < count, last, found);
    while found >= count {
        state = state.wrapping_add(SPLITMIX_INCREMENT);
        found = uniform_below(found, halves(mix64(state)).0);
    }
    found
}
