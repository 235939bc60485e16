//! NTP's cluster and combine algorithms, which turn several sources into one estimate.
//!
//! A source with a wrong time is a *falseticker*, or a liar in the public names. Clustering drops
//! outliers from the other sources, and the *survivors* are averaged.
//!
//! A source is a time server with its current estimate of the clock's offset. The NTP client calls
//! [`select`] whenever those estimates change. It classifies each source by the overlap of their
//! intervals, drops outliers one at a time, and averages the rest. `[Mills10]` is RFC 5905.

use core::{array, fmt};

use crate::{Duration, Estimate, Instant, Offset};

use super::{Interval, enclose, intersection};

/// Clustering stops at this number of survivors [Mills10 §11.2.2].
const SURVIVORS_MIN: usize = 3;

/// The estimate and the jitter of one time source.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Source {
    /// The offset and its error bound. The estimates of all sources must refer to the same instant.
    pub estimate: Estimate,
    /// The variation among this source's recent offsets.
    pub jitter: Duration,
}

/// The status of a source after selection.
#[doc(alias = "status")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Standing {
    /// The source has no estimate.
    #[default]
    Silent,
    /// A falseticker: its interval does not contain the true time, unless more sources are faulty
    /// than was assumed.
    #[doc(alias("falseticker", "Byzantine"))]
    Liar,
    /// The source may be correct, but others agree more closely.
    Outlier,
    /// The source contributes to the result.
    Survivor,
}

/// One estimate from several sources.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Selection<const N: usize> {
    /// The weighted mean of the survivors. Its error covers the true offset, unless there are more
    /// falsetickers than assumed.
    pub estimate: Estimate,
    /// The status of each source, in input order.
    #[cfg_attr(feature = "serde", serde(with = "crate::array"))]
    pub standings: [Standing; N],
}

/// Too few sources have an estimate, or no majority agrees. Add sources, or wait for the others.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct NoAgreement;

impl fmt::Display for NoAgreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too few sources answer, or no majority of them agrees; ask more of them")
    }
}

impl core::error::Error for NoAgreement {}

/// Combines the sources into one estimate, which is correct if at most `liars_max` of those present
/// are wrong.
///
/// # Errors
///
/// [`NoAgreement`].
///
/// ```
/// use clocks::sync::select::{Source, Standing, select};
/// use clocks::{Duration, Estimate, Instant, Offset};
///
/// let says = |offset, error| {
///     Some(Source {
///         estimate: Estimate {
///             at: Instant::ZERO,
///             offset: Offset::from_micros(offset),
///             error: Duration::from_micros(error),
///         },
///         jitter: Duration::from_micros(1),
///     })
/// };
/// let selection = select(&[says(100, 10), says(5_000, 3), None, says(106, 10)], 1).unwrap();
/// assert_eq!(selection.estimate.offset.as_micros(), 103);
/// assert_eq!(selection.estimate.error.as_micros(), 7); // their overlap is 96 to 110
/// assert_eq!(selection.standings[1], Standing::Liar);
/// ```
pub fn select<const N: usize>(
    sources: &[Option<Source>; N],
    liars_max: usize,
) -> Result<Selection<N>, NoAgreement> {
    // Pack the intervals of the sources that have an estimate into the front of an array.
    let mut intervals = [Interval::default(); N];
    let mut present = 0;
    for (slot, source) in intervals.iter_mut().zip(sources.iter().flatten()) {
        *slot = source.estimate.into();
        present += 1;
    }
    let intervals = intervals.get(..present).ok_or(NoAgreement)?;

    // `possible` contains the true offset if at most `liars_max` sources are wrong. `overlap` is
    // where a majority agrees, and only sources whose offset lies in it can survive.
    let possible = enclose(intervals, liars_max).ok_or(NoAgreement)?;
    // On very asymmetric paths, the midpoints of correct sources can lie outside every overlap.
    // `intersection` then fails, so fall back to the overlap of a majority.
    let overlap = intersection(intervals)
        .or_else(|| enclose(intervals, present.saturating_sub(1) / 2))
        .ok_or(NoAgreement)?;

    let mut standings = array::from_fn(|index| match sources.get(index) {
        Some(Some(source)) => classify(source, overlap, possible),
        _ => Standing::Silent,
    });
    while let Some(outlier) = next_outlier(sources, &standings) {
        if let Some(standing) = standings.get_mut(outlier) {
            *standing = Standing::Outlier;
        }
    }

    // A falseticker may be among the survivors, so the error must reach both ends of `possible`.
    let offset = mean(sources, &standings, overlap);
    let at = sources.iter().flatten().map(|source| source.estimate.at);
    Ok(Selection {
        estimate: Estimate {
            at: at.max().unwrap_or(Instant::ZERO),
            offset,
            error: offset
                .distance(possible.earliest)
                .max(offset.distance(possible.latest)),
        },
        standings,
    })
}

