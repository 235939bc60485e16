//! Compares every reachable state of a small breaker with an unpacked reference model.
//!
//! Time advances in ticks of 1,024 microseconds. Each wait is two ticks longer than the rules say,
//! which is the rounding that the breaker may add.

use std::collections::HashSet;

use resilience_core::breaker::{Breaker, Permit, Rules};
use resilience_core::{Duration, Instant};

/// Ticks.
const OPEN_MIN: u64 = 1;
const OPEN_MAX: u64 = 3;
const PROBE_TIME: u64 = 1;
const LATER: u64 = 2;
const TICKS: u64 = 16;
const PERMITS: usize = 2;

const fn ticks(ticks: u64) -> Duration {
    Duration::from_micros(ticks * 1_024)
}

const RULES: Rules = Rules {
    failures: 2,
    successes: 2,
    open_min: ticks(OPEN_MIN),
    open_max: ticks(OPEN_MAX),
    probe_time: ticks(PROBE_TIME),
    probes: 2,
};

/// The reference model of the breaker.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Model {
    /// Identifies the current period.
    period: u32,
    is_closed: bool,
    /// Counted in successes.
    debt: u32,
    /// The earliest tick for the next probe.
    closed_until: u64,
    probe_until: Option<u64>,
    /// Probes since it opened.
    failed: u32,
    good: u32,
}

impl Model {
    fn open(&mut self, from: u64, failed: u32) {
        let pause = (OPEN_MIN << failed.min(10)).min(OPEN_MAX);
        *self = Model {
            period: self.period + 1,
            closed_until: from + pause + LATER,
            failed,
            ..Model::default()
        };
    }

    fn admit(&mut self, now: u64) -> Result<u32, u64> {
        if self.is_closed {
            return Ok(self.period);
        }
        if let Some(until) = self.probe_until {
            if now < until {
                return Err(until);
            }
            self.open(until, self.failed + 1);
        }
        if now < self.closed_until {
            return Err(self.closed_until);
        }
        self.probe_until = Some(now + PROBE_TIME + LATER);
        self.period += 1;
        Ok(self.period)
    }

    fn report(&mut self, now: u64, permit: u32, is_good: bool) {
        if permit != self.period || self.probe_until.is_some_and(|until| now >= until) {
            return;
        }
        match (self.is_closed, is_good) {
            (true, true) => self.debt = self.debt.saturating_sub(1),
            (true, false) if self.debt + 2 < 4 => self.debt += 2,
            (true, false) => self.open(now, 0),
            (false, false) => self.open(now, self.failed + 1),
            (false, true) => {
                self.good += 1;
                self.period += 1;
                self.probe_until = None;
                self.closed_until = now + LATER;
                if self.good == 2 {
                    *self = Model {
                        period: self.period,
                        is_closed: true,
                        ..Model::default()
                    };
                }
            }
        }
    }
}

/// The bugs that can be injected.
#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    None,
    /// The lease of a probe never ends.
    ProbesLastForEver,
    /// A report from an earlier period counts for the current one.
    CreditsLateResults,
    /// It opens one failure late.
    OneFailureMore,
    /// The pause stays as long as it was at first.
    PausesDoNotGrow,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    now: u64,
    breaker: Breaker,
    model: Model,
    /// The calls in flight, as the breaker and the model identify them.
    permits: Vec<(Permit, u32)>,
}

/// Visits every state. Returns their number, or the violation.
fn explore(flaw: Flaw) -> Result<usize, &'static str> {
    let mut rules = RULES;
    match flaw {
        Flaw::ProbesLastForEver => rules.probe_time = Duration::MAX,
        Flaw::OneFailureMore => rules.failures += 1,
        Flaw::PausesDoNotGrow => rules.open_max = rules.open_min,
        Flaw::None | Flaw::CreditsLateResults => {}
    }
    let first = State {
        now: 0,
        breaker: Breaker::new(),
        model: Model {
            is_closed: true,
            ..Model::default()
        },
        permits: Vec::new(),
    };
    let mut seen = HashSet::from([first.clone()]);
    let mut left = vec![first];
    while let Some(state) = left.pop() {
        let now = Instant::from_micros(state.now * 1_024);
        let soon = PROBE_TIME + LATER + OPEN_MAX + LATER;
        let mut patient = state.breaker.clone();
        let soon = Instant::from_micros((state.now + soon) * 1_024);
        if patient.admit(soon, &rules).is_err() {
            return Err("nobody can call within the promised time");
        }

        let mut next = Vec::new();
        if state.now < TICKS {
            let now = state.now + 1;
            next.push(State {
                now,
                ..state.clone()
            });
        }
        let mut after = state.clone();
        match (
            after.breaker.admit(now, &rules),
            after.model.admit(state.now),
        ) {
            (Ok(permit), Ok(known)) if state.permits.len() < PERMITS => {
                after.permits.push((permit, known));
                next.push(after);
            }
            (Ok(_), Ok(_)) => {}
            (Err(open), Err(until)) if open.until.as_micros() == until * 1_024 => {
                if after.breaker != state.breaker {
                    return Err("a refusal changes something");
                }
            }
            _ => return Err("the model says otherwise"),
        }
        for index in 0..state.permits.len() {
            for report in [None, Some(true), Some(false)] {
                let mut after = state.clone();
                let (mut permit, known) = after.permits.remove(index);
                if flaw == Flaw::CreditsLateResults {
                    permit = after.breaker.clone().admit(now, &rules).unwrap_or(permit);
                }
                match report {
                    None => {}
                    Some(true) => after.breaker.handle_success(now, permit, &rules),
                    Some(false) => after.breaker.handle_failure(now, permit, &rules),
                }
                if let Some(is_good) = report {
                    after.model.report(state.now, known, is_good);
                }
                next.push(after);
            }
        }
        for state in next {
            if seen.insert(state.clone()) {
                left.push(state);
            }
        }
    }
    Ok(seen.len())
}

#[test]
fn every_state_is_as_the_model_says_and_lets_somebody_call_soon() {
    let states = explore(Flaw::None).unwrap();
    assert!(states > 10_000, "{states}");
}

#[test]
fn a_probe_without_a_lease_is_found() {
    let found = explore(Flaw::ProbesLastForEver);
    assert_eq!(found, Err("nobody can call within the promised time"));
}

#[test]
fn other_flaws_are_found() {
    for flaw in [
        Flaw::CreditsLateResults,
        Flaw::OneFailureMore,
        Flaw::PausesDoNotGrow,
    ] {
        assert_eq!(explore(flaw), Err("the model says otherwise"));
    }
}
