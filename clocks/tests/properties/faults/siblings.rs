//! Three replicas of one key. Each stores its `Siblings` before it acknowledges or sends them.

use std::collections::{BTreeMap, BTreeSet};

use clocks::Canonical;
use clocks::version::{Dot, EventError, Siblings, SyncError, VersionVector};
use proof_kit::*;

use super::{CHECKSUM, NEW_ID, ONE_PROCESS, OWN_CLUSTER};

const NODES: usize = 3;
const CLIENTS: usize = 24;

/// The planted bugs.
const LAST_WRITER_WINS: &str = "last-writer-wins";
const SENDS_UNSTORED: &str = "sends-unstored";
const INVENTS: &str = "invents";
const UNCHECKED: &str = "unchecked";

type Set = Siblings<u8, u64, NODES, 6>;

fn encode(set: &Set) -> Vec<u8> {
    let mut bytes = vec![0; Set::LEN_MAX];
    let left = set.put(&mut bytes).unwrap().len();
    bytes.truncate(Set::LEN_MAX - left);
    bytes
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(crate = "proof_kit::serde")]
enum Request {
    /// The client writes a value, with or without reading first.
    Write {
        client: usize,
        value: u64,
        reads: bool,
    },
    SendTo(usize),
}

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    /// A client has read this value and replaces it.
    Replaced(u64),
    Acknowledged {
        client: usize,
        dot: Dot<u8>,
        value: u64,
    },
    Refused(SyncError<u8>),
}

#[derive(Clone)]
struct Replica {
    id: u8,
    set: Set,
    stored: Set,
    /// The set that is being stored, and how many of `unacknowledged` it covers.
    writing: Option<(Set, usize)>,
    unacknowledged: Vec<Fact>,
    is_unreadable: bool,
    fault: &'static str,
}

impl Replica {
    fn write(&mut self, client: usize, value: u64, reads: bool, out: &mut Out<Fact>) {
        let mut context = VersionVector::new();
        if reads {
            context = self.set.context().clone();
            self.set
                .values()
                .for_each(|read| out.tell(Fact::Replaced(*read)));
        }
        let written = value ^ u64::from(self.fault == INVENTS);
        match self.set.event(&context, self.id, written) {
            Ok(dot) => self
                .unacknowledged
                .push(Fact::Acknowledged { client, dot, value }),
            Err(EventError::TooManySiblings(_)) if !reads => self.write(client, value, true, out),
            Err(error) => panic!("{error}"),
        }
    }

    fn receive(&mut self, other: &Set, out: &mut Out<Fact>) {
        if self.fault == UNCHECKED {
            self.set.sync(other).unwrap();
        } else if let Err(error) = self.set.sync_checked(self.id, other) {
            out.tell(Fact::Refused(error));
        }
        if self.fault == LAST_WRITER_WINS {
            self.set.reconcile(Ord::cmp);
        }
    }
}

impl Process for Replica {
    type Plan = u64; // the thousandths of requests that are writes
    type Wish = Request;
    type Fact = Fact;

    const FAULTS: &'static [&'static str] = &[LAST_WRITER_WINS, SENDS_UNSTORED, INVENTS, UNCHECKED];

    fn plan(rng: &mut Random) -> (usize, u64) {
        (NODES, rng.pick(&[30, 100, 400]))
    }

    fn plan_for(hazard: Hazard, rng: &mut Random) -> (usize, u64) {
        match hazard {
            Hazard::Overload => (NODES, 400),
            _ => Self::plan(rng),
        }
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

    fn start(seat: Seat<'_, u64>) -> Self {
        let record = seat.disk.records(0).next_back();
        // An undecodable record stops the replica, but most corruption yields another valid set.
        let decoded = record.map_or(Ok(Set::new()), Set::from_bytes);
        let is_unreadable = decoded.is_err();
        let set = decoded.unwrap_or_default();
        Self {
            id: seat.me as u8,
            stored: set.clone(),
            set,
            writing: None,
            unacknowledged: Vec::new(),
            is_unreadable,
            fault: seat.fault,
        }
    }

    fn handle(&mut self, _: Instant, input: Input<'_, Request>, out: &mut Out<Fact>) {
        match input {
            _ if self.is_unreadable => {}
            Input::Wish(&Request::Write {
                client,
                value,
                reads,
            }) => self.write(client, value, reads, out),
            Input::Wish(&Request::SendTo(peer)) => match self.fault {
                SENDS_UNSTORED => out.send(peer, &encode(&self.set)),
                _ => out.send(peer, &encode(&self.stored)),
            },
            Input::Packet(_, packet) => self.receive(&Set::from_bytes(packet).unwrap(), out),
            Input::Written(_, is_stored) => {
                let (set, covered) = self.writing.take().expect("a write is in flight");
                if is_stored {
                    self.stored = set;
                    self.unacknowledged
                        .drain(..covered)
                        .for_each(|fact| out.tell(fact));
                }
            }
            Input::Time => {}
        }
        if self.writing.is_none() && self.set != self.stored {
            out.replace(0, &encode(&self.set));
            self.writing = Some((self.set.clone(), self.unacknowledged.len()));
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.set, &self.stored, &self.writing));
    }

    fn words(packet: &[u8]) -> String {
        format!("Set {:?}", Set::from_bytes(packet))
    }
}

