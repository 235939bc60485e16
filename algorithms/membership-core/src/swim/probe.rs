//! SWIM's failure detector: direct and indirect probes, suspicion and its timeout.
//!
//! In each interval a member pings one target. Without an ack after half an interval, it asks a few
//! *helpers* to ping the target. Without any ack by the end of the interval, it suspects the
//! target, and declares it failed unless the target refutes that in time. `slowness` is Lifeguard's
//! local health multiplier, which lengthens the interval.
//!
//! The same timer starts a *table sync*, which pulls another member's whole table. Every other sync
//! tries a member that is *gone* (failed, or a seed node that has left), so that a partition heals.

use clocks::Canonical;
use heapless::Vec;

use super::frame::Kind;
use super::machine::{Swim, SyncProgress};
use super::member::Wanted;
use crate::{Duration, Instant};

/// The number of helpers for an indirect probe.
const HELPERS: usize = 3;
/// The cap on the local health multiplier.
const SLOWNESS_MAX: u8 = 8;
/// In this many final intervals of a suspicion, every member pings the suspect directly.
const FINAL_PING_INTERVALS: u64 = 3;
/// The intervals between table syncs. An eighth of the member count is added, which keeps the cost
/// per member constant.
const SYNC_INTERVALS: usize = 32;
/// The suspicion timeout as a multiple of its minimum, for one, two, three and more suspecting
/// members.
const SUSPICION_FACTORS: [u64; 4] = [6, 4, 2, 1];

impl<I: Canonical + Copy + Ord, const N: usize, T: Canonical + Copy + Eq> Swim<I, N, T> {
    /// Runs the timers. Call it when [`poll_timeout`](Self::poll_timeout) says; an earlier call
    /// does nothing.
    ///
    /// A reading far in the future counts as a pause of this process, and accuses no member. The
    /// timers run again after two readings of the corrected clock; see [`clocks::Latest`].
    pub fn handle_timeout(&mut self, now: Instant) {
        let due = self.next_deadline();
        let now = self.awake.pass(now, due);
        if now < due || due == Instant::MAX {
            return;
        }

        if now >= self.ack_deadline {
            self.ack_deadline = Instant::MAX;
            self.send_ping_requests();
        }
        if now >= self.next_probe {
            self.end_probe(now);
            self.begin_probe(now);
        }
        if now >= self.suspicion_check {
            self.expire_suspects(now);
        }
    }

    /// The next deadline, in pause-free time.
    #[inline]
    pub(super) fn next_deadline(&self) -> Instant {
        self.next_probe
            .min(self.ack_deadline)
            .min(self.suspicion_check)
    }

    /// Ends the current probe, and suspects its target if it has not answered.
    fn end_probe(&mut self, now: Instant) {
        let Some(target) = self.probe.target.take() else {
            return;
        };
        // A helper's confirmation shows that the local member is healthy.
        if !self.probe.has_helper_confirmed {
            self.slow_down();
        }

        // Suspect a member only once per incarnation, so that confirmations are independent.
        let Ok(index) = self.table.find(target) else {
            return;
        };
        if let Some(member) = self.table.members.get_mut(index)
            && member.standing.is_live()
            && !member.is_suspected_locally
        {
            let standing = member.standing.suspected();
            let note = member.note;
            member.is_suspected_locally = true;
            if standing != member.standing {
                self.learn(now, index, standing, note);
            }
        }
    }

    /// Starts the next interval: pings the next target, and syncs the table if that is due.
    fn begin_probe(&mut self, now: Instant) {
        let multiplier = u64::from(self.slowness) + 1;
        let interval = self.config.interval.saturating_mul(multiplier);
        self.next_probe = now.saturating_add(interval);
        self.ack_deadline = Instant::MAX;

        let target = self.next_target();
        if let Some(target) = target {
            self.probe.target = Some(target);
            self.probe.number = self.probe.number.wrapping_add(1);
            self.probe.has_helper_confirmed = false;
            self.ack_deadline = now.saturating_add(interval.saturating_div(2));
            self.queue_frame(Kind::Ping, target, self.probe.number, self.me);
        }

        self.intervals_since_sync = self.intervals_since_sync.saturating_add(1);
        let is_due = self.intervals_since_sync > SYNC_INTERVALS + self.table.members.len() / 8;
        // If part of a table was lost, continue the sync with another member.
        if target.is_none() || is_due || !self.sync_progress.is_done() {
            self.sync_table(target.is_none());
        }
    }

    /// Picks a member not yet probed in this round. The search starts at a random index, so that
    /// members rarely probe in the same order.
    fn next_target(&mut self) -> Option<I> {
        // If all members have been probed, the second pass starts the next round.
        for _ in 0..2 {
            let start = self.random_index();
            let round = self.round;
            let index = self.table.next(start, Wanted::Unprobed(round), &[]);
            if let Some(member) = index.and_then(|index| self.table.members.get_mut(index)) {
                member.round = round;
                return Some(member.name);
            }
            self.round = !round;
        }
        None
    }

    /// A random table index.
    fn random_index(&mut self) -> usize {
        // Scale 32 random bits to the table's length, which needs no division.
        let drawn = self.jitter.next_u64() >> 32;
        let len = self.table.members.len() as u64;
        usize::try_from(drawn.wrapping_mul(len) >> 32).unwrap_or(0)
    }

