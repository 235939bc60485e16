//! Simulation and model checking of SWIM with `proof-kit`. Members crash and lose their state, and
//! frames are lost, duplicated and delayed.

use std::collections::BTreeSet;

use membership_core::swim::{Config, Event, Refused, Swim};
use proof_kit::search::small::Bounds;
use proof_kit::{
    Court, Duration, Fault, Group, Hazard, Input, Instant, Judge, Law, Out, Print, Process, Random,
    Response, Seat, Word, law, noticed, own_law, run,
};
use serde::{Deserialize, Serialize};

const INTERVAL: Duration = Duration::from_millis(100);

/// The packet size in bytes. Some sizes fit only one gossip record, or none.
type Packet = usize;
const PACKETS: [Packet; 4] = [Machine::GOSSIP_FRAME_MIN, 40, 200, Machine::FRAME_MIN];
type Machine = Swim<u8, 7, u8>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    packet: Packet,
    group: u16,
    /// All join through member 0, which has no seed itself. Otherwise each joins its neighbours.
    has_one_seed: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Publish(u8),
    /// Leave the group and restart.
    Update,
}

/// What the application observes.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Fact {
    Joined(u8),
    Gone(u8),
    Changed(u8),
    Refused(Refused),
}

#[derive(Clone)]
pub(crate) struct Member {
    swim: Machine,
    note: u8,
    members: usize,
    packet: Packet,
    /// Tells two processes with one name apart.
    process: u64,
    has_left: bool,
    fault: &'static str,
}

impl Member {
    fn drain(&mut self, out: &mut Out<Fact>) {
        let more = usize::from(self.fault == "talks-long") * 20;
        let mut buffer = vec![0; self.packet + more];
        while let Some((to, frame)) = self.swim.poll_transmit(&mut buffer) {
            // Forged frames can name members that do not exist.
            if usize::from(to) < self.members {
                out.send(to.into(), frame);
            }
        }
        while let Some(event) = self.swim.poll_event() {
            let fact = match event {
                Event::Joined(name) => Fact::Joined(name),
                Event::Changed(name) => Fact::Changed(name),
                Event::Failed(name) | Event::Left(name) => Fact::Gone(name),
                _ => continue,
            };
            out.tell(fact);
            if self.fault == "says-it-twice" {
                out.tell(fact);
            }
        }
    }
}

impl Process for Member {
    type Plan = Plan;
    type Wish = Request;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, Plan) {
        let plan = Plan {
            packet: chance.pick(&PACKETS),
            group: 7,
            has_one_seed: chance.chance(300),
        };
        (2 + chance.index(6), plan)
    }

    fn foreign_plan(plan: &Plan) -> Plan {
        Plan { group: 8, ..*plan }
    }

    fn response(_: Hazard) -> Option<Response> {
        Some(Response::Survives)
    }

    fn has_stopped(&self) -> bool {
        self.has_left
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let config = Config {
            group: seat.plan.group,
            interval: INTERVAL,
        };
        let name = |place: usize| u8::try_from(place % seat.members).expect("few members");
        let mut swim = Machine::new(seat.now, name(seat.me), 0, config, seat.seed);
        let seeds = match seat.plan.has_one_seed {
            true => [0, 0],
            false => [seat.me + 1, seat.me + seat.members - 1],
        };
        for seed in seeds
            .map(name)
            .into_iter()
            .filter(|it| *it != name(seat.me))
        {
            swim.join(seat.now, seed).expect("there is room");
        }
        Member {
            swim,
            note: 0,
            members: seat.members,
            packet: seat.plan.packet,
            process: seat.seed,
            has_left: false,
            fault: seat.fault,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Request>, out: &mut Out<Fact>) {
        match input {
            Input::Packet(_, frame) => {
                let before = self.swim.clone();
                if let Err(why) = self.swim.handle_frame(now, frame) {
                    assert!(self.swim == before, "refused, and changed");
                    out.tell(Fact::Refused(why));
                }
            }
            Input::Time => self.swim.handle_timeout(now),
            Input::Wish(Request::Update) => {
                self.swim.leave();
                self.has_left = true;
            }
            Input::Wish(Request::Publish(note)) => {
                self.note = *note;
                self.swim.publish(*note);
            }
            Input::Written(..) => {}
        }
        self.drain(out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.swim.poll_timeout()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.swim);
        print.time(self.poll_timeout().unwrap_or(Instant::MAX));
    }

    fn words(packet: &[u8]) -> String {
        let kinds = ["Ping", "Pong", "Ask", "Passed", "Pull", "Table"];
        let kind = packet
            .first()
            .and_then(|first| kinds.get(usize::from(first % 16)));
        format!(
            "{} {:?}",
            kind.unwrap_or(&"nonsense"),
            packet.get(5..).unwrap_or_default()
        )
    }
}

#[derive(Clone, Default)]
pub(crate) struct Laws {
    /// The members that each member's application considers live.
    present: BTreeSet<((usize, u64), u8)>,
    /// The notes that each has published.
    published: BTreeSet<(u8, u8)>,
    /// How often a new note of each member has reached another.
    changes: [u64; 7],
}

