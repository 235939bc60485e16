//! Two NTP clients, each with a bounded clock and a discipline. Node 0 has the true time and acts
//! as three servers.

use clocks::bounded::{self, Drift, Interval, Synchronised};
use clocks::sync::discipline::Discipline;
use clocks::sync::ntp::{Header, Leap, Packet, Refusal, Timestamp};
use clocks::sync::synchroniser::{Config, Synchroniser};
use clocks::{Canonical, WallTime};
use proof_kit::*;

const SERVER: usize = 0;
const SERVERS: usize = 3;

/// Each clock is off by up to 100 ppm, so two of them by about twice that.
const DRIFT: Drift = Drift::from_ppb(250_000);

/// The planted bugs.
const UNDERSTATES_ERRORS: &str = "understates-errors";
const SHOWS_ESTIMATES: &str = "shows-estimates";

fn truth(now: Instant) -> WallTime {
    WallTime::from_micros(1_800_000_000_000_000 + now.as_micros())
}

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    Known(Interval),
    /// The previous and the current displayed time.
    Shown(Option<WallTime>, Option<WallTime>),
}

#[derive(Clone, Hash)]
struct Client {
    ntp: Synchroniser<SERVERS>,
    clock: bounded::Clock,
    display: Discipline,
    shown: Option<WallTime>,
    fault: &'static str,
}

impl Client {
    fn new(seat: Seat<'_, ()>) -> Self {
        let mut config = Config {
            interval_min: Duration::from_millis(200),
            interval_max: Duration::from_millis(800),
            ..Config::default()
        };
        config.assumptions.drift = DRIFT;
        let mut ntp = Synchroniser::new(config, [seat.seed, seat.me as u64]);
        (0..SERVERS).for_each(|server| ntp.start(seat.now, server).unwrap());
        Self {
            ntp,
            clock: bounded::Clock::new(DRIFT, Duration::from_secs(3_600)),
            display: Discipline::new(Default::default()),
            shown: None,
            fault: seat.fault,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<Fact>) {
        if let Input::Packet(_, [server, answer @ ..]) = input {
            match self.ntp.handle_packet(now, usize::from(*server), answer) {
                // Duplicate and late responses are dropped, as are those to a request with a wrong
                // time.
                Ok(()) | Err(Refusal::Bogus | Refusal::TooInexact | Refusal::Impossible) => {}
                Err(refusal) => panic!("an honest answer was refused: {refusal}"),
            }
        }
        self.ntp.handle_timeout(now);
        while let Some(transmit) = self.ntp.poll_transmit(now) {
            out.send(
                SERVER,
                &[&[transmit.server as u8], &transmit.packet[..]].concat(),
            );
        }
        while let Some(mut estimate) = self.ntp.poll_estimate() {
            match self.fault {
                UNDERSTATES_ERRORS => estimate.error = Duration::ZERO,
                SHOWS_ESTIMATES => self.display = Discipline::new(Default::default()),
                _ => {}
            }
            let verdict = self.clock.synchronise(estimate);
            assert!(verdict != Synchronised::Contradicts || !self.fault.is_empty());
            self.display.steer(estimate);
        }
        // An error means that the time is unknown. The liveness check fails if that persists.
        if let Ok(interval) = self.clock.now(now) {
            out.tell(Fact::Known(interval));
        }
        let before = std::mem::replace(&mut self.shown, self.display.now(now));
        out.tell(Fact::Shown(before, self.shown));
    }
}

/// A client, or the servers. A packet is a server index followed by an NTP packet.
#[derive(Clone)]
struct Node(Option<Client>);

impl Process for Node {
    type Plan = ();
    type Wish = (); // the application reads the time
    type Fact = Fact;

    const FAULTS: &'static [&'static str] = &[UNDERSTATES_ERRORS, SHOWS_ESTIMATES];

    fn plan(_: &mut Random) -> (usize, ()) {
        (3, ())
    }

    fn drift((): &()) -> i64 {
        100
    }

    /// A client stores nothing, has no id, and accepts only responses to its own requests.
    fn response(_: Hazard) -> Option<Response> {
        Some(Response::Survives)
    }

    fn is_exposed((): &(), _: Hazard, node: usize) -> bool {
        node != SERVER
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        Self((seat.me != SERVER).then(|| Client::new(seat)))
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<Fact>) {
        if let Some(client) = &mut self.0 {
            client.handle(now, input, out);
        } else if let Input::Packet(from, [server, question @ ..]) = input {
            let heard = Timestamp::at(truth(now));
            let answer = Packet {
                header: Header::server(Leap::NoWarning),
                stratum: 1,
                precision: -20,
                origin: Packet::from_bytes(question).unwrap().transmit,
                receive: heard,
                transmit: heard,
                ..Packet::default()
            };
            out.send(from, &[&[*server], &answer.encode()[..]].concat());
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.0.as_ref()?.ntp.poll_timeout()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.0);
    }

    fn words(packet: &[u8]) -> String {
        let mark = Packet::from_bytes(&packet[1..]).map(|it| (it.origin, it.transmit));
        format!("Ntp {} {mark:?}", packet[0])
    }
}

#[derive(Clone, Default)]
struct Truth {
    /// Whether each node has had a narrow interval since the faults stopped.
    has_recovered: [bool; 3],
}

impl Judge<Node> for Truth {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "truth",
                "every interval contains the true time",
                Fault::Own(UNDERSTATES_ERRORS),
            ),
            law(
                "monotonic",
                "the display never runs back",
                Fault::Own(SHOWS_ESTIMATES),
            ),
        ]
    }

    fn look(&mut self, group: &Group<'_, Node>, event: &Event<'_, Node>, checker: &mut Court) {
        match *event {
            Event::Told(me, Fact::Known(interval)) => {
                let is_narrow = interval.width() < Duration::from_millis(400);
                self.has_recovered[me] = group.is_calm() && is_narrow;
                if let Some((_, _, now)) = group.members().find(|(node, ..)| *node == SERVER) {
                    checker.must("truth", interval.contains(truth(now)), || {
                        format!("node {me} has {interval:?} at {:?}", truth(now))
                    });
                }
            }
            Event::Told(me, Fact::Shown(before, after)) => {
                checker.must("monotonic", after >= before, || {
                    format!("node {me} shows {after:?} after {before:?}")
                });
            }
            _ => {}
        }
    }

    fn wish(&self, _: &Group<'_, Node>, rng: &mut Random) -> Option<(usize, ())> {
        Some((1 + rng.index(2), ()))
    }

    /// Each client has a narrow interval, and an estimate with which to keep it.
    fn is_well(&self, group: &Group<'_, Node>) -> bool {
        group.members().all(|(me, node, _)| {
            let has_time = |it: &Client| self.has_recovered[me] && it.ntp.estimate().is_some();
            group.is_faulty(me) || node.0.as_ref().is_none_or(has_time)
        })
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.has_recovered);
    }
}

#[slow]
#[test]
fn restarts_and_hazards() {
    super::check::<Node, Truth>("`clocks`: NTP client, `bounded::Clock`, `Discipline`", 50);
}
