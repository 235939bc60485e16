//! Three processes with a Lamport clock and a vector clock, which they store before each use.

use clocks::vector::{Dense, ObserveError};
use clocks::{Causality, lamport};
use proof_kit::*;

use super::{CHECKSUM, NEW_ID, ONE_PROCESS, OWN_CLUSTER};

const NODES: usize = 3;

/// The planted bugs.
const IGNORES_REMOTE: &str = "ignores-remote";
const COUNTS_FOR_OTHERS: &str = "counts-for-others";

/// The Lamport time and the vector of an event.
type Stamp = (u64, [u64; NODES]);

fn is_before(cause: Stamp, effect: Stamp) -> bool {
    let order = Dense::from_counters(cause.1).causality(&Dense::from_counters(effect.1));
    cause.0 < effect.0 && order == Causality::Before
}

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    /// An event, and the message that it received, if any.
    Event(Stamp, Option<Stamp>),
    /// A message had a higher counter for this process than the process itself.
    Forgotten,
}

#[derive(Clone)]
struct Node {
    me: usize,
    lamport: lamport::Clock,
    vector: Dense<NODES>,
    fault: &'static str,
}

impl Node {
    fn record(&self, cause: Option<Stamp>, out: &mut Out<Fact>) -> Stamp {
        let stamp = (self.lamport.last(), *self.vector.counters());
        out.keep(0, &stamp);
        out.tell(Fact::Event(stamp, cause));
        stamp
    }
}

impl Process for Node {
    type Plan = ();
    type Wish = usize; // the receiver of a message
    type Fact = Fact;

    const FAULTS: &'static [&'static str] = &[IGNORES_REMOTE, COUNTS_FOR_OTHERS];

    fn plan(_: &mut Random) -> (usize, ()) {
        (NODES, ())
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => Response::CallersDuty(NEW_ID),
            Hazard::DuplicateId => Response::CallersDuty(ONE_PROCESS),
            Hazard::ForeignCluster => Response::CallersDuty(OWN_CLUSTER),
            Hazard::DamagedRecord => Response::CallersDuty(CHECKSUM),
            Hazard::HungDisk
            | Hazard::ClockJump
            | Hazard::Overload
            | Hazard::SlowMember
            | Hazard::Slowdown => Response::Survives,
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let (last, counters): Stamp = seat.disk.last(0).unwrap_or_default();
        Self {
            me: seat.me,
            lamport: lamport::Clock::restore(1 << 32, last),
            vector: Dense::from_counters(counters),
            fault: seat.fault,
        }
    }

    fn handle(&mut self, _: Instant, input: Input<'_, usize>, out: &mut Out<Fact>) {
        match input {
            Input::Wish(&to) => {
                self.lamport.tick().unwrap();
                self.vector.tick(self.me).unwrap();
                if self.fault == COUNTS_FOR_OTHERS {
                    self.vector.tick(to).unwrap();
                }
                let stamp = self.record(None, out);
                out.say(to, &stamp);
            }
            Input::Packet(_, packet) => {
                let remote: Stamp = read(packet).expect("a stamp");
                let seen = match self.fault {
                    IGNORES_REMOTE => Stamp::default(),
                    _ => remote,
                };
                match self.vector.observe(self.me, &Dense::from_counters(seen.1)) {
                    Ok(()) => {
                        self.lamport.observe(seen.0).unwrap();
                        self.record(Some(remote), out);
                    }
                    Err(ObserveError::Forgotten) => out.tell(Fact::Forgotten),
                    Err(error) => panic!("{error}"),
                }
            }
            Input::Time | Input::Written(..) => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.lamport, &self.vector));
    }

    fn words(packet: &[u8]) -> String {
        format!("Stamp {}", words::<Stamp>(packet))
    }
}

#[derive(Clone, Default)]
struct Order {
    last: [Stamp; NODES],
    events: [u64; NODES],
    /// Whether each node has had a message since the faults stopped.
    has_received: [bool; NODES],
}

impl Judge<Node> for Order {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "increasing",
                "the stamps of one id increase",
                Fault::Forgets,
            ),
            law(
                "causal",
                "a message arrives later than it left",
                Fault::Own(IGNORES_REMOTE),
            ),
            law(
                "exact",
                "a vector counts only events that happened",
                Fault::Own(COUNTS_FOR_OTHERS),
            ),
        ]
    }

    fn look(&mut self, group: &Group<'_, Node>, event: &Event<'_, Node>, checker: &mut Court) {
        match *event {
            Event::Told(me, &Fact::Event(stamp, cause)) => {
                let last = std::mem::replace(&mut self.last[me], stamp);
                self.events[me] += 1;
                self.has_received[me] |= group.is_calm() && cause.is_some();
                let what = || format!("node {me} has {stamp:?} after {last:?} and {cause:?}");
                checker.must("increasing", is_before(last, stamp), what);
                checker.must("causal", cause.is_none_or(|it| is_before(it, stamp)), what);
                let is_exact = (0..NODES).all(|node| stamp.1[node] <= self.events[node]);
                checker.must("exact", is_exact, what);
            }
            Event::Told(me, Fact::Forgotten) => {
                let what = || format!("node {me} reports lost events without a hazard");
                checker.must("exact", group.struck().is_some(), what);
            }
            _ => {}
        }
    }

    fn wish(&self, _: &Group<'_, Node>, rng: &mut Random) -> Option<(usize, usize)> {
        let from = rng.index(NODES);
        Some((from, (from + 1 + rng.index(NODES - 1)) % NODES))
    }

    fn is_well(&self, group: &Group<'_, Node>) -> bool {
        (0..NODES).all(|me| self.has_received[me] || group.is_faulty(me))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.last, self.events, self.has_received));
    }
}

#[slow]
#[test]
fn restarts_and_hazards() {
    super::check::<Node, Order>("`clocks`: `lamport::Clock`, `vector::Dense`", 100);
}
