//! The attempts of a client with one slot and with a thousand, on a test's default stack.

use resilience_core::client::{Client, Rules};
use resilience_core::{Deadline, Duration, Instant};

/// Fills a client with calls to a server that fails each attempt. Returns the number of attempts.
fn attempts_during_an_outage<const CALLS: usize>() -> usize {
    let mut now = Instant::ZERO;
    let deadline = Deadline::after(now, Duration::from_secs(60));
    let mut client = Client::<CALLS>::new(Rules::DEFAULT, 1);
    let mut calls: Vec<_> = (0..CALLS)
        .map(|_| client.call(now, deadline).unwrap())
        .collect();
    assert!(client.call(now, deadline).is_err());

    let mut attempts = 0;
    for _ in 0..100 {
        // All due attempts start before the first of them fails.
        let mut started = Vec::new();
        calls.retain_mut(|call| {
            client
                .poll_attempt(now, call)
                .map(|attempt| started.push(attempt))
                .is_ok()
        });
        for (call, attempt) in calls.iter_mut().zip(started) {
            if let Some(attempt) = attempt {
                attempts += 1;
                client.handle_failure(now, call, attempt, Duration::ZERO);
            }
        }

        if calls.is_empty() {
            return attempts;
        }
        now = calls
            .iter()
            .filter_map(|call| call.poll_timeout())
            .min()
            .unwrap_or(now)
            .max(now);
    }
    panic!("{} calls never end", calls.len());
}

#[test]
fn call_in_the_only_slot_is_retried() {
    assert_eq!(attempts_during_an_outage::<1>(), 3);
}

#[test]
fn retries_do_not_grow_with_the_number_of_calls() {
    let attempts = attempts_during_an_outage::<1_000>();
    assert!((1_000..=1_010).contains(&attempts), "{attempts}");
}
