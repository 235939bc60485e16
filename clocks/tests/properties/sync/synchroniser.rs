//! The NTP client in simulated networks, and the invariants that all state machines share.

use clocks::sync::ntp::{Assumptions, Kiss, Refusal, Short, Timestamp};
use clocks::sync::select::Standing;
use clocks::sync::synchroniser::{Config, Event};
use clocks::{Duration, WallTime};
use proptest::prelude::*;

use network::{Faults, Network, START, Server};

use crate::sync::{fine_clock, path_in_micros};

mod invariants;
mod network;
mod polling;
mod recovery;
mod wrong_clock;

const MILLI: u64 = 1_000_000;

fn fine() -> Config {
    Config {
        assumptions: fine_clock(),
        ..Config::default()
    }
}

fn honest() -> impl Strategy<Value = Server> {
    let way = || (0..50 * MILLI, 0..50 * MILLI).prop_map(|(min, more)| (min, min + more));
    (way(), way(), -1_000_000..1_000_000i64).prop_map(|(there, back, ahead)| Server {
        there,
        back,
        ahead,
        dispersion: Short::from_bits(67),
        change: |_| (),
    })
}

fn liar() -> impl Strategy<Value = Server> {
    let ahead = prop_oneof![
        -100_000_000..100_000_000i64,
        -1_000_000_000_000_000..1_000_000_000_000_000i64
    ];
    (honest(), ahead).prop_map(|(server, ahead)| Server { ahead, ..server })
}

