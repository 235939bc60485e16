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
//! 4. the rate: calls wait in order of arrival, unless a turn leaves too little time for an answer;
//! 5. the budget for retries, after an attempt has failed.
//!
//! Whoever refuses leaves all others as they were.
//!
//! An attempt that the caller's deadline cuts short is no failure of the service, unless it had
//! time enough: twice as long as recent answers took, and a 16th of [`Rules::attempt_time`] or
//! 100 ms, whichever is less. So impatient callers do not open the breaker, and a service that
//! hangs opens it even if deadlines are shorter than `attempt_time`.
//!
//! # Bounds
//!
//! 8 bytes for each call that can be under way, and 192 for the rest, most of them rules. A function
//! takes time in proportion to `CALLS` at most. A call that is dropped keeps its slot until its
//! deadline, but for no more than 10 seconds after its [`Call::poll_timeout`], and its permit until
//! the breaker takes it for a failure. [`Client::cancel`] frees both at once.
//!
//! A clock reading far ahead ends the calls whose deadlines it passes. Later calls are served as
//! usual; see [`SteadyClock`].

mod latency;
mod now;

use core::{fmt, mem};

use clocks::{Duration, Instant};

use self::latency::{Latency, Wait};
use self::now::Now;
use crate::breaker::{self, Breaker, Open, Permit};
use crate::bulkhead::{Bulkhead, Full, Place};
use crate::rate::{Bucket, Rate};
use crate::retry::{self, Retries};
use crate::{Deadline, SteadyClock};

