//! A client that combines deadline, bulkhead, circuit breaker, rate limit and retries.
//!
//! These patterns are simple alone, but interfere when combined. A retry may come after the
//! deadline, the rate limit may hold back the breaker's probe, a rejected call may already have
//! taken a token, and each part needs its own timer.
//!
//! A [`Client`] holds the state that all calls to a service share, and a [`Call`] that of one call.
//! The client says when to send, and with what timeout. The caller sends the request and reports
//! the outcome. The checks run in this order:
//!
//! 1. the deadline: nothing is sent once it has passed;
//! 2. the bulkhead: a call holds its slot from start to end, including retries;
//! 3. the breaker: if it is open, the call fails at once, so that a fallback can be tried;
//! 4. the rate limit: calls wait in arrival order, unless that would leave too little time for an
//!    answer;
//! 5. the retry budget, after a failed attempt.
//!
//! A rejection by one part leaves all the others unchanged.
//!
//! An attempt that the caller's deadline cuts short counts against the service only if it had
//! enough time: twice the recent latency, and at least the lesser of 1/16 of
//! [`Rules::attempt_time`] and 100 ms. Short deadlines therefore do not open the breaker, but a
//! hung service does, even if deadlines are shorter than `attempt_time`.
//!
//! # Bounds
//!
//! A client takes 8 bytes per slot plus 192, mostly for the rules. Methods take O(`CALLS`) time at
//! most. A dropped call keeps its slot until its deadline, but for no more than 10 seconds after
//! its [`Call::poll_timeout`]. It keeps its permit until the breaker counts it as failed.
//! [`Client::cancel`] frees both at once.
//!
//! A clock reading far ahead ends the calls whose deadlines it passes. Later calls are served as
//! usual, because a client runs on *steady time*, which follows the caller's clock but never goes
//! back; see [`SteadyClock`].

mod latency;
mod now;
mod stages;

use core::fmt;

use clocks::{Duration, Instant};

use self::latency::{Latency, Wait};
use self::now::Now;
use crate::breaker::{self, Breaker, Open, Permit};
use crate::bulkhead::{Bulkhead, Full, Place};
use crate::rate::{Bucket, Rate};
use crate::retry::{self, Retries};
use crate::{Deadline, SteadyClock};

/// The policy for calls to a service.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rules {
    /// The timeout of one attempt.
    pub attempt_time: Duration,
    /// The rate limit on attempts.
    pub rate: Rate,
    /// The circuit breaker's rules. Its probe timeout is raised to at least `attempt_time`.
    pub breaker: breaker::Rules,
    /// The retry policy.
    pub retry: retry::Rules,
}

impl Rules {
    /// A timeout of one second per attempt, no rate limit, and the defaults of the other parts.
    pub const DEFAULT: Self = Self {
        attempt_time: Duration::from_secs(1),
        rate: Rate::UNLIMITED,
        breaker: breaker::Rules::DEFAULT,
        retry: retry::Rules::DEFAULT,
    };
}

impl Default for Rules {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// A client for one service, with at most `CALLS` calls in flight.
///
/// - Start or abandon a call with [`call`](Self::call), [`call_once`](Self::call_once) and
///   [`cancel`](Self::cancel).
/// - Drive it with [`poll_attempt`](Self::poll_attempt), again at each [`Call::poll_timeout`].
/// - Report outcomes with [`handle_success`](Self::handle_success) and
///   [`handle_failure`](Self::handle_failure).
///
/// ```
/// use resilience_core::client::{Client, NoAnswer, Rules};
/// use resilience_core::{Deadline, Duration, Instant};
///
/// /// Sends a request, and waits for the answer until then.
/// fn ask(until: Deadline) -> Result<&'static str, ()> {
/// #     Ok("21 °C")
/// }
///
/// fn temperature(client: &mut Client<4>, now: fn() -> Instant) -> Result<&'static str, NoAnswer> {
///     let deadline = Deadline::after(now(), Duration::from_secs(5));
///     let mut call = client.call(now(), deadline)?;
///     loop {
///         if let Some(attempt) = client.poll_attempt(now(), &mut call)? {
///             match ask(attempt.until) {
///                 Ok(answer) => {
///                     client.handle_success(now(), call);
///                     return Ok(answer);
///                 }
///                 Err(()) => client.handle_failure(now(), &mut call, attempt, Duration::ZERO),
///             }
///         } else {
///             // Sleep until `call.poll_timeout()`.
///         }
///     }
/// }
/// # let seed = 4711;
/// # assert_eq!(temperature(&mut Client::new(Rules::DEFAULT, seed), || Instant::ZERO), Ok("21 °C"));
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Client<const CALLS: usize> {
    rules: Rules,
    /// The source of steady time, on which all the parts below run.
    clock: SteadyClock,
    /// The service's recent latency, which tells a short deadline from a hung service.
    latency: Latency,
    /// The number of calls waiting for the rate limit.
    queued: usize,
    bulkhead: Bulkhead<CALLS>,
    breaker: Breaker,
    bucket: Bucket,
    retries: Retries,
}

/// A call in flight.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "ask the client what to do for it"]
pub struct Call {
    /// The call's deadline, by the caller's clock.
    deadline: Deadline,
    /// The end of the current stage, by the caller's clock.
    timeout: Instant,
    /// `deadline` in steady time.
    steady_deadline: Deadline,
    /// `timeout` in steady time.
    steady_timeout: Instant,
    /// The call's slot in the bulkhead.
    place: Place,
    /// The number of retries so far, which is also the number of the current attempt.
    retries: u8,
    retries_max: u8,
    stage: Stage,
}

/// The progress of a call. `stages.rs` has the transitions.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Stage {
    /// The next attempt begins when the stage ends, or later.
    Waiting,
    /// Like `Waiting`, but counted in the rate limit's queue.
    Queued,
    /// An attempt is in flight. The fields are the breaker's permit, the attempt's start in steady
    /// time, and whether it waited for the rate limit.
    Trying(Permit, Instant, Wait),
    /// The call has ended, for this reason.
    Over(NoAnswer),
}

