//! The invariants that all of Quorate's state machines share.

use clocks::sync::ntp::{Packet, Timestamp};
use clocks::sync::synchroniser::{NoSuchServer, Synchroniser};
use clocks::{Canonical, Instant};

use super::super::ntp::{answer, some_time};
use super::network::{Machine, SERVERS};
use super::*;

/// A client that has been running for a while.
fn busy(seed: u64) -> Network {
    let servers = vec![Server::honest(MILLI, 2 * MILLI); SERVERS];
    let mut network = Network::new(Config::default(), servers, seed);
    network.faults = Faults {
        lost: 200,
        ..Faults::default()
    };
    network.run(500);
    network
}

fn after(now: Instant, secs: u64) -> Instant {
    now.saturating_add(Duration::from_secs(secs))
}

proptest! {
    /// The simulated network also checks this for every rejected packet of every run.
    #[test]
    fn no_change_on_error(bytes in prop::collection::vec(any::<u8>(), 0..60), server in 0..9usize, later in 0..9_999u64) {
        let mut network = busy(1);
        let now = after(network.now(), later);
        let before = network.machine.clone();
        prop_assert!(network.machine.handle_packet(now, server, &bytes).is_err());
        prop_assert_eq!(&network.machine, &before);
        let start = network.machine.start(now, server + SERVERS);
        prop_assert_eq!(start, Err(NoSuchServer));
        prop_assert_eq!(&network.machine, &before);
    }

    #[test]
    fn no_panic_from_input(calls in prop::collection::vec(call(), 0..60), seed: [u64; 2]) {
        let mut machine = Machine::new(Config::default(), seed);
        let mut asked: [Option<[u8; 8]>; SERVERS] = [None; SERVERS];
        for (kind, now, server, mut bytes) in calls {
            let now = Instant::from_micros(now);
            match kind {
                0 => _ = machine.start(now, server),
                1 => machine.stop(now, server),
                2 => machine.handle_timeout(now),
                3 => machine.handle_unreachable(now, server),
                4 => _ = machine.handle_packet(now, server, &bytes),
                _ => {
                    // Copy the request's nonce, as a server can.
                    if let (Some(Some(origin)), Some(place)) = (asked.get(server), bytes.get_mut(24..32)) {
                        place.copy_from_slice(origin);
                        bytes[0] = 0x24;
                    }
                    let _ = machine.handle_packet(now, server, &bytes);
                }
            }
            while let Some(transmit) = machine.poll_transmit(now) {
                asked[transmit.server] = transmit.packet.last_chunk::<8>().copied();
            }
            let _ = (machine.poll_estimate(), machine.poll_event(), machine.estimate(), machine.status(server));
        }
    }
}

fn call() -> impl Strategy<Value = (u8, u64, usize, Vec<u8>)> {
    let time = prop_oneof![0..100_000_000u64, any::<u64>(), Just(u64::MAX)];
    let bytes = prop_oneof![
        3 => prop::collection::vec(any::<u8>(), 48),
        1 => prop::collection::vec(any::<u8>(), 0..60)
    ];
    (0..9u8, time, 0..SERVERS + 2, bytes)
}

/// Also checked after every step of every simulated network.
#[test]
fn no_spin() {
    for now in [0, 1, 1_000_000, u64::MAX - 1, u64::MAX].map(Instant::from_micros) {
        let mut machine = Machine::new(Config::default(), [1, 2]);
        machine.start(now, 0).unwrap();
        assert_eq!(machine.poll_timeout(), Some(now));
        machine.handle_timeout(now);
        assert_eq!(machine.poll_transmit(now).unwrap().server, 0);
        assert_eq!(machine.poll_transmit(now), None);
        assert!(machine.poll_timeout().is_none_or(|next| next > now));
    }
    // It does not spin with a configured interval of zero either.
    let zero = Config {
        interval_min: Duration::ZERO,
        interval_max: Duration::ZERO,
        ..Config::default()
    };
    let mut network = Network::new(zero, vec![Server::honest(0, 0)], 1);
    network.run(1);
    assert!(network.asked.len() <= 1_000);
}

#[test]
fn early_timeout_is_a_no_op() {
    let mut network = busy(2);
    let next = network.machine.poll_timeout().unwrap();
    let now = network.now();
    let mut later = network.machine.clone();
    later.handle_timeout(now);
    assert_eq!(later, network.machine);
    later.handle_timeout(Instant::from_micros(next.as_micros() - 1));
    assert_eq!(later.poll_transmit(now), None);
    assert_eq!(later.poll_timeout(), Some(next));
    assert_eq!(later.estimate(), network.machine.estimate());
    network.run(300);
}

/// After a long sleep each server is polled once, not once for every missed poll.
#[test]
fn late_timeout_is_safe() {
    let mut network = busy(3);
    let now = after(network.now(), 1_000_000);
    network.machine.handle_timeout(now);
    let mut asked: Vec<_> = std::iter::from_fn(|| network.machine.poll_transmit(now)).collect();
    asked.sort_by_key(|transmit| transmit.server);
    assert!(asked.iter().map(|transmit| transmit.server).eq(0..SERVERS));
    assert!(network.machine.poll_timeout().unwrap() > now);
    assert_eq!(network.machine.estimate(), None, "it is eleven days old");
}

