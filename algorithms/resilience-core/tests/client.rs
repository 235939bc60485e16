//! The interaction of the patterns in a `Client`.

use std::assert_matches;

use resilience_core::breaker::Open;
use resilience_core::client::{Attempt, Call, Client, NoAnswer, Rules};
use resilience_core::{Deadline, Duration, Instant, Rate, breaker, retry};

use crate::{at, ms};

pub(crate) const RULES: Rules = Rules {
    attempt_time: ms(50),
    rate: Rate::UNLIMITED,
    breaker: breaker::Rules {
        failures: 3,
        successes: 1,
        open_min: ms(200),
        open_max: ms(1_000),
        probe_time: ms(1),
        probes: 1,
    },
    retry: retry::Rules {
        wait_first: ms(10),
        wait_max: ms(100),
        retries_max: 2,
        calls_per_retry: 10,
        saved_max: 10,
    },
};

fn client(rules: Rules) -> Client<2> {
    Client::new(rules, 1)
}

fn begin(client: &mut Client<2>, now: Instant, deadline: u64) -> Call {
    client
        .call(now, Deadline::new(at(deadline)))
        .expect("there is room")
}

fn attempt(client: &mut Client<2>, now: Instant, call: &mut Call) -> Attempt {
    let attempt = client.poll_attempt(now, call).expect("it is not over");
    attempt.expect("it is time")
}

fn fail(client: &mut Client<2>, now: Instant, call: &mut Call) {
    let attempt = attempt(client, now, call);
    client.handle_failure(now, call, attempt, Duration::ZERO);
}

#[test]
fn an_attempt_that_takes_too_long_has_failed_and_is_repeated() {
    let mut client = client(RULES);
    let mut call = begin(&mut client, at(0), 1_000);
    let first = attempt(&mut client, at(0), &mut call);
    assert_eq!((first.until, first.number), (Deadline::new(at(50)), 0));
    assert_eq!(call.poll_timeout(), Some(at(50)));
    assert_eq!(client.poll_attempt(at(49), &mut call), Ok(None));

    assert_eq!(client.poll_attempt(at(50), &mut call), Ok(None));
    let again = call.poll_timeout().unwrap();
    assert!(again > at(50) && again <= at(60));
    let second = attempt(&mut client, again, &mut call);
    // A late report for the first attempt changes nothing.
    let before = (client.clone(), call.clone());
    client.handle_failure(again, &mut call, first, Duration::ZERO);
    assert_eq!((client.clone(), call.clone()), before);
    assert_eq!(second.number, 1);
    client.handle_success(again, call);
}

#[test]
fn nothing_is_sent_after_the_deadline() {
    let mut client = client(RULES);
    assert_eq!(
        client.call(at(7), Deadline::new(at(7))),
        Err(NoAnswer::Late)
    );
    let mut call = begin(&mut client, at(0), 70);
    let first = attempt(&mut client, at(30), &mut call);
    // The attempt gets the remaining time rather than the full attempt timeout.
    assert_eq!(first.until, Deadline::new(at(70)));
    assert_eq!(client.poll_attempt(at(70), &mut call), Err(NoAnswer::Late));
    assert_eq!(client.poll_attempt(at(0), &mut call), Err(NoAnswer::Late));
    assert_eq!(call.poll_timeout(), None);

    // The service asks for a retry after the deadline.
    let mut call = begin(&mut client, at(100), 200);
    let first = attempt(&mut client, at(100), &mut call);
    client.handle_failure(at(101), &mut call, first, ms(99));
    assert_eq!(client.poll_attempt(at(101), &mut call), Err(NoAnswer::Late));
}

#[test]
fn what_must_not_happen_twice_is_not_repeated() {
    let mut client = client(RULES);
    let mut call = client.call_once(at(0), Deadline::NEVER).unwrap();
    fail(&mut client, at(0), &mut call);
    assert_eq!(client.poll_attempt(at(0), &mut call), Err(NoAnswer::Failed));
}

