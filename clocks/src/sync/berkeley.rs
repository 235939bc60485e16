//! The Berkeley algorithm: a group without a reference clock agrees on a fault-tolerant average.
//!
//! Some groups have no time server, and only need their members to agree with each other. A plain
//! average of their clocks would be skewed by a single clock that reads 1970.
//!
//! A coordinator measures each member's offset from its own clock, and averages the largest set of
//! clocks in which no two differ by more than `gamma` `[Gusella89]`. It then sends each member an
//! adjustment. Unlike an absolute time, an adjustment is not affected by message delay. The member
//! passes it to its [`Discipline`](super::discipline::Discipline), which slews the clock and never
//! steps it back.
//!
//! # Bounds
//!
//! A round holds `N` clocks, including the coordinator's. Recording a response takes `N` steps, and
//! the average takes `N²`, once per round.
//!
//! This module does not elect the coordinator. The members agree with each other, but drift from
//! true time together.
//!
//! # Deviations
//!
//! The averaged set must contain a majority of the clocks that responded. Otherwise, if two halves
//! of a group disagree, the average could alternate between them from round to round.

use core::cmp::Reverse;
use core::fmt;

use crate::{Duration, Offset};

/// One round of measurements by the coordinator. Create a new one for each round.
///
/// ```
/// use clocks::sync::berkeley::Round;
/// use clocks::sync::discipline::{Config, Discipline};
/// use clocks::{Duration, Estimate, Instant, Offset};
///
/// let gamma = Duration::from_millis(20);
/// let mut round = Round::<char, 4>::new('a', gamma);
/// round.handle_answer('b', Offset::from_micros(3_000))?;
/// round.handle_answer('c', Offset::from_micros(-6_000))?;
/// round.handle_answer('d', Offset::from_micros(3_600_000_000))?;
///
/// // The clock of `d` is an hour ahead. It is not averaged, but it gets an adjustment too.
/// assert_eq!(round.average()?, Offset::from_micros(-1_000));
/// let mut adjustments = round.adjustments()?;
/// assert_eq!(adjustments.next(), Some(('a', Offset::from_micros(-1_000))));
/// assert_eq!(adjustments.next(), Some(('b', Offset::from_micros(-4_000))));
/// assert_eq!(adjustments.next(), Some(('c', Offset::from_micros(5_000))));
/// assert_eq!(adjustments.next(), Some(('d', Offset::from_micros(-3_600_001_000))));
///
/// // `b`, whose clock is already running, receives its adjustment and slows down.
/// let mut clock = Discipline::new(Config::default());
/// # let own = Offset::from_micros(5_003_000);
/// # clock.steer(Estimate { at: Instant::ZERO, offset: own, error: gamma });
/// let now = Instant::from_micros(70_000_000);
/// let shown = clock.now(now).expect("it was started");
/// let offset = Offset::between(now, shown).saturating_add(Offset::from_micros(-4_000));
/// clock.steer(Estimate { at: now, offset, error: gamma });
/// assert_eq!(clock.now(now), Some(shown));
/// assert_eq!(clock.remaining(), Offset::from_micros(-4_000));
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Round<I, const N: usize> {
    /// The maximum difference between two correct clocks.
    gamma: Duration,
    /// Each member's offset from the coordinator, followed by the free slots.
    clocks: [Option<(I, Offset)>; N],
}

impl<I: Copy + Ord, const N: usize> Round<I, N> {
    /// Starts a round. The coordinator's own clock takes part like any other.
    ///
    /// `gamma` is the maximum difference between two correct clocks: twice their drift between
    /// rounds, plus the errors of two measurements.
    #[must_use]
    pub fn new(coordinator: I, gamma: Duration) -> Self {
        const {
            assert!(
                N >= 2,
                "a round needs the coordinator and at least one other member"
            )
        };
        let mut clocks = [None; N];
        if let Some(first) = clocks.first_mut() {
            *first = Some((coordinator, Offset::default()));
        }
        Self { gamma, clocks }
    }

