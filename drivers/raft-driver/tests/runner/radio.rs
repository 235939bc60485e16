//! Admission on a slow radio.

use links::transports::airtime::Modulation;
use links::transports::airtime::SpreadingFactor::{self, Sf7, Sf9, Sf11, Sf12};

use super::sim::Sim;
use super::states::Old;

const HOUR_MILLIS: u64 = 3_600_000;
const FACTORS: [SpreadingFactor; 4] = [Sf7, Sf9, Sf11, Sf12];

/// A frame of 64 bytes takes its airtime, and the election timeout is `airtimes` of those.
fn radio(factor: SpreadingFactor, airtimes: u64) -> Sim {
    let (mut sim, airtime) = (Sim::new(1), Modulation::usual(factor).airtime(64));
    sim.ether.delay.set(airtime.as_micros());
    sim.election_timeout = airtime.saturating_mul(airtimes);
    sim
}

#[test]
fn group_forms_on_a_slow_link() {
    for factor in FACTORS {
        let mut sim = radio(factor, 20);
        let nodes = sim.start_all::<Old>();
        sim.commit(nodes[2], 1);
    }
}

/// The simulated link enforces no limit, so the runner keeps to it by itself.
#[test]
fn boards_that_wait_for_a_peer_keep_to_a_duty_cycle_of_one_percent() {
    // At SF12 an hour has room for only 19 frames, and two boards need 20 in their first.
    let pairs = [Sf7, Sf9, Sf11].map(|factor| (factor, 2));
    for (factor, boards) in FACTORS.map(|factor| (factor, 1)).into_iter().chain(pairs) {
        let mut sim = radio(factor, 100);
        let mut nodes: Vec<_> = (0..boards).map(|board| sim.start::<Old>(board)).collect();
        check_duty_cycle(&mut sim, factor);

        // The last board ends the long pauses of the others.
        nodes.extend((boards..3).map(|board| sim.start::<Old>(board)));
        let millis = sim.election_timeout.as_micros() / 1000;
        assert!(sim.run_until(5 * millis, |_| nodes.iter().all(|it| it.status().is_some())));
        sim.commit(nodes[2], 1);
    }
}

/// It asks each peer twice per heartbeat interval, which here is 500 airtimes.
#[slow]
#[test]
fn member_that_restarts_alone_keeps_to_a_duty_cycle_of_one_percent() {
    for factor in FACTORS {
        let mut sim = radio(factor, 2500);
        let nodes = sim.start_all::<Old>();
        sim.commit(nodes[2], 1);
        (0..3).for_each(|board| sim.cut_power(board));
        sim.start::<Old>(1);
        check_duty_cycle(&mut sim, factor);
    }
}

/// Runs for six hours, and looks at every hour that begins with a frame.
fn check_duty_cycle(sim: &mut Sim, factor: SpreadingFactor) {
    sim.ether.sent.take();
    sim.run(6 * HOUR_MILLIS);
    let sent = sim.ether.sent.take();
    assert!(!sent.is_empty());
    // The link adds the addresses.
    let airtime = |frame: &[u8]| Modulation::usual(factor).airtime(frame.len() + 2);
    for (first, (board, start, ..)) in sent.iter().enumerate() {
        let hour = sent[first..]
            .iter()
            .take_while(|it| it.1 < start + HOUR_MILLIS * 1000);
        let frames = hour.filter(|it| it.0 == *board);
        let micros: u64 = frames.map(|it| airtime(&it.2).as_micros()).sum();
        assert!(micros <= HOUR_MILLIS * 10, "{factor:?}: {micros} µs");
    }
}
