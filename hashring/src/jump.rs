//! Jump consistent hashing and JumpBackHash, for consecutively numbered shards.
//!
//! # The problem
//!
//! Shards, partitions and worker processes often have no names, only the numbers from 0 to `count - 1`. `hash % count` finds
//! the owner of a key, but one more shard then moves nearly every key.
//!
//! # What works
//!
//! Let a key jump to the new number with probability 1/2 when the second shard comes, 1/3 when the third comes, and so on. All
//! shards then have equal shares, and a new one takes keys from all others while none moves between those. What remains is to
//! find the last jump before `count` without looking at all of them.
//!
//! | you have | take | because |
//! |---|---|---|
//! | numbered shards, no memory | [`JumpBack`] | constant time, whatever the count |
//! | other programs that use jump consistent hashing already | [`Jump`] | it gives their answers, bit for bit |
//!
//! # Bounds
//!
//! Four bytes of memory. [`JumpBack`] takes less than two random words on average, [`Jump`] a division for each of about
//! ln(`count`) jumps.
//!
//! # What it does not do
//!
//! Only the last number can leave. If any node may fail, hand its keys on with [`offers`](Placement::offers), or use a placement
//! over names, such as [`rendezvous`](crate::rendezvous).

mod published;

use core::{hint::select_unpredictable, num::NonZeroU32};

pub use published::Jump;

use crate::bits::{halves, part};
use crate::hash::{STEP, mix64};
use crate::{Key, Placement, basis};

/// Numbered nodes in constant time, from 1 to 2^32 - 1 of them `[Ertl24]`.
///
/// A change of the count is a new value.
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
/// # How
///
/// Jumps are found from the last one back. Half of the keys jump at least once between a power of two and the next, and their
/// last jump there goes to any of these numbers with equal probability. So one bit and one number stand for all jumps between two
/// powers of two, and the highest bit that is set leads to the last jump of all. Only where that went to `count` or beyond, the
/// one before it is needed, and so on.
///
/// # Deviations
///
/// The paper draws again until a number is low enough; here each further jump is drawn below the one after it, which takes fewer
/// draws. The random numbers are SplitMix64 from the key on. So the answers are not those of other programs.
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

    /// How many nodes there are.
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
        let half = below(count - 1);
        let top = half + 1;
        let word = mix64(key.hash());
        let (high, low) = halves(word);
        // Each bit says whether the key jumped among the numbers that have it as their highest: it did with probability 1/2.
        let jumps = high ^ low;
        let lower = jumps & half;
        // Neighbours among the jumps take their places from different halves of the word: one says nothing about the other.
        let (other, place) = halves(word.rotate_left(lower.count_ones() % 2 * 32));
        let places = below(lower);
        let lower = (lower & !places) | (place & places);
        let last = select_unpredictable(jumps & top == 0, 0, top | (other & half));
        let last = back_below(last, count, key);
        select_unpredictable(last > half, last, lower)
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = u32> {
        0..self.0.get()
    }
}

/// All bits below the highest one of `number`.
#[inline]
const fn below(number: u32) -> u32 {
    (u32::MAX >> 1) >> (number | 1).leading_zeros()
}

/// The last jump to a number below `count`, if the last one of all went to `last`: the one before it went to any lower number
/// with equal probability.
///
/// Two jumps back are tried whether they are needed or not, because no processor could predict it. They do for 96 keys in 100,
/// or more.
#[inline]
fn back_below(last: u32, count: u32, key: Key) -> u32 {
    let mut state = key.hash().wrapping_add(STEP);
    let (high, low) = halves(mix64(state));
    let once = part(last, high);
    let twice = part(once, low);
    let mut found = select_unpredictable(once < count, once, twice);
    found = select_unpredictable(last < count, last, found);
    while found >= count {
        state = state.wrapping_add(STEP);
        found = part(found, halves(mix64(state)).0);
    }
    found
}