/// Tells the caller to send the request now.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Attempt {
    /// The deadline of this attempt. Use [`Deadline::left_for`] to pass it on to the service.
    pub until: Deadline,
    /// The attempt's number, starting at 0.
    pub number: u8,
}

/// Why a call has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum NoAnswer {
    /// Its deadline has come, or would come before the next attempt, or it was polled so late that
    /// it lost its slot.
    Late,
    /// The concurrency limit was reached, so the call did not start.
    Full(Full),
    /// The circuit breaker is open.
    Open(Open),
    /// The last attempt failed, and no retry is allowed.
    Failed,
}

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Late => f.write_str("there was no answer before the deadline"),
            Self::Full(full) => full.fmt(f),
            Self::Open(open) => open.fmt(f),
            Self::Failed => f.write_str("the call has failed, and is not tried again"),
        }
    }
}

impl core::error::Error for NoAnswer {}

impl Call {
    /// The latest time to call [`Client::poll_attempt`] again, or `None` if the call has ended.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        match self.stage {
            Stage::Waiting | Stage::Queued | Stage::Trying(..) => Some(self.timeout),
            Stage::Over(_) => None,
        }
    }
}

impl<const CALLS: usize> Client<CALLS> {
    /// Creates a client. Use a different seed for each device and each start; see [`retry`].
    #[must_use]
    pub const fn new(mut rules: Rules, seed: u64) -> Self {
        // A response within the attempt's timeout must also be within the probe's.
        if rules.breaker.probe_time.as_micros() < rules.attempt_time.as_micros() {
            rules.breaker.probe_time = rules.attempt_time;
        }
        Self {
            // Field by field, because a copy of the whole links `memcpy` on 32-bit targets.
            rules: Rules {
                attempt_time: rules.attempt_time,
                rate: rules.rate,
                breaker: rules.breaker,
                retry: rules.retry,
            },
            clock: SteadyClock::new(),
            latency: Latency::UNKNOWN,
            queued: 0,
            bulkhead: Bulkhead::new(),
            breaker: Breaker::new(),
            bucket: Bucket::new(),
            retries: Retries::new(seed),
        }
    }

    /// Starts a call that may be retried. The request must be idempotent, or deduplicated by the
    /// service.
    ///
    /// # Errors
    ///
    /// [`NoAnswer::Late`], [`NoAnswer::Full`]; nothing changed, except that a reading far behind
    /// counts towards a correction of the clock.
    pub fn call(&mut self, now: Instant, deadline: Deadline) -> Result<Call, NoAnswer> {
        self.begin(now, deadline, self.rules.retry.retries_max)
    }

    /// Starts a call that is never retried. After a failure, it is unknown whether it took effect.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call).
    pub fn call_once(&mut self, now: Instant, deadline: Deadline) -> Result<Call, NoAnswer> {
        self.begin(now, deadline, 0)
    }