    /// Syncs the table, alternately with a live member and with one that is gone. `is_alone` says
    /// that no other member is live.
    fn sync_table(&mut self, is_alone: bool) {
        if is_alone {
            // Longer timeouts only protect live members from false suspicion, and there are none.
            self.slowness = 0;
        }
        if self.sync_progress.is_done() {
            self.sync_progress = SyncProgress::Nothing;
            self.intervals_since_sync = 0;
            self.syncs_with_gone = !self.syncs_with_gone;
        }

        self.syncs_with_gone |= is_alone;
        let start = self.random_index();
        let index = if self.syncs_with_gone {
            self.table.next(start, Wanted::MayReturn, &[])
        } else {
            None
        };
        let index = index.or_else(|| self.table.next(start, Wanted::Live, &[]));
        if let Some(member) = index.and_then(|index| self.table.members.get(index)) {
            let name = member.name;
            self.syncs_with_gone = false;
            self.pull_table(name);
        } else if is_alone {
            // All others have left, so stop probing until a member appears.
            self.next_probe = Instant::MAX;
        }
    }

    /// Requests the next part of a member's table.
    pub(super) fn pull_table(&mut self, name: I) {
        // The number is 1 to continue after `last`, and 0 to start from the beginning.
        match self.sync_progress {
            SyncProgress::Until(last) => self.queue_frame(Kind::Pull, name, 1, last),
            SyncProgress::Nothing | SyncProgress::Ended(_) | SyncProgress::All => {
                self.queue_frame(Kind::Pull, name, 0, self.me)
            }
        }
    }

    /// Returns `first`, followed by up to `HELPERS` other live members spread over the table.
    /// Callers skip `first`, which is there only to keep it from being picked.
    fn pick_members(&mut self, first: I) -> Vec<I, { HELPERS + 1 }> {
        let mut picked = Vec::new();
        let _ = picked.push(first);
        let mut start = self.random_index();
        let len = self.table.members.len();
        for _ in 0..HELPERS {
            let index = self.table.next(start, Wanted::Live, &picked);
            if let Some(member) = index.and_then(|index| self.table.members.get(index)) {
                let _ = picked.push(member.name);
            }
            // Move on by a quarter of the table, wrapping around.
            start += len / 4;
            start -= if start < len { 0 } else { len };
        }
        picked
    }

    /// Asks a few helpers to ping the target, which has not answered the direct ping.
    fn send_ping_requests(&mut self) {
        let Some(target) = self.probe.target else {
            return;
        };
        for helper in self.pick_members(target).iter().skip(1) {
            self.queue_frame(Kind::Ask, *helper, self.probe.number, target);
        }
    }

    /// Sends this member's status, which every header carries, to a few others.
    pub(super) fn announce(&mut self) {
        // The frame is an unsolicited ack, because that causes no reply.
        for other in self.pick_members(self.me).iter().skip(1) {
            self.queue_frame(Kind::Pong, *other, 0, *other);
        }
    }

    /// Handles a direct or relayed ack.
    #[inline]
    pub(super) fn on_ack(&mut self, from: I, number: u16) {
        if self.probe.target == Some(from) && self.probe.number == number {
            self.probe.target = None;
            self.ack_deadline = Instant::MAX;
            self.slowness = self.slowness.saturating_sub(1);
        }
    }

    /// Handles a helper's confirmation of a ping-req.
    pub(super) fn on_helper_confirmed(&mut self, number: u16) {
        self.probe.has_helper_confirmed |= self.probe.number == number;
    }

    /// Raises the local health multiplier, after a sign that this member is slow.
    pub(super) fn slow_down(&mut self) {
        self.slowness = self.slowness.saturating_add(1).min(SLOWNESS_MAX);
    }

    /// The suspicion timeout with `suspects` suspecting members, in a group with `others` other
    /// members.
    pub(super) fn suspicion_timeout(&self, suspects: u32, others: usize) -> Duration {
        // The minimum is log2(members) + 3 intervals: long enough for the suspicion to reach all
        // members, and for the refutation to come back.
        let bits = usize::BITS - others.leading_zeros();
        let shortest = self.config.interval.saturating_mul(u64::from(bits) + 3);

        // The minimum is reached with three confirmations, from members other than the suspect. A
        // small group has too few of those, so the missing ones count as given.
        let missing = 3_usize.saturating_sub(others.saturating_sub(1));
        let confirmations = (suspects as usize)
            .saturating_sub(1)
            .saturating_add(missing);
        shortest.saturating_mul(SUSPICION_FACTORS.get(confirmations).copied().unwrap_or(1))
    }

    /// When to start pinging a suspect whose timeout expires at `end`, in case its refutation was
    /// lost.
    pub(super) fn final_pings_start(&self, end: Instant) -> Instant {
        end.saturating_sub(self.config.interval.saturating_mul(FINAL_PING_INTERVALS))
    }

    /// Declares failed the suspects whose timeout has expired, and pings those close to it.
    fn expire_suspects(&mut self, now: Instant) {
        let live_count = self.table.live_count;
        let mut next = Instant::MAX;
        for index in 0..self.table.members.len() {
            let Some(member) = self.table.members.get(index) else {
                break;
            };
            let name = member.name;
            let standing = member.standing;
            let note = member.note;
            if standing.suspects() == 0 {
                continue;
            }

            let timeout = self.suspicion_timeout(standing.suspects(), live_count);
            let end = member.since.saturating_add(timeout);
            let final_pings_start = self.final_pings_start(end);
            if now >= end {
                self.learn(now, index, standing.failed(), note);
            } else if now < final_pings_start {
                next = next.min(final_pings_start);
            } else {
                // The ping's header tells the suspect of the suspicion, and its ack refutes it.
                self.queue_frame(Kind::Ping, name, 0, self.me);
                next = next.min(end).min(now.saturating_add(self.config.interval));
            }
        }
        self.suspicion_check = next;
    }
}
