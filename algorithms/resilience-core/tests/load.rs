//! A client whose callers want too much, have too little time, or give up.

use std::assert_matches;

use resilience_core::client::{Call, Client, NoAnswer, Rules};
use resilience_core::{Deadline, Duration, Rate};

use crate::{at, ms};

const LIMITED: Rules = Rules {
    rate: Rate::per_second(10, 1),
    ..Rules::DEFAULT
};

/// Makes a call with a deadline in milliseconds. Its attempt is answered after the given latency,
/// or times out.
fn ask<const CALLS: usize>(client: &mut Client<CALLS>, now: u64, time: u64, answer: Option<u64>) {
    let mut call = client
        .call_once(at(now), Deadline::new(at(now + time)))
        .unwrap();
    let attempt = client.poll_attempt(at(now), &mut call).unwrap().unwrap();
    match answer {
        Some(took) => client.handle_success(at(now + took), call),
        None => client.handle_failure(attempt.until.at(), &mut call, attempt, Duration::ZERO),
    }
}

/// The application wants 15 calls a second, each within 500 ms, and the rate allows 10.
#[test]
fn own_rate_limit_does_not_open_the_breaker_of_a_healthy_service() {
    for latency in [80, 300] {
        let mut client = Client::<16>::new(LIMITED, 1);
        let (mut calls, mut answered) = (Vec::<(Call, Option<u64>)>::new(), 0);
        for now in 0..60_000 {
            if now % 67 == 0 {
                let call = client.call(at(now), Deadline::new(at(now + 500)));
                calls.push((call.unwrap(), None));
            }
            for (mut call, answer) in std::mem::take(&mut calls) {
                if answer == Some(now) {
                    client.handle_success(at(now), call);
                    answered += 1;
                    continue;
                }
                match client.poll_attempt(at(now), &mut call) {
                    Ok(Some(_)) => calls.push((call, Some(now + latency))),
                    Ok(None) => calls.push((call, answer)),
                    Err(why) => assert_eq!(why, NoAnswer::Late),
                }
            }
        }
        assert!(answered >= 595, "{answered} of 600");
    }
}

/// The queue leaves each attempt 70 ms, which was enough for the only answer so far.
#[test]
fn queue_shortens_when_it_leaves_too_little_time_for_an_answer() {
    let mut client = Client::<1>::new(LIMITED, 1);
    ask(&mut client, 0, 100, Some(40));
    let mut call = client.call_once(at(40), Deadline::new(at(170))).unwrap();
    assert_eq!(client.poll_attempt(at(40), &mut call), Ok(None));
    client.poll_attempt(at(100), &mut call).unwrap().unwrap();
    assert!(client.poll_attempt(at(170), &mut call).is_err());
    for (deadline, polled) in [(340, Err(NoAnswer::Late)), (341, Ok(None))] {
        let mut call = client.call(at(170), Deadline::new(at(deadline))).unwrap();
        assert_eq!(client.poll_attempt(at(170), &mut call), polled);
    }
}

#[test]
fn attempt_that_had_too_little_time_is_no_failure_of_the_service() {
    let slow = Duration::MAX;
    // The time of an attempt, that of an earlier answer, and the least that counts as a failure.
    for (attempt_time, answer, enough) in [
        (ms(1_000), 0, 63),
        (slow, 0, 100),
        (ms(1_000), 200, 400),
        (ms(1_000), 900, 1_000),
    ] {
        for time in [1, enough - 1, enough] {
            let mut rules = Rules::DEFAULT;
            (rules.attempt_time, rules.breaker.failures) = (attempt_time, 1);
            let mut client = Client::<1>::new(rules, 1);
            ask(&mut client, 0, 1_000, Some(answer));
            ask(&mut client, 1_000, time, None);
            assert_eq!(client.is_open(at(1_000 + time)), time == enough, "{time}");
        }
    }
}

#[test]
fn service_that_hangs_opens_the_breaker_although_deadlines_are_short() {
    let mut client = Client::<1>::new(Rules::DEFAULT, 1);
    ask(&mut client, 0, 1_000, Some(900));
    let opened = (1..40).find(|second| {
        ask(&mut client, second * 1_000, 500, None);
        client.is_open(at(second * 1_000 + 500))
    });
    assert_eq!(opened, Some(25));
}