impl Judge<Member> for Laws {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "own-words",
                "a note is what its member has published",
                Fault::Bends("bends-notes", |frame| {
                    // Change the sender's note to one that no member publishes.
                    if let Some(note) = frame.get_mut(15) {
                        *note |= 128;
                    }
                    true
                }),
            ),
            law(
                "understood",
                "only the frames of another group are refused",
                Fault::Bends("cuts-frames", |frame| frame.pop().is_some()),
            ),
            own_law(
                "in-turn",
                "who joins was gone, who goes was there",
                Fault::Own("says-it-twice"),
            ),
            own_law(
                "fits",
                "no frame is longer than a packet",
                Fault::Own("talks-long"),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["taken for gone", "came", "notes changed"]
    }

    fn look(
        &mut self,
        group: &Group<'_, Member>,
        event: &proof_kit::Event<'_, Member>,
        court: &mut Court,
    ) {
        let process = |me: usize| (me, group.member(me).map_or(0, |it| it.process));
        match event {
            proof_kit::Event::Started(me) => {
                self.present.retain(|(who, _)| *who != process(*me));
                self.published
                    .extend(u8::try_from(*me).map(|name| (name, 0)));
            }
            proof_kit::Event::Asked(me, Request::Publish(note)) => {
                self.published
                    .extend(u8::try_from(*me).map(|name| (name, *note)));
            }
            proof_kit::Event::Sent(_, _, frame) => {
                court.must("fits", frame.len() <= group.plan.packet, || {
                    format!("{} bytes", frame.len())
                });
            }
            proof_kit::Event::Told(me, fact) => {
                let (is_right, case) = match **fact {
                    Fact::Joined(name) => (self.present.insert((process(*me), name)), "came"),
                    Fact::Gone(name) => {
                        (self.present.remove(&(process(*me), name)), "taken for gone")
                    }
                    Fact::Changed(name) => {
                        self.changes
                            .iter_mut()
                            .skip(name.into())
                            .take(1)
                            .for_each(|it| *it += 1);
                        (
                            self.present.contains(&(process(*me), name)),
                            "notes changed",
                        )
                    }
                    Fact::Refused(why) => {
                        let is_foreign = group.struck() == Some((Hazard::ForeignCluster, *me));
                        let is_right = is_foreign && why == Refused::OtherGroup;
                        return court.must("understood", is_right, || format!("{me}: {why}"));
                    }
                };
                court.must("in-turn", is_right, || format!("{me} hears {fact:?}"));
                court.meet(case, 1);
            }
            proof_kit::Event::Served(me) => {
                for other in group.member(*me).iter().flat_map(|it| it.swim.members()) {
                    let known = (other.name(), *other.note());
                    let is_true = self.published.contains(&known);
                    court.must("own-words", is_true, || format!("{me} knows {known:?}"));
                }
            }
            proof_kit::Event::Asked(_, Request::Update) | proof_kit::Event::Crashed(_) => {}
        }
    }

    fn wish(&self, group: &Group<'_, Member>, chance: &mut Random) -> Option<(usize, Request)> {
        let me = chance.index(group.len());
        let note = u8::try_from(chance.below(128)).ok()?;
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _)));
        let request = match !is_overload && chance.chance(100) {
            true => Request::Update,
            false => Request::Publish(note),
        };
        (!group.is_calm() && (is_overload || chance.chance(100))).then_some((me, request))
    }

    /// The clients are the members that publish.
    fn answered(&self, group: &Group<'_, Member>) -> Vec<u64> {
        self.changes[..group.len()].to_vec()
    }

    /// Every member knows all running members and their latest notes, so no connected member stays
    /// failed forever. Each member also keeps probing.
    fn is_well(&self, group: &Group<'_, Member>) -> bool {
        group.members().all(|(me, member, now)| {
            let soon = now.saturating_add(INTERVAL.saturating_mul(10));
            if member.poll_timeout().is_none_or(|at| at > soon) {
                return false;
            }
            let mut others = group.members().filter(|(other, ..)| *other != me);
            others.all(|(other, known, _)| {
                let can_talk = group.is_linked(me, other) && group.is_linked(other, me);
                let seen = u8::try_from(other)
                    .ok()
                    .and_then(|name| member.swim.member(name));
                !can_talk || seen.is_some_and(|it| *it.note() == known.note)
            })
        })
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.present, &self.published));
    }
}

#[slow]
#[test]
fn membership_converges_after_faults_stop() {
    let seeds = harness::fault_table::seeds(1_000);
    match run::<Member, Laws>(&Word::Storms(seeds), &[]) {
        Ok(words) => println!("{words}"),
        Err(words) => panic!("{words}"),
    }
}

#[slow]
#[test]
fn each_invariant_detects_its_fault_alone() {
    for law in proof_kit::laws::<Member, Laws>() {
        if law.seeded != Fault::None {
            assert!(noticed::<Member, Laws>(&law, 500).is_some(), "{law:?}");
        }
    }
}

#[slow]
#[test]
fn forged_frames_cause_no_panic() {
    let seeds = harness::fault_table::seeds(200);
    run::<Member, Laws>(&Word::Hostile(seeds), &[]).unwrap();
}

/// Two members, all orders of their first frames and timers, each frame any number of times or
/// never, and a crash.
#[slow]
#[test]
fn model_checking_finds_no_violation() {
    let crash = Bounds {
        crashes: 1,
        ..Bounds::in_time(1, 0)
    };
    let plan = Plan {
        packet: PACKETS[1],
        group: 7,
        has_one_seed: false,
    };
    let group = (2, plan);
    let worlds = [
        ("two-timers", group, Bounds::in_time(2, 0)),
        ("crash", group, crash),
    ];
    println!(
        "{}",
        run::<Member, Laws>(&Word::Search { world: None }, &worlds).unwrap()
    );
}

/// Runs the schedule of restarts and every hazard, and compares the rows with the manual.
pub(crate) fn check_hazards<P: Process, J: Judge<P>>(name: &str, seeds: u64) {
    harness::fault_table::verify::<P, J>(&format!("`membership-core`: {name}"), seeds);
}

#[slow]
#[test]
fn swim_responds_to_hazards_as_declared() {
    check_hazards::<Member, Laws>("`Swim`", 50);
}
