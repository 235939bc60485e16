//! Simulation and model checking of the ABD and sloppy registers.

mod checker;

use proof_kit::linear::{self, Action, Operation, Verdict};
use proof_kit::search::small::{Bounds, Timers};
use proof_kit::*;
use quorum::systems::{Sizes, Threshold};
use replication_core::MemberSet;
use replication_core::quorum_register::sloppy::{self, Hint, Quorums, StandIn};
use replication_core::quorum_register::{Client, Message, Outcome, Replica, Writer};

pub(crate) use self::checker::Checker;
use crate::support::{self, TIMEOUT, member};

/// A planted bug: the driver drops write-backs and pretends that they were stored.
const NO_WRITE_BACK: &str = "no-write-back";
/// A planted bug: clients are sloppy instead of linearizable, with the same `R + W > N` and a
/// perfect clock.
const SLOPPY: &str = "sloppy";
/// A planted bug: a read returns one more than it found.
const MISREADS: &str = "misreads";
/// A planted bug: stand-ins never hand off their values.
const NO_HAND_OFF: &str = "no-hand-off";
/// A planted bug: sloppy reads do no read repair.
const NO_REPAIR: &str = "no-repair";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    sizes: Sizes,
    /// The number of replicas. The remaining members are stand-ins of a sloppy register.
    owners: usize,
}

#[derive(Clone, Hash)]
enum AnyClient {
    Strict(Client<u64, Threshold, Threshold>),
    Sloppy(sloppy::Client<u64>),
}

#[derive(Clone, Hash)]
enum Storage {
    Owner(Replica<u64, 5>),
    StandIn(StandIn<u64, 5>),
}

/// Does the same with either kind of client.
macro_rules! either {
    ($any:expr, $client:ident => $call:expr) => {
        match $any {
            AnyClient::Strict($client) => $call,
            AnyClient::Sloppy($client) => $call,
        }
    };
}

/// `IS_SLOPPY` chooses the register that the hazards strike.
#[derive(Clone, Hash)]
pub(crate) struct Peer<const IS_SLOPPY: bool = false> {
    me: usize,
    writer: Writer,
    fault: &'static str,
    client: AnyClient,
    storage: Storage,
    is_reading: bool,
    writing: Option<Hint<u64>>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    Began(Writer, Option<u64>),
    Ended(Writer, Outcome<u64>),
}

impl<const IS_SLOPPY: bool> Peer<IS_SLOPPY> {
    fn on_message(&mut self, now: Instant, from: usize, message: &Message<u64>) {
        match &mut self.storage {
            Storage::Owner(replica) => replica.handle_message(member(from), message),
            Storage::StandIn(stand_in) => stand_in.handle_message(member(from), message),
        }
        match &mut self.client {
            AnyClient::Strict(client) => client.handle_message(now, member(from), message),
            AnyClient::Sloppy(client) => client.handle_message(member(from), message),
        }
    }

    fn on_request(&mut self, now: Instant, wish: Option<u64>, out: &mut Out<Fact>) {
        let until = now.saturating_add(TIMEOUT.saturating_mul(8));
        let has_begun = match (&mut self.client, wish) {
            (AnyClient::Strict(client), Some(value)) => client.write(now, value, until).is_ok(),
            (AnyClient::Sloppy(client), Some(value)) => {
                client.write(now, value, value, until).is_ok()
            }
            (client, None) => either!(client, it => it.read(now, until).is_ok()),
        };
        // A busy client refuses, and its user tries again.
        if has_begun {
            self.is_reading = wish.is_none();
            out.tell(Fact::Began(self.writer, wish));
        }
    }