/// The status of a source before clustering. `possible` is the range that must contain the true
/// offset, and `overlap` is the range on which a majority agrees.
fn classify(source: &Source, overlap: Interval, possible: Interval) -> Standing {
    let reported = Interval::from(source.estimate);
    if reported.latest < possible.earliest || possible.latest < reported.earliest {
        Standing::Liar
    } else if overlap.contains(source.estimate.offset) {
        Standing::Survivor
    } else {
        Standing::Outlier
    }
}

/// The sources whose status is [`Standing::Survivor`], with their indexes.
fn survivors<'a>(
    sources: &'a [Option<Source>],
    standings: &'a [Standing],
) -> impl Iterator<Item = (usize, &'a Source)> + Clone {
    let all = sources.iter().zip(standings).enumerate();
    all.filter_map(|(index, (source, standing))| match standing {
        Standing::Survivor => Some((index, source.as_ref()?)),
        _ => None,
    })
}

/// The index of the survivor that is farthest from the others, if it should be dropped. That is the
/// case if its root mean square distance from them exceeds the smallest jitter of any survivor.
fn next_outlier(sources: &[Option<Source>], standings: &[Standing]) -> Option<usize> {
    let survivors = survivors(sources, standings);
    if survivors.clone().count() <= SURVIVORS_MIN {
        return None;
    }
    let squared_distances = |source: &Source| {
        survivors.clone().fold(0u64, |sum, (_, other)| {
            sum.saturating_add(square(
                source.estimate.offset.distance(other.estimate.offset),
            ))
        })
    };
    let (farthest, squared_distances) = survivors
        .clone()
        .map(|(index, source)| (index, squared_distances(source)))
        .max_by_key(|(_, squared_distances)| *squared_distances)?;

    // Compare sums of squares, which needs neither a division nor a square root.
    let others = u64::try_from(survivors.clone().count())
        .ok()?
        .saturating_sub(1);
    let jitter_min = survivors.map(|(_, source)| source.jitter).min()?;
    (squared_distances > square(jitter_min).saturating_mul(others)).then_some(farthest)
}

fn square(duration: Duration) -> u64 {
    duration.as_micros().saturating_pow(2)
}

/// The mean of the survivors, weighted by the inverse of their errors. All of them lie in
/// `overlap`, whose midpoint is the result if there are none.
fn mean(sources: &[Option<Source>], standings: &[Standing], overlap: Interval) -> Offset {
    // With 16-bit weights and 42-bit distances (51 days), a sum of 32 products fits in a `u64`.
    const WEIGHT_MAX: u64 = 1 << 16;
    const DISTANCE_MAX: u64 = 1 << 42;

    let survivors = survivors(sources, standings).map(|(_, source)| source.estimate);
    // The clamp rules out a division by zero and an overflow in the weights below.
    let error = |estimate: Estimate| estimate.error.as_micros().clamp(1, u64::MAX / WEIGHT_MAX);
    let Some(error_min) = survivors.clone().map(error).min() else {
        return overlap.middle();
    };

    // Average the distances from the start of `overlap`, which are small and never negative. The
    // survivor with the smallest error has the weight `WEIGHT_MAX`.
    let mut weight_sum = 0u64;
    let mut weighted_sum = 0u64;
    for estimate in survivors {
        let weight = error_min * WEIGHT_MAX / error(estimate);
        let distance = estimate.offset.distance(overlap.earliest).as_micros();
        weight_sum = weight_sum.saturating_add(weight);
        weighted_sum = weighted_sum.saturating_add(weight * distance.min(DISTANCE_MAX));
    }
    let distance = weighted_sum.checked_div(weight_sum).unwrap_or(0);
    Offset::from_micros(
        overlap
            .earliest
            .as_micros()
            .saturating_add_unsigned(distance),
    )
}
