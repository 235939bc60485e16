//! Moves a call through its stages: waiting, queued for the rate limit, trying, and over.

use core::mem;

use clocks::{Duration, Instant};

use super::latency::Wait;
use super::now::Now;
use super::{Call, Client, NoAnswer, Stage};
use crate::Deadline;
use crate::breaker::{Breaker, Open, Permit};
use crate::bulkhead::{Full, Place};

/// A call that is not polled for this long after its timeout counts as dropped.
const GRACE: Duration = Duration::from_secs(10);

impl<const CALLS: usize> Client<CALLS> {
    /// Checks all parts, and consumes the permit and the token only if all of them allow the
    /// attempt.
    pub(super) fn begin_attempt(&mut self, now: &Now, call: &mut Call) -> Result<(), NoAnswer> {
        if call.ends.is_over(now.steady) {
            return Err(NoAnswer::Late);
        }
        let (breaker, permit) = self.admit(now, now.steady)?;

        // A queued call whose turn has come goes first. Any other waits behind the queue.
        let (wait, ahead) = match call.stage {
            Stage::Queued => (Wait::Queued, 0),
            // Calls dropped without `cancel` stay in the count, so cap it at the number of other
            // calls that hold a slot.
            Stage::Waiting | Stage::Trying(..) | Stage::Over(_) => {
                let others = self.bulkhead.calls(now.steady).saturating_sub(1);
                self.queued = self.queued.min(others);
                (Wait::None, self.queued)
            }
        };
        let turn = self.bucket.turn(now.steady, ahead, &self.rules.rate);
        if turn > now.steady {
            // Do not queue if that would leave too little time for an answer.
            if call.ends.is_over(turn.saturating_add(self.latency.reserve)) {
                return Err(NoAnswer::Late);
            }
            call.until = turn;
            self.set_stage(now, call, Stage::Queued);
            return Ok(());
        }

        let attempt_time = self.rules.attempt_time.max(Duration::from_micros(1));
        call.until = call.ends.within(now.steady, attempt_time).at();
        self.set_stage(now, call, Stage::Trying(permit, now.steady, wait));
        // `set_stage` ends the call instead if it has lost its slot.
        if matches!(call.stage, Stage::Trying(..)) {
            self.bucket.spend(now.steady, &self.rules.rate);
            self.breaker = breaker;
        }
        Ok(())
    }

    /// Admits a call at `at` on a copy of the breaker, and returns the copy with the permit.
    pub(super) fn admit(&self, now: &Now, at: Instant) -> Result<(Breaker, Permit), NoAnswer> {
        let mut breaker = self.breaker.clone();
        match breaker.admit(at, &self.rules.breaker) {
            Ok(permit) => Ok((breaker, permit)),
            Err(Open { until }) => Err(NoAnswer::Open(Open {
                until: now.to_reading(until),
            })),
        }
    }

    /// Fails the attempt in flight, if there is one, and schedules a retry or ends the call.
    pub(super) fn fail(&mut self, now: &Now, call: &mut Call, least: Duration) {
        let Stage::Trying(permit, began, wait) = &call.stage else {
            return;
        };

        // An attempt that the deadline cut short counts against the service only if it had enough
        // time.
        let allowed = call.until.saturating_since(*began);
        let attempt_time = self.rules.attempt_time;
        let is_cut_short = now.steady >= call.until && allowed < attempt_time;
        if !(is_cut_short && self.latency.record_cut_short(allowed, attempt_time, *wait)) {
            self.breaker
                .handle_failure(now.steady, permit.clone(), &self.rules.breaker);
        }

        let stage = match self.schedule_retry(now, call, least) {
            Ok(at) => {
                call.retries += 1;
                call.until = at;
                Stage::Waiting
            }
            Err(why) => Stage::Over(why),
        };
        self.set_stage(now, call, stage);
    }

    /// Takes a retry from the budget and returns when it begins, or the reason why there is none.
    fn schedule_retry(
        &mut self,
        now: &Now,
        call: &Call,
        least: Duration,
    ) -> Result<Instant, NoAnswer> {
        if call.retries >= call.retries_max {
            return Err(NoAnswer::Failed);
        }
        let pause = self.retries.pause(call.retries, least, &self.rules.retry);
        let at = now.steady.saturating_add(pause);
        if call.ends.is_over(at) {
            return Err(NoAnswer::Late);
        }

        // Do not wait for a retry that the breaker will reject.
        let _ = self.admit(now, at)?;
        // The budget comes last, so that a retry that cannot happen costs nothing.
        let spent = self.retries.spend(&self.rules.retry);
        spent.map_err(|_| NoAnswer::Failed)?;
        Ok(at)
    }

    /// Moves a call to a stage that lasts until `call.until`, and renews or ends its lease.
    pub(super) fn set_stage(&mut self, now: &Now, call: &mut Call, mut stage: Stage) {
        // Renewing is leaving and entering again. It fails only if the lease has expired and other
        // calls hold all slots.
        self.bulkhead.leave(call.place.clone());
        if !matches!(stage, Stage::Over(_)) {
            match self.lease_slot(now, call.ends, call.until) {
                Ok(place) => call.place = place,
                // `Full` would say that the call did not begin.
                Err(_) => stage = Stage::Over(NoAnswer::Late),
            }
        }

        self.queued += usize::from(matches!(stage, Stage::Queued));
        call.timeout = now.to_reading(call.until);
        // Give up whatever the previous stage held.
        match mem::replace(&mut call.stage, stage) {
            Stage::Queued => self.queued = self.queued.saturating_sub(1),
            // This has no effect if the permit's outcome was already reported.
            Stage::Trying(permit, ..) => {
                self.breaker
                    .release(now.steady, &permit, &self.rules.breaker);
            }
            Stage::Waiting | Stage::Over(_) => {}
        }
    }

    /// Leases a slot for a call that has to be polled at `until`. The lease expires `GRACE` after
    /// that, or at the call's deadline `ends` if that is earlier.
    pub(super) fn lease_slot(
        &mut self,
        now: &Now,
        ends: Deadline,
        until: Instant,
    ) -> Result<Place, NoAnswer> {
        let place = self.bulkhead.enter(now.steady, ends.within(until, GRACE));
        place.map_err(|Full { until }| {
            let until = now.to_reading(until);
            NoAnswer::Full(Full { until })
        })
    }
}
