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
    /// The configuration number, which grows with each change of membership. All members must agree
    /// on the membership of each epoch.
    pub epoch: Epoch,
    /// The quorum system: the quorums of phase 1 (`read`) and phase 2 (`write`). The type
    /// guarantees that they intersect, `[Howard16]`.
    pub rule: ReadWrite<P, A>,
    /// Non-voting members that learn the decisions, such as read replicas or members that are
    /// catching up. Like `rule`, the set must be the same on all members and can change only with
    /// the epoch.
    pub learners: MemberSet,
    /// The retransmission timeout. Allow for a few round trips, each including a write to storage.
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
            Self::Stranger => "this node is neither in the quorum system nor a learner",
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
    pub(crate) fn is_within_jump_limit(&self, latest: Option<Ballot>, ballot: Ballot) -> bool {
        let latest = latest.map_or(0, Ballot::round);
        ballot.epoch() == self.epoch && ballot.round() <= latest.saturating_add(ROUND_JUMP_MAX)
    }

    /// `latest`, if it is of this epoch.
    #[inline]
    pub(crate) fn if_current_epoch(&self, latest: Option<Ballot>) -> Option<Ballot> {
        latest.filter(|latest| latest.epoch() == self.epoch)
    }

    /// Limits how far one message can raise the highest known ballot, `latest`. Returns `ballot`
    /// itself or, if that is too far ahead, the ballot `ROUND_JUMP_MAX` rounds after `latest`.
    /// Returns `None` if `ballot` is of another epoch.
    pub(crate) fn cap_jump(&self, latest: Option<Ballot>, ballot: Ballot) -> Option<Ballot> {
        if self.is_within_jump_limit(latest, ballot) {
            return Some(ballot);
        }
        let previous_round = latest.map_or(0, Ballot::round) + (ROUND_JUMP_MAX - 1);
        (ballot.epoch() == self.epoch)
            .then(|| Ballot::after_round(self.epoch, previous_round, ballot.member()))
    }
}

/// Whether `timer` is so far ahead of `now` that it must have been set from a wrong clock reading.
/// `wait_max` is the longest wait that it can have been set for.
///
/// The margin is the one that [`Latest`] uses to detect a clock that was set back. `Latest` waits
/// for a second reading to confirm that. A node with only a retransmission timer need not, because
/// firing early only repeats a request.
#[inline]
pub(crate) fn is_far_ahead(timer: Instant, now: Instant, wait_max: Duration) -> bool {
    timer.saturating_since(now) > wait_max.saturating_add(Latest::FAR)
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
    pub(crate) fn has_expired(&self, now: Instant) -> bool {
        self.timer.is_some_and(|timer| timer <= now)
    }

    /// Restarts the timer if it was set from a wrong clock reading far in the future.
    #[inline]
    pub(crate) fn correct_clock(&mut self, now: Instant, timeout: Duration) {
        // The first comparison avoids the multiplication in nearly all calls.
        if let Some(timer) = self.timer
            && is_far_ahead(timer, now, Duration::ZERO)
            && is_far_ahead(timer, now, self.wait_max(timeout))
        {
            self.schedule_retransmit(now, timeout);
        }
    }

    /// The upper bound of the random wait: twice the timeout, doubled again for each conflict.
    fn wait_max(&self, timeout: Duration) -> Duration {
        timeout.saturating_mul(2 << self.conflicts.min(DOUBLINGS_MAX))
    }

    pub(crate) const fn stop(&mut self) {
        self.timer = None;
    }

    /// Schedules a retransmission after one timeout.
    pub(crate) fn schedule_retransmit(&mut self, now: Instant, timeout: Duration) {
        self.timer = Some(now.saturating_add(timeout));
    }

    /// Stops the timer and resets the backoff, after a successful attempt.
    pub(crate) const fn reset(&mut self) {
        self.conflicts = 0;
        self.timer = None;
    }

    /// Doubles the backoff and waits, after a preempted attempt.
    pub(crate) fn back_off(&mut self, now: Instant, timeout: Duration) {
        self.conflicts = self.conflicts.saturating_add(1);
        self.wait_random(now, timeout);
    }

    /// Waits for a random time, so that another proposer can finish.
    pub(crate) fn wait_random(&mut self, now: Instant, timeout: Duration) {
        let wait_max = self.wait_max(timeout);
        self.timer = Some(now.saturating_add(self.jitter.between(timeout, wait_max)));
    }
}

#[cfg(test)]
mod tests {
    use quorum::systems::read_write;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    #[test]
    fn wait_doubles_with_each_of_six_conflicts_until_a_success() {
        let mut backoff = Backoff::new(1);
        for seconds in [4, 8, 16, 32, 64, 128, 128] {
            backoff.back_off(Instant::ZERO, TIMEOUT);
            assert_eq!(backoff.wait_max(TIMEOUT), Duration::from_secs(seconds));
        }
        backoff.stop();
        assert_eq!(backoff.timer(), None);
        backoff.reset();
        assert_eq!(backoff.wait_max(TIMEOUT), Duration::from_secs(2));
    }

    #[test]
    fn timer_restarts_only_if_it_is_ten_seconds_beyond_the_longest_wait() {
        for (timer, corrected) in [(12_000_000, 12_000_000), (12_000_001, 1_000_000)] {
            let mut backoff = Backoff::new(1);
            backoff.timer = Some(Instant::from_micros(timer));
            backoff.correct_clock(Instant::ZERO, TIMEOUT);
            assert_eq!(backoff.timer(), Some(Instant::from_micros(corrected)));
        }
    }

    #[test]
    fn one_message_raises_the_round_by_at_most_two_to_the_32() {
        let (me, epoch) = (Member::FIRST, Epoch::FIRST);
        let rule = read_write(MemberSet::first(1), 1, 1).unwrap();
        let config = Config::new(me, epoch, rule, MemberSet::EMPTY, TIMEOUT).unwrap();
        let ballot = |round: u64| Ballot::after_round(epoch, round - 1, me);
        let limit = 0x1_0000_0005;
        for round in [limit - 1, limit, limit + 1] {
            let capped = config.cap_jump(Some(ballot(5)), ballot(round));
            assert_eq!(capped, Some(ballot(round.min(limit))));
        }
    }
}
