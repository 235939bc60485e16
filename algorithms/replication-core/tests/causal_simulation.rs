//! Simulation and model checking of causal broadcast.

use proof_kit::search::small::{Bounds, Timers};
use proof_kit::*;
use replication_core::causal::{Broadcast, Dense, Message, Refused, Stamped};

use crate::support::{self, TIMEOUT, member};

const MEMBERS: usize = 4;
/// A planted bug: messages lose their vector clocks, which leaves only FIFO order.
const FIFO: &str = "only-fifo";
/// A planted bug: other members' messages are not recovered after a restart.
const NO_RECOVERY: &str = "recovers-too-little";
/// A planted bug: members do not relay messages.
const NO_RELAY: &str = "no-relay";
const MESSAGES_MAX: u32 = 40;
/// The same in an overload. Only the first 64 have a bit.
const OVERLOAD_MESSAGES_MAX: u32 = 200;

/// A bit that identifies the message, and the bits of all that its sender had delivered. This
/// tracks causality without vector clocks.
type Payload = (u64, u64);
type Log = Vec<Stamped<Payload, MEMBERS>>;

fn bits(log: &Log) -> u64 {
    log.iter().fold(0, |bits, it| bits | it.payload.0)
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    /// A message, and what the member had delivered before.
    Delivered(Payload, u64),
    Full,
    Refused(Refused),
}

#[derive(Clone, Hash)]
pub(crate) struct Peer {
    me: usize,
    fault: &'static str,
    /// Whether members 0 and 1 are cut off from each other, so that others must relay their
    /// messages.
    is_split: bool,
    machine: Broadcast<Payload, MEMBERS, 2>,
    log: Log,
    stored: usize,
    writing: Option<(usize, Dense<MEMBERS>)>,
}

