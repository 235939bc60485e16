//! Three processes that timestamp requests with a `hybrid::Persisted` clock and exchange the
//! results.

use clocks::hybrid::{Limits, ObserveError, Persisted, Refused, TickError, Ticket, Time};
use clocks::{Canonical, WallTime};
use proof_kit::*;

use super::{CHECKSUM, NEW_ID, ONE_PROCESS};

const NODES: usize = 3;
const CLIENTS: usize = 24;

/// The simulated clocks differ by up to 1,000 s.
const LIMITS: Limits = Limits {
    accept_ahead: Duration::from_secs(1_100),
    mint_ahead: Duration::from_secs(1_100),
};
const RESERVE: Duration = Duration::from_millis(400);

/// The planted bug: a message is stamped as a local event.
const IGNORES_REMOTE: &str = "ignores-remote";

/// The wall clock is the host's only clock, so no `Watch` can check it.
fn wall(now: Instant) -> WallTime {
    WallTime::from_micros(now.as_micros())
}

fn stored_bound(disk: &Disk) -> Time {
    let record = disk.records(0).next_back();
    record.map_or(Time::ZERO, |it| Time::from_bytes(it).expect("8 bytes"))
}

fn is_far_ahead(bound: Time, now: Instant) -> bool {
    bound.wall().saturating_since(wall(now)) > Duration::from_secs(3_600)
}

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    Issued { client: usize, time: Time },
    Received { remote: Time, time: Time },
    Dropped,
}

#[derive(Clone)]
struct Node {
    me: usize,
    clock: Persisted,
    ticket: Option<Ticket>,
    /// Whether this driver loses the ticket of a write that fails.
    drops_tickets: bool,
    has_started_far_ahead: bool,
    fault: &'static str,
}

/// A pause after a crash, or a write in flight, is expected. The client retries.
fn expect_pause(refused: Refused<TickError>) {
    assert_ne!(refused, Refused::Clock(TickError::Horizon));
}

impl Node {
    fn receive(&mut self, now: WallTime, remote: Time, out: &mut Out<Fact>) {
        let observed = match self.fault {
            IGNORES_REMOTE => Time::ZERO,
            _ => remote,
        };
        match self.clock.observe(now, observed) {
            Ok(time) => out.tell(Fact::Received { remote, time }),
            // The message is dropped, as the network may drop it too.
            Err(Refused::NotDurable | Refused::Clock(ObserveError::TooFarAhead { .. })) => {
                out.tell(Fact::Dropped)
            }
            Err(Refused::Clock(ObserveError::Tick(error))) => {
                expect_pause(Refused::Clock(error));
                out.tell(Fact::Dropped);
            }
        }
    }

    fn end_write(&mut self, is_stored: bool) {
        let ticket = self.ticket.take().expect("a write is in flight");
        match is_stored {
            true => self.clock.handle_persisted(ticket).unwrap(),
            false if self.drops_tickets => self.clock.handle_persist_abandoned(),
            false => self.clock.handle_persist_failed(ticket).unwrap(),
        }
    }
}

impl Process for Node {
    type Plan = ();
    type Wish = usize; // a client
    type Fact = Fact;

