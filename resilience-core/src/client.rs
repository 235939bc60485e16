//! A client that combines deadline, bulkhead, circuit breaker, rate limit and retries.
//!
//! # The problem
//!
//! Each pattern is easy, and together they get in each other's way. A retry that comes after the deadline helps nobody. A probe that
//! the rate limit holds back never reports. A call that is refused has already taken a token. And each part has a timer of its own.
//!
//! # The idea
//!
//! A [`Client`] knows what all calls to a service share, a [`Call`] what one call needs. The client says when to send, with the time
//! by which the answer has to be there; the caller sends, and says what came of it. What is asked in which order:
//!
//! 1. the deadline: nothing is sent when it has come;
//! 2. the bulkhead: a call has its place from its beginning to its end, retries included;
//! 3. the breaker: if it is open, the call fails at once, and something else can be tried;
//! 4. the rate: a call waits for its turn, unless that comes too late;
//! 5. the budget for retries, after an attempt has failed.
//!
//! Whoever refuses leaves all others as they were.
//!
//! # Bounds
//!
//! 8 bytes for each call that can be under way, and 150 for the rest, most of them rules. Each function is constant time but for
//! the bulkhead, which looks at all places. A call that is dropped keeps its place until its deadline, and its permit until the
//! breaker takes it for a failure.

use core::{fmt, mem};

use clocks::{Duration, Instant};

use crate::Deadline;
use crate::breaker::{self, Breaker, Open, Permit};
use crate::bulkhead::{Bulkhead, Full, Place};
use crate::rate::{self, Bucket, Rate};
use crate::retry::{self, Retries};

/// How calls to a service go.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rules {
    /// An attempt that takes longer has failed.
    pub attempt_time: Duration,
    /// How many attempts there may be.
    pub rate: Rate,
    /// When nobody calls for a while. A probe always has the time of an attempt.
    pub breaker: breaker::Rules,
    /// What happens after a failure.
    pub retry: retry::Rules,
}

impl Rules {
    /// Attempts of one second, as many as anybody likes, and the defaults of all parts.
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

/// Calls to one service, at most `CALLS` at a time.
///
/// - Something is wanted: [`call`](Self::call), [`call_once`](Self::call_once).
/// - Something is to be done: [`poll_attempt`](Self::poll_attempt), and at [`Call::poll_timeout`] again.
/// - Something happened: [`handle_success`](Self::handle_success), [`handle_failure`](Self::handle_failure).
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
    /// The latest time that anybody has told.
    now: Instant,
    bulkhead: Bulkhead<CALLS>,
    breaker: Breaker,
    bucket: Bucket,
    retries: Retries,
}

/// A call that is under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "ask the client what to do for it"]
pub struct Call {
    deadline: Deadline,
    place: Place,
    retries: u8,
    retries_max: u8,
    stage: Stage,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Stage {
    /// The next attempt begins then, or later.
    Waiting(Instant),
    /// An attempt is under way, for as long as that.
    Trying(Permit, Deadline),
    Over(NoAnswer),
}

/// Send the request now.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Attempt {
    /// The answer has to be here by then. [`Deadline::left_for`] is what the service may know of it.
    pub until: Deadline,
    /// 0 for the first one.
    pub number: u8,
}

/// Why a call has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum NoAnswer {
    /// Its deadline has come, or would come before the next attempt.
    Late,
    /// Too many calls are under way, and this one did not begin.
    Full(Full),
    /// The service does not work, and nobody calls for a while.
    Open(Open),
    /// The last attempt has failed, and there must not be another one.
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
    /// When to ask [`Client::poll_attempt`] again, at the latest. `None` if the call is over.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        match self.stage {
            Stage::Waiting(until) => Some(until),
            Stage::Trying(_, until) => Some(until.at()),
            Stage::Over(_) => None,
        }
    }
}

impl<const CALLS: usize> Client<CALLS> {
    /// One that has not called yet. Each device, and each start, needs another seed: see [`retry`].
    #[must_use]
    pub const fn new(mut rules: Rules, seed: u64) -> Self {
        // An answer that comes in time must not come too late for the breaker.
        if rules.breaker.probe_time.as_micros() < rules.attempt_time.as_micros() {
            rules.breaker.probe_time = rules.attempt_time;
        }
        Self {
            rules,
            now: Instant::ZERO,
            bulkhead: Bulkhead::new(),
            breaker: Breaker::new(),
            bucket: Bucket::new(),
            retries: Retries::new(seed),
        }
    }

    /// Begins a call whose request may arrive more than once: it only reads, or the service knows it again.
    ///
    /// # Errors
    ///
    /// [`NoAnswer::Late`], [`NoAnswer::Full`]; nothing changed.
    pub fn call(&mut self, now: Instant, deadline: Deadline) -> Result<Call, NoAnswer> {
        self.begin(now, deadline, self.rules.retry.retries_max)
    }

    /// Begins a call that must not happen twice. After a failure nobody knows whether it has happened.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call).
    pub fn call_once(&mut self, now: Instant, deadline: Deadline) -> Result<Call, NoAnswer> {
        self.begin(now, deadline, 0)
    }

