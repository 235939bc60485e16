//! Jump consistent hashing as published, for compatibility with other programs.
//!
//! As shards are added, a key *jumps* to the new shard now and then. [`Jump`] follows the key's
//! jumps from shard 0 on, and the last one below the number of shards is the owner. The published
//! code computes each jump in floating point. This crate uses no floats, so it reproduces that
//! rounding with integers.

use core::num::NonZeroU32;

use crate::{Key, Placement, basis};

/// Jump consistent hashing as published `[Lamping14]`, for compatibility with other programs.
///
/// For the same 64-bit hash and count, it gives the same result as the published code, which most
/// libraries and databases with a "jump hash" use. Pass their hash of the key to [`Key::new`]. The
/// count may exceed their limit of 2^31 - 1.
///
/// ```
/// use core::num::NonZeroU32;
/// use hashring::{Key, Placement, jump::Jump};
///
/// let Some(count) = NonZeroU32::new(1024) else { return };
/// assert_eq!(Jump::new(count).owner(Key::new(256)), 520);
/// ```
///
/// # Without floats
///
/// The published code uses double precision and rounds twice. An integer division gives the same
/// next jump unless the quotient is so close to an integer that rounding could cross it. Only then
/// are the two floating-point roundings emulated.
#[doc(alias = "JumpHash")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Jump(NonZeroU32);

impl Jump {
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

impl Placement for Jump {
    type Node = u32;
    type Basis = basis::Count;

    fn owner(&self, key: Key) -> u32 {
        let count = self.0.get();
        let mut state = key.hash();
        let mut owner = 0;
        loop {
            // The linear congruential generator of the published code.
            state = state
                .wrapping_mul(2_862_933_555_777_941_757)
                .wrapping_add(1);
            let divisor = NonZeroU32::MIN.saturating_add(upper_31(state));
            match u32::try_from(next_jump(u64::from(owner) + 1, divisor)) {
                Ok(next) if next < count => owner = next,
                _ => return owner,
            }
        }
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = u32> {
        0..self.0.get()
    }
}

/// The high 31 bits of the generator's state, which the published code uses as the random number.
#[inline]
const fn upper_31(state: u64) -> u32 {
    (state >> 33) as u32
}

/// Returns the shard of the next jump: the integer part of `from * (2^31 / divisor)`, with both
/// operations rounded to 53 bits. `from` is the current shard plus one. It is at most 2^32, and
/// `divisor` at most 2^31.
#[inline]
fn next_jump(from: u64, divisor: NonZeroU32) -> u64 {
    let divisor = u64::from(divisor.get());
    let product = from << 31;
    let next = product / divisor;
    let remainder = product % divisor;

    // The two roundings have a relative error of at most 2^-52. In units of the remainder, that is
    // less than this margin. If the remainder is further than that from both 0 and `divisor`,
    // rounding cannot change the integer part.
    let rounding_margin = (from >> 21) + 1;
    if remainder >= rounding_margin && remainder + rounding_margin <= divisor {
        next
    } else {
        next_jump_rounded(from, divisor)
    }
}

/// Computes `next_jump` by emulating the floating-point steps of the published code.
#[cold]
fn next_jump_rounded(from: u64, divisor: u64) -> u64 {
    // Compute the significand of `2^31 / divisor`: a 53-bit `quotient`, scaled by `2^(21 + bits)`.
    // The dividend `2^(52 + bits)` may exceed 64 bits, so the division is in two steps.
    let bits = u64::BITS - (divisor - 1).leading_zeros();
    let first_shift = (52 + bits).min(62);
    let second_shift = 52 + bits - first_shift;
    let remainder = ((1 << first_shift) % divisor) << second_shift;
    let quotient = (((1 << first_shift) / divisor) << second_shift) + remainder / divisor;
    let remainder = remainder % divisor;
    // The first rounding, to nearest with ties to even.
    let rounds_up = 2 * remainder > divisor || (2 * remainder == divisor && quotient % 2 == 1);
    let quotient = quotient + u64::from(rounds_up);

    // Multiply by `from`, and round the product to 53 bits too.
    let product = u128::from(from) * u128::from(quotient);
    let excess_bits = (u128::BITS - product.leading_zeros()).saturating_sub(53);
    // Round to nearest, ties to even: add half a unit in the last place, minus one if that place is
    // even.
    let half = (1 << excess_bits) >> 1;
    let odd = (product >> excess_bits) & 1;
    let rounded = match excess_bits {
        0 => product,
        _ => ((product + half - 1 + odd) >> excess_bits) << excess_bits,
    };
    u64::try_from(rounded >> (21 + bits)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::mix64;

    #[test]
    fn jumps_of_every_size_round_as_floats_do() {
        for seed in 0..20_000 {
            let from = (mix64(seed) >> (32 + seed % 32)) + 1;
            let any = (mix64(!seed) >> (33 + seed % 31)) + 1;
            // Rounding matters most where the exact quotient is a whole number.
            for divisor in [any, (from << (seed % 7)).min(1 << 31)] {
                let expected = (from as f64 * (2_147_483_648.0 / divisor as f64)) as u64;
                assert_eq!(next_jump_rounded(from, divisor), expected, "{seed}");
                let divisor = NonZeroU32::new(divisor as u32).unwrap();
                assert_eq!(next_jump(from, divisor), expected, "{seed}");
            }
        }
    }
}
