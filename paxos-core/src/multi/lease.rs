//! Leader leases, for reads without messages.
//!
//! A follower that accepts a frame from the leader grants it a lease: for a fixed time it promises
//! no other ballot. A new leader needs a promise from at least one member of every phase 2 quorum.
//! So while such a quorum has granted the lease, no other leader can choose anything, and the
//! leader's state is current, `[Gray89]`.
//!
//! Followers count the lease from when they receive the frame. The leader counts from before it
//! sent the frame, and subtracts the possible clock drift. A member that restarts has forgotten its
//! lease, so it assumes that it has just granted one.
//!
//! Every heartbeat renews the lease at the followers, even over a one-way link on which the leader
//! gets no replies. So a leader whose lease has expired and that does not hear a phase 2 quorum
//! stops sending until it hears one again. To the followers, that looks like lost frames.
//!
//! # Costs
//!
//! Failover takes one lease longer. If the leader can send but not receive, it takes two: the
//! leader's own lease, and then the last one that the followers granted. Reads are linearizable
//! only while all clocks stay within the declared drift.
//!
//! All members must use the same lease length, and the library cannot check that.
//!
//! In the code, `config.patience` is the heartbeat interval, so `next_heartbeat - patience` is the
//! time of the last heartbeat.

use clocks::{Canonical, Duration, Instant};
use quorum::System;

use super::WindowMemory;
use super::node::Multi;
use super::phase::{Lease, Phase};
use crate::Ballot;

const MILLION: u64 = 1_000_000;

impl Lease {
    /// How long the leader may rely on a lease, from when it sent the request.
    fn safe_length(&self) -> Duration {
        let length = u64::from(self.length);
        // Twice the drift: the leader's clock may be slow while a follower's is fast.
        let margin = length.saturating_mul(u64::from(self.drift)) / (MILLION / 2);
        Duration::from_micros(length.saturating_sub(margin.saturating_add(1)))
    }
}

/// # Leases and resignation
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Enables leader leases, for [reads without messages](Self::is_fresh). All members of an epoch
    /// must call this with the same length, at every start and before any other call.
    ///
    /// `length` should be a few times the timeout, [`Config::patience`](crate::Config::patience),
    /// and is capped at one hour. It adds to the failover time, twice if the leader can send but
    /// not receive.
    ///
    /// `drift_ppm` bounds the rate error of every clock in the group, in microseconds per second.
    /// 100 is a generous bound for a quartz crystal.
    #[must_use]
    pub fn with_lease(mut self, now: Instant, length: Duration, drift_ppm: u32) -> Self {
        const HOUR: u32 = 3_600_000_000;
        let length = u32::try_from(length.as_micros()).unwrap_or(HOUR).min(HOUR);
        self.read_clock(now);
        self.lease = Lease {
            length,
            drift: drift_ppm,
            ..Lease::default()
        };
        let promised = self.log.promised().map(Ballot::member);
        // This member may have granted a lease before the restart, so assume that it did. The
        // exception is a last promise to itself: a member campaigns only after the lease that it
        // granted has expired.
        if promised.is_some_and(|promised| promised != self.config.me) {
            self.grant_lease(now);
        }
        self
    }

    /// Whether a lease read is allowed at `now`: this member leads, holds the lease, and has
    /// applied all chosen slots.
    ///
    /// If so, answer all reads that arrived before the clock showed `now`. Call it again for later
    /// reads, because leadership can end at any time.
    ///
    /// On `false`, use [`read`](Self::read). The result is always `false` without
    /// [`with_lease`](Self::with_lease), and if `now` is before a time that this member has already
    /// been given.
    #[doc(alias = "lease_read")]
    #[must_use]
    pub fn is_fresh(&self, now: Instant) -> bool {
        self.lease_end()
            .is_some_and(|end| (self.clock.now()..end).contains(&now))
    }

    /// When the lease expires, if this member leads, has applied all chosen slots, and is not about
    /// to change the membership.
    fn lease_end(&self) -> Option<Instant> {
        let Phase::Leading {
            inherited_end,
            has_stop,
            ..
        } = self.phase
        else {
            return None;
        };
        let is_up_to_date = self.applied >= inherited_end.max(self.log.chosen()) && !has_stop;
        (self.lease.length > 0 && is_up_to_date).then_some(self.lease.until)
    }

    /// Steps down and releases the lease, so that another member can [campaign](Self::campaign) at
    /// once. Use it for an operator's command, or before a leader shuts down.
    ///
    /// If no member campaigns, the election picks one within a few rounds. It picks this member
    /// again only if no other can lead. A candidate abandons its campaign.
    #[doc(alias = "step_down")]
    pub fn resign(&mut self) {
        let has_lease = match self.phase {
            Phase::Following => return,
            Phase::Preparing { .. } => false,
            Phase::Leading { .. } => self.lease.length > 0,
        };
        self.become_following();
        self.elector.resign();
        if has_lease {
            self.request_due = self.others;
        }
    }

    /// Handles the resignation of the leader of `ballot`. It serves no more reads, so the lease
    /// granted to it ends.
    pub(super) fn on_resigned(&mut self, ballot: Ballot) {
        if self.log.promised() == Some(ballot) {
            (self.lease.until, self.lease.is_released) = (Instant::ZERO, true);
        }
    }

    /// Grants or renews the lease of the current leader.
    #[inline]
    pub(super) fn grant_lease(&mut self, now: Instant) {
        if self.lease.length > 0 && !self.lease.is_released {
            let length = Duration::from_micros(u64::from(self.lease.length));
            self.lease.until = now.max(self.clock.now()).saturating_add(length);
        }
    }

    /// Whether this member has granted a lease that forbids it to promise another ballot.
    #[inline]
    pub(super) fn is_lease_granted(&self, now: Instant) -> bool {
        !matches!(self.phase, Phase::Leading { .. }) && now < self.lease.until
    }

    /// Starts to renew the leader's lease, with a heartbeat round that has not been sent yet.
    pub(super) fn start_lease_renewal(&mut self) {
        if self.lease.length > 0 {
            self.start_heartbeat_round();
            self.lease.round = self.round;
            self.lease.is_renewing = true;
            self.maybe_renew_lease();
        }
    }

    /// Renews the lease if a quorum has answered its heartbeat round.
    #[inline]
    pub(super) fn maybe_renew_lease(&mut self) {
        if self.lease.is_renewing && self.is_confirmed(self.lease.round) {
            let round_start = self.next_heartbeat.saturating_sub(self.config.patience);
            self.lease.until = round_start.saturating_add(self.lease.safe_length());
            self.lease.is_renewing = false;
        }
    }

    /// Whether this leader must stop sending, because its lease has expired and it hears no quorum.
    /// Its frames would renew the lease at followers, one of which might be able to lead.
    #[inline]
    pub(super) fn must_stop_sending(&self) -> bool {
        matches!(self.phase, Phase::Leading { .. })
            && self.lease.length > 0
            && !self.elector.has_working_leader()
            && self.lease.until <= self.next_heartbeat.saturating_sub(self.config.patience)
    }

    /// Resets the lease state on a change of leadership. A leader loses its lease.
    pub(super) fn end_lease(&mut self) {
        if matches!(self.phase, Phase::Leading { .. }) {
            self.lease.until = Instant::ZERO;
        }
        (self.lease.is_renewing, self.lease.is_released) = (false, false);
    }
}