    /// Says whether to send the request now. Ask after [`call`](Self::call), after a failure, and at [`Call::poll_timeout`]. An
    /// attempt whose time is over has failed.
    ///
    /// # Errors
    ///
    /// The call has ended without an answer, for this reason.
    pub fn poll_attempt(
        &mut self,
        now: Instant,
        call: &mut Call,
    ) -> Result<Option<Attempt>, NoAnswer> {
        let now = self.pass(now);
        if let Stage::Trying(_, until) = call.stage
            && until.is_over(now)
        {
            self.fail(now, call, Duration::ZERO);
        }
        match call.stage {
            Stage::Waiting(until) if now >= until => match self.begin_attempt(now, call) {
                Ok(attempt) => Ok(attempt),
                Err(why) => {
                    self.end(call, why);
                    Err(why)
                }
            },
            Stage::Waiting(_) | Stage::Trying(..) => Ok(None),
            Stage::Over(why) => Err(why),
        }
    }

    /// The service has answered, if only to say no: it works.
    pub fn handle_success(&mut self, now: Instant, call: Call) {
        let now = self.pass(now);
        if let Stage::Trying(permit, _) = call.stage {
            self.breaker
                .handle_success(now, permit, &self.rules.breaker);
        }
        self.bulkhead.leave(call.place);
    }

    /// An attempt has failed. If the service says for how long to stay away, that is `least`: the next attempt comes later still.
    ///
    /// What is told of an earlier attempt than the latest changes nothing.
    pub fn handle_failure(
        &mut self,
        now: Instant,
        call: &mut Call,
        attempt: Attempt,
        least: Duration,
    ) {
        let now = self.pass(now);
        if attempt.number == call.retries {
            self.fail(now, call, least);
        }
    }

    /// Whether a call would be refused now because the service does not work.
    #[must_use]
    pub fn is_open(&self, now: Instant) -> bool {
        self.breaker.is_open(now, &self.rules.breaker)
    }

    fn pass(&mut self, now: Instant) -> Instant {
        self.now = self.now.max(now);
        self.now
    }

    fn begin(
        &mut self,
        now: Instant,
        deadline: Deadline,
        retries_max: u8,
    ) -> Result<Call, NoAnswer> {
        let now = self.now.max(now);
        if deadline.is_over(now) {
            return Err(NoAnswer::Late);
        }
        let place = self.bulkhead.enter(now, deadline);
        let place = place.map_err(NoAnswer::Full)?;
        self.now = now;
        self.retries.handle_call();
        Ok(Call {
            deadline,
            place,
            retries: 0,
            retries_max,
            stage: Stage::Waiting(now),
        })
    }

    /// Asks everybody, and tells them only when all agree.
    fn begin_attempt(
        &mut self,
        now: Instant,
        call: &mut Call,
    ) -> Result<Option<Attempt>, NoAnswer> {
        if call.deadline.is_over(now) {
            return Err(NoAnswer::Late);
        }
        let mut breaker = self.breaker.clone();
        let permit = breaker.admit(now, &self.rules.breaker);
        let permit = permit.map_err(NoAnswer::Open)?;
        match self.bucket.take(now, 1, &self.rules.rate) {
            Ok(()) => {}
            Err(rate::Refused::Until(at)) if !call.deadline.is_over(at) => {
                call.stage = Stage::Waiting(at);
                return Ok(None);
            }
            Err(_) => return Err(NoAnswer::Late),
        }
        self.breaker = breaker;
        let time = self.rules.attempt_time.max(Duration::from_micros(1));
        let until = call.deadline.within(now, time);
        call.stage = Stage::Trying(permit, until);
        Ok(Some(Attempt {
            until,
            number: call.retries,
        }))
    }

    /// The attempt that is under way has failed, if there is one.
    fn fail(&mut self, now: Instant, call: &mut Call, least: Duration) {
        let Stage::Trying(permit, _) = mem::replace(&mut call.stage, Stage::Waiting(now)) else {
            return;
        };
        self.breaker
            .handle_failure(now, permit, &self.rules.breaker);
        match self.retry(now, call, least) {
            Ok(at) => {
                call.retries += 1;
                call.stage = Stage::Waiting(at);
            }
            Err(why) => self.end(call, why),
        }
    }

    /// When the next attempt of a call begins, if there is one.
    fn retry(&mut self, now: Instant, call: &Call, least: Duration) -> Result<Instant, NoAnswer> {
        if call.retries >= call.retries_max {
            return Err(NoAnswer::Failed);
        }
        let pause = self.retries.pause(call.retries, least, &self.rules.retry);
        let at = now.saturating_add(pause);
        if call.deadline.is_over(at) {
            return Err(NoAnswer::Late);
        }
        // To wait for what will be refused helps nobody.
        let _ = self
            .breaker
            .clone()
            .admit(at, &self.rules.breaker)
            .map_err(NoAnswer::Open)?;
        let spent = self.retries.spend(&self.rules.retry);
        spent.map_err(|_| NoAnswer::Failed)?;
        Ok(at)
    }

    fn end(&mut self, call: &mut Call, why: NoAnswer) {
        call.stage = Stage::Over(why);
        self.bulkhead.leave(call.place.clone());
    }
}
