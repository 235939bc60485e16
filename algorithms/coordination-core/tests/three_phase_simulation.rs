//! Three-phase commit in the simulations of `proof-kit`.
//!
//! Their network loses and delays messages, which three-phase commit assumes not to happen. So
//! agreement is not required of a transaction in which a timeout has expired on time.
//! `three_phase_random` checks those transactions, under the assumptions.

use std::collections::{BTreeMap, BTreeSet};

use coordination_core::MemberSet;
use coordination_core::commit::three_phase::{Message, Site};
use coordination_core::commit::{Decision, Vote};
use proof_kit::random::Stream;
use proof_kit::*;

use crate::commit_node::{TIMEOUT, member};

/// A planted bug: a member takes part as if it had voted yes.
const LIES: &str = "lies";
/// A planted bug: a member reports a commit as an abort.
const INVERTS: &str = "inverts";

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    Voted(u64, Vote),
    TimedOut(u64),
    Decided(u64, Decision),
}

#[derive(Clone, Hash)]
struct Peer {
    fault: &'static str,
    me: usize,
    members: usize,
    seed: u64,
    /// The latest transaction that it has joined. It is stored, so that none is joined twice.
    latest: u64,
    /// The open transactions, and the latest ones.
    sites: BTreeMap<u64, Site>,
}

impl Peer {
    fn join(&mut self, now: Instant, number: u64, out: &mut Out<Fact>) {
        self.latest = number;
        out.keep(0, &number);
        let is_refused = Random::new(self.seed ^ number, Stream::Workload).chance(100);
        let vote = if is_refused { Vote::No } else { Vote::Yes };
        out.tell(Fact::Voted(number, vote));
        let vote = if self.fault == LIES { Vote::Yes } else { vote };
        let all = MemberSet::first(self.members);
        self.sites
            .retain(|it, site| site.decision().is_none() || it + 4 > number);
        self.sites
            .insert(number, Site::new(now, member(self.me), all, vote, TIMEOUT));
    }
}

impl Process for Peer {
    type Plan = ();
    type Wish = ();
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, ()) {
        (3 + chance.index(2), ())
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::DuplicateId => Response::CallersDuty("Run one process for each member."),
            Hazard::ForeignCluster => {
                Response::CallersDuty("Let the transport refuse messages of other clusters.")
            }
            Hazard::ClockJump => Response::CallersDuty("Use a clock that never jumps."),
            _ => Response::Survives,
        })
    }

    /// A site stores nothing. The counter on the disk is the driver's.
    fn is_exposed((): &(), hazard: Hazard, _: usize) -> bool {
        matches!(
            hazard,
            Hazard::DuplicateId | Hazard::ForeignCluster | Hazard::ClockJump
        )
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        Self {
            fault: seat.fault,
            me: seat.me,
            members: seat.members,
            seed: seat.seed,
            latest: seat.disk.last(0).unwrap_or(0),
            sites: BTreeMap::new(),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<Fact>) {
        let mut packet = None;
        match input {
            Input::Wish(()) => self.join(now, self.latest + 1, out),
            Input::Packet(from, bytes) => {
                let (number, message): (u64, Message) = read(bytes).unwrap();
                if number > self.latest {
                    self.join(now, number, out);
                }
                packet = Some((number, member(from), message));
            }
            Input::Time | Input::Written(..) => {}
        }
        for (number, site) in &mut self.sites {
            let before = site.decision();
            if let Some((_, from, message)) = packet.filter(|it| it.0 == *number) {
                site.handle_message(now, from, message);
            }
            if site.poll_timeout().is_some_and(|at| at <= now) {
                out.tell(Fact::TimedOut(*number));
            }
            site.handle_timeout(now);
            if let Some(decision) = site.decision().filter(|it| Some(*it) != before) {
                let is_inverted = self.fault == INVERTS && self.me == 1;
                out.tell(Fact::Decided(
                    *number,
                    if is_inverted {
                        Decision::Abort
                    } else {
                        decision
                    },
                ));
            }
            while let Some((to, message)) = site.poll_transmit() {
                out.say(to.index(), &(*number, message));
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.sites.values().filter_map(Site::poll_timeout).min()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }

    fn words(packet: &[u8]) -> String {
        words::<(u64, Message)>(packet)
    }
}

#[derive(Clone, Default, Hash)]
struct Agreement {
    /// When each member has joined each transaction, in true time.
    joined: BTreeMap<(u64, usize), Duration>,
    refused: BTreeSet<u64>,
    decided: BTreeMap<u64, Decision>,
    /// Transactions with a timeout on time, and with one that a wrong clock has ended early.
    late: BTreeSet<u64>,
    early: BTreeSet<u64>,
    /// The members that have been woken since the faults stopped.
    woken: BTreeSet<usize>,
}

impl Judge<Peer> for Agreement {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-decision",
                "members decide alike, unless a message was late",
                Fault::Own(INVERTS),
            ),
            law(
                "unanimous",
                "no member has refused what is committed",
                Fault::Own(LIES),
            ),
        ]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        let (me, fact) = match event {
            Event::Told(me, fact) => (*me, *fact),
            Event::Asked(me, ()) if group.is_calm() => return self.woken.extend([*me]),
            _ => return,
        };
        match *fact {
            Fact::Voted(number, vote) => {
                self.joined.insert((number, me), group.now());
                self.refused.extend((vote == Vote::No).then_some(number));
            }
            Fact::TimedOut(number) => {
                let waited = group.now().as_micros() - self.joined[&(number, me)].as_micros();
                match waited < TIMEOUT.as_micros() / 2 {
                    true => self.early.insert(number),
                    false => self.late.insert(number),
                };
            }
            Fact::Decided(number, decision) => {
                let what = || format!("{me} decides {decision:?} for {number}");
                let is_excused = self.late.contains(&number) && !self.early.contains(&number);
                let known = *self.decided.entry(number).or_insert(decision);
                court.must("one-decision", known == decision || is_excused, what);
                let is_refused = self.refused.contains(&number);
                court.must(
                    "unanimous",
                    decision == Decision::Abort || !is_refused,
                    what,
                );
            }
        }
    }

    /// After the faults each member begins one more transaction, and so reads its clock again.
    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, ())> {
        match group.is_calm() {
            false => chance.chance(300).then_some((0, ())),
            true => (0..group.len())
                .find(|me| !self.woken.contains(me))
                .map(|me| (me, ())),
        }
    }

    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        group
            .members()
            .all(|(_, it, _)| it.poll_timeout().is_none())
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

#[slow]
#[test]
fn three_phase_commit_responds_to_hazards_as_declared() {
    crate::hazard_checks::check::<Peer, Agreement>("three-phase commit", 50);
    for law in Agreement::laws() {
        assert!(noticed::<Peer, Agreement>(&law, 1_000).is_some(), "{law:?}");
    }
}

#[test]
fn three_phase_commit_ends_after_a_clock_jump() {
    let options = storm::Options {
        only: Some("ends"),
        ..storm::Options::default()
    };
    for seed in 1..=100 {
        let history = hazard::run::<Peer, Agreement>(Hazard::ClockJump, seed, options);
        assert_eq!(history.breach, None, "seed {seed}");
    }
}