#[test]
fn probe_that_is_cancelled_or_cut_short_makes_way_for_the_next() {
    let mut client = Client::<2>::new(Rules::DEFAULT, 1);
    let mut early = client.call(at(0), Deadline::NEVER).unwrap();
    client.poll_attempt(at(0), &mut early).unwrap().unwrap();
    (0..5).for_each(|nth| ask(&mut client, nth * 100, 100, None));
    ask(&mut client, 2_000, 1, None);
    let mut probe = client.call(at(2_005), Deadline::NEVER).unwrap();
    client.poll_attempt(at(2_005), &mut probe).unwrap().unwrap();
    // A call from before the breaker opened is not the probe.
    client.cancel(at(2_005), early);
    assert!(client.is_open(at(2_009)));
    client.cancel(at(2_010), probe);
    ask(&mut client, 2_015, 100, Some(1));
    assert!(!client.is_open(at(2_016)));
}

#[test]
fn cancelled_call_frees_its_slot_and_is_no_failure() {
    let mut client = Client::<1>::new(Rules::DEFAULT, 1);
    for _ in 0..20 {
        let mut call = client.call(at(0), Deadline::NEVER).unwrap();
        client.poll_attempt(at(0), &mut call).unwrap().unwrap();
        client.cancel(at(0), call);
    }
    assert!(!client.is_open(at(0)));
}

#[test]
fn dropped_call_without_a_deadline_loses_its_slot() {
    let mut client = Client::<1>::new(Rules::DEFAULT, 1);
    let mut first = client.call(at(0), Deadline::NEVER).unwrap();
    client.poll_attempt(at(0), &mut first).unwrap().unwrap();
    assert!(client.call(at(11_000), Deadline::NEVER).is_err());
    let _second = client.call(at(11_004), Deadline::NEVER).unwrap();
    // If it was only late, it does not get past the limit.
    let end = client.poll_attempt(at(11_004), &mut first);
    assert_matches!(end, Err(NoAnswer::Late));
}

#[test]
fn call_keeps_its_slot_through_a_long_pause_before_a_retry() {
    let mut client = Client::<1>::new(Rules::DEFAULT, 1);
    let mut call = client.call(at(0), Deadline::NEVER).unwrap();
    let attempt = client.poll_attempt(at(0), &mut call).unwrap().unwrap();
    client.handle_failure(at(0), &mut call, attempt, ms(60_000));
    assert!(client.call(at(70_000), Deadline::NEVER).is_err());
    assert!(
        client
            .poll_attempt(at(70_000), &mut call)
            .unwrap()
            .is_some()
    );
}

#[test]
fn late_report_of_a_failure_does_not_revive_a_call() {
    let mut client = Client::<1>::new(Rules::DEFAULT, 1);
    let mut call = client.call_once(at(0), Deadline::NEVER).unwrap();
    let attempt = client.poll_attempt(at(0), &mut call).unwrap().unwrap();
    assert_eq!(
        client.poll_attempt(at(1_000), &mut call),
        Err(NoAnswer::Failed)
    );
    client.handle_failure(at(1_001), &mut call, attempt, Duration::ZERO);
    assert_eq!(
        client.poll_attempt(at(1_001), &mut call),
        Err(NoAnswer::Failed)
    );
}

/// Each caller calls again at once, and the loop always polls them in the same order.
#[test]
fn caller_that_is_polled_last_gets_its_share_of_the_rate() {
    for step in [1, 7, 30] {
        let mut client = Client::<4>::new(LIMITED, 1);
        let mut callers = [const { (None, 0) }; 4];
        for now in (0..60_000).step_by(step).map(at) {
            for (slot, served) in &mut callers {
                let begin = || client.call(now, Deadline::NEVER).unwrap();
                let mut call = slot.take().unwrap_or_else(begin);
                if client.poll_attempt(now, &mut call).unwrap().is_some() {
                    client.handle_success(now, call);
                    *served += 1;
                } else {
                    *slot = Some(call);
                }
            }
        }
        let served = callers.map(|(_, served)| served);
        assert!(
            served.iter().all(|it| (100..=160).contains(it)),
            "{served:?}"
        );
    }
}

#[test]
fn calls_that_leave_the_queue_delay_no_later_call() {
    let mut client = Client::<4>::new(LIMITED, 1);
    let queue = |client: &mut Client<4>, now| {
        let mut call = client.call(at(now), Deadline::NEVER).unwrap();
        assert_eq!(client.poll_attempt(at(now), &mut call), Ok(None));
        call
    };
    let mut in_flight = client.call(at(0), Deadline::NEVER).unwrap();
    client.poll_attempt(at(0), &mut in_flight).unwrap().unwrap();
    let cancelled = queue(&mut client, 0);
    client.cancel(at(0), cancelled);
    let dropped = [(); 2].map(|()| queue(&mut client, 0).poll_timeout());
    assert_eq!(dropped, [Some(at(100)), Some(at(200))]);
    ask(&mut client, 12_000, 1, Some(0));
}