impl Process for Peer {
    /// Whether the group is split.
    type Plan = bool;
    type Wish = u32;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, bool) {
        (3 + chance.index(2), chance.chance(250))
    }

    fn plan_for(_: Hazard, chance: &mut Random) -> (usize, bool) {
        (3 + chance.index(2), false)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(Response::CallersDuty(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                "Exclude the member on all others, for good."
            }
            Hazard::DamagedRecord => {
                "Checksum each record, and treat a damaged one as a wiped disk."
            }
            Hazard::DuplicateId => "Run one process for each member index.",
            Hazard::ForeignCluster => "Keep the messages of other groups away.",
            Hazard::HungDisk => "Exclude a member that stays in `Broadcast::lagging`.",
            Hazard::SlowMember => {
                "A message keeps its place in the buffer until all have stored it, so exclude a slow member."
            }
            _ => return Some(Response::Survives),
        }))
    }

    fn start(seat: Seat<'_, bool>) -> Self {
        let mut machine = Broadcast::new(member(seat.me), TIMEOUT).unwrap();
        (seat.members..MEMBERS).for_each(|absent| machine.exclude(member(absent)));
        let log: Log = seat.disk.last(0).unwrap_or_default();
        for message in &log {
            if seat.fault != NO_RECOVERY || message.origin == member(seat.me) {
                machine.recover(message.clone()).unwrap();
            }
        }
        Peer {
            me: seat.me,
            fault: seat.fault,
            is_split: *seat.plan,
            machine,
            stored: log.len(),
            log,
            writing: None,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, u32>, out: &mut Out<Fact>) {
        match input {
            Input::Packet(from, packet) => {
                if let Some(Err(why)) =
                    read(packet).map(|it| self.machine.handle_message(member(from), &it))
                {
                    out.tell(Fact::Refused(why));
                }
            }
            Input::Wish(name) => {
                if self
                    .machine
                    .broadcast((1_u64.checked_shl(*name).unwrap_or(0), bits(&self.log)))
                    .is_err()
                {
                    out.tell(Fact::Full);
                }
            }
            Input::Time => self.machine.handle_timeout(now),
            Input::Written(_, is_stored) => {
                if let Some((len, delivered)) = self.writing.take().filter(|_| is_stored) {
                    self.stored = len;
                    self.machine.handle_persisted(now, &delivered);
                }
            }
        }
        while let Some(message) = self.machine.poll_deliver() {
            out.tell(Fact::Delivered(message.payload, bits(&self.log)));
            self.log.push(message.clone());
        }
        if self.writing.is_none() && self.stored < self.log.len() {
            out.store(0, &self.log);
            self.writing = Some((self.log.len(), self.machine.delivered().clone()));
        }
        while let Some(mut it) = self.machine.poll_transmit() {
            match &mut it.message {
                _ if self.is_split && self.me + it.to.index() == 1 => continue,
                Message::Data(data) if self.fault == NO_RELAY && data.origin != member(self.me) => {
                    continue;
                }
                Message::Data(data) if self.fault == FIFO => {
                    let mut counters = [0; MEMBERS];
                    counters[data.origin.index()] = data.number();
                    data.stamp = Dense::from_counters(counters);
                }
                _ => {}
            }
            out.say(it.to.index(), &it.message);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.machine.poll_timeout()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }

    fn words(packet: &[u8]) -> String {
        words::<Message<Payload, MEMBERS>>(packet)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Checker {
    wishes: u32,
    /// Accepted broadcasts of each member.
    accepted: [u64; MEMBERS],
}

impl Judge<Peer> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "causes-first",
                "A message is delivered after all that its sender had delivered",
                Fault::Own(FIFO),
            ),
            law(
                "once",
                "No member delivers a message twice",
                Fault::Own(NO_RECOVERY),
            ),
            law(
                "always-room",
                "No message of a sound member is refused",
                Fault::Forgets,
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "senders that are pushed back",
            "messages that are passed on",
        ]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        match *event {
            Event::Asked(me, _) => {
                self.wishes += 1;
                self.accepted[me] += 1;
            }
            Event::Told(me, &Fact::Delivered((name, causes), before)) => {
                let what = || {
                    format!("{me} delivers {name:b}, which follows {causes:b}, after {before:b}")
                };
                court.must("causes-first", causes & !before == 0, what);
                court.must("once", name & before == 0, what);
            }
            Event::Told(me, Fact::Full) => {
                court.meet("senders that are pushed back", 1);
                self.accepted[me] -= 1;
                // An overload would use up the message bits at once, so a refused one is reused.
                self.wishes -= u32::from(matches!(group.struck(), Some((Hazard::Overload, _))));
            }
            Event::Told(me, Fact::Refused(why)) => {
                court.must("always-room", false, || format!("{me}: {why}"))
            }
            Event::Sent(from, _, packet) => {
                if let Some(Message::<Payload, MEMBERS>::Data(data)) = read(packet) {
                    court.meet(
                        "messages that are passed on",
                        u64::from(data.origin != member(from)),
                    );
                }
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, u32)> {
        let wish = (chance.index(group.len()), self.wishes);
        let count_max = match group.struck() {
            // Save the messages for the time in which throughput is measured.
            Some((Hazard::Overload, _)) if group.now().as_micros() < 3_000_000 => 0,
            Some((Hazard::Overload, _)) => OVERLOAD_MESSAGES_MAX,
            _ => MESSAGES_MAX,
        };
        (self.wishes < count_max && !group.is_calm() && chance.chance(400)).then_some(wish)
    }

    fn answered(&self, group: &Group<'_, Peer>) -> Vec<u64> {
        self.accepted[..group.len()].to_vec()
    }

    /// All have stored the same messages. They are quiescent too, unless two are cut off from each
    /// other.
    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        let healthy = || group.members().filter(|it| !group.is_faulty(it.0));
        let all = healthy().fold(0, |all, (_, it, _)| all | bits(&it.log));
        healthy().all(|(_, it, _)| {
            bits(&it.log) == all
                && it.stored == it.log.len()
                && (it.is_split || it.poll_timeout().is_none())
        })
    }

    fn print(&self, _: &mut Print<'_>) {}
}

#[slow]
#[test]
fn causal_broadcast_keeps_its_invariants_in_simulation() {
    support::simulate::<Peer, Checker>(300);
}

#[slow]
#[test]
fn each_causal_broadcast_invariant_detects_its_fault_alone() {
    support::faults::<Peer, Checker>(&[
        ("always-room", Fault::ReportsEarly),
        ("ends", Fault::Own(NO_RELAY)),
    ]);
}

#[slow]
#[test]
fn causal_broadcast_meets_each_hazard_as_declared() {
    support::hazards::<Peer, Checker>("causal broadcast", 50);
}

#[slow]
#[test]
fn causal_order_passes_model_checking() {
    let small_world = |members, wishes: &[&[u32]], crashes, fault| {
        let bounds = Bounds {
            wishes: wishes.iter().map(|it| it.to_vec()).collect(),
            timers: Timers::Never,
            crashes,
            fault,
            ..Bounds::default()
        };
        support::search::<Peer, Checker>((members, false), bounds)
    };
    small_world(3, &[&[0], &[1]], 1, Fault::None).unwrap();
    // The third message reuses the slot of the first.
    small_world(2, &[&[0, 1, 2], &[3]], 1, Fault::None).unwrap();
    let story = small_world(3, &[&[0], &[1]], 0, Fault::Own(FIFO)).unwrap_err();
    assert!(story.contains("causes-first"), "{story}");
}
