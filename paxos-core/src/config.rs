//! Who a member is, among whom, and how patient.

use core::fmt;
use core::hash::{Hash, Hasher};

use clocks::{Duration, Instant, Jitter, Latest};
use quorum::systems::ReadWrite;
use quorum::{Member, MemberSet, System};

use crate::{Ballot, Epoch};

/// How many rounds a message may move the latest ballot that is known. A member that could jump to the last round would end all
/// attempts; one that slept through a thousand changes a second for years comes back after a few messages.
const LEAP_MAX: u64 = 1 << 32;

/// How often a waiting time doubles at most.
const DOUBLINGS_MAX: u8 = 6;

/// What every machine of this crate has to know.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config<P, A> {
    /// This member. If neither the rule nor the learners name it, all others drop what it says: [`new`](Self::new) refuses that.
    pub me: Member,
    /// Among which members. Everybody must mean the same by it.
    pub epoch: Epoch,
    /// Who must promise (`read`) and who must accept (`write`); that they meet is checked by the type, `[Howard16]`.
    pub rule: ReadWrite<P, A>,
    /// Who is told what is decided, and decides nothing: for copies near those who read, and for members that are yet to catch up.
    /// They belong to the epoch as the rule does: everybody must mean the same ones, and others begin with another epoch.
    pub learners: MemberSet,
    /// The timeout after which an unanswered request is repeated: a few round trips with a write
    /// each.
    #[doc(alias = "timeout")]
    pub patience: Duration,
}

/// Why there is no such member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ConfigError {
    /// It is a non-member, neither a voter nor a learner: the others would drop its messages.
    #[doc(alias = "non-member")]
    Stranger,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stranger => "this process is neither named by the rule nor a learner",
        })
    }
}

impl core::error::Error for ConfigError {}

impl<P: System, A: System> Config<P, A> {
    /// What a member has to know, with each field as its argument.
    ///
    /// # Errors
    ///
    /// [`ConfigError::Stranger`] if `me` is no member. With fields that are written one by one nobody notices that, and what such a
    /// process proposes comes to nothing.
    pub fn new(
        me: Member,
        epoch: Epoch,
        rule: ReadWrite<P, A>,
        learners: MemberSet,
        patience: Duration,
    ) -> Result<Self, ConfigError> {
        let config = Self {
            me,
            epoch,
            rule,
            learners,
            patience,
        };
        match config.everybody().contains(me) {
            true => Ok(config),
            false => Err(ConfigError::Stranger),
        }
    }

    /// The same with some patience at least: a timer that is always due would keep the driver busy for ever.
    pub(crate) fn patient(mut self) -> Self {
        self.patience = self.patience.max(Duration::from_micros(1));
        self
    }

    /// Whoever has a part in it, but this member.
    #[inline]
    pub(crate) fn others(&self) -> MemberSet {
        self.everybody().difference(MemberSet::single(self.me))
    }

    /// Everybody.
    #[inline]
    pub(crate) fn everybody(&self) -> MemberSet {
        self.voters().union(self.learners)
    }

    /// Whoever has a part in a decision.
    #[inline]
    pub(crate) fn voters(&self) -> MemberSet {
        self.rule
            .read()
            .members()
            .union(self.rule.write().members())
    }

    /// Whether a ballot is one of this epoch, and not too far ahead to take part in it, if `latest` is the latest one known.
    #[inline]
    pub(crate) fn is_near(&self, latest: Option<Ballot>, ballot: Ballot) -> bool {
        let latest = latest.map_or(0, Ballot::round);
        ballot.epoch() == self.epoch && ballot.round() <= latest.saturating_add(LEAP_MAX)
    }

    /// The latest ballot known, if it is of this epoch.
    #[inline]
    pub(crate) fn of_epoch(&self, latest: Option<Ballot>) -> Option<Ballot> {
        latest.filter(|latest| latest.epoch() == self.epoch)
    }

    /// What is known once somebody has told of `ballot`: the ballot, or one on the way there. `None` if it is of another epoch.
    pub(crate) fn reach(&self, latest: Option<Ballot>, ballot: Ballot) -> Option<Ballot> {
        if self.is_near(latest, ballot) {
            return Some(ballot);
        }
        let before = latest.map_or(0, Ballot::round) + (LEAP_MAX - 1);
        (ballot.epoch() == self.epoch).then(|| Ballot::of(self.epoch, before, ballot.member()))
    }
}

/// Whether a timer that was set for at most `longest` was set from a wrong reading of the clock.
///
/// This is the threshold of [`Latest`] for machines that keep no time but one timer. They need not
/// wait for a second reading, because an early timer only repeats a request.
#[inline]
pub(crate) fn is_far_ahead(timer: Instant, now: Instant, longest: Duration) -> bool {
    timer.saturating_since(now) > longest.saturating_add(Latest::FAR)
}

/// When to repeat a request, and how long to leave the others alone.
///
/// Two who always come back at once would cut each other short for ever. So each waits for a random time, the longer the more
/// often others were in the way.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Pace {
    timer: Option<Instant>,
    /// Attempts in a row that others cut short.
    defeats: u8,
    jitter: Jitter,
}

/// By when it is time. How often others were in the way, and chance, only say how long the next wait is.
impl PartialEq for Pace {
    fn eq(&self, other: &Self) -> bool {
        self.timer == other.timer
    }
}

impl Eq for Pace {}

impl Hash for Pace {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.timer.hash(state);
    }
}

impl Pace {
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            timer: None,
            defeats: 0,
            jitter: Jitter::new(seed),
        }
    }

    #[inline]
    pub(crate) const fn timer(&self) -> Option<Instant> {
        self.timer
    }

    /// Whether it is time.
    #[inline]
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.timer.is_some_and(|timer| timer <= now)
    }

    /// Restarts a timer that was set from a reading far in the future.
    #[inline]
    pub(crate) fn correct(&mut self, now: Instant, patience: Duration) {
        // The first comparison spares nearly all calls the multiplication.
        if let Some(timer) = self.timer
            && is_far_ahead(timer, now, Duration::ZERO)
            && is_far_ahead(timer, now, self.longest(patience))
        {
            self.repeat(now, patience);
        }
    }

    /// The upper bound of the next random wait, and of the current one.
    fn longest(&self, patience: Duration) -> Duration {
        patience.saturating_mul(2 << self.defeats.min(DOUBLINGS_MAX))
    }

    pub(crate) const fn stop(&mut self) {
        self.timer = None;
    }

    /// After `patience` the request is repeated.
    pub(crate) fn repeat(&mut self, now: Instant, patience: Duration) {
        self.timer = Some(now.saturating_add(patience));
    }

    /// An attempt succeeded, so nobody is in the way.
    pub(crate) const fn succeed(&mut self) {
        self.defeats = 0;
        self.timer = None;
    }

    /// Somebody was in the way.
    pub(crate) fn defeat(&mut self, now: Instant, patience: Duration) {
        self.defeats = self.defeats.saturating_add(1);
        self.wait(now, patience);
    }

    /// Leaves the others alone for a random time.
    pub(crate) fn wait(&mut self, now: Instant, patience: Duration) {
        let longest = self.longest(patience);
        self.timer = Some(now.saturating_add(self.jitter.between(patience, longest)));
    }
}
