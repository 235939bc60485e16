//! The local clock is set back, or read once far in the future.

use clocks::sync::ntp::Packet;
use clocks::{Canonical, Instant};

use super::super::ntp::{answer, some_time};
use super::network::Machine;
use super::*;

const DAY: Duration = Duration::from_secs(86_400);

fn synchronised(secs: u64) -> Network {
    let servers = vec![Server::honest(5 * MILLI, 5 * MILLI); 3];
    let mut network = Network::new(Config::default(), servers, 1);
    network.run(secs);
    assert!(network.machine.estimate().is_some());
    network
}

/// The simulated network checks that each estimate covers the true offset.
fn has_new_estimate_within_ten_seconds(network: &mut Network) -> bool {
    let polled = network.estimates.len();
    network.run(10);
    network.estimates.len() > polled
}

#[test]
fn reading_far_ahead_does_not_end_the_polling() {
    for wrong in [Instant::ZERO.saturating_add(DAY), Instant::MAX] {
        let mut network = synchronised(600);
        network.machine.handle_timeout(wrong);
        while network.machine.poll_transmit(network.now()).is_some() {}
        assert!(has_new_estimate_within_ten_seconds(&mut network));
    }
}

#[test]
fn start_revives_a_client_whose_clock_was_set_back() {
    let mut network = synchronised(86_400);
    network.set_back(86_000);
    for server in 0..3 {
        network.machine.start(network.now(), server).unwrap();
    }
    assert!(has_new_estimate_within_ten_seconds(&mut network));
}

#[test]
fn correction_drops_the_estimate_but_keeps_the_rate_limit() {
    let mut network = synchronised(600);
    network.servers[0].change = |answer| (answer.stratum, answer.reference_id) = (0, *b"RATE");
    network.run(2_000);
    let interval = network.machine.status(0).unwrap().interval;
    assert!(interval > Config::default().interval_min);
    for micros in [1, 2] {
        assert!(network.machine.estimate().is_some());
        network.machine.handle_timeout(Instant::from_micros(micros));
    }
    assert_eq!(network.machine.estimate(), None);
    assert_eq!(network.machine.status(0).unwrap().interval, interval);
    assert_eq!(network.machine.status(3), None, "it was never asked");
}

/// Otherwise the exchange seems to take no time, and the sample has a wrong offset and no error.
#[test]
fn response_to_a_request_from_the_future_is_rejected() {
    for ahead in [Duration::from_secs(5), DAY] {
        let wrong = Instant::ZERO.saturating_add(ahead);
        let mut machine = Machine::new(Config::default(), [1, 2]);
        machine.start(wrong, 0).unwrap();
        machine.handle_timeout(wrong);
        let question = Packet::from_bytes(&machine.poll_transmit(wrong).unwrap().packet).unwrap();
        let heard = Timestamp::at(some_time());
        let answer = answer(&question, heard, heard).encode();
        let refusal = machine.handle_packet(Instant::from_micros(10_000), 0, &answer);
        assert_eq!(refusal, Err(Refusal::Impossible));
    }
}