/// A time before the latest one counts as the latest, where that is the safe choice.
#[test]
fn time_never_runs_back() {
    let mut machine = Machine::new(Config::default(), [1, 2]);
    let (early, late) = (
        Instant::from_micros(5_000_000),
        Instant::from_micros(9_000_000),
    );
    machine.start(late, 0).unwrap();
    machine.handle_timeout(early);
    // The request is due at `late`, and the next one after that.
    let question = machine.poll_transmit(early).unwrap();
    assert!(machine.poll_timeout().unwrap() > late);

    let question = Packet::from_bytes(&question.packet).unwrap();
    let heard = Timestamp::at(some_time());
    let late = answer(&question, heard, heard);
    // The response appears to precede the request. It counts as a round trip of 4 s, which is too
    // long.
    let refusal = machine.handle_packet(Instant::ZERO, 0, &late.encode());
    assert_eq!(refusal, Err(Refusal::TooInexact));
}

#[test]
fn deterministic() {
    let (one, other) = (busy(4), busy(4));
    assert_eq!(one.machine, other.machine);
    assert_eq!(one.estimates, other.estimates);
    assert_ne!(one.machine, busy(5).machine);
}

/// The worst case: 32 servers, each with eight samples, a request due and an event pending.
#[slow]
#[test]
fn bounded_work() {
    let mut machine = Synchroniser::<32>::new(Config::default(), [1, 2]);
    let mut now = Instant::ZERO;
    (0..32).for_each(|server| machine.start(now, server).unwrap());
    for _ in 0..20 {
        machine.handle_timeout(now);
        let questions: Vec<_> = std::iter::from_fn(|| machine.poll_transmit(now)).collect();
        assert!(questions.len() <= 32);
        for transmit in questions {
            let question = Packet::from_bytes(&transmit.packet).unwrap();
            // A third of them are years off.
            let ahead = Duration::from_secs(u64::from(transmit.server % 3 == 0) << 29);
            let elapsed = now.saturating_since(Instant::ZERO);
            let heard = some_time().saturating_add(elapsed).saturating_add(ahead);
            let answer = answer(&question, Timestamp::at(heard), Timestamp::at(heard));
            machine
                .handle_packet(now, transmit.server, &answer.encode())
                .unwrap();
        }
        now = machine.poll_timeout().unwrap();
    }
    (0..32).for_each(|server| machine.handle_unreachable(now, server));
    let events = std::iter::from_fn(|| machine.poll_event()).count();
    assert_eq!(events, 11 + 32 + 1);
}

#[test]
fn sizes_are_as_documented() {
    assert_eq!(size_of::<Synchroniser<4>>(), 1_520);
    assert_eq!(size_of::<Synchroniser<8>>(), 1_520 + 4 * 326);
}

/// A client that has sent a request to server 0, and the response.
fn asked() -> (Machine, [u8; Packet::LEN]) {
    let mut machine = Machine::new(Config::default(), [1, 2]);
    machine.start(Instant::ZERO, 0).unwrap();
    machine.handle_timeout(Instant::ZERO);
    let question = machine.poll_transmit(Instant::ZERO).unwrap();
    let question = Packet::from_bytes(&question.packet).unwrap();
    let heard = Timestamp::at(some_time());
    (machine, answer(&question, heard, heard).encode())
}

/// The network may duplicate a packet, and an attacker may replay one.
#[test]
fn copy_of_an_answer_is_refused() {
    let (mut machine, answer) = asked();
    let mut answered = |server| machine.handle_packet(Instant::ZERO, server, &answer);
    assert_eq!(answered(0), Ok(()));
    assert_eq!(answered(0), Err(Refusal::Bogus));
    assert_eq!(answered(1), Err(Refusal::Bogus));
}

/// The device sleeps, with its clock stopped, between the request and the response. The required
/// restart discards the exchange, whose round trip would look too short.
#[test]
fn restart_discards_an_exchange_that_spanned_a_sleep() {
    let (mut machine, answer) = asked();
    machine.start(Instant::ZERO, 0).unwrap();
    let answered = machine.handle_packet(Instant::ZERO, 0, &answer);
    assert_eq!(answered, Err(Refusal::Bogus));
}

/// A request that the driver has not sent yet must not count towards unreachability.
#[test]
fn unsent_request_does_not_count_as_unanswered() {
    let mut machine = Machine::new(Config::default(), [1, 2]);
    machine.start(Instant::ZERO, 0).unwrap();
    machine.handle_timeout(Instant::ZERO);
    assert!(machine.poll_transmit(Instant::ZERO).is_some());
    for _ in 0..20 {
        machine.handle_timeout(machine.poll_timeout().unwrap());
    }
    assert_eq!(machine.poll_event(), None);
}