    /// Returns an attempt if the request should be sent now.
    ///
    /// Call it after [`call`](Self::call), after a failure, and at [`Call::poll_timeout`]. An
    /// attempt that has timed out counts as failed.
    ///
    /// # Errors
    ///
    /// The call has ended without an answer, for this reason.
    pub fn poll_attempt(
        &mut self,
        now: Instant,
        call: &mut Call,
    ) -> Result<Option<Attempt>, NoAnswer> {
        let now = &Now::observe(&mut self.clock, now);

        // If the call began at a clock reading that was wrongly low, its deadline in steady time is
        // too late. Convert the deadline again, and keep the earlier one.
        call.steady_deadline = call
            .steady_deadline
            .min(Deadline::new(now.to_steady(call.deadline.at())));
        // If the stage that has ended is an attempt, it has timed out.
        if now.steady >= call.steady_timeout {
            self.fail(now, call, Duration::ZERO);
        }

        // `fail` may have scheduled a retry, so the timeout is compared again.
        let is_due = now.steady >= call.steady_timeout
            && matches!(call.stage, Stage::Waiting | Stage::Queued);
        if is_due && let Err(why) = self.begin_attempt(now, call) {
            self.set_stage(now, call, Stage::Over(why));
        }

        call.timeout = now.to_reading(call.steady_timeout);
        match call.stage {
            // Only an attempt that has just begun is returned, so each is sent once.
            Stage::Trying(..) if is_due => Ok(Some(Attempt {
                until: Deadline::new(call.timeout),
                number: call.retries,
            })),
            Stage::Waiting | Stage::Queued | Stage::Trying(..) => Ok(None),
            Stage::Over(why) => Err(why),
        }
    }

    /// Reports a success: the service responded, even if it rejected the request.
    pub fn handle_success(&mut self, now: Instant, mut call: Call) {
        let now = &Now::observe(&mut self.clock, now);
        if let Stage::Trying(permit, began, _) = &call.stage {
            let took = now.steady.min(call.steady_timeout).saturating_since(*began);
            self.latency.record_answer(took);
            self.breaker
                .handle_success(now.steady, permit.clone(), &self.rules.breaker);
        }
        // Ending the call frees its slot. The call is consumed, so the reason `Failed` is never
        // seen.
        self.set_stage(now, &mut call, Stage::Over(NoAnswer::Failed));
    }

    /// Abandons a call whose answer is no longer wanted. Its slot is free at once, and if it was
    /// the breaker's probe, a later call takes its place. It counts neither for nor against the
    /// service, so report a timeout with [`handle_failure`](Self::handle_failure) first.
    pub fn cancel(&mut self, now: Instant, mut call: Call) {
        let now = &Now::observe(&mut self.clock, now);
        self.set_stage(now, &mut call, Stage::Over(NoAnswer::Failed));
    }

    /// Reports a failed attempt. `least` is the minimum backoff, such as the service's
    /// `Retry-After`.
    ///
    /// A report for any attempt but the latest is ignored.
    pub fn handle_failure(
        &mut self,
        now: Instant,
        call: &mut Call,
        attempt: Attempt,
        least: Duration,
    ) {
        let now = &Now::observe(&mut self.clock, now);
        if attempt.number == call.retries {
            self.fail(now, call, least);
        }
    }

    /// Whether the circuit breaker would reject a call now.
    #[must_use]
    pub fn is_open(&self, now: Instant) -> bool {
        let now = Now::observe(&mut self.clock.clone(), now);
        self.admit(&now, now.steady).is_err()
    }

    /// Starts a call with at most `retries_max` retries, and gives it a slot in the bulkhead.
    fn begin(
        &mut self,
        now: Instant,
        deadline: Deadline,
        retries_max: u8,
    ) -> Result<Call, NoAnswer> {
        // Work on a copy of the clock, so that a refused call changes nothing.
        let mut clock = self.clock.clone();
        let now = &Now::observe(&mut clock, now);
        // A reading that is behind is recorded even so. Otherwise a client that refuses every call
        // would never see that the clock was corrected.
        if now.reading < self.clock.latest.now() {
            self.clock = clock.clone();
        }

        if deadline.is_over(now.reading) {
            return Err(NoAnswer::Late);
        }
        let steady_deadline = Deadline::new(now.to_steady(deadline.at()));
        let place = self.lease_slot(now, steady_deadline, now.steady)?;

        self.clock = clock;
        self.retries.handle_call();
        Ok(Call {
            deadline,
            timeout: now.reading,
            steady_deadline,
            steady_timeout: now.steady,
            place,
            retries: 0,
            retries_max,
            stage: Stage::Waiting,
        })
    }
}