/// A call that is not polled for this long after its timeout counts as dropped.
const GRACE: Duration = Duration::from_secs(10);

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
/// - Something is wanted: [`call`](Self::call), [`call_once`](Self::call_once), [`cancel`](Self::cancel).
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
    /// The parts below run on its time.
    clock: SteadyClock,
    latency: Latency,
    /// How many calls wait for the rate.
    queued: usize,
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
    /// The deadline and the end of the stage, by the caller's clock.
    deadline: Deadline,
    timeout: Instant,
    /// The same two in steady time.
    ends: Deadline,
    until: Instant,
    place: Place,
    retries: u8,
    retries_max: u8,
    stage: Stage,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Stage {
    /// The next attempt begins when the stage ends, or later.
    Waiting,
    /// The same, and the call counts among those that wait for the rate.
    Queued,
    /// An attempt has been under way since then.
    Trying(Permit, Instant, Wait),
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
    /// Its deadline has come, or would come before the next attempt, or it was polled so late that
    /// it lost its slot.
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
            Stage::Waiting | Stage::Queued | Stage::Trying(..) => Some(self.timeout),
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

    /// Begins a call whose request may arrive more than once: it only reads, or the service knows it again.
    ///
    /// # Errors
    ///
    /// [`NoAnswer::Late`], [`NoAnswer::Full`]; nothing changed, except that a reading far behind
    /// counts towards a correction of the clock.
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
        let now = &Now::observe(&mut self.clock, now);
        // A call that began at a wrong low reading must not outlast its deadline.
        call.ends = call
            .ends
            .min(Deadline::new(now.to_steady(call.deadline.at())));
        if now.steady >= call.until {
            self.fail(now, call, Duration::ZERO);
        }
        let is_due =
            now.steady >= call.until && matches!(call.stage, Stage::Waiting | Stage::Queued);
        if is_due && let Err(why) = self.begin_attempt(now, call) {
            self.enter(now, call, Stage::Over(why));
        }
        call.timeout = now.to_reading(call.until);
        match call.stage {
            Stage::Trying(..) if is_due => Ok(Some(Attempt {
                until: Deadline::new(call.timeout),
                number: call.retries,
            })),
            Stage::Waiting | Stage::Queued | Stage::Trying(..) => Ok(None),
            Stage::Over(why) => Err(why),
        }
    }

    /// The service has answered, if only to say no: it works.
    pub fn handle_success(&mut self, now: Instant, mut call: Call) {
        let now = &Now::observe(&mut self.clock, now);
        if let Stage::Trying(permit, began, _) = &call.stage {
            let took = now.steady.min(call.until).saturating_since(*began);
            self.latency.note_answer(took);
            self.breaker
                .handle_success(now.steady, permit.clone(), &self.rules.breaker);
        }
        self.enter(now, &mut call, Stage::Over(NoAnswer::Failed));
    }

    /// The caller no longer wants an answer. The call's slot is free at once, and if it was the
    /// breaker's probe, a later call takes its place. It counts neither for nor against the service,
    /// so report a timeout with [`handle_failure`](Self::handle_failure) first.
    pub fn cancel(&mut self, now: Instant, mut call: Call) {
        let now = &Now::observe(&mut self.clock, now);
        self.enter(now, &mut call, Stage::Over(NoAnswer::Failed));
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
        let now = &Now::observe(&mut self.clock, now);
        if attempt.number == call.retries {
            self.fail(now, call, least);
        }
    }

    /// Whether a call would be refused now because the service does not work.
    #[must_use]
    pub fn is_open(&self, now: Instant) -> bool {
        let now = Now::observe(&mut self.clock.clone(), now);
        self.admit(&now, now.steady).is_err()
    }

    fn begin(
        &mut self,
        now: Instant,
        deadline: Deadline,
        retries_max: u8,
    ) -> Result<Call, NoAnswer> {
        let mut clock = self.clock.clone();
        let now = &Now::observe(&mut clock, now);
        // Otherwise a client that refuses every call would never see that the clock was corrected.
        if now.reading < self.clock.latest.now() {
            self.clock = clock.clone();
        }
        if deadline.is_over(now.reading) {
            return Err(NoAnswer::Late);
        }
        let ends = Deadline::new(now.to_steady(deadline.at()));
        let place = self.lease(now, ends, now.steady)?;
        self.clock = clock;
        self.retries.handle_call();
        Ok(Call {
            deadline,
            timeout: now.reading,
            ends,
            until: now.steady,
            place,
            retries: 0,
            retries_max,
            stage: Stage::Waiting,
        })
    }

    /// Asks everybody, and tells them only when all agree.
    fn begin_attempt(&mut self, now: &Now, call: &mut Call) -> Result<(), NoAnswer> {
        if call.ends.is_over(now.steady) {
            return Err(NoAnswer::Late);
        }
        let (breaker, permit) = self.admit(now, now.steady)?;
        let (wait, ahead) = match call.stage {
            Stage::Queued => (Wait::Queued, 0),
            // Calls dropped without `cancel` count as queued until fewer than that hold a slot.
            Stage::Waiting | Stage::Trying(..) | Stage::Over(_) => {
                let others = self.bulkhead.calls(now.steady).saturating_sub(1);
                self.queued = self.queued.min(others);
                (Wait::None, self.queued)
            }
        };
        let turn = self.bucket.turn(now.steady, ahead, &self.rules.rate);
        if turn > now.steady {
            if call.ends.is_over(turn.saturating_add(self.latency.reserve)) {
                return Err(NoAnswer::Late);
            }
            call.until = turn;
            self.enter(now, call, Stage::Queued);
            return Ok(());
        }
        let time = self.rules.attempt_time.max(Duration::from_micros(1));
        call.until = call.ends.within(now.steady, time).at();
        self.enter(now, call, Stage::Trying(permit, now.steady, wait));
        if matches!(call.stage, Stage::Trying(..)) {
            self.bucket.spend(now.steady, &self.rules.rate);
            self.breaker = breaker;
        }
        Ok(())
    }

    /// What the breaker would be after it has admitted a call at that time.
    fn admit(&self, now: &Now, at: Instant) -> Result<(Breaker, Permit), NoAnswer> {
        let mut breaker = self.breaker.clone();
        match breaker.admit(at, &self.rules.breaker) {
            Ok(permit) => Ok((breaker, permit)),
            Err(Open { until }) => Err(NoAnswer::Open(Open {
                until: now.to_reading(until),
            })),
        }
    }

    /// The attempt that is under way has failed, if there is one.
    fn fail(&mut self, now: &Now, call: &mut Call, least: Duration) {
        let Stage::Trying(permit, began, wait) = &call.stage else {
            return;
        };
        let had = call.until.saturating_since(*began);
        let time = self.rules.attempt_time;
        let is_cut_short = now.steady >= call.until && had < time;
        if !(is_cut_short && self.latency.note_cut(had, time, *wait)) {
            self.breaker
                .handle_failure(now.steady, permit.clone(), &self.rules.breaker);
        }
        let stage = match self.retry(now, call, least) {
            Ok(at) => {
                call.retries += 1;
                call.until = at;
                Stage::Waiting
            }
            Err(why) => Stage::Over(why),
        };
        self.enter(now, call, stage);
    }

    /// When the next attempt of a call begins, if there is one.
    fn retry(&mut self, now: &Now, call: &Call, least: Duration) -> Result<Instant, NoAnswer> {
        if call.retries >= call.retries_max {
            return Err(NoAnswer::Failed);
        }
        let pause = self.retries.pause(call.retries, least, &self.rules.retry);
        let at = now.steady.saturating_add(pause);
        if call.ends.is_over(at) {
            return Err(NoAnswer::Late);
        }
        // To wait for what will be refused helps nobody.
        let _ = self.admit(now, at)?;
        let spent = self.retries.spend(&self.rules.retry);
        spent.map_err(|_| NoAnswer::Failed)?;
        Ok(at)
    }

    /// Moves a call to a stage that lasts until `call.until`, and renews or ends its lease.
    fn enter(&mut self, now: &Now, call: &mut Call, mut stage: Stage) {
        self.bulkhead.leave(call.place.clone());
        if !matches!(stage, Stage::Over(_)) {
            match self.lease(now, call.ends, call.until) {
                Ok(place) => call.place = place,
                // `Full` would say that the call did not begin.
                Err(_) => stage = Stage::Over(NoAnswer::Late),
            }
        }
        self.queued += usize::from(matches!(stage, Stage::Queued));
        call.timeout = now.to_reading(call.until);
        match mem::replace(&mut call.stage, stage) {
            Stage::Queued => self.queued = self.queued.saturating_sub(1),
            // A permit that was reported is of no use any more, and this changes nothing.
            Stage::Trying(permit, ..) => {
                self.breaker
                    .release(now.steady, &permit, &self.rules.breaker);
            }
            Stage::Waiting | Stage::Over(_) => {}
        }
    }

    /// A slot for a call that has to be polled at `until`.
    fn lease(&mut self, now: &Now, ends: Deadline, until: Instant) -> Result<Place, NoAnswer> {
        let place = self.bulkhead.enter(now.steady, ends.within(until, GRACE));
        place.map_err(|Full { until }| {
            let until = now.to_reading(until);
            NoAnswer::Full(Full { until })
        })
    }
}
