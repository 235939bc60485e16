//! The election's part of fast failover, which `multi/failover.rs` describes.

use clocks::Instant;
use quorum::{Member, MemberSet, System};

use super::Elector;
use crate::config::Config;

/// A probe replaces an ordinary round, so there are only a few until the leader is heard again.
const PROBES_MAX: u8 = 3;

impl<const N: usize> Elector<N> {
    /// Takes `leader` for down, and asks the others whether they do. The probe lasts a sixteenth of
    /// the timeout, and an eighth more for each earlier voter, so that one member campaigns first.
    pub(crate) fn probe<P: System, A: System>(
        &mut self,
        config: &Config<P, A>,
        now: Instant,
        leader: Member,
    ) {
        if self.round.probes.is_running() || self.round.probes.count() >= PROBES_MAX {
            return;
        }
        self.begin_round(config, now);
        self.has_working_leader = false;
        self.round.probes.start();
        let earlier = (config.voters().iter()).filter(|it| *it < config.me && *it != leader);
        let sixteenths = earlier.fold(1, |sum: u64, _| sum.saturating_add(2));
        let sixteenth = config.patience.saturating_div(16);
        self.round_end = now.saturating_add(sixteenth.saturating_mul(sixteenths));
    }

    /// Whether a probe has ended in which a quorum replied, and no member named a leader.
    pub(crate) fn is_leader_confirmed_down<P: System, A: System>(
        &self,
        config: &Config<P, A>,
        now: Instant,
    ) -> bool {
        let round = &self.round;
        if !round.probes.is_running() || round.probes.count() == 0 || now < self.round_end {
            return false;
        }
        let replied = round.replied.union(MemberSet::single(config.me));
        round.highest_reported.is_none()
            && round.live_leader.is_none()
            && config.voters().contains(config.me)
            && config.rule.read().is_quorum(replied)
    }

    /// Starts an ordinary round if a probe is over. A probe is too short to judge a leader by.
    #[inline]
    pub(crate) fn end_probe<P: System, A: System>(&mut self, config: &Config<P, A>, now: Instant) {
        if self.round.probes.is_running() && self.round_end <= now {
            self.begin_round(config, now);
        }
    }

    /// The leader has sent a proposal or a heartbeat, so any evidence against it was false.
    #[inline]
    pub(crate) const fn acquit_leader(&mut self) {
        if self.round.probes.count() > 0 {
            self.round.probes.reset_count();
            self.has_working_leader = true;
        }
    }
}
