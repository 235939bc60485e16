//! The logarithm of a node's hash score for a key, in integer arithmetic.
//!
//! Weighted rendezvous hashing gives a key to the node with the lowest `-log(score) / weight`,
//! where the score is a 64-bit hash of the node and the key, read as a fraction of 2^64. Every
//! machine must pick the same node, so the logarithm comes from a fixed table instead of
//! floating-point arithmetic.

/// The table divides the range between two powers of two into `2^SEGMENTS_LOG2` segments.
const SEGMENTS_LOG2: u32 = 5;

/// `-log2(1 - t / 2) / t` for `t` = 0, 1/32, ..., 1, times 2^31. The entry for 0 is the limit,
/// `1 / (2 ln 2)`.
const SLOPES: [u32; 33] = [
    1_549_082_005,
    1_561_311_768,
    1_573_802_791,
    1_586_564_640,
    1_599_607_387,
    1_612_941_648,
    1_626_578_617,
    1_640_530_112,
    1_654_808_619,
    1_669_427_342,
    1_684_400_259,
    1_699_742_181,
    1_715_468_818,
    1_731_596_853,
    1_748_144_020,
    1_765_129_194,
    1_782_572_486,
    1_800_495_356,
    1_818_920_726,
    1_837_873_122,
    1_857_378_815,
    1_877_465_992,
    1_898_164_942,
    1_919_508_264,
    1_941_531_105,
    1_964_271_424,
    1_987_770_298,
    2_012_072_261,
    2_037_225_698,
    2_063_283_292,
    2_090_302_535,
    2_118_346_325,
    2_147_483_648,
];

/// `-log2(score / 2^64)` with 57 fractional bits. It is never zero, and never increases with
/// `score`.
///
/// The relative error is below 1 in 10,000, except for a few scores so close to 0 or 2^64 that they
/// have too few significant bits.
///
/// The leading zeros give the integer part. The highest scores have logarithms close to 0, which
/// are compared by ratio, so a plain table of logarithms would be too imprecise for them. The table
/// instead holds the *slope*: the logarithm divided by the score's distance from the next power of
/// two. That varies little, so it can be interpolated.
#[inline]
pub(super) fn logarithm(score: u64) -> u64 {
    // Setting the lowest bit keeps the shift below 64, even for a score of 0.
    let zeros = (score | 1).leading_zeros();
    // The distance below the next power of two, as a fraction with 63 bits.
    let distance = !((score | 1) << zeros);
    let slope = slope(distance);

    // Multiply the distance by the slope in two halves, so that each product fits in 64 bits. The
    // sum has 62 fractional bits, and the shift by 5 leaves 57.
    let high = distance >> 32;
    let low = distance & 0xffff_ffff;
    let fraction = (high * slope + ((low * slope) >> 32)) >> 5;
    // Adding 1 keeps the result from being zero.
    (u64::from(zeros) << 57) + fraction + 1
}

/// A cheap lower bound on [`logarithm`] that is tight for the highest scores. It uses
/// `-log2(1 - x) >= x / ln 2`, with 23/16 in place of `1 / ln 2`.
#[inline]
pub(super) const fn logarithm_min(score: u64) -> u64 {
    // `!score` is `x` with 64 fractional bits. Shifting by 7 leaves 57, and 4 more divide by 16.
    (!score >> 11) * 23
}

/// Interpolates linearly between two entries of [`SLOPES`].
#[inline]
fn slope(distance: u64) -> u64 {
    const OFFSET_BITS: u32 = 26;
    // The top bits of the distance select the segment, and the next ones the offset within it.
    let offset = (distance >> (63 - SEGMENTS_LOG2 - OFFSET_BITS)) & ((1 << OFFSET_BITS) - 1);
    let segment = (distance >> (63 - SEGMENTS_LOG2)) & ((1 << SEGMENTS_LOG2) - 1);
    let segment = usize::try_from(segment).unwrap_or(0);
    match (SLOPES.get(segment), SLOPES.get(segment + 1)) {
        (Some(lower), Some(upper)) => {
            let (lower, upper) = (u64::from(*lower), u64::from(*upper));
            lower + (((upper - lower) * offset) >> OFFSET_BITS)
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::mix64;

    #[test]
    fn logarithm_and_its_bound_are_as_exact_as_documented() {
        let unit = 2_f64.powi(57);
        for seed in 1..2_000 {
            let low = (mix64(seed) | 1 << 63) >> (1 + seed % 40);
            let fraction = low as f64 / 2_f64.powi(64);
            let near_one = -(-fraction).ln_1p() / core::f64::consts::LN_2;
            for (score, exact) in [(low, -fraction.log2()), (!low, near_one)] {
                let ratio = logarithm(score) as f64 / unit / exact;
                assert!((ratio - 1.0).abs() < 1e-4, "{score}");
                assert!(logarithm_min(score) <= logarithm(score));
                assert!(logarithm(score + 1) <= logarithm(score));
            }
            assert!(logarithm_min(!low) as f64 / unit > 1.43 * fraction);
        }
    }

    #[test]
    fn extreme_scores_have_finite_positive_logarithms() {
        assert_eq!(logarithm(u64::MAX), 1);
        assert_eq!(logarithm(0), logarithm(1));
        assert_eq!(logarithm(0).div_ceil(1 << 57), 64);
    }
}
