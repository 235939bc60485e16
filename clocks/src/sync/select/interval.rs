//! The interval overlap algorithms of time source selection.
//!
//! Each time server, or *source*, gives an interval that should contain the true offset of the
//! local clock. A source whose interval does not is a *falseticker*, or a liar in the public names.
//! [`select`](super::select) uses these functions to find the range that the correct sources agree
//! on. `[Mills10]` is RFC 5905.
//!
//! They check only endpoints, because the number of overlapping intervals changes nowhere else.

use crate::{Duration, Estimate, Offset};

/// A closed interval of possible offsets. An inverted interval is empty, and counts as a source
/// that is always wrong.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Interval {
    /// The smallest possible offset.
    pub earliest: Offset,
    /// The largest possible offset.
    pub latest: Offset,
}

impl Interval {
    /// Whether `offset` is in the interval, including its ends.
    #[inline]
    #[must_use]
    pub fn contains(&self, offset: Offset) -> bool {
        self.earliest <= offset && offset <= self.latest
    }

    /// The offset halfway between the ends, rounded down.
    #[inline]
    #[must_use]
    pub const fn middle(&self) -> Offset {
        let earliest = self.earliest.as_micros();
        let latest = self.latest.as_micros();
        // The sum could overflow, so add the common bits to half of the differing bits.
        Offset::from_micros((earliest & latest) + ((earliest ^ latest) >> 1))
    }

    /// The distance between the ends.
    #[inline]
    #[must_use]
    pub const fn width(&self) -> Duration {
        self.earliest.distance(self.latest)
    }
}

impl From<Estimate> for Interval {
    fn from(estimate: Estimate) -> Self {
        let offset = estimate.offset.as_micros();
        let error = estimate.error.as_micros();
        Self {
            earliest: Offset::from_micros(offset.saturating_sub_unsigned(error)),
            latest: Offset::from_micros(offset.saturating_add_unsigned(error)),
        }
    }
}

/// The interval on which the most sources agree.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Agreement {
    /// The intersection of those sources.
    pub interval: Interval,
    /// The number of those sources.
    pub sources: usize,
}

/// Marzullo's algorithm: the interval that the largest number of sources have in common.
///
/// Ties go to the narrowest interval, then to the earliest. Intervals that touch have a point in
/// common. Returns `None` if all intervals are empty.
///
/// ```
/// use clocks::Offset;
/// use clocks::sync::select::{Interval, marzullo};
///
/// let between = |earliest, latest| Interval {
///     earliest: Offset::from_micros(earliest),
///     latest: Offset::from_micros(latest),
/// };
/// let agreement = marzullo(&[between(8, 12), between(11, 13), between(14, 15)]).unwrap();
/// assert_eq!((agreement.interval, agreement.sources), (between(11, 12), 2));
/// ```
#[must_use]
pub fn marzullo(sources: &[Interval]) -> Option<Agreement> {
    let mut best: Option<Agreement> = None;
    // Every overlap begins at the start of an interval, so try each start. An inverted interval
    // does not contain its own start, and is skipped.
    let starts = sources
        .iter()
        .filter(|start| start.contains(start.earliest));
    for start in starts {
        // Intersect all intervals that contain this start.
        let mut agreement = Agreement {
            interval: Interval {
                earliest: start.earliest,
                latest: Offset::from_micros(i64::MAX),
            },
            sources: 0,
        };
        for source in sources {
            if source.contains(start.earliest) {
                agreement.sources += 1;
                agreement.interval.latest = agreement.interval.latest.min(source.latest);
            }
        }
        if best.is_none_or(|best| beats(&agreement, &best)) {
            best = Some(agreement);
        }
    }
    best
}

/// Whether `one` has more sources than `other`, or as many and a narrower or earlier interval.
fn beats(one: &Agreement, other: &Agreement) -> bool {
    let rank = |agreement: &Agreement| (agreement.interval.width(), agreement.interval.earliest);
    one.sources > other.sources || one.sources == other.sources && rank(one) < rank(other)
}

/// The smallest interval that contains the true offset if at most `liars` sources are wrong.
///
/// It spans all offsets that are in at least `sources.len() - liars` intervals. Returns `None` if
/// there is no such offset, which means that more sources are wrong, or if `liars` covers all
/// sources.
///
/// ```
/// use clocks::Offset;
/// use clocks::sync::select::{Interval, enclose};
///
/// let between = |earliest, latest| Interval {
///     earliest: Offset::from_micros(earliest),
///     latest: Offset::from_micros(latest),
/// };
/// // All three agree on 5 to 6. But if the last one is wrong, the offset may be as low as 2.
/// let sources = [between(0, 10), between(2, 6), between(5, 20)];
/// assert_eq!(enclose(&sources, 0), Some(between(5, 6)));
/// assert_eq!(enclose(&sources, 1), Some(between(2, 10)));
/// ```
#[must_use]
pub fn enclose(sources: &[Interval], liars: usize) -> Option<Interval> {
    let correct = sources
        .len()
        .checked_sub(liars)
        .filter(|correct| *correct > 0)?;
    let is_agreed = |offset: &Offset| {
        let containing = sources.iter().filter(|source| source.contains(*offset));
        containing.count() >= correct
    };

    let starts = sources.iter().map(|source| source.earliest);
    let ends = sources.iter().map(|source| source.latest);
    Some(Interval {
        earliest: starts.filter(is_agreed).min()?,
        latest: ends.filter(is_agreed).max()?,
    })
}

/// NTP's intersection algorithm [Mills10 §11.2.1].
///
/// It finds the smallest number of falsetickers, less than half of the sources, for which
/// [`enclose`] gives an interval with at most that many midpoints outside. Returns `None` if there
/// is none, in which case half or more of the sources may be wrong.
#[must_use]
pub fn intersection(sources: &[Interval]) -> Option<Interval> {
    (0..sources.len().div_ceil(2)).find_map(|liars| {
        let overlap = enclose(sources, liars)?;
        let outside = sources
            .iter()
            .filter(|source| !overlap.contains(source.middle()));
        (outside.count() <= liars).then_some(overlap)
    })
}