    fn work(&mut self, now: Instant, out: &mut Out<Fact>) {
        loop {
            let asked = either!(&mut self.client, it => it.poll_transmit());
            let is_for_read = asked.is_some() && self.is_reading;
            let Some(it) = asked.or_else(|| match &mut self.storage {
                Storage::Owner(replica) => replica.poll_transmit(),
                Storage::StandIn(stand_in) => stand_in.poll_transmit(),
            }) else {
                break;
            };
            match (it.message, self.fault) {
                (Message::Store(version), NO_WRITE_BACK | NO_REPAIR) if is_for_read => {
                    self.on_message(now, it.to.index(), &Message::Stored(version.tag));
                }
                (Message::Store(_), NO_HAND_OFF) if matches!(self.storage, Storage::StandIn(_)) => {
                }
                (message, _) if it.to.index() == self.me => self.on_message(now, self.me, &message),
                (message, _) => out.say(it.to.index(), &message),
            }
        }
        if let Some(outcome) = either!(&mut self.client, it => it.poll_outcome()) {
            out.tell(Fact::Ended(
                self.writer,
                match outcome {
                    Outcome::Read(Some(value)) if self.fault == MISREADS => {
                        Outcome::Read(Some(value + 1))
                    }
                    outcome => outcome,
                },
            ));
        }
        if self.writing.is_none() {
            self.writing = match &self.storage {
                Storage::StandIn(stand_in) => stand_in.poll_persist(),
                Storage::Owner(replica) => replica.poll_persist().map(|version| Hint {
                    version: *version,
                    owners: MemberSet::EMPTY,
                }),
            };
            self.writing.iter().for_each(|hint| out.store(0, hint));
        }
    }
}

impl<const IS_SLOPPY: bool> Process for Peer<IS_SLOPPY> {
    type Plan = Plan;
    /// A write, or a read.
    type Wish = Option<u64>;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, Plan) {
        let strict = [
            (3, 3, 2, 2),
            (3, 3, 1, 3),
            (3, 3, 3, 1),
            (5, 5, 3, 3),
            (5, 5, 4, 2),
        ];
        let sloppy = [(5, 3, 2, 2), (5, 3, 1, 1), (4, 3, 2, 2), (5, 3, 1, 3)];
        let (members, owners, read, write) = chance.pick(&[&strict[..], &sloppy].concat());
        let sizes = Sizes { read, write };
        (members, Plan { sizes, owners })
    }

    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Plan) {
        loop {
            let (members, plan) = Self::plan(chance);
            let is_suitable = match hazard {
                // A write that needs every member cannot end while a disk hangs.
                Hazard::HungDisk => plan.sizes.write < members,
                Hazard::SlowMember => plan.sizes.read.max(plan.sizes.write) < plan.owners,
                // An owner that is a quorum by itself is faster than any remote client.
                Hazard::Overload => plan.sizes.read.min(plan.sizes.write) > 1,
                _ => true,
            };
            if is_suitable && IS_SLOPPY == (plan.owners < members) {
                return (members, plan);
            }
        }
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(Response::CallersDuty(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                "Never start a member under its old index without its latest record."
            }
            Hazard::DamagedRecord => {
                "Checksum each record, and treat a damaged one as a wiped disk."
            }
            Hazard::DuplicateId => "Run one process for each member index.",
            Hazard::ForeignCluster => "Keep the messages of other registers away.",
            _ => return Some(Response::Survives),
        }))
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let Plan { sizes, owners } = *seat.plan;
        // In model checking, all members have the same seed.
        let writer = Writer(seat.seed << 3 | seat.me as u64);
        let (all, owners) = (MemberSet::first(seat.members), MemberSet::first(owners));
        let stored: Option<Hint<u64>> = seat.disk.last(0);
        let quorums = Quorums::new(owners, all, sizes).unwrap();
        Peer {
            me: seat.me,
            writer,
            fault: seat.fault,
            client: match all == owners && seat.fault != SLOPPY {
                true => AnyClient::Strict(Client::new(writer, sizes.among(all).unwrap(), TIMEOUT)),
                false => AnyClient::Sloppy(sloppy::Client::new(writer, quorums, TIMEOUT)),
            },
            storage: match owners.contains(member(seat.me)) {
                true => Storage::Owner(Replica::restore(stored.map(|it| it.version))),
                false => Storage::StandIn(StandIn::restore(stored, TIMEOUT)),
            },
            is_reading: false,
            writing: None,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Option<u64>>, out: &mut Out<Fact>) {
        match input {
            Input::Packet(from, packet) => {
                if let Some(message) = read(packet) {
                    self.on_message(now, from, &message);
                }
            }
            Input::Wish(wish) => self.on_request(now, *wish, out),
            Input::Time => {
                either!(&mut self.client, it => it.handle_timeout(now));
                if let Storage::StandIn(stand_in) = &mut self.storage {
                    stand_in.handle_timeout(now);
                }
            }
            Input::Written(_, is_stored) => match (self.writing.take(), &mut self.storage) {
                (Some(hint), Storage::Owner(it)) if is_stored => {
                    it.handle_persisted(hint.version.tag)
                }
                (Some(hint), Storage::StandIn(it)) if is_stored => {
                    it.handle_persisted(hint.version.tag, hint.owners)
                }
                _ => {}
            },
        }
        self.work(now, out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let kept = match &self.storage {
            Storage::Owner(_) => None,
            Storage::StandIn(stand_in) => stand_in.poll_timeout(),
        };
        kept.into_iter()
            .chain(either!(&self.client, it => it.poll_timeout()))
            .min()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }

    fn words(packet: &[u8]) -> String {
        words::<Message<u64>>(packet)
    }
}

