//! Moves a call through its stages: waiting, queued for the rate limit, trying, and over.
//!
//! These are the private methods behind `Client::poll_attempt` and `Client::handle_failure`. They
//! combine the client's parts: the deadline, the bulkhead (a slot for each call), the circuit
//! breaker (a permit for each attempt), the rate limit (a token for each attempt) and the retry
//! budget.
//!
//! All times are in *steady time*, the client's own clock that never goes back. `Now::to_reading`
//! converts one to the caller's clock.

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
    /// Starts an attempt, or queues the call for the rate limit. The permit and the token are
    /// consumed only if every part allows the attempt. An error is the reason to end the call.
    pub(super) fn begin_attempt(&mut self, now: &Now, call: &mut Call) -> Result<(), NoAnswer> {
        if call.steady_deadline.is_over(now.steady) {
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
            if call
                .steady_deadline
                .is_over(turn.saturating_add(self.latency.reserve))
            {
                return Err(NoAnswer::Late);
            }
            call.steady_timeout = turn;
            self.set_stage(now, call, Stage::Queued);
            return Ok(());
        }

        let attempt_time = self.rules.attempt_time.max(Duration::from_micros(1));
        call.steady_timeout = call.steady_deadline.within(now.steady, attempt_time).at();
        self.set_stage(now, call, Stage::Trying(permit, now.steady, wait));
        // `set_stage` ends the call instead if it has lost its slot.
        if matches!(call.stage, Stage::Trying(..)) {
            self.bucket.spend(now.steady, &self.rules.rate);
            self.breaker = breaker;
        }
        Ok(())
    }

    /// Admits a call at `at` on a copy of the breaker, and returns the copy with the permit. The
    /// real breaker is unchanged until the caller replaces it with the copy.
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
    /// `least` is the minimum backoff.
    pub(super) fn fail(&mut self, now: &Now, call: &mut Call, least: Duration) {
        let Stage::Trying(permit, began, wait) = &call.stage else {
            return;
        };

        // An attempt that the deadline cut short counts against the service only if it had enough
        // time.
        let allowed = call.steady_timeout.saturating_since(*began);
        let attempt_time = self.rules.attempt_time;
        let is_cut_short = now.steady >= call.steady_timeout && allowed < attempt_time;
        if !(is_cut_short && self.latency.record_cut_short(allowed, attempt_time, *wait)) {
            self.breaker
                .handle_failure(now.steady, permit.clone(), &self.rules.breaker);
        }

        let stage = match self.schedule_retry(now, call, least) {
            Ok(at) => {
                call.retries += 1;
                call.steady_timeout = at;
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
        if call.steady_deadline.is_over(at) {
            return Err(NoAnswer::Late);
        }

        // Do not wait for a retry that the breaker will reject.
        let _ = self.admit(now, at)?;
        // The budget comes last, so that a retry that cannot happen costs nothing.
        let spent = self.retries.spend(&self.rules.retry);
        spent.map_err(|_| NoAnswer::Failed)?;
        Ok(at)
    }

    /// Moves a call to a stage that lasts until `call.steady_timeout`, and renews or ends the lease
    /// on its slot.
    pub(super) fn set_stage(&mut self, now: &Now, call: &mut Call, mut stage: Stage) {
        // Renewing is leaving and entering again. It fails only if the lease has expired and other
        // calls hold all slots.
        self.bulkhead.leave(call.place.clone());
        if !matches!(stage, Stage::Over(_)) {
            match self.lease_slot(now, call.steady_deadline, call.steady_timeout) {
                Ok(place) => call.place = place,
                // The reason is `Late`, because `Full` would tell the caller that the call never
                // began.
                Err(_) => stage = Stage::Over(NoAnswer::Late),
            }
        }

        self.queued += usize::from(matches!(stage, Stage::Queued));
        call.timeout = now.to_reading(call.steady_timeout);
        // Release the previous stage's place in the queue, or its permit.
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