fn faults() -> impl Strategy<Value = Faults> {
    (0..400u64, 0..300u64, 0..100u64, 0..500u64, 0..50u64).prop_map(
        |(lost, doubled, truncated, forged, late)| Faults {
            lost,
            doubled,
            truncated,
            forged,
            late,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// The simulated network checks that every estimate of an hour covers the true offset.
    #[test]
    fn estimates_cover_the_true_offset(
        honest in prop::collection::vec(honest(), 3),
        liars in prop::collection::vec(liar(), 0..3),
        faults in faults(),
        timer_lateness in 0..10_000_000_000u64,
        seed: u64,
    ) {
        let servers = liars.into_iter().chain(honest).collect();
        let mut network = Network::new(Config::default(), servers, seed);
        network.faults = faults;
        network.timer_lateness = timer_lateness;
        network.run(3_600);
    }
}

/// Without estimates, the property above would be vacuous.
#[test]
fn bad_networks_give_estimates_too() {
    for seed in 0..10 {
        let servers = vec![
            Server::honest(20 * MILLI, MILLI),
            Server::lying(50_000_000),
            Server::honest(3 * MILLI, 40 * MILLI),
        ];
        let mut network = Network::new(Config::default(), servers, seed);
        network.faults = Faults {
            lost: 200,
            doubled: 200,
            truncated: 50,
            forged: 300,
            late: 20,
        };
        network.run(7_200);
        assert!(network.estimates.len() > 10, "{}", network.estimates.len());
    }
}

/// Shows that the check works: it fails if two of three servers agree on a wrong time.
#[test]
#[should_panic(expected = "ns off")]
fn majority_of_liars_is_noticed_by_the_test() {
    let servers = vec![
        Server::honest(MILLI, MILLI),
        Server::lying(1_000_000_000),
        Server::lying(1_000_000_000),
    ];
    Network::new(Config::default(), servers, 1).run(100);
}

/// All intervals overlap, and assuming that all servers are correct would give a slightly wrong
/// bound.
#[test]
fn liar_that_overlaps_is_no_danger() {
    for ahead in (-12_000_000..=12_000_000).step_by(500_000) {
        let servers = vec![
            Server::honest(10 * MILLI, 0),
            Server::honest(10 * MILLI, 0),
            Server {
                ahead,
                ..Server::honest(0, 10 * MILLI)
            },
        ];
        let mut network = Network::new(Config::default(), servers, 1);
        network.run(1_000);
        assert!(!network.estimates.is_empty());
    }
}

/// Two falsetickers respond at once and the correct majority later. There is no estimate until
/// then.
#[test]
fn early_minority_gives_no_estimate() {
    let mut late = Server::honest(MILLI, MILLI);
    late.change = |answer| answer.stratum = 16;
    let servers = vec![
        Server::lying(5_000_000_000),
        Server::lying(5_000_000_000),
        late.clone(),
        late.clone(),
        late,
    ];
    let mut network = Network::new(Config::default(), servers, 1);
    network.run(300);
    assert_eq!(network.estimates, []);
    for server in &mut network.servers[2..] {
        server.change = |_| ();
    }
    network.run(3_600);
    assert!(!network.estimates.is_empty());
    let liars = network
        .events
        .iter()
        .filter(|event| matches!(event, Event::Liar { server: 0 | 1 }));
    assert_eq!(liars.count(), 2);
    assert_eq!(network.machine.status(0).unwrap().standing, Standing::Liar);
}

#[test]
fn era_rollover_does_not_disturb_the_client() {
    let mut network = Network::new(Config::default(), vec![Server::honest(MILLI, MILLI)], 1);
    // Ten seconds before the era rollover on 7 February 2036.
    network.wall = 2_085_978_486_000_000_000;
    network.run(300);
    assert!(network.estimates.len() >= 5);
    assert_eq!(network.refusals, []);
    assert_eq!(network.events, [Event::Synchronised]);
}

/// All servers step by a second. Their earlier samples still have the smallest errors, so the
/// filters alone would stay wrong until new samples had replaced them all.
#[test]
fn leap_second_is_followed_at_the_next_answers() {
    for leap in [-1_000_000_000, 1_000_000_000] {
        for way in [MILLI / 10, 5 * MILLI, 50 * MILLI] {
            let servers = vec![Server::honest(way, way); 3];
            let mut network = Network::new(Config::default(), servers, 1);
            network.run(20_000);
            network.wall = network.wall.wrapping_add_signed(leap);
            let before = network.estimates.len();
            // The maximum interval, plus four responses.
            network.run(1_200);
            assert!(network.estimates.len() > before);
            let expected = [Event::Synchronised, Event::Lost, Event::Synchronised];
            assert_eq!(network.events, expected);
        }
    }
}

/// Each response contradicts the previous one. That must cause neither an estimate nor faster
/// polling.
#[test]
fn server_whose_clock_stands_still_is_asked_as_rarely_as_others() {
    let mut stopped = Server::honest(MILLI, MILLI);
    stopped.change = |answer| {
        answer.receive = Timestamp::from_bits(777 << 32);
        answer.transmit = answer.receive;
    };
    let mut network = Network::new(Config::default(), vec![stopped], 1);
    network.run(10_000);
    assert_eq!(network.estimates, []);
    assert!(network.asked.len() < 8 + 10_000 / 64);
}

#[test]
fn asymmetry_within_the_declared_bound_makes_errors_small() {
    let config = Config {
        assumptions: Assumptions {
            path: path_in_micros(49_000, 2_000),
            ..fine_clock()
        },
        ..Config::default()
    };
    for servers in [
        vec![Server::honest(50 * MILLI, 48 * MILLI)],
        vec![Server::honest(48 * MILLI, 50 * MILLI); 3],
    ] {
        let mut network = Network::new(config, servers, 1);
        network.run(600);
        let errors = network.estimates.iter().map(|estimate| estimate.error);
        // Half of the asymmetry, plus the drift between the responses of two servers.
        assert!(errors.max().unwrap() < Duration::from_micros(1_250));
    }
}

#[test]
fn initial_burst_is_followed_by_regular_polls() {
    let mut network = Network::new(Config::default(), vec![Server::honest(MILLI, MILLI)], 1);
    network.run(300);
    let seconds: Vec<_> = network.asked.iter().map(|(at, _)| *at).collect();
    assert_eq!(seconds[..8], [0, 2, 4, 6, 8, 10, 12, 14]);
    let waits: Vec<_> = seconds[7..]
        .windows(2)
        .map(|pair| pair[1] - pair[0])
        .collect();
    assert!(
        waits.len() == 4 && waits.iter().all(|wait| (64..=68).contains(wait)),
        "{waits:?}"
    );
    // Four of eight samples are enough for an estimate.
    assert_eq!(network.estimates[0].at.as_micros() / 1_000_000, 6);
}

/// Frequent polling reduces the error for a nearby server, but not for a distant one.
#[test]
fn interval_follows_from_the_errors() {
    let interval = |way| {
        let mut network = Network::new(fine(), vec![Server::honest(way, way)], 1);
        network.run(20_000);
        network.machine.status(0).unwrap().interval.as_micros() / 1_000_000
    };
    assert_eq!(interval(MILLI / 10), 64);
    assert_eq!(interval(5 * MILLI), 256);
    assert_eq!(interval(100 * MILLI), 1_024);
}

#[test]
fn denied_server_is_never_asked_again() {
    for (code, kiss) in [(*b"DENY", Kiss::Deny), (*b"RSTR", Kiss::Restrict)] {
        let mut refusing = Server::honest(MILLI, MILLI);
        refusing.change = if kiss == Kiss::Deny {
            |answer| (answer.stratum, answer.reference_id) = (0, *b"DENY")
        } else {
            |answer| (answer.stratum, answer.reference_id) = (0, *b"RSTR")
        };
        let mut network = Network::new(Config::default(), vec![refusing], 1);
        network.run(10_000);
        assert_eq!(network.asked.len(), 1, "{code:?}");
        assert_eq!(network.events, [Event::Kiss { server: 0, kiss }]);
        assert_eq!(network.machine.poll_timeout(), None);
        assert_eq!(network.machine.status(0), None);
    }
}

#[test]
fn rate_kiss_doubles_the_interval_permanently() {
    let mut busy = Server::honest(MILLI / 10, MILLI / 10);
    busy.change = |answer| (answer.stratum, answer.reference_id) = (0, *b"RATE");
    let mut network = Network::new(Config::default(), vec![busy], 1);
    network.run(1);
    let kiss = Event::Kiss {
        server: 0,
        kiss: Kiss::Rate,
    };
    assert_eq!(network.events, [kiss]);
    // The server responds normally again. The errors call for 64 s, but its rate limit of 128 s
    // stays.
    network.servers[0].change = |_| ();
    network.run(10_000);
    let seconds = network.asked.iter().map(|(at, _)| *at);
    let seconds: Vec<_> = seconds.collect();
    assert!(
        seconds
            .windows(2)
            .all(|pair| (128..=136).contains(&(pair[1] - pair[0]))),
        "{seconds:?}"
    );
    assert_eq!(
        network.machine.status(0).unwrap().interval,
        Duration::from_secs(128)
    );
}

#[test]
fn polls_of_a_silent_server_back_off_until_it_responds() {
    let mut network = Network::new(Config::default(), vec![Server::honest(MILLI, MILLI)], 1);
    network.faults.lost = 1_000;
    network.run(10_000);
    assert_eq!(network.events, [Event::Unreachable { server: 0 }]);
    // For the first eight minutes, the server may just be starting.
    let early = network.asked.iter().filter(|(at, _)| *at < 500).count();
    let later = network.asked.len() - early;
    assert!(early == 40 && later < 15, "{:?}", network.asked);
    assert_eq!(
        network.machine.status(0).unwrap().interval,
        Duration::from_secs(1_024)
    );
    network.faults.lost = 0;
    network.run(1_200);
    assert_eq!(network.events[1..], [Event::Synchronised]);
    assert_eq!(
        network.machine.status(0).unwrap().interval,
        Duration::from_secs(64)
    );
}

/// 15 ppm add up to a second in 18 hours, after which the samples are unusable.
#[test]
fn estimate_is_lost_when_silence_makes_the_error_too_large() {
    let mut network = Network::new(fine(), vec![Server::honest(MILLI, MILLI)], 1);
    network.run(600);
    network.faults.lost = 1_000;
    network.run(15 * 3_600);
    assert!(network.machine.estimate().is_some());
    network.run(6 * 3_600);
    assert_eq!(network.machine.estimate(), None);
    let expected = [
        Event::Synchronised,
        Event::Unreachable { server: 0 },
        Event::Lost,
    ];
    assert_eq!(network.events, expected);
}

#[test]
fn bad_packets_are_rejected_with_the_right_error() {
    let mut network = Network::new(Config::default(), vec![Server::honest(MILLI, MILLI); 3], 1);
    network.faults = Faults {
        doubled: 500,
        truncated: 300,
        forged: 300,
        ..Faults::default()
    };
    network.run(3_600);
    let count = |refusal| {
        network
            .refusals
            .iter()
            .filter(|other| **other == refusal)
            .count()
    };
    assert!(count(Refusal::Bogus) > 20 && count(Refusal::TooShort) > 10);
    assert_eq!(
        count(Refusal::Bogus) + count(Refusal::TooShort),
        network.refusals.len()
    );
    assert!(!network.estimates.is_empty());
}

#[test]
fn default_pivot_covers_1970_to_2106() {
    let pivot = Assumptions::default().pivot;
    // The last microsecond is on 7 February 2106.
    for micros in [0, START / 1_000, (1 << 32) * 1_000_000 - 1] {
        let wall = WallTime::from_micros(micros);
        assert_eq!(Timestamp::at(wall).wall(pivot), wall);
    }
}