#[derive(Clone, Default)]
struct Writes {
    acknowledged: BTreeMap<Dot<u8>, u64>,
    requested: BTreeSet<u64>,
    replaced: BTreeSet<u64>,
    /// A replica has reported a reused dot, so the operator knows that the sets differ.
    is_reported: bool,
    answered: [u64; CLIENTS],
}

fn healthy<'a>(group: &'a Group<'_, Replica>) -> impl Iterator<Item = &'a Replica> {
    let members = group.members().filter(|(me, ..)| !group.is_faulty(*me));
    members
        .map(|(_, replica, _)| replica)
        .filter(|it| !it.is_unreadable)
}

impl Judge<Replica> for Writes {
    fn laws() -> Vec<Law> {
        vec![
            law("dots", "a dot names one value", Fault::Forgets),
            law(
                "written",
                "a client wrote every value that is read",
                Fault::Own(INVENTS),
            ),
            law(
                "kept",
                "a value stays until a client replaces it",
                Fault::Own(LAST_WRITER_WINS),
            ),
            law(
                "no-alarm",
                "only a hazard makes a replica refuse a set",
                Fault::Own(SENDS_UNSTORED),
            ),
        ]
    }

    fn look(
        &mut self,
        group: &Group<'_, Replica>,
        event: &Event<'_, Replica>,
        checker: &mut Court,
    ) {
        match *event {
            Event::Asked(_, &Request::Write { value, .. }) => _ = self.requested.insert(value),
            Event::Told(me, &Fact::Replaced(value)) => {
                self.replaced.insert(value);
                let is_written = self.requested.contains(&value);
                checker.must("written", is_written, || format!("node {me} has {value}"));
            }
            Event::Told(_, &Fact::Acknowledged { client, dot, value }) => {
                self.answered[client] += 1;
                let before = self.acknowledged.insert(dot, value);
                checker.must("dots", before.is_none(), || {
                    format!("{dot:?} was used before")
                });
            }
            Event::Told(me, Fact::Refused(error)) => {
                self.is_reported = true;
                let response = group
                    .struck()
                    .and_then(|(hazard, _)| Replica::response(hazard));
                let has_cause = matches!(response, Some(Response::CallersDuty(_)));
                checker.must("no-alarm", has_cause, || format!("node {me}: {error}"));
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Replica>, rng: &mut Random) -> Option<(usize, Request)> {
        let request = match group.is_calm() || !rng.chance(*group.plan) {
            true => Request::SendTo(rng.index(NODES)),
            false => Request::Write {
                client: rng.index(CLIENTS),
                value: rng.next_u64(),
                reads: rng.chance(500),
            },
        };
        Some((rng.index(NODES), request))
    }

    fn answered(&self, _: &Group<'_, Replica>) -> Vec<u64> {
        self.answered.to_vec()
    }

    /// The replicas have converged, or have reported why they cannot.
    fn is_well(&self, group: &Group<'_, Replica>) -> bool {
        let first = healthy(group).next();
        let is_equal = |it: &Replica| first.is_some_and(|first| it.stored == first.set);
        self.is_reported || healthy(group).all(|it| it.set == it.stored && is_equal(it))
    }

    fn close(&mut self, group: &Group<'_, Replica>, checker: &mut Court) {
        let Some(replica) = healthy(group).next().filter(|_| !self.is_reported) else {
            return;
        };
        for (dot, value) in &self.acknowledged {
            let is_kept = replica.set.values().any(|it| it == value);
            // Only a healthy replica is sure to have passed its values on.
            let is_healthy = healthy(group).any(|it| it.id == dot.id);
            let is_excused = self.replaced.contains(value) || !is_healthy;
            checker.must("kept", is_kept || is_excused, || format!("{dot:?} is lost"));
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.acknowledged, &self.replaced, self.is_reported));
    }
}

#[slow]
#[test]
fn restarts_and_hazards() {
    super::check::<Replica, Writes>("`clocks`: `version::Siblings`", 100);
}

#[slow]
#[test]
fn replicas_diverge_silently_only_without_the_check() {
    let first_silent = |fault| {
        let options = storm::Options {
            fault,
            only: Some("ends"),
            ..Default::default()
        };
        let run = |seed| hazard::run::<Replica, Writes>(Hazard::RolledBackDisk, seed, options);
        (1..=500).find(|seed| run(*seed).breach.is_some())
    };
    assert_eq!(first_silent(Fault::None), None);
    assert!(first_silent(Fault::Own(UNCHECKED)).is_some());
}