    const FAULTS: &'static [&'static str] = &[IGNORES_REMOTE];

    fn plan(_: &mut Random) -> (usize, ()) {
        (NODES, ())
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => Response::CallersDuty(NEW_ID),
            Hazard::DuplicateId => Response::CallersDuty(ONE_PROCESS),
            Hazard::ClockJump => {
                Response::CallersDuty("Check each wall time with a `hybrid::Watch`.")
            }
            Hazard::DamagedRecord => Response::CallersDuty(CHECKSUM),
            Hazard::HungDisk
            | Hazard::ForeignCluster
            | Hazard::Overload
            | Hazard::SlowMember
            | Hazard::Slowdown => Response::Survives,
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let bound = stored_bound(seat.disk);
        Self {
            me: seat.me,
            clock: Persisted::restore(LIMITS, RESERVE, seat.seed, bound),
            ticket: None,
            drops_tickets: seat.seed.is_multiple_of(2),
            has_started_far_ahead: is_far_ahead(bound, seat.now),
            fault: seat.fault,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, usize>, out: &mut Out<Fact>) {
        let now = wall(now);
        match input {
            Input::Wish(&client) => match self.clock.tick(now) {
                Ok(time) => {
                    out.tell(Fact::Issued { client, time });
                    out.say((self.me + 1 + client % 2) % NODES, &time.bits());
                }
                Err(refused) => expect_pause(refused),
            },
            Input::Packet(_, packet) => {
                self.receive(now, Time::from_bits(read(packet).expect("a time")), out);
            }
            Input::Written(_, is_stored) => self.end_write(is_stored),
            Input::Time => {}
        }
        if let Some(write) = self.clock.poll_persist(now) {
            let mut record = [0; 8];
            write.bound().to_bytes(&mut record).unwrap();
            out.replace(0, &record);
            self.ticket = Some(write.into_ticket());
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let due = self.clock.poll_timeout()?;
        Some(Instant::from_micros(due.as_micros()))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.clock, &self.ticket, self.drops_tickets));
    }

    fn words(packet: &[u8]) -> String {
        format!("Time {}", words::<u64>(packet))
    }
}

/// With `IS_LENIENT`, no progress is expected of a node that restarted from a bound far ahead.
#[derive(Clone, Default)]
struct Stamps<const IS_LENIENT: bool> {
    last: [Option<Time>; NODES],
    /// Whether each node has issued a timestamp, and has received a message, since the faults
    /// stopped.
    has_recovered: [bool; NODES],
    has_received: [bool; NODES],
    answered: [u64; CLIENTS],
}

impl<const IS_LENIENT: bool> Judge<Node> for Stamps<IS_LENIENT> {
    fn laws() -> Vec<Law> {
        vec![
            law("increasing", "the times of one id increase", Fault::Forgets),
            law(
                "causal",
                "a message arrives later than it left",
                Fault::Own(IGNORES_REMOTE),
            ),
        ]
    }

    fn look(&mut self, group: &Group<'_, Node>, event: &Event<'_, Node>, checker: &mut Court) {
        let Event::Told(me, fact) = *event else {
            return;
        };
        self.has_received[me] |= group.is_calm() && !matches!(fact, Fact::Issued { .. });
        let time = match *fact {
            Fact::Dropped => return,
            Fact::Issued { client, time } => {
                self.answered[client] += 1;
                self.has_recovered[me] = group.is_calm();
                time
            }
            Fact::Received { remote, time } => {
                checker.must("causal", time > remote, || {
                    format!("{time:?} after {remote:?}")
                });
                time
            }
        };
        let last = self.last[me].replace(time);
        checker.must("increasing", Some(time) > last, || {
            format!("node {me} issued {time:?} after {last:?}")
        });
    }

    fn wish(&self, _: &Group<'_, Node>, rng: &mut Random) -> Option<(usize, usize)> {
        Some((rng.index(NODES), rng.index(CLIENTS)))
    }

    fn answered(&self, _: &Group<'_, Node>) -> Vec<u64> {
        self.answered.to_vec()
    }

    /// Each node issues timestamps and receives messages, and could continue after another crash.
    fn is_well(&self, group: &Group<'_, Node>) -> bool {
        group.members().all(|(me, node, now)| {
            let is_excused = group.is_faulty(me) || (IS_LENIENT && node.has_started_far_ahead);
            let bound = stored_bound(group.disk(me).unwrap());
            let is_active = self.has_recovered[me] && self.has_received[me];
            is_excused || (is_active && !is_far_ahead(bound, now))
        })
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.last, self.has_recovered, self.has_received));
    }
}

#[slow]
#[test]
fn restarts_and_hazards() {
    super::check::<Node, Stamps<false>>("`clocks`: `hybrid::Persisted`", 100);
}

#[test]
fn bound_from_a_clock_jump_comes_down_unless_a_crash_comes_first() {
    for seed in 1..=100 {
        let history =
            hazard::run::<Node, Stamps<true>>(Hazard::ClockJump, seed, Default::default());
        assert_eq!(history.breach, None, "seed {seed}");
    }
}