    /// Records a member's response: its clock leads the coordinator's by `ahead`, which is negative
    /// if it lags. A second response replaces the first.
    ///
    /// To measure it, query the member with a [`cristian::Exchange`](super::cristian::Exchange).
    /// `ahead` is the offset of that estimate minus the offset of the coordinator's own wall time.
    ///
    /// # Errors
    ///
    /// [`Full`] if the round already has `N` other clocks. Nothing changed.
    pub fn handle_answer(&mut self, member: I, ahead: Offset) -> Result<(), Full> {
        // The free slots come last, so the member's own slot is found first if it has one.
        let slot = self
            .clocks
            .iter_mut()
            .find(|slot| slot.is_none_or(|(id, _)| id == member))
            .ok_or(Full)?;
        *slot = Some((member, ahead));
        Ok(())
    }

    /// The group's offset from the coordinator, rounded down.
    ///
    /// It is the average of the largest set of clocks within `gamma`. Ties go to the narrowest set.
    ///
    /// # Errors
    ///
    /// [`Disagreement`]: leave the clocks unchanged until the next round.
    pub fn average(&self) -> Result<Offset, Disagreement> {
        let answered = self.offsets().count();
        // The count includes the coordinator's own clock.
        if answered < 2 {
            return Err(Disagreement::NobodyAnswered);
        }

        // Every set has an earliest clock, so it is enough to try each clock as the earliest. The
        // tuples rank the sets: the largest wins, and among those the narrowest.
        let sets = self.offsets().map(|earliest| {
            let width = self.within_gamma(earliest).max();
            (
                self.within_gamma(earliest).count(),
                Reverse(width),
                earliest,
            )
        });
        let Some((count, _, earliest)) = sets.max().filter(|(count, ..)| *count > answered / 2)
        else {
            return Err(Disagreement::NoMajority);
        };

        // Average the distances from `earliest`. Sum the quotients and the remainders separately,
        // so that the sum cannot overflow.
        let count = u64::try_from(count).unwrap_or(u64::MAX);
        let (quotients, remainders) = self
            .within_gamma(earliest)
            .map(|ahead| (ahead / count, ahead % count))
            .fold((0, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1));
        let average = earliest
            .as_micros()
            .saturating_add_unsigned(quotients + remainders / count);
        Ok(Offset::from_micros(average))
    }

    /// The adjustment for the coordinator and for each member that responded.
    ///
    /// # Errors
    ///
    /// As [`average`](Round::average).
    pub fn adjustments(&self) -> Result<impl Iterator<Item = (I, Offset)>, Disagreement> {
        let average = self.average()?;
        let clocks = self.clocks.iter().flatten();
        Ok(clocks.map(move |(id, offset)| (*id, average.saturating_sub(*offset))))
    }

    fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.clocks.iter().flatten().map(|(_, offset)| *offset)
    }

    /// The distances from `earliest`, in microseconds, of the clocks that are between zero and
    /// `gamma` ahead of it.
    fn within_gamma(&self, earliest: Offset) -> impl Iterator<Item = u64> {
        self.offsets()
            .filter(move |offset| *offset >= earliest)
            .map(move |offset| offset.distance(earliest).as_micros())
            .filter(|ahead| *ahead <= self.gamma.as_micros())
    }
}

/// More members responded than the [`Round`] can hold. Set `N` to the size of the group.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Full;

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "more members answered than the round has room for: make N the size of the group",
        )
    }
}

impl core::error::Error for Full {}

/// Why a round has no average.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Disagreement {
    /// No member has responded. Wait for responses, or check the network.
    NobodyAnswered,
    /// No majority of the clocks is within `gamma`. Increase it if rounds are far apart. Otherwise
    /// the clocks are faulty or have never been set.
    NoMajority,
}

impl fmt::Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NobodyAnswered => "no member answered the coordinator: ask again",
            Self::NoMajority => {
                "no majority of clocks agrees within gamma: synchronise more often, or set the \
                 clocks first"
            }
        })
    }
}

impl core::error::Error for Disagreement {}
