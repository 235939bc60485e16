//! The hybrid logical clock (HLC) algorithm as pure functions, shared by [`Clock`](super::Clock)
//! and the atomic clock.
//!
//! A timestamp is one integer: the physical time in microseconds, shifted left by `LOGICAL` bits,
//! plus a logical counter. The tests check the algorithm exhaustively for small field widths.
//!
//! To *tick* is to issue a timestamp for a local or send event, and to *observe* is to issue one
//! for a receive event. The *horizon* is the latest physical time that fits in a timestamp.

use core::fmt;
use core::num::NonZeroU32;

use super::{RunError, Time};
use crate::{Duration, WallTime};

/// How far timestamps may be ahead of the local physical clock. Old timestamps are never rejected.
///
/// Both limits are relative to the physical clock, so they cannot detect that it has jumped ahead
/// itself. Use a [`Watch`](super::Watch) for that.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Limits {
    /// How far a remote timestamp may be ahead. Later ones are rejected, so that one wrong clock
    /// cannot pull all others forward.
    ///
    /// A correct sender is ahead by up to the clock skew. After a burst, a crash or a step back of
    /// its clock, it can also be ahead by its own [`mint_ahead`](Self::mint_ahead). Allow for the
    /// sum, or its timestamps are rejected until physical time has caught up.
    pub accept_ahead: Duration,
    /// How far ahead this clock may issue ("mint") its own timestamps. This is the headroom for
    /// bursts, for a physical clock that is set back, and for following peers that are ahead.
    ///
    /// A remote timestamp between this limit and `accept_ahead` is valid, but can be observed only
    /// after a wait. The limit is capped at about eight years.
    pub mint_ahead: Duration,
}

/// `mint_ahead` is 500 ms and `accept_ahead` is 1 s. That suits machines whose clocks differ by at
/// most 500 ms.
impl Default for Limits {
    #[inline]
    fn default() -> Self {
        Self {
            accept_ahead: Duration::from_secs(1),
            mint_ahead: Duration::from_millis(500),
        }
    }
}

/// Why no timestamp was issued. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum TickError {
    /// The timestamp would be more than [`Limits::mint_ahead`] ahead of the physical clock, after a
    /// burst, a crash or a step back of that clock. Retry at `retry_at`.
    Exhausted {
        /// The earliest physical time at which the call succeeds, provided that no other timestamp
        /// is issued first.
        retry_at: WallTime,
    },
    /// The physical clock or the last timestamp has reached [`Time::HORIZON`]. Either the clock is
    /// wrong, or the epoch is too old for this number of logical bits.
    Horizon,
}

impl fmt::Display for TickError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exhausted { retry_at } => write!(
                f,
                "timestamps are too far ahead of the physical clock; retry when it reads {} us",
                retry_at.as_micros()
            ),
            Self::Horizon => f.write_str(
                "the time exceeds the range of this timestamp layout; check the physical clock",
            ),
        }
    }
}

impl core::error::Error for TickError {}

/// Why a remote timestamp was not observed. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ObserveError {
    /// The timestamp is more than [`Limits::accept_ahead`] ahead of the physical clock. Either the
    /// clock skew is too large, or the limit does not allow for the sender's `mint_ahead`. Drop the
    /// message and check both clocks.
    TooFarAhead {
        /// How far it is ahead.
        ahead: Duration,
    },
    /// The remote timestamp is valid, but this clock cannot issue a later one now. Keep the message
    /// and retry when the cause is gone.
    Tick(TickError),
}

impl From<TickError> for ObserveError {
    #[inline]
    fn from(error: TickError) -> Self {
        Self::Tick(error)
    }
}

impl fmt::Display for ObserveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFarAhead { ahead } => write!(
                f,
                "the timestamp is {} us ahead of the local clock; check for clock skew",
                ahead.as_micros()
            ),
            Self::Tick(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for ObserveError {}

/// The cap on [`Limits::mint_ahead`], about eight years. The overflow check in [`Rule::tick`]
/// relies on it being below 2^48 microseconds.
const ISSUE_AHEAD_CAP: Duration = Duration::from_micros((1 << 48) - 1);

/// Capped [`Limits`] with the functions that compute the next timestamp. The caller stores the last
/// one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Rule {
    limits: Limits,
}

impl Rule {
    pub(crate) const fn new(mut limits: Limits) -> Self {
        if limits.mint_ahead.as_micros() > ISSUE_AHEAD_CAP.as_micros() {
            limits.mint_ahead = ISSUE_AHEAD_CAP;
        }
        Self { limits }
    }

    pub(crate) const fn issue_ahead_max(&self) -> Duration {
        self.limits.mint_ahead
    }

    /// The last of `1 + extra` consecutive timestamps that are after `last`, not before `now`, and
    /// within `mint_ahead` of `now`.
    ///
    /// With `extra == 0` this is the send rule of `[Kulkarni14]`. Both parts are packed into one
    /// integer, so adding one increments the logical counter, and `max` compares the physical parts
    /// first.
    #[inline]
    pub(crate) fn tick<const LOGICAL: u32>(
        &self,
        last: Time<LOGICAL>,
        now: WallTime,
        extra: u32,
    ) -> Result<Time<LOGICAL>, TickError> {
        let now = now.as_micros();
        let next = last.bits().checked_add(1);
        let next = next.and_then(|next| next.max(now << LOGICAL).checked_add(extra.into()));
        match next {
            // If `now` is beyond `Time::HORIZON`, the shift above dropped up to 16 of its high
            // bits. The difference is then negative and wraps to at least 2^48, which exceeds every
            // limit. So one comparison checks both the limit and the horizon.
            Some(next)
                if (next >> LOGICAL).wrapping_sub(now) <= self.limits.mint_ahead.as_micros() =>
            {
                Ok(Time::from_bits(next))
            }
            _ => Err(self.tick_error(next.map(Time::<LOGICAL>::from_bits), now)),
        }
    }

    /// The last of `count` consecutive timestamps, otherwise as [`tick`](Rule::tick).
    #[inline]
    pub(crate) fn tick_run<const LOGICAL: u32>(
        &self,
        last: Time<LOGICAL>,
        now: WallTime,
        count: NonZeroU32,
    ) -> Result<Time<LOGICAL>, RunError> {
        let extra = count.get().saturating_sub(1);
        // The run alone spans more than `mint_ahead`, so waiting would not help.
        if u64::from(extra) >> LOGICAL > self.limits.mint_ahead.as_micros() {
            return Err(RunError::TooLong);
        }
        Ok(self.tick(last, now, extra)?)
    }

    /// The receive rule: as [`tick`](Rule::tick), but also after `remote`.
    #[inline]
    pub(crate) fn observe<const LOGICAL: u32>(
        &self,
        last: Time<LOGICAL>,
        now: WallTime,
        remote: Time<LOGICAL>,
    ) -> Result<Time<LOGICAL>, ObserveError> {
        let ahead = remote.wall().saturating_since(now);
        if ahead > self.limits.accept_ahead {
            return Err(ObserveError::TooFarAhead { ahead });
        }
        Ok(self.tick(last.max(remote), now, 0)?)
    }

    /// Why `tick` cannot issue `next`, which is `None` if it overflowed.
    #[cold]
    fn tick_error<const LOGICAL: u32>(&self, next: Option<Time<LOGICAL>>, now: u64) -> TickError {
        match next {
            Some(next) if now <= Time::<LOGICAL>::HORIZON.as_micros() => TickError::Exhausted {
                retry_at: next.wall().saturating_sub(self.limits.mint_ahead),
            },
            _ => TickError::Horizon,
        }
    }
}
