//! Deterministic simulation of one sender and its monitors, which get their time from `Awake`.

use membership_core::phi::{self, Phi};
use membership_core::{Awake, heartbeat};
use proof_kit::*;
use serde::{Deserialize, Serialize};

const INTERVAL: Duration = Duration::from_millis(100);
const ALLOWANCE: Duration = Duration::from_millis(250);
/// A heartbeat that follows the previous one within this time is punctual.
const PUNCTUAL: Duration = Duration::from_millis(115);
const SENDER: usize = 0;

/// The monitors see only the number. The rest is for the checker.
#[derive(Serialize, Deserialize, Debug)]
struct Heartbeat {
    number: u32,
    cluster: u8,
    sent_micros: u64,
}

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    /// The deadline is this long after the latest heartbeat of the real sender.
    Waits(Duration),
    /// The sender counts as failed despite this many punctual heartbeats in a row.
    Suspects(u32),
    Restarted,
}

#[derive(Clone, Hash)]
struct Node {
    me: usize,
    cluster: u8,
    awake: Awake,
    /// The sender's next number, and when it is due.
    next: (u32, Instant),
    strict: heartbeat::Monitor,
    learning: phi::Monitor,
    /// The latest heartbeat of the real sender: its arrival, its number and when it was sent.
    heard: (Instant, u32, u64),
    punctual: u32,
}

impl Node {
    fn deadlines(&self) -> [Instant; 2] {
        [self.strict.deadline(), self.learning.deadline(Phi::new(8))]
    }

    fn due(&self) -> Instant {
        let pending = self.deadlines().into_iter();
        let pending = pending.filter(|at| *at > self.awake.now());
        match self.me {
            SENDER => self.next.1,
            _ => pending.min().unwrap_or(Instant::MAX),
        }
    }

    fn hear(&mut self, now: Instant, beat: &Heartbeat, out: &mut Out<Fact>) {
        self.strict.handle_heartbeat(now, beat.number);
        self.learning.handle_heartbeat(now);
        if beat.cluster == self.cluster {
            let (_, number, sent_micros) = self.heard;
            let is_fresh = beat.sent_micros > sent_micros && beat.number != number;
            if is_fresh && beat.number < number {
                out.tell(Fact::Restarted);
            }
            self.punctual = if is_fresh { self.punctual + 1 } else { 0 };
            self.heard = (now, beat.number, sent_micros.max(beat.sent_micros));
        }
    }
}

impl Process for Node {
    type Plan = u8; // the cluster
    type Wish = ();
    type Fact = Fact;

    fn plan(_: &mut Random) -> (usize, u8) {
        (2, 0)
    }

    fn foreign_plan(cluster: &u8) -> u8 {
        cluster + 1
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::ForeignCluster => {
                Response::CallersDuty("Give a monitor only the heartbeats of its own sender.")
            }
            _ => Response::Survives,
        })
    }

    fn start(seat: Seat<'_, u8>) -> Self {
        let allowance = match seat.fault {
            "waits-long" => ALLOWANCE.saturating_mul(4),
            "waits-not" => Duration::ZERO,
            _ => ALLOWANCE,
        };
        let interval = INTERVAL;
        Node {
            me: seat.me,
            cluster: *seat.plan,
            awake: Awake::new(seat.now, Duration::from_millis(20)),
            next: (0, seat.now),
            strict: heartbeat::Monitor::new(
                seat.now,
                heartbeat::Schedule {
                    interval,
                    allowance,
                },
            ),
            learning: phi::Monitor::new(seat.now, phi::Config::new(interval)),
            heard: (seat.now, 0, 0),
            punctual: 0,
        }
    }

    fn handle(&mut self, reading: Instant, input: Input<'_, ()>, out: &mut Out<Fact>) {
        let now = self.awake.pass(reading, self.due());
        if self.me == SENDER {
            if now >= self.next.1 {
                let beat = Heartbeat {
                    number: self.next.0,
                    cluster: self.cluster,
                    sent_micros: reading.as_micros(),
                };
                out.say(1, &beat);
                self.next = (beat.number + 1, now.saturating_add(INTERVAL));
            }
            return;
        }
        if now.saturating_since(self.heard.0) > PUNCTUAL {
            self.punctual = 0;
        }
        if now >= self.strict.deadline() {
            out.tell(Fact::Suspects(self.punctual));
        }
        if let Input::Packet(_, packet) = input {
            self.hear(now, &read(packet).expect("a heartbeat"), out);
            out.tell(Fact::Waits(
                self.strict.deadline().saturating_since(self.heard.0),
            ));
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.awake.alarm(self.due())).filter(|at| *at < Instant::MAX)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }

    fn words(packet: &[u8]) -> String {
        words::<Heartbeat>(packet)
    }
}

#[derive(Clone, Default)]
struct Quality;

impl Judge<Node> for Quality {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "complete",
                "a silent sender is suspected within an interval and two allowances",
                Fault::Own("waits-long"),
            ),
            law(
                "accurate",
                "a sender is not suspected after three punctual heartbeats, even across a restart",
                Fault::Own("waits-not"),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["suspected", "sender restarted"]
    }

    fn look(&mut self, _: &Group<'_, Node>, event: &Event<'_, Node>, court: &mut Court) {
        match event {
            Event::Told(_, Fact::Waits(time)) => {
                let most = INTERVAL.saturating_add(ALLOWANCE.saturating_mul(2));
                court.must("complete", *time <= most, || format!("{time:?}"));
            }
            Event::Told(_, Fact::Suspects(punctual)) => {
                court.meet("suspected", 1);
                court.must("accurate", *punctual < 3, || format!("after {punctual}"));
            }
            Event::Told(_, Fact::Restarted) => court.meet("sender restarted", 1),
            _ => {}
        }
    }

    /// Both monitors trust the sender, and by the real clock they would notice a crash soon.
    fn is_well(&self, group: &Group<'_, Node>) -> bool {
        let mut monitors = group.members().filter(|(me, ..)| *me != SENDER);
        monitors.all(|(_, node, reading)| {
            let soon = reading..reading.saturating_add(Duration::from_secs(2));
            let mut alarms = node.deadlines().into_iter().map(|at| node.awake.alarm(at));
            alarms.all(|at| at > reading && soon.contains(&at))
        })
    }

    fn print(&self, _: &mut Print<'_>) {}
}

#[slow]
#[test]
fn detectors_respond_to_hazards_as_declared() {
    crate::simulation::check_hazards::<Node, Quality>("`heartbeat` and `phi` with `Awake`", 300);
}

#[test]
fn each_invariant_catches_its_planted_bug() {
    for law in Quality::laws() {
        assert!(noticed::<Node, Quality>(&law, 300).is_some(), "{law:?}");
    }
}
