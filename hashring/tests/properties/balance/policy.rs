//! What the balancer shows to a policy, and the exact choices that follow from it.

use std::time::Duration;

use hashring::Key;
use hashring::balance::{
    BoundedLoad, Caution, Cost, Latency, Lesson, Open, Outcome, PeakLatency, Policy, RoundRobin,
    SmoothRoundRobin,
};

use super::{Balance, Highest, KEY, balance, millis, pick, picks};

/// Picks node 0 if it is open and node 1 otherwise, and records how it looked.
#[derive(Clone, Copy, Default)]
struct Probe {
    now_nanos: u64,
    load: u64,
    capacity: u64,
}

impl Policy<u8> for Probe {
    type Note = ();

    fn choose(&mut self, open: &mut Open<'_, u8, ()>, _: Key) -> Option<usize> {
        let index = open.place(0).unwrap_or(1);
        let node = open.at(index)?;
        self.now_nanos = open.now_nanos();
        self.load = open.load(node);
        self.capacity = open.capacity(node);
        Some(index)
    }
}

fn request(balance: &mut Balance<Probe>, now_millis: u64, outcome: Outcome) -> u8 {
    let request = pick(balance, millis(now_millis));
    let node = request.node();
    balance.end(request, millis(now_millis), outcome);
    node
}

fn probe(balance: &mut Balance<Probe>, now_millis: u64) -> Probe {
    request(balance, now_millis, Outcome::Abandoned);
    *balance.policy()
}

#[test]
fn load_is_the_requests_in_flight_and_a_penalty_that_halves() {
    let mut balance = balance(Probe::default(), Caution::default(), &[1]);
    let _in_flight = [(); 3].map(|()| pick(&mut balance, Duration::ZERO));
    request(&mut balance, 0, Outcome::Failed);
    request(&mut balance, 0, Outcome::Failed);
    for (now, penalty) in [(0, 512), (500, 362), (1_000, 256), (3_000, 64), (99_000, 0)] {
        assert_eq!(probe(&mut balance, now).load, 3 * 256 + penalty, "{now}");
    }
}

#[test]
fn capacity_ramps_up_from_a_tenth_after_each_start() {
    let caution = Caution {
        slow_start_time: millis(256),
        failures_max: 1,
        ..Caution::default()
    };
    let mut balance = balance(Probe::default(), caution, &[3]);
    // The failure at 300 ms ejects the node for a second.
    for start in [0, 1_300] {
        for (elapsed, fraction) in [(0, 26), (27, 27), (255, 255), (256, 256)] {
            assert_eq!(probe(&mut balance, start + elapsed).capacity, 3 * fraction);
        }
        request(&mut balance, start + 300, Outcome::Failed);
    }
}

#[test]
fn failure_starts_no_slow_start_if_ejection_is_off() {
    let caution = Caution {
        slow_start_time: millis(256),
        failures_max: 1,
        ..Caution::NONE
    };
    let mut balance = balance(Probe::default(), caution, &[1]);
    request(&mut balance, 300, Outcome::Failed);
    let seen = probe(&mut balance, 300);
    assert_eq!((seen.load, seen.capacity), (0, 256));
}

#[test]
fn ejection_stops_doubling_at_256_times() {
    let caution = Caution {
        failures_max: 1,
        ..Caution::default()
    };
    let mut balance = balance(Probe::default(), caution, &[1, 1]);
    let mut now = 0;
    for seconds in [1, 2, 4, 8, 16, 32, 64, 128, 256, 256, 256] {
        assert_eq!(request(&mut balance, now, Outcome::Failed), 0);
        now += 1_000 * seconds;
        assert_eq!(request(&mut balance, now - 1, Outcome::Answered), 1);
    }
}

#[test]
fn time_goes_back_only_after_two_readings_far_behind() {
    let mut balance = balance(Probe::default(), Caution::NONE, &[1]);
    let seen = [60, 51, 52, 40, 41].map(|secs| probe(&mut balance, 1_000 * secs).now_nanos);
    assert_eq!(seen, [60, 60, 60, 60, 41].map(|secs| secs * 1_000_000_000));
}

#[test]
fn node_that_joins_at_the_current_position_is_next() {
    for (joining, expected) in [(0, [4, 0, 1]), (2, [4, 0, 1]), (3, [3, 4, 0])] {
        let mut balance = balance(RoundRobin, Caution::NONE, &[1; 5]);
        balance.remove(joining).unwrap();
        picks(&mut balance, Duration::ZERO, 3);
        balance.insert(joining, Duration::ZERO).unwrap();
        assert_eq!(picks(&mut balance, Duration::ZERO, 3), expected);
    }
}

#[test]
fn owner_in_the_current_placement_is_filled_up_to_its_limit() {
    let mut balance = balance(
        BoundedLoad::new(Highest(vec![0]), 50),
        Caution::NONE,
        &[1, 1],
    );
    balance.policy_mut().placement = Highest(vec![1]);
    // The limit is three quarters of the requests, rounded up.
    let nodes = [(); 8].map(|()| balance.pick(Duration::ZERO, KEY).unwrap().node());
    assert_eq!(nodes, [1, 1, 1, 0, 1, 1, 1, 0]);
}

#[test]
fn credits_scale_with_the_weights_and_earn_a_suspended_node_nothing() {
    let mut balance = balance(SmoothRoundRobin::default(), Caution::NONE, &[1, 1, 1]);
    assert_eq!(picks(&mut balance, Duration::ZERO, 1), [0]);
    balance.set_weight(0, 4).unwrap();
    // The credits of -2, 1 and 1 double. Each node then gains its weight, and the chosen pays 6.
    assert_eq!(picks(&mut balance, Duration::ZERO, 1), [1]);
    let credits = balance.nodes().iter().map(|node| node.note);
    assert!(credits.eq([0, -3 * 256, 3 * 256]));
    balance.suspend(2).unwrap();
    assert!(!picks(&mut balance, Duration::ZERO, 20).contains(&2));
}

#[test]
fn latency_is_unknown_until_a_request_succeeds() {
    let mut cost = PeakLatency::new(millis(1_000));
    let mut latency = Latency::default();
    for (has_failed, estimate, costs) in [
        (true, None, [0, 512 * 1_000_000_000]),
        (
            false,
            Some(Duration::from_nanos(800)),
            [256 * 400, 512 * 800],
        ),
    ] {
        cost.learn(
            &mut latency,
            Lesson {
                has_failed,
                latency_nanos: 800,
                now_nanos: 0,
            },
        );
        assert_eq!(latency.estimate(), estimate);
        // After a half-life, only the estimate of an idle node has decayed.
        assert_eq!(
            [0, 256].map(|load| cost.cost(&latency, load, 1_000_000_000)),
            costs
        );
    }
}
