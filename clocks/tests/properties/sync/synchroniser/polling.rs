//! The exact times of requests, and the events and estimates that follow single calls.

use std::iter::{from_fn, repeat_n};

use clocks::sync::ntp::{Nonces, Packet};
use clocks::{Canonical, Instant};

use super::super::ntp::{answer, some_time};
use super::network::Machine;
use super::*;

const SEED: [u64; 2] = [1, 2];

fn started(servers: usize) -> Machine {
    let mut machine = Machine::new(Config::default(), SEED);
    for server in 0..servers {
        machine.start(Instant::ZERO, server).unwrap();
    }
    machine
}

/// Sends the first request of the next poll. Returns its time and a correct response.
fn ask(machine: &mut Machine) -> (Instant, Packet) {
    let now = machine.poll_timeout().unwrap();
    machine.handle_timeout(now);
    let question = Packet::from_bytes(&machine.poll_transmit(now).unwrap().packet).unwrap();
    let heard = Timestamp::at(some_time().saturating_add(now.saturating_since(Instant::ZERO)));
    (now, answer(&question, heard, heard))
}

/// Completes the next poll of server 0. Returns the time from the request to the following one.
fn exchange(machine: &mut Machine, round_trip_micros: u64) -> Duration {
    let (sent, response) = ask(machine);
    let now = sent.saturating_add(Duration::from_micros(round_trip_micros));
    machine.handle_packet(now, 0, &response.encode()).unwrap();
    machine.poll_timeout().unwrap().saturating_since(sent)
}

fn kiss(machine: &mut Machine, code: [u8; 4]) {
    let (now, mut response) = ask(machine);
    response.stratum = 0;
    response.reference_id = code;
    machine.handle_packet(now, 0, &response.encode()).unwrap();
}

fn events(machine: &mut Machine) -> Vec<Event> {
    from_fn(|| machine.poll_event()).take(10).collect()
}

fn requests(machine: &mut Machine) -> Vec<usize> {
    let requests = from_fn(|| machine.poll_transmit(Instant::ZERO));
    requests.map(|request| request.server).collect()
}

#[test]
fn waits_for_a_silent_server_double_by_bursts_and_then_singly_with_jitter() {
    let jitter = Nonces::new(SEED).draw().to_bits() % 64;
    assert!(jitter > 1);
    let early = [(2, 7), (4, 8), (8, 8), (16, 8), (32, 8)]
        .into_iter()
        .flat_map(|(secs, count)| repeat_n(secs * 1_000_000, count));
    let late =
        [128, 256, 512, 1_024, 1_024].map(|secs| secs * 1_000_000 / 1_024 * (1_024 + jitter));
    let mut machine = started(1);
    for (unanswered, micros) in early.chain(late).enumerate() {
        let (now, _) = ask(&mut machine);
        let wait = machine.poll_timeout().unwrap().saturating_since(now);
        assert_eq!(wait.as_micros(), micros, "{unanswered}");
        assert_eq!(machine.poll_event().is_some(), unanswered == 8);
    }
}

#[test]
fn first_response_after_a_missed_one_starts_a_full_burst() {
    for (missed, short_waits) in [(0, 7), (1, 8), (5, 8)] {
        let mut machine = started(1);
        for _ in 0..missed {
            ask(&mut machine);
        }
        let waits = (0..12).map(|_| exchange(&mut machine, 0));
        let burst = waits.take_while(|wait| *wait == Duration::from_secs(2));
        assert_eq!(burst.count(), short_waits, "{missed}");
    }
}

#[test]
fn interval_shrinks_again_when_the_path_gets_faster() {
    let mut machine = Machine::new(fine(), SEED);
    machine.start(Instant::ZERO, 0).unwrap();
    // The clock drifts by up to 3.8 ms in 256 s, and the error is half the round trip.
    for (round_trip, expected) in [(200_000, [1_024; 3]), (10_000, [256; 3]), (100, [64; 3])] {
        let [.., a, b, c] = [(); 14].map(|()| {
            exchange(&mut machine, round_trip);
            machine.status(0).unwrap().interval.as_millis() / 1_000
        });
        assert_eq!([a, b, c], expected);
    }
}

#[test]
fn estimate_is_returned_once_and_only_if_it_is_better() {
    let mut machine = started(1);
    let returned = [900, 900, 900, 900, 5_000, 100].map(|round_trip| {
        exchange(&mut machine, round_trip);
        from_fn(|| machine.poll_estimate()).take(2).count()
    });
    assert_eq!(returned, [0, 0, 0, 1, 0, 1]);
}

#[test]
fn unreachable_server_is_reported_once_for_each_outage() {
    let mut machine = started(3);
    for expected in [&[0, 2][..], &[0]] {
        let (now, response) = ask(&mut machine);
        for server in [2, 0, 0, 4] {
            machine.handle_unreachable(now, server);
        }
        let expected = expected.iter().map(|&server| Event::Unreachable { server });
        assert_eq!(events(&mut machine), expected.collect::<Vec<_>>());
        let late = machine.handle_packet(now, 0, &response.encode());
        assert_eq!(late, Err(Refusal::Bogus));
        exchange(&mut machine, 0);
    }
}

#[test]
fn stop_drops_the_request_and_events_of_that_server_alone() {
    let mut machine = started(4);
    kiss(&mut machine, *b"INIT");
    for server in [1, 2] {
        machine.handle_unreachable(Instant::ZERO, server);
    }
    machine.stop(Instant::ZERO, 0);
    machine.stop(Instant::ZERO, 2);
    assert_eq!(events(&mut machine), [Event::Unreachable { server: 1 }]);
    assert_eq!(requests(&mut machine), [1, 3]);
}

#[test]
fn rate_kiss_leaves_the_requests_to_other_servers_due() {
    let mut machine = started(4);
    machine.handle_timeout(Instant::ZERO);
    machine.start(Instant::ZERO, 2).unwrap();
    assert_eq!(requests(&mut machine.clone()), [0, 1, 3]);
    kiss(&mut machine, *b"RATE");
    assert_eq!(requests(&mut machine), [1, 2, 3]);
}
