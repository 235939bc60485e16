//! A simulated network with a known true time, correct and faulty servers, asymmetric paths and a
//! drifting crystal.

use std::collections::BTreeMap;

use clocks::sync::ntp::{Header, Leap, Packet, Refusal, Short, Timestamp};
use clocks::sync::synchroniser::{Config, Event, Synchroniser, Transmit};
use clocks::{Canonical, Estimate, Instant, Jitter};

pub(super) const SERVERS: usize = 5;
pub(super) type Machine = Synchroniser<SERVERS>;

/// 14 November 2027.
pub(super) const START: u64 = 1_826_150_400_000_000_000;

/// A server and the path to it. Times are in nanoseconds.
#[derive(Clone, Debug)]
pub(super) struct Server {
    /// The minimum and maximum delay, between which each packet's delay is drawn.
    pub(super) there: (u64, u64),
    pub(super) back: (u64, u64),
    /// Its clock error and the dispersion that it reports. It is correct if the dispersion covers
    /// the error.
    pub(super) ahead: i64,
    pub(super) dispersion: Short,
    /// A last modification of each response.
    pub(super) change: fn(&mut Packet),
}

impl Server {
    pub(super) fn honest(there: u64, back: u64) -> Self {
        Self {
            there: (there, there),
            back: (back, back),
            ahead: 0,
            dispersion: Short::default(),
            change: |_| (),
        }
    }

    pub(super) fn lying(ahead: i64) -> Self {
        Self {
            ahead,
            ..Self::honest(100_000, 100_000)
        }
    }
}

/// The probabilities of packet faults, per thousand.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Faults {
    pub(super) lost: u64,
    pub(super) doubled: u64,
    pub(super) truncated: u64,
    pub(super) forged: u64,
    /// Delayed by up to half an hour.
    pub(super) late: u64,
}

pub(super) struct Network {
    pub(super) machine: Machine,
    pub(super) servers: Vec<Server>,
    pub(super) faults: Faults,
    /// The maximum lateness of the driver's timer, in nanoseconds.
    pub(super) timer_lateness: u64,
    pub(super) estimates: Vec<Estimate>,
    pub(super) events: Vec<Event>,
    pub(super) refusals: Vec<Refusal>,
    /// The local time in seconds and the server index of each request.
    pub(super) asked: Vec<(u64, usize)>,
    /// Nanoseconds since 1970.
    pub(super) wall: u64,
    /// The local clock in attoseconds, which makes drift exact.
    local: u128,
    drift_ppb: i64,
    drift_ppb_max: i64,
    /// The responses in flight, by arrival time.
    answers: BTreeMap<(u64, u64), (usize, Vec<u8>)>,
    /// The true offset in nanoseconds, at each local instant at which a response arrived.
    truths: BTreeMap<Instant, i128>,
    rng: Jitter,
}

impl Network {
    /// Starts polling all servers.
    pub(super) fn new(config: Config, servers: Vec<Server>, seed: u64) -> Self {
        let mut machine = Machine::new(config, [seed, 1]);
        for server in 0..servers.len() {
            machine.start(Instant::ZERO, server).unwrap();
        }
        Self {
            machine,
            servers,
            faults: Faults::default(),
            timer_lateness: 0,
            estimates: Vec::new(),
            events: Vec::new(),
            refusals: Vec::new(),
            asked: Vec::new(),
            wall: START,
            local: 0,
            drift_ppb: 0,
            drift_ppb_max: i64::from(config.assumptions.drift.as_ppb()),
            answers: BTreeMap::new(),
            truths: BTreeMap::new(),
            rng: Jitter::new(seed),
        }
    }

    pub(super) fn now(&self) -> Instant {
        Instant::from_micros((self.local / 1_000_000_000_000) as u64)
    }

    /// Sets the local clock back, as when its counter starts again.
    pub(super) fn set_back(&mut self, secs: u64) {
        self.local -= u128::from(secs) * 1_000_000_000_000_000_000;
    }

    /// Runs the client for `secs` seconds of true time, and checks every estimate.
    pub(super) fn run(&mut self, secs: u64) {
        let end = self.wall + secs * 1_000_000_000;
        loop {
            let arrival = self.answers.first_key_value().map(|((at, _), _)| *at);
            let timer_fires_at = self.timer_fires_at();
            let next = arrival.into_iter().chain(timer_fires_at).min();
            let Some(next) = next.filter(|next| *next <= end) else {
                self.pass(end - self.wall);
                return;
            };
            self.pass(next - self.wall);
            let now = self.now();
            if arrival == Some(next) {
                let (_, (server, bytes)) = self.answers.pop_first().unwrap();
                self.deliver(now, server, &bytes);
            } else {
                self.machine.handle_timeout(now);
                let next = self.machine.poll_timeout();
                assert!(next.is_none_or(|next| next > now), "it spins");
            }
            while let Some(transmit) = self.machine.poll_transmit(now) {
                self.asked
                    .push((now.as_micros() / 1_000_000, transmit.server));
                self.transmit_to_server(&transmit);
            }
            while let Some(estimate) = self.machine.poll_estimate() {
                self.check(&estimate);
                self.estimates.push(estimate);
            }
            self.events
                .extend(std::iter::from_fn(|| self.machine.poll_event()));
        }
    }

