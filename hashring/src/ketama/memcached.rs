//! The ring of libmemcached, pylibmc and twemproxy.
//!
//! Each server gets points on the ring in proportion to its weight, four from each MD5 digest of
//! its name and a counter. Those programs compute the number of points with `float`s, and a
//! different rounding would send keys to other servers. This crate uses no floats, so [`SoftF32`]
//! emulates them. The other memcached clients share the functions here.

use super::md5::md5;
use super::{Program, Ring, Server};
use crate::ring::Point;
use crate::{Identifier, Refused};

/// The number of digests per server if all weights are equal. Each gives four points.
pub(super) const DIGESTS_PER_SERVER: u64 = 40;

/// The marker type for a [`Ring`] that hashes keys with MD5, as [`Ring::memcached`] and the other
/// memcached clients do.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Memcached {}

impl Program for Memcached {
    /// The first word of the MD5 of the key.
    #[inline]
    fn position(key: &[u8]) -> u32 {
        let [position, ..] = md5([key]);
        position
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]> + AsMut<[Point<I>]>> Ring<I, M, Memcached> {
    /// Builds the ring that these memcached clients use:
    ///
    /// - libmemcached with `MEMCACHED_BEHAVIOR_KETAMA_WEIGHTED`, which it turns on by itself once a
    ///   weight is above 1,
    /// - pylibmc with `behaviors={"ketama_weighted": True}`,
    /// - twemproxy with `distribution: ketama` and `hash: md5`. For its default hash, use
    ///   [`Ring::twemproxy`]. For any other, pass that hash to [`Key::at`](crate::Key::at) and call
    ///   [`owner`](crate::Placement::owner).
    ///
    /// The original libketama rounds differently. `MEMCACHED_BEHAVIOR_KETAMA`, or
    /// `behaviors={"ketama": True}`, also gives a different ring, with 100 points per server.
    ///
    /// # Keys
    ///
    /// The key is what the client hashes, which may be less than what it sends:
    ///
    /// - libmemcached leaves out the prefix that was set with `MEMCACHED_CALLBACK_PREFIX_KEY`,
    ///   unless `MEMCACHED_BEHAVIOR_HASH_WITH_PREFIX_KEY` is on. A prefix that the application
    ///   itself puts in front, as `key_prefix` in calls of pylibmc, is part of the key.
    /// - twemproxy with a `hash_tag` hashes only the text between its two characters.
    ///
    /// # Names
    ///
    /// The name is the host and port as configured in the client, such as `10.0.0.1:11212` or
    /// `cache.example:11212`. One `:11211` at its end is not hashed, so that port is optional. If
    /// a twemproxy server has an alias, use that, as [`Ring::twemproxy`] describes.
    ///
    /// # Weights
    ///
    /// Only their ratio matters. These programs compute a server's number of points in single
    /// precision and round down, so each of 25 equal servers has 156 points instead of 160. This
    /// ring emulates that with integers.
    ///
    /// # Errors
    ///
    /// The input is invalid, and the memory is unchanged.
    ///
    /// - [`Refused::NoNodes`]: there are no servers.
    /// - [`Refused::Duplicate`]: this server has the identifier or the name of another one.
    /// - [`Refused::ZeroWeight`]: this server's share of the total weight is too small for a point.
    /// - [`Refused::NoRoom`]: the memory must hold one more point than the ring has.
    /// - [`Refused::Overweight`]: no memory could be large enough.
    pub fn memcached(memory: M, servers: &[Server<'_, I>]) -> Result<Self, Refused<I>> {
        Self::build(
            memory,
            servers,
            weighted_count(servers)?,
            without_default_port,
            positions,
        )
    }
}

pub(super) fn total_weight<I>(servers: &[Server<'_, I>]) -> u64 {
    let weights = servers.iter().map(|server| u64::from(server.weight));
    weights.fold(0, u64::saturating_add)
}

/// Returns a function that gives a server's number of points, computed in single precision.
pub(super) fn weighted_count<I>(
    servers: &[Server<'_, I>],
) -> Result<impl Fn(&Server<'_, I>) -> u64, Refused<I>> {
    let total = SoftF32::new(total_weight(servers));
    let len = u32::try_from(servers.len()).map_err(|_| Refused::Overweight)?;
    let len = SoftF32::new(u64::from(len));
    Ok(move |server: &Server<'_, I>| {
        let share = SoftF32::new(u64::from(server.weight)).divided_by(total);
        // Each step rounds, so their order must be that of the other programs.
        4 * share
            .times(SoftF32::new(DIGESTS_PER_SERVER))
            .times(len)
            .floor()
    })
}

/// Strips memcached's default port, which libmemcached and twemproxy do not hash.
pub(super) fn without_default_port(name: &[u8]) -> &[u8] {
    name.strip_suffix(b":11211").unwrap_or(name)
}

/// Yields the positions of a server's points: the four words of the MD5 of `name-0`, then those of
/// `name-1`, and so on.
pub(super) fn positions(name: &[u8]) -> impl Iterator<Item = u32> {
    (0..=u32::MAX).flat_map(move |number| {
        let (digits, first) = decimal(number);
        md5([name, b"-", digits.get(first..).unwrap_or_default()])
    })
}

/// Returns the decimal digits of a number, right-aligned in an array, and the index of the first
/// digit.
fn decimal(number: u32) -> ([u8; 10], usize) {
    let mut digits = [b'0'; 10];
    let mut first = digits.len();
    let mut rest = number;
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + u8::try_from(rest % 10).unwrap_or(0);
        first -= 1;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    (digits, first)
}

/// An emulated single-precision float: a 24-bit significand and an exponent, rounded after each
/// step.
#[derive(Clone, Copy)]
struct SoftF32 {
    /// From 2^23 to 2^24, or 0. The value is `significand * 2^exponent`.
    significand: u64,
    exponent: i32,
}

impl SoftF32 {
    const fn new(number: u64) -> Self {
        Self::rounded(number, 0)
    }

    /// `significand * 2^exponent`, rounded to nearest with ties to even.
    const fn rounded(significand: u64, exponent: i32) -> Self {
        let length = u64::BITS - significand.leading_zeros();
        let Some(excess) = length.checked_sub(24) else {
            // The value has fewer than 24 bits, so it is exact and only needs normalising.
            return Self {
                significand: significand << (24 - length),
                exponent: exponent - (24 - length).cast_signed(),
            };
        };

        let kept = significand >> excess;
        let twice_dropped = (significand - (kept << excess)) << 1;
        // Round up if the dropped bits exceed half a unit, or equal it and `kept` is odd.
        let rounds_up = twice_dropped + (kept & 1) > 1 << excess;
        Self {
            significand: kept + rounds_up as u64,
            exponent: exponent + excess.cast_signed(),
        }
    }

    const fn times(self, other: Self) -> Self {
        Self::rounded(
            self.significand * other.significand,
            self.exponent + other.exponent,
        )
    }

    /// The rounded quotient. Dividing by zero gives zero.
    const fn divided_by(self, other: Self) -> Self {
        // The shift gives the quotient more bits than are kept, so that it can be rounded.
        let dividend = self.significand << 27;
        let Some(quotient) = dividend.checked_div(other.significand) else {
            return other;
        };
        // Append a sticky bit that says whether the quotient is inexact. With the shift by 27, that
        // makes 28 bits to take off the exponent.
        let inexact = quotient * other.significand != dividend;
        let exponent = self.exponent - other.exponent - 28;
        Self::rounded((quotient << 1) | inexact as u64, exponent)
    }

    /// The integer part, which must be below 2^64.
    const fn floor(self) -> u64 {
        let shift = self.exponent.unsigned_abs();
        match self.exponent {
            0.. => self.significand << shift,
            -63..0 => self.significand >> shift,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::mix64;

    #[test]
    fn emulated_floats_round_as_real_ones_do() {
        for seed in 0..10_000 {
            let left = mix64(seed) >> (33 + seed % 31);
            let right = (mix64(!seed) >> (33 + seed % 29)) + 1;
            let product = SoftF32::new(left).times(SoftF32::new(right));
            assert_eq!(product.floor(), (left as f32 * right as f32) as u64);
            // The larger dividend puts all bits of the quotient before the point.
            for dividend in [left, left << 30] {
                let quotient = SoftF32::new(dividend).divided_by(SoftF32::new(right));
                assert_eq!(quotient.floor(), (dividend as f32 / right as f32) as u64);
            }
        }
        assert_eq!(SoftF32::new(5).divided_by(SoftF32::new(0)).floor(), 0);
    }
}
