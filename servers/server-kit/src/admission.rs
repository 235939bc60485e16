//! Limits the requests in flight once clients give up on an overloaded server.
//!
//! Disks and peers work in the order of arrival, and do not learn that a client has gone. With a
//! backlog longer than the clients' timeout, they would therefore work only for requests that
//! nobody waits for.
//!
//! Every request is admitted while clients wait for their answers. Once they keep giving up, the
//! server is *overloaded*, and admits only as many at a time as it completes in a target time. The
//! caller refuses the others, or lets them wait.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// An overload ends after this long in which every request was admitted. A client that gave up is
/// forgotten as soon.
const CALM_TIME: Duration = Duration::from_secs(5);

/// Decides which requests a server takes.
#[derive(Debug)]
pub struct Admission {
    delay_max: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    in_flight: u32,
    /// When the first of the recent clients gave up.
    first_abandoned: Option<Instant>,
    overload: Option<Overload>,
}

#[derive(Debug)]
struct Overload {
    in_flight_max: u32,
    /// The quickest request since it began. That much of a delay is not due to a backlog, but for
    /// example to a silent server.
    delay_min: Duration,
    /// When it began, or a request was last turned away.
    confirmed: Instant,
}

/// A request in flight. Dropping it without [`Turn::finish`] means that its client has gone.
#[derive(Debug)]
pub struct Turn<'a> {
    admission: &'a Admission,
    /// When the request arrived. `None` once it is finished.
    arrived: Option<Instant>,
    admitted: Instant,
    /// The requests in flight at its admission, including this one.
    in_flight: u32,
    /// How much longer than the target time it may take.
    allowance: Duration,
}

impl Admission {
    /// `delay_max` is how long a request should take under overload. A client that leaves sooner
    /// has not given up because of a backlog.
    pub fn new(delay_max: Duration) -> Self {
        Self {
            delay_max,
            state: Mutex::default(),
        }
    }

    /// Admits the request that has `arrived` at that time, unless too many are in flight.
    pub fn admit(&self, arrived: Instant) -> Option<Turn<'_>> {
        let now = Instant::now();
        let state = &mut *self.state();
        state
            .overload
            .take_if(|overload| overload.confirmed.elapsed() > CALM_TIME);
        if let Some(overload) = &mut state.overload
            && state.in_flight >= overload.in_flight_max
        {
            overload.confirmed = now;
            return None;
        }

        state.in_flight += 1;
        Some(Turn {
            admission: self,
            arrived: Some(arrived),
            admitted: now,
            in_flight: state.in_flight,
            allowance: Duration::ZERO,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Turn<'_> {
    /// Allows for `time` that the request may need even at an idle server, such as round trips to
    /// distant peers. A lower limit would not shorten it.
    pub fn allow(&mut self, time: Duration) {
        self.allowance = time;
    }

    /// Ends the turn, and adjusts the limit to the time that it took.
    pub fn finish(mut self) {
        self.arrived = None;
        let delay = self.admitted.elapsed();
        let state = &mut *self.admission.state();
        if let Some(overload) = &mut state.overload {
            overload.delay_min = overload.delay_min.min(delay);
            let target = self.admission.delay_max.max(2 * overload.delay_min) + self.allowance;
            // By Little's law, this many requests in flight would take the target time.
            let fitting = f64::from(self.in_flight) * target.div_duration_f64(delay);
            let in_flight_max = &mut overload.in_flight_max;
            if delay > target {
                *in_flight_max = (fitting as u32).clamp(1, *in_flight_max);
            } else if fitting > f64::from(*in_flight_max) {
                *in_flight_max += 1;
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let state = &mut *self.admission.state();
        state.in_flight -= 1;
        let delay_max = self.admission.delay_max;
        if self.arrived.is_some_and(|time| time.elapsed() > delay_max) {
            state.handle_abandoned(Instant::now(), delay_max);
        }
    }
}

impl State {
    /// Notes that a client has given up. One program that is interrupted drops all its requests at
    /// once, so only a later one begins an overload.
    fn handle_abandoned(&mut self, now: Instant, delay_max: Duration) {
        self.first_abandoned
            .take_if(|first| now - *first > CALM_TIME);
        if now - *self.first_abandoned.get_or_insert(now) > delay_max {
            self.overload = Some(Overload {
                in_flight_max: 1,
                delay_min: Duration::MAX,
                confirmed: now,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY_MAX: Duration = Duration::from_secs(2);

    #[test]
    fn requests_are_limited_only_once_clients_keep_giving_up() {
        let admission = Admission::new(DELAY_MAX);
        let now = Instant::now();
        let count_admitted = || Vec::from_iter((0..10).map_while(|_| admission.admit(now))).len();
        admission.state().handle_abandoned(now, DELAY_MAX);
        admission.state().handle_abandoned(now, DELAY_MAX);
        assert!(admission.state().overload.is_none());

        let later = now + 2 * DELAY_MAX;
        admission.state().handle_abandoned(later, DELAY_MAX);
        assert_eq!(count_admitted(), 1);
        // A quick request shows that there is room for more.
        admission.admit(now).unwrap().finish();
        assert_eq!(count_admitted(), 2);
    }

    #[test]
    fn time_that_is_allowed_for_does_not_lower_the_limit() {
        let admission = Admission::new(DELAY_MAX);
        let now = Instant::now();
        for time in [now, now + 2 * DELAY_MAX] {
            admission.state().handle_abandoned(time, DELAY_MAX);
        }
        admission.admit(now).unwrap().finish();

        let delay = 100 * DELAY_MAX;
        for (allowance, in_flight_max) in [(delay, 2), (Duration::ZERO, 1)] {
            let mut turn = admission.admit(now).unwrap();
            turn.admitted -= delay;
            turn.allow(allowance);
            turn.finish();
            let state = admission.state();
            assert_eq!(
                state.overload.as_ref().unwrap().in_flight_max,
                in_flight_max
            );
        }
    }
}
