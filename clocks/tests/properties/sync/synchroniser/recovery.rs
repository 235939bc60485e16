//! How soon there is a new estimate after a disruption of the local clock or of the servers.

use clocks::bounded::{Clock, Drift, Synchronised};
use clocks::sync::discipline::Discipline;

use super::*;

fn way(millis: u64) -> Vec<Server> {
    vec![Server::honest(millis * MILLI, millis * MILLI); 3]
}

/// The client wakes from sleep on a slower path, so its old estimate looks better than any new one.
#[test]
fn first_estimate_after_a_restart_is_returned_even_if_less_accurate() {
    for slower in [5, 15, 50] {
        let mut network = Network::new(Config::default(), way(5), 1);
        network.run(600);
        let (now, polled) = (network.now(), network.estimates.len());
        let mut clock = Clock::new(Drift::from_ppb(15_000), Duration::from_secs(100_000));
        clock.disrupt(now);
        for server in 0..3 {
            network.machine.start(now, server).unwrap();
        }
        network.servers = way(slower);
        network.run(7);
        let first = network.estimates.get(polled).expect("four answers each");
        assert_eq!(clock.synchronise(*first), Synchronised::First);
    }
}

/// The only server's clock is stepped. The contradiction makes a bounded clock discard both
/// estimates, and the following samples have larger errors.
#[test]
fn estimate_after_a_contradiction_is_returned_even_if_less_accurate() {
    let mut network = Network::new(Config::default(), way(5)[..1].to_vec(), 1);
    network.run(600);
    let mut clock = Clock::new(Drift::from_ppb(15_000), Duration::from_secs(100_000));
    for estimate in &network.estimates {
        clock.synchronise(*estimate);
    }
    network.wall += 1_000 * MILLI;
    let polled = network.estimates.len();
    while network.estimates.len() == polled {
        network.run(1);
    }
    assert_eq!(
        clock.synchronise(network.estimates[polled]),
        Synchronised::Contradicts
    );
    network.servers = way(50)[..1].to_vec();
    // Run until eight new samples have replaced the more accurate ones.
    network.run(1_000);
    let next = network.estimates.get(polled + 1).expect("new answers");
    assert_eq!(clock.synchronise(*next), Synchronised::First);
}

/// The only server has no battery and boots in 1970, or is a GPS receiver that is 1,024 weeks
/// behind. The simulated network knows only the server's time, which is corrected after a while.
#[test]
fn disciplined_clock_follows_a_server_that_starts_in_the_past() {
    const SECOND: u64 = 1_000 * MILLI;
    for wrong in [0, START - 1_024 * 7 * 86_400 * SECOND] {
        let mut network = Network::new(Config::default(), way(5)[..1].to_vec(), 1);
        let mut clock = Discipline::new(Default::default());
        let mut latest = WallTime::EPOCH;
        for wall in [wrong, START] {
            network.wall = wall;
            for _ in 0..60 {
                network.run(10);
                for estimate in network.estimates.drain(..) {
                    clock.steer(estimate);
                }
                let shown = clock.now(network.now()).unwrap_or(WallTime::EPOCH);
                assert!(shown >= latest, "the clock stepped back");
                latest = shown;
            }
            let error = latest.as_micros().abs_diff(network.wall / 1_000);
            assert!(error < 1_000_000, "the clock is wrong by {error} us");
        }
    }
}

/// The client and the servers start together, and the servers take a while to synchronise.
#[test]
fn servers_that_start_late_are_retried_soon() {
    let unready: [fn(&mut clocks::sync::ntp::Packet); 3] = [
        |answer| answer.stratum = 16,
        |answer| answer.stratum = 0,
        |answer| (answer.stratum, answer.reference_id) = (0, *b"INIT"),
    ];
    for change in unready {
        for ready in [1, 9, 13, 15, 30, 60, 120, 300] {
            let mut network = Network::new(Config::default(), way(5), 1);
            network
                .servers
                .iter_mut()
                .for_each(|server| server.change = change);
            network.run(ready);
            assert!(network.estimates.is_empty());
            network.servers = way(5);
            // The current retry delay, plus three more responses.
            network.run((ready / 6).max(4) + 7);
            assert!(!network.estimates.is_empty(), "ready after {ready} s");
        }
    }
}