    /// The true time at which the driver's timer fires.
    fn timer_fires_at(&mut self) -> Option<u64> {
        let deadline = u128::from(self.machine.poll_timeout()?.as_micros()) * 1_000_000_000_000;
        let speed = (1_000_000_000 + self.drift_ppb) as u128;
        let wait = deadline.saturating_sub(self.local).div_ceil(speed) as u64;
        Some(self.wall + wait + self.rng.below(self.timer_lateness))
    }

    fn pass(&mut self, nanos: u64) {
        self.local += u128::from(nanos) * (1_000_000_000 + self.drift_ppb) as u128;
        self.wall += nanos;
        // The drift varies, as it does with temperature.
        let max = self.drift_ppb_max;
        self.drift_ppb = self.rng.below(2 * max as u64 + 1) as i64 - max;
    }

    fn deliver(&mut self, now: Instant, server: usize, bytes: &[u8]) {
        let local = (self.local / 1_000_000_000) as i128;
        self.truths.insert(now, i128::from(self.wall) - local);
        let before = self.machine.clone();
        if let Err(refusal) = self.machine.handle_packet(now, server, bytes) {
            self.refusals.push(refusal);
            assert_eq!(self.machine, before, "a rejected packet changed the state");
        }
    }

    fn check(&self, estimate: &Estimate) {
        let truth = self.truths[&estimate.at];
        let off = (i128::from(estimate.offset.as_micros()) * 1_000 - truth).abs();
        let error = i128::from(estimate.error.as_micros()) * 1_000;
        assert!(off <= error, "{off} ns off: {estimate:?}");
    }

    fn happens(&mut self, per_mille: u64) -> bool {
        self.rng.below(1_000) < per_mille
    }

    fn draw_delay(&mut self, (min, max): (u64, u64)) -> u64 {
        let late = self.happens(self.faults.late);
        let late = if late {
            self.rng.below(1_800_000_000_000)
        } else {
            0
        };
        min + self.rng.below(max - min + 1) + late
    }

    /// Delivers a request to its server, and schedules the responses.
    fn transmit_to_server(&mut self, transmit: &Transmit) {
        let server = self.servers[transmit.server].clone();
        let question = Packet::from_bytes(&transmit.packet).unwrap();
        for _ in 0..1 + u64::from(self.happens(self.faults.doubled)) {
            let heard = self.wall + self.draw_delay(server.there);
            let answered = heard + self.rng.below(1_000_000);
            let arrives = answered + self.draw_delay(server.back);
            if self.happens(self.faults.lost) {
                continue;
            }
            let shown = |nanos: u64| timestamp(nanos.wrapping_add_signed(server.ahead));
            let mut answer = Packet {
                header: Header::server(Leap::NoWarning),
                stratum: 2,
                precision: -25,
                root_dispersion: server.dispersion,
                origin: question.transmit,
                receive: shown(heard),
                transmit: shown(answered),
                ..Packet::default()
            };
            (server.change)(&mut answer);
            if self.happens(self.faults.forged) {
                // An off-path attacker, which does not know the nonce, responds first.
                let mut forged = answer;
                forged.origin = Timestamp::from_bits(self.rng.next_u64());
                forged.transmit = Timestamp::from_bits(1);
                self.arrive(self.wall, transmit.server, forged.encode().to_vec());
            }
            let mut bytes = answer.encode().to_vec();
            if self.happens(self.faults.truncated) {
                bytes.truncate(self.rng.below(48) as usize);
            }
            self.arrive(arrives, transmit.server, bytes);
        }
    }

    fn arrive(&mut self, at: u64, server: usize, bytes: Vec<u8>) {
        let number = self.rng.next_u64();
        self.answers.insert((at, number), (server, bytes));
    }
}

fn timestamp(nanos: u64) -> Timestamp {
    let secs = (nanos / 1_000_000_000 + 2_208_988_800) % (1 << 32);
    let fraction = (u128::from(nanos % 1_000_000_000) << 32) / 1_000_000_000;
    Timestamp::from_bits(secs << 32 | fraction as u64)
}