#[test]
fn an_open_breaker_fails_calls_at_once() {
    let mut client = client(RULES);
    let mut now = at(0);
    for _ in 0..3 {
        let mut call = client.call_once(now, Deadline::NEVER).unwrap();
        fail(&mut client, now, &mut call);
    }
    assert!(client.is_open(now));
    let mut call = begin(&mut client, now, 10_000);
    let Err(NoAnswer::Open(Open { until })) = client.poll_attempt(now, &mut call) else {
        panic!("it is open")
    };
    // Its slot is free again.
    assert_eq!(
        [(); 2].map(|()| client.call(now, Deadline::new(at(1))).is_ok()),
        [true; 2]
    );

    now = until;
    let mut probe = begin(&mut client, now, 10_000);
    let _ = attempt(&mut client, now, &mut probe);
    // An answer within the time of an attempt counts, though the rules for probes say less.
    now = now.saturating_add(ms(49));
    client.handle_success(now, probe);
    assert!(!client.is_open(now));
}

#[test]
fn no_wait_for_a_retry_that_the_breaker_would_reject() {
    let mut client = client(RULES);
    let mut call = begin(&mut client, at(0), 10_000);
    for _ in 0..2 {
        let mut other = client.call_once(at(0), Deadline::NEVER).unwrap();
        fail(&mut client, at(0), &mut other);
    }
    let before = client.clone();
    fail(&mut client, at(0), &mut call);
    assert_eq!(call.poll_timeout(), None);
    let end = client.poll_attempt(at(0), &mut call);
    assert_matches!(end, Err(NoAnswer::Open(_)), "{end:?} {before:?}");
}

#[test]
fn a_call_waits_for_its_turn_unless_that_comes_too_late() {
    let rate = Rate::every(ms(100), 1);
    let mut client = client(Rules { rate, ..RULES });
    let mut calls = [0, 1].map(|_| begin(&mut client, at(0), 150));
    let _ = attempt(&mut client, at(0), &mut calls[0]);
    assert_eq!(client.poll_attempt(at(0), &mut calls[1]), Ok(None));
    assert_eq!(calls[1].poll_timeout(), Some(at(100)));
    let _ = attempt(&mut client, at(100), &mut calls[1]);
    let [one, other] = calls;
    client.handle_success(at(100), one);
    client.handle_success(at(100), other);
    // The next turn comes after the deadline: it fails now.
    let mut call = begin(&mut client, at(100), 150);
    assert_eq!(client.poll_attempt(at(100), &mut call), Err(NoAnswer::Late));
}

/// Otherwise the probe would never report, and the breaker would count it as failed.
#[test]
fn rate_limited_probe_is_not_in_flight() {
    let rate = Rate::every(ms(1_000), 3);
    let mut client = client(Rules { rate, ..RULES });
    for _ in 0..3 {
        let mut call = client.call_once(at(0), Deadline::NEVER).unwrap();
        fail(&mut client, at(0), &mut call);
    }
    let mut call = begin(&mut client, at(500), 10_000);
    assert_eq!(client.poll_attempt(at(500), &mut call), Ok(None));
    assert_eq!(call.poll_timeout(), Some(at(1_000)));
    assert!(!client.is_open(at(500)));
    let _ = attempt(&mut client, at(1_000), &mut call);
    assert!(client.is_open(at(1_000)));
}

#[test]
fn too_many_calls_are_refused_and_dropped_ones_forgotten() {
    let mut client = client(RULES);
    for _ in 0..2 {
        drop(begin(&mut client, at(0), 100));
    }
    let Err(NoAnswer::Full(full)) = client.call(at(0), Deadline::NEVER) else {
        panic!("there is no room")
    };
    assert!(client.call(full.until, Deadline::NEVER).is_ok());
}

#[test]
fn the_budget_is_that_of_all_calls() {
    let mut client = client(Rules {
        breaker: breaker::Rules {
            failures: u8::MAX,
            ..RULES.breaker
        },
        ..RULES
    });
    let mut attempts = 0;
    for number in 0..100 {
        let mut now = at(10_000 * number);
        let mut call = client.call(now, Deadline::NEVER).unwrap();
        while let Some(next) = call.poll_timeout() {
            now = next;
            let Ok(Some(attempt)) = client.poll_attempt(now, &mut call) else {
                break;
            };
            attempts += 1;
            client.handle_failure(now, &mut call, attempt, Duration::ZERO);
        }
    }
    assert_eq!(attempts, 100 + 10 + 100 / 10 - 1);
}

#[test]
fn it_takes_as_much_as_its_page_says() {
    assert!(size_of::<Client<0>>() <= 192, "{}", size_of::<Client<0>>());
    assert_eq!(size_of::<Client<9>>() - size_of::<Client<8>>(), 8);
}
