//! The invariants that all of the project's sans-IO machines keep, for a `Client`.
//!
//! `persist_before_promise` does not apply, because a client stores and promises nothing.
//! `progress` is checked in the simulation.

use clocks::Jitter;
use proptest::prelude::*;
use resilience_core::client::{Attempt, Call, Client, NoAnswer, Rules};
use resilience_core::{Deadline, Duration, Instant, Rate};

use crate::client::RULES;
use crate::{at, ms};

const LIMITED: Rules = Rules {
    rate: Rate::every(ms(20), 3),
    ..RULES
};

/// A client with its calls in flight.
#[derive(Clone, PartialEq, Debug)]
struct Driver {
    client: Client<3>,
    calls: Vec<(Call, Option<Attempt>)>,
    now: Instant,
    /// What was sent, and what was refused.
    sent: Vec<(Instant, Attempt)>,
    ends: Vec<NoAnswer>,
}

impl Driver {
    fn new(seed: u64) -> Self {
        Driver {
            client: Client::new(LIMITED, seed),
            calls: Vec::new(),
            now: Instant::ZERO,
            sent: Vec::new(),
            ends: Vec::new(),
        }
    }

    /// Does whatever there is to do at this time.
    fn poll(&mut self, now: Instant) {
        let (client, sent, ends) = (&mut self.client, &mut self.sent, &mut self.ends);
        self.calls.retain_mut(|(call, latest)| {
            // Retries without a delay may follow at once, up to the retry limit.
            for _ in 0..=LIMITED.retry.retries_max {
                match client.poll_attempt(now, call) {
                    Ok(None) => break,
                    Ok(Some(attempt)) => {
                        sent.push((now, attempt));
                        *latest = Some(attempt);
                    }
                    Err(why) => {
                        ends.push(why);
                        return false;
                    }
                }
            }
            true
        });
    }

    fn timeout(&self) -> Option<Instant> {
        self.calls
            .iter()
            .filter_map(|(call, _)| call.poll_timeout())
            .min()
    }

    fn step(&mut self, (kind, number): (u8, u64)) {
        let index = number as usize % self.calls.len().max(1);
        match kind {
            0 | 1 => {
                let deadline = Deadline::after(self.now, ms(number));
                let before = self.client.clone();
                match self.client.call(self.now, deadline) {
                    Ok(call) => self.calls.push((call, None)),
                    Err(_) => assert_eq!(self.client, before, "no_change_on_error"),
                }
            }
            2 if !self.calls.is_empty() => {
                let (call, _) = self.calls.remove(index);
                self.client.handle_success(self.now, call);
            }
            3 | 4 => {
                if let Some((call, Some(attempt))) = self.calls.get_mut(index) {
                    let least = Duration::from_micros(number);
                    self.client.handle_failure(self.now, call, *attempt, least);
                }
            }
            5 if !self.calls.is_empty() => drop(self.calls.remove(index)),
            _ => self.now = self.now.saturating_add(Duration::from_micros(number * 300)),
        }
        self.poll(self.now);
    }

    fn after(steps: &[(u8, u64)], seed: u64) -> Self {
        let mut driver = Self::new(seed);
        steps.iter().for_each(|step| driver.step(*step));
        driver
    }
}

fn steps() -> impl Strategy<Value = Vec<(u8, u64)>> {
    prop::collection::vec((0..8u8, 0..400u64), 0..60)
}

proptest! {
    #[test]
    fn no_change_on_error(steps in steps()) {
        // The checks run in each step.
        Driver::after(&steps, 1);
    }

    #[test]
    fn no_spin(steps in steps()) {
        let driver = Driver::after(&steps, 1);
        prop_assert!(driver.timeout().is_none_or(|next| next > driver.now));
    }

    #[test]
    fn early_timeout_is_a_no_op(steps in steps()) {
        let mut driver = Driver::after(&steps, 1);
        let before = driver.clone();
        driver.poll(driver.now);
        prop_assert_eq!(&driver, &before);
    }

    #[test]
    fn late_timeout_is_safe(steps in steps(), days in 1..9u64) {
        let mut driver = Driver::after(&steps, 1);
        let sent = driver.sent.len();
        driver.poll(driver.now.saturating_add(ms(days * 86_400_000)));
        prop_assert!(driver.calls.is_empty() && driver.sent.len() == sent);
    }

    #[test]
    fn time_never_runs_back(steps in steps(), back in 0..100_000u64) {
        let mut driver = Driver::after(&steps, 1);
        let mut other = driver.clone();
        // Without a call, the client has never been given the time.
        prop_assume!(!driver.calls.is_empty());
        let early = driver.now.saturating_sub(Duration::from_micros(back));
        driver.poll(early);
        let deadline = Deadline::new(driver.now.saturating_add(ms(1)));
        let one = driver.client.call(early, deadline);
        let two = other.client.call(other.now, deadline);
        prop_assert_eq!(one, two);
        prop_assert_eq!(driver, other);
    }

    #[test]
    fn deterministic(steps in steps(), seed: u64) {
        prop_assert_eq!(Driver::after(&steps, seed), Driver::after(&steps, seed));
    }

    /// The client never exceeds the deadline, the concurrency limit or the rate.
    #[test]
    fn bounded_work(steps in steps()) {
        let driver = Driver::after(&steps, 1);
        prop_assert!(driver.calls.len() <= 3);
        for (first, (from, _)) in driver.sent.iter().enumerate() {
            let sent = &driver.sent[first..];
            prop_assert!(sent.iter().all(|(now, attempt)| !attempt.until.is_over(*now)));
            let rate = |(count, (now, _)): (u64, &(Instant, Attempt))| {
                count * 20_000 <= 3 * 20_000 + now.saturating_since(*from).as_micros()
            };
            prop_assert!((1..).zip(sent).all(rate));
        }
    }

    #[test]
    fn no_panic_from_input(calls in prop::collection::vec((0..6u8, any::<u64>(), any::<u64>()), 0..60)) {
        let mut client = Client::<2>::new(Rules::DEFAULT, 1);
        let (mut known, mut attempt): (Vec<Call>, _) = (Vec::new(), None);
        for (kind, now, number) in calls {
            let now = Instant::from_micros(now >> (number % 64));
            let deadline = Deadline::new(Instant::from_micros(number));
            let last = known.pop();
            match (kind, last) {
                (0, None) | (1.., None) => known.extend(client.call(now, deadline)),
                (0 | 1, Some(mut call)) => {
                    attempt = client.poll_attempt(now, &mut call).unwrap_or(attempt).or(attempt);
                    known.push(call);
                }
                (2 | 3, Some(mut call)) => {
                    if let Some(attempt) = attempt {
                        client.handle_failure(now, &mut call, attempt, Duration::from_micros(number));
                    }
                    known.push(call);
                }
                (_, Some(call)) => client.handle_success(now, call),
            }
        }
    }
}

#[test]
fn the_driver_does_all_there_is_to_do() {
    let mut chance = Jitter::new(1);
    let steps: Vec<_> = (0..300)
        .map(|_| (chance.below(8) as u8, chance.below(400)))
        .collect();
    let driver = Driver::after(&steps, 1);
    assert!(
        driver.sent.len() > 5 && !driver.ends.is_empty(),
        "{driver:?}"
    );
    assert!(driver.now > at(1));
}
