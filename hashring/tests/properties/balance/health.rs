//! Ejection, its duration, and the fallback when all nodes are ejected.

use std::time::Duration;

use hashring::balance::{Caution, InFlight, Least, Outcome, Policy, RoundRobin};

use super::simulation::{Scenario, Server, run};
use super::{Balance, KEY, balance, count, millis, pick, picks};

/// Sends requests at `now`, which node 0 fails and the others answer. Returns how many node 0 got.
fn fail<P: Policy<u8>>(balance: &mut Balance<P>, now: Duration, requests: usize) -> usize {
    let mut failures = 0;
    for _ in 0..requests {
        let request = pick(balance, now);
        let outcome = match request.node() {
            0 => Outcome::Failed,
            _ => Outcome::Answered,
        };
        failures += usize::from(outcome == Outcome::Failed);
        balance.end(request, now, outcome);
    }
    failures
}

/// A node that fails fast has nothing in flight, and so looks like the least loaded one.
#[test]
fn least_connections_do_not_flood_a_node_that_fails_at_once() {
    let flood = |caution| {
        let mut balance = balance(Least::new(InFlight), caution, &[1, 1, 1]);
        // All three are busy, and the first fails.
        let [first, _second, _third] = [(); 3].map(|()| pick(&mut balance, Duration::ZERO));
        balance.end(first, Duration::ZERO, Outcome::Failed);
        let mut failures = 0;
        for _ in 0..100 {
            let request = pick(&mut balance, millis(1));
            if request.node() == 0 {
                failures += 1;
                balance.end(request, millis(1), Outcome::Failed);
            }
        }
        failures
    };
    assert_eq!(flood(Caution::NONE), 100);
    let penalty = Caution {
        ejection_time: Duration::ZERO,
        ..Caution::default()
    };
    assert!(
        flood(penalty) <= 34,
        "no more than its share: {}",
        flood(penalty)
    );
    assert!(flood(Caution::default()) <= 4);
}

#[test]
fn penalty_alone_keeps_failures_low_under_load() {
    let busy = Scenario {
        gap_micros: 1_130,
        ..Scenario::ten().with_first(Server::Fails)
    };
    let failed = |caution| {
        run(
            |_| Least::new(InFlight),
            &Scenario {
                caution,
                ..busy.clone()
            },
        )
        .failed_percent()
    };
    let careless = failed(Caution::NONE);
    let careful = failed(Caution {
        ejection_time: Duration::ZERO,
        ..Caution::default()
    });
    assert!(careless > 20.0, "{careless}");
    assert!(careful < 2.0, "{careful}");
}

#[test]
fn ejection_comes_after_failures_in_a_row_and_doubles() {
    let mut balance = balance(RoundRobin, Caution::default(), &[1, 1]);
    let mut now = Duration::ZERO;
    assert_eq!(fail(&mut balance, now, 100), 5);
    for seconds in [1, 2, 4, 8] {
        assert_eq!(fail(&mut balance, now + millis(1000 * seconds - 1), 10), 0);
        now += millis(1000 * seconds);
        assert_eq!(
            fail(&mut balance, now, 10),
            1,
            "one failure is enough after {seconds} s"
        );
    }
    // A success resets the failure count and the ejection time.
    now += millis(16_000);
    assert_eq!(count(&picks(&mut balance, now, 10), 0), 5);
    assert_eq!(fail(&mut balance, now, 100), 5);
    assert_eq!(count(&picks(&mut balance, now + millis(1000), 10), 0), 5);
}

#[test]
fn success_in_between_prevents_ejection() {
    let mut balance = balance(RoundRobin, Caution::default(), &[1, 1]);
    for _ in 0..20 {
        assert_eq!(fail(&mut balance, Duration::ZERO, 8), 4);
        picks(&mut balance, Duration::ZERO, 2);
    }
}

#[test]
fn failures_of_requests_sent_before_an_ejection_count_once() {
    let mut balance = balance(RoundRobin, Caution::default(), &[1, 1]);
    let sent: Vec<_> = (0..100)
        .map(|_| pick(&mut balance, Duration::ZERO))
        .collect();
    for request in sent {
        let outcome = if request.node() == 0 {
            Outcome::Failed
        } else {
            Outcome::Answered
        };
        balance.end(request, millis(10), outcome);
    }
    assert_eq!(count(&picks(&mut balance, millis(1009), 10), 0), 0);
    assert_eq!(count(&picks(&mut balance, millis(1010), 10), 0), 5);
}

#[test]
fn ejected_nodes_are_used_when_no_other_is_left() {
    let mut balance = balance(RoundRobin, Caution::default(), &[1, 1, 1]);
    balance.suspend(2).expect("it is there");
    for _ in 0..100 {
        let request = pick(&mut balance, Duration::ZERO);
        assert_ne!(request.node(), 2, "a suspended node stays closed");
        balance.end(request, Duration::ZERO, Outcome::Failed);
    }
    balance.suspend(0).expect("it is there");
    balance.suspend(1).expect("it is there");
    assert_eq!(balance.pick(Duration::ZERO, KEY), None);
    balance.resume(2, Duration::ZERO).expect("it is there");
    assert_eq!(picks(&mut balance, Duration::ZERO, 2), [2, 2]);
}

#[test]
fn abandoned_requests_say_nothing_about_the_node() {
    let mut balance = balance(RoundRobin, Caution::default(), &[1]);
    let before = balance.nodes().to_vec();
    let request = pick(&mut balance, Duration::ZERO);
    balance.end(request, millis(1), Outcome::Abandoned);
    assert_eq!(balance.nodes(), before);
}
