//! A node's configuration, and the timer for retransmission and backoff.

use core::fmt;
use core::hash::{Hash, Hasher};

use clocks::{Duration, Instant, Jitter, Latest};
use quorum::systems::ReadWrite;
use quorum::{Member, MemberSet, System};

use crate::{Ballot, Epoch};

/// The most rounds by which one message may raise the highest known ballot. Without a limit, a
/// faulty member could jump to the last round and block all further attempts. A member that has
/// missed 1,000 changes a second for years still catches up in a few messages.
const ROUND_JUMP_MAX: u64 = 1 << 32;

/// The most times that the backoff doubles.
const DOUBLINGS_MAX: u8 = 6;

/// The configuration of a node: its identity, epoch, quorums, learners and timeout.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config<P, A> {
    /// This member. It must be a voter or a learner, or the others drop its messages.
    /// [`new`](Self::new) checks that.
    pub me: Member,
    /// The configuration number. All members must agree on the membership of each epoch.
    pub epoch: Epoch,
    /// The quorums of phase 1 (`read`) and phase 2 (`write`). The type guarantees that they
    /// intersect, `[Howard16]`.
    pub rule: ReadWrite<P, A>,
    /// Non-voting members that learn the decisions, such as read replicas or members that are
    /// catching up. Like the rule, the set must be the same on all members and can change only with
    /// the epoch.
    pub learners: MemberSet,
    /// The timeout after which an unanswered request is repeated: a few round trips with a write
    /// each.
    #[doc(alias = "timeout")]
    pub patience: Duration,
}

/// Why [`Config::new`] rejected a configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ConfigError {
    /// The node is neither a voter nor a learner, so the others would drop its messages.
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
    /// Creates a configuration and checks that `me` is a member.
    ///
    /// # Errors
    ///
    /// [`ConfigError::Stranger`] if `me` is neither a voter nor a learner. A struct literal skips
    /// this check, and the proposals of such a node are ignored.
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
        match config.all_members().contains(me) {
            true => Ok(config),
            false => Err(ConfigError::Stranger),
        }
    }

    /// Raises a zero timeout to 1 µs. A timer that is always due would make the driver spin.
    pub(crate) fn with_min_timeout(mut self) -> Self {
        self.patience = self.patience.max(Duration::from_micros(1));
        self
    }

    /// All voters and learners except this member.
    #[inline]
    pub(crate) fn others(&self) -> MemberSet {
        self.all_members().difference(MemberSet::single(self.me))
    }

    /// All voters and learners.
    #[inline]
    pub(crate) fn all_members(&self) -> MemberSet {
        self.voters().union(self.learners)
    }

    /// The members that count towards a quorum of either phase.
    #[inline]
    pub(crate) fn voters(&self) -> MemberSet {
        self.rule
            .read()
            .members()
            .union(self.rule.write().members())
    }

    /// Whether `ballot` is of this epoch and at most `ROUND_JUMP_MAX` rounds ahead of `latest`, the
    /// highest known ballot.
    #[inline]
    pub(crate) fn is_in_range(&self, latest: Option<Ballot>, ballot: Ballot) -> bool {
        let latest = latest.map_or(0, Ballot::round);
        ballot.epoch() == self.epoch && ballot.round() <= latest.saturating_add(ROUND_JUMP_MAX)
    }

    /// `latest`, if it is of this epoch.
    #[inline]
    pub(crate) fn of_epoch(&self, latest: Option<Ballot>) -> Option<Ballot> {
        latest.filter(|latest| latest.epoch() == self.epoch)
    }

    /// The ballot to record on seeing `ballot`: the ballot itself, or one `ROUND_JUMP_MAX` rounds
    /// after `latest` if it is too far ahead. `None` if it is of another epoch.
    pub(crate) fn step_toward(&self, latest: Option<Ballot>, ballot: Ballot) -> Option<Ballot> {
        if self.is_in_range(latest, ballot) {
            return Some(ballot);
        }
        let before = latest.map_or(0, Ballot::round) + (ROUND_JUMP_MAX - 1);
        (ballot.epoch() == self.epoch).then(|| Ballot::of(self.epoch, before, ballot.member()))
    }
}

/// Whether a timer that was set for at most `longest` must come from a wrong clock reading.
///
/// This is the threshold of [`Latest`], for state machines whose only time is a single timer. They
/// need not wait for a second reading, because an early timer only repeats a request.
#[inline]
pub(crate) fn is_far_ahead(timer: Instant, now: Instant, longest: Duration) -> bool {
    timer.saturating_since(now) > longest.saturating_add(Latest::FAR)
}

/// The timer for retransmissions, and for randomised exponential backoff.
///
/// Two proposers that retried immediately could preempt each other forever. So each waits for a
/// random time, whose upper bound doubles with every consecutive conflict.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Backoff {
    timer: Option<Instant>,
    /// Consecutive attempts that were preempted.
    conflicts: u8,
    jitter: Jitter,
}

/// Compares only the deadline. The other fields affect only the length of the next wait.
impl PartialEq for Backoff {
    fn eq(&self, other: &Self) -> bool {
        self.timer == other.timer
    }
}

impl Eq for Backoff {}

impl Hash for Backoff {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.timer.hash(state);
    }
}

impl Backoff {
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            timer: None,
            conflicts: 0,
            jitter: Jitter::new(seed),
        }
    }

    #[inline]
    pub(crate) const fn timer(&self) -> Option<Instant> {
        self.timer
    }

    #[inline]
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.timer.is_some_and(|timer| timer <= now)
    }

    /// Restarts a timer that was set from a reading far in the future.
    #[inline]
    pub(crate) fn correct(&mut self, now: Instant, timeout: Duration) {
        // The first comparison avoids the multiplication in nearly all calls.
        if let Some(timer) = self.timer
            && is_far_ahead(timer, now, Duration::ZERO)
            && is_far_ahead(timer, now, self.longest(timeout))
        {
            self.repeat(now, timeout);
        }
    }

    /// The upper bound of the next random wait, and of the current one.
    fn longest(&self, timeout: Duration) -> Duration {
        timeout.saturating_mul(2 << self.conflicts.min(DOUBLINGS_MAX))
    }

    pub(crate) const fn stop(&mut self) {
        self.timer = None;
    }

    /// Schedules a retransmission after one timeout.
    pub(crate) fn repeat(&mut self, now: Instant, timeout: Duration) {
        self.timer = Some(now.saturating_add(timeout));
    }

    /// Stops the timer and resets the backoff, after a successful attempt.
    pub(crate) const fn succeed(&mut self) {
        self.conflicts = 0;
        self.timer = None;
    }

    /// Doubles the backoff and waits, after a preempted attempt.
    pub(crate) fn back_off(&mut self, now: Instant, timeout: Duration) {
        self.conflicts = self.conflicts.saturating_add(1);
        self.wait(now, timeout);
    }

    /// Waits for a random time, so that another proposer can finish.
    pub(crate) fn wait(&mut self, now: Instant, timeout: Duration) {
        let longest = self.longest(timeout);
        self.timer = Some(now.saturating_add(self.jitter.between(timeout, longest)));
    }
}