#[slow]
#[test]
fn both_registers_keep_their_invariants_in_simulation() {
    support::simulate::<Peer, Checker>(1_000);
}

#[slow]
#[test]
fn each_register_invariant_detects_its_fault_alone() {
    support::faults::<Peer, Checker>(&[
        ("linearizable", Fault::Own(SLOPPY)),
        ("linearizable", Fault::ReportsEarly),
        ("ends", Fault::Own(NO_HAND_OFF)),
        ("ends", Fault::Own(NO_REPAIR)),
    ]);
}

#[slow]
#[test]
fn linearizable_register_meets_each_hazard_as_declared() {
    support::hazards::<Peer, Checker>("ABD register", 100);
}

#[slow]
#[test]
fn sloppy_register_meets_each_hazard_as_declared() {
    support::hazards::<Peer<true>, Checker>("sloppy register", 100);
}

fn small_world(wishes: [&[Option<u64>]; 3], crashes: u8, fault: Fault) -> Result<(), String> {
    let bounds = Bounds {
        wishes: wishes.map(Vec::from).into(),
        timers: Timers::Never,
        crashes,
        is_reduced: true,
        fault,
        ..Bounds::default()
    };
    let sizes = Sizes { read: 2, write: 2 };
    support::search::<Peer, Checker>((3, Plan { sizes, owners: 3 }), bounds)
}

const A_WRITE_AND_TWO_READERS: [&[Option<u64>]; 3] = [&[Some(1)], &[None], &[None]];

#[slow]
#[test]
fn the_register_is_linearizable_in_every_state_of_small_models() {
    small_world(A_WRITE_AND_TWO_READERS, 0, Fault::None).unwrap();
    small_world([&[Some(1)], &[None], &[]], 1, Fault::None).unwrap();
}

#[test]
#[ignore = "eleven million states"]
fn the_register_is_linearizable_in_every_state_of_a_larger_model() {
    small_world(A_WRITE_AND_TWO_READERS, 1, Fault::None).unwrap();
}

/// With `--nocapture` it prints the shortest counterexample: one reader sees the new value, and a
/// later one the old.
#[test]
fn without_write_back_the_register_is_not_linearizable() {
    let story = small_world(A_WRITE_AND_TWO_READERS, 0, Fault::Own(NO_WRITE_BACK)).unwrap_err();
    println!("{story}");
    assert!(story.contains("linearizable"), "{story}");
}
