//! The bully and ring elections terminate, and elect two leaders under a partition.

use std::collections::BTreeSet;

use coordination_core::election::{Bully, BullyMessage, Leader, Ring, RingMessage};
use coordination_core::fence::{Fence, Mark, Refused, Token};
use coordination_core::{Member, MemberSet};
use proof_kit::*;
use serde::{Deserialize, Serialize};

use crate::hazard_checks::{self, Timely, timeout_with};
use crate::ms;

const TIMEOUT: Duration = ms(100);
/// A planted bug: a ring member takes a bid for an announcement.
const CREDULOUS: &str = "credulous";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Kind {
    Bully,
    Ring,
}

#[derive(Serialize, Deserialize, Debug)]
enum Say {
    Bully(BullyMessage),
    Ring(RingMessage),
}

#[derive(Clone, Hash)]
enum Machine {
    Bully(Bully),
    Ring(Ring),
}

#[derive(Clone)]
struct Peer {
    fault: &'static str,
    me: Member,
    /// The member that the failure detector has given up. That member itself falls silent.
    removed: Option<Member>,
    members: MemberSet,
    machine: Machine,
    writing: Option<Token>,
    /// The latest leadership that was reported to the checkers.
    told: Option<Token>,
}

impl Peer {
    fn leader(&self) -> Option<Leader> {
        match &self.machine {
            Machine::Bully(bully) => bully.leader(),
            Machine::Ring(ring) => ring.leader(),
        }
    }

    fn is_removed(&self) -> bool {
        self.removed == Some(self.me)
    }

    fn leads(&self) -> Option<Token> {
        let leader = self.leader().filter(|leader| leader.member == self.me);
        leader.map(|leader| leader.token)
    }
}

/// A member leads, with this token.
type Leadership = Token;

impl Process for Peer {
    type Plan = Kind;
    type Wish = Member;
    type Fact = Leadership;

    fn plan(chance: &mut Random) -> (usize, Kind) {
        (2 + chance.index(4), chance.pick(&[Kind::Bully, Kind::Ring]))
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::Slowdown => Response::CallersDuty(
                "Choose a timeout above the longest round trip: both algorithms assume such a bound.",
            ),
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                Response::CallersDuty("Restore with a token above all earlier ones.")
            }
            Hazard::DamagedRecord => {
                Response::CallersDuty("Checksum each record, and do not start from a damaged one.")
            }
            Hazard::DuplicateId => Response::CallersDuty("Run one process per member number."),
            Hazard::ForeignCluster => {
                Response::CallersDuty("Keep other clusters off the transport.")
            }
            Hazard::HungDisk | Hazard::ClockJump | Hazard::Overload | Hazard::SlowMember => {
                Response::Survives
            }
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, Kind>) -> Self {
        let (me, members) = (
            Member::new(seat.me).unwrap(),
            MemberSet::first(seat.members),
        );
        let stored = seat.disk.last(0);
        let machine = match seat.plan {
            Kind::Bully => Machine::Bully(Bully::restore(seat.now, me, members, stored, TIMEOUT)),
            Kind::Ring => {
                let patience = TIMEOUT.saturating_mul(2);
                Machine::Ring(Ring::restore(seat.now, me, members, stored, patience))
            }
        };
        Peer {
            fault: seat.fault,
            me,
            removed: None,
            members,
            machine,
            writing: None,
            told: None,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Member>, out: &mut Out<Leadership>) {
        if let Input::Wish(removed) = input {
            self.removed = Some(*removed);
            if let Machine::Ring(ring) = &mut self.machine {
                ring.set_members(self.members.difference(MemberSet::single(*removed)));
            }
        }
        if self.is_removed() {
            return;
        }
        let stored = match input {
            Input::Written(_, is_stored) => self.writing.take().filter(|_| is_stored),
            _ => None,
        };
        match (&mut self.machine, input) {
            (Machine::Bully(bully), Input::Packet(from, packet)) => {
                if let Some(Say::Bully(message)) = read(packet) {
                    bully.handle_message(now, Member::new(from).unwrap(), message);
                }
            }
            (Machine::Ring(ring), Input::Packet(_, packet)) => {
                if let Some(Say::Ring(message)) = read(packet) {
                    let message = match message {
                        RingMessage::Candidate(bid) if self.fault == CREDULOUS => {
                            RingMessage::Elected(bid)
                        }
                        _ => message,
                    };
                    ring.handle_message(now, message);
                }
            }
            (Machine::Bully(bully), Input::Time) => bully.handle_timeout(now),
            (Machine::Ring(ring), Input::Time) => ring.handle_timeout(now),
            _ => {}
        }
        if let Some(token) = stored {
            match &mut self.machine {
                Machine::Bully(bully) => bully.handle_persisted(now, token),
                Machine::Ring(ring) => ring.handle_persisted(token),
            }
        }
        let next = match &mut self.machine {
            Machine::Bully(bully) => {
                while let Some((to, message)) = bully.poll_transmit() {
                    out.say(to.index(), &Say::Bully(message));
                }
                bully.poll_persist()
            }
            Machine::Ring(ring) => {
                while let Some((to, message)) = ring.poll_transmit() {
                    out.say(to.index(), &Say::Ring(message));
                }
                ring.poll_persist()
            }
        };
        if self.writing.is_none()
            && let Some(next) = next
        {
            out.store(0, &next);
            self.writing = Some(next);
        }
        let leads = self.leads();
        if leads != self.told {
            leads.into_iter().for_each(|token| out.tell(token));
            self.told = leads;
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let timeout = match &self.machine {
            Machine::Bully(bully) => bully.poll_timeout(),
            Machine::Ring(ring) => ring.poll_timeout(),
        };
        timeout_with(self.fault, timeout.filter(|_| !self.is_removed()))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.machine, self.writing, self.told, self.removed));
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}

#[derive(Clone, Default, Hash)]
struct Checker {
    tokens: BTreeSet<Token>,
    removed: Option<Member>,
}

impl Judge<Peer> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-reign",
                "no two leaders, and no leader twice, have the same token",
                Fault::Forgets,
            ),
            law(
                "real-leader",
                "a member follows only a leader that its cluster has elected",
                Fault::Own(CREDULOUS),
            ),
        ]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        if let Event::Served(me) = event
            && let Some(leader) = group.member(*me).and_then(Peer::leader)
        {
            let is_real = self.tokens.contains(&leader.token);
            court.must("real-leader", is_real, || {
                format!("{me} follows {leader:?}")
            });
        }
        if let Event::Asked(_, removed) = event {
            self.removed = Some(**removed);
        }
        if let Event::Told(me, token) = event {
            let is_new = self.tokens.insert(**token);
            court.must("one-reign", is_new, || {
                format!("{me} leads with {token:?} again")
            });
        }
    }

    /// In some runs a leader is removed. The members hear of it one by one, and after each restart.
    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Member)> {
        let mut unaware = group.members().filter(|it| it.1.removed.is_none());
        let (me, peer, _) = unaware.nth(chance.index(2))?;
        let leader = peer.leader().filter(|_| chance.chance(20));
        Some((me, self.removed.or(leader.map(|leader| leader.member))?))
    }

    /// All healthy members follow the same one, which was not removed.
    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        let healthy = group
            .members()
            .filter(|(me, peer, _)| !group.is_faulty(*me) && !peer.is_removed());
        let leaders: Vec<_> = healthy.map(|(_, peer, _)| peer.leader()).collect();
        let is_alive = |leader: Leader| Some(leader.member) != self.removed;
        group.members().all(|it| it.1.removed == self.removed)
            && leaders
                .iter()
                .all(|leader| *leader == leaders[0] && leader.is_some_and(is_alive))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

/// The single-leader invariant, which these elections cannot keep.
#[derive(Clone, Default)]
struct OneLeader;

impl Judge<Peer> for OneLeader {
    fn laws() -> Vec<Law> {
        vec![law(
            "one-leader",
            "one member at a time believes that it leads",
            Fault::None,
        )]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        if let Event::Told(..) = event {
            let leaders = group
                .members()
                .filter(|(_, member, _)| member.leads().is_some());
            let leaders: Vec<usize> = leaders.map(|(me, ..)| me).collect();
            court.must("one-leader", leaders.len() < 2, || {
                format!("{leaders:?} lead")
            });
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}

#[slow]
#[test]
fn elections_end_and_no_token_is_used_twice() {
    crate::simulate::<Peer, (Checker, Timely)>(1_000);
    crate::faults::<Peer, (Checker, Timely)>();
}

#[slow]
#[test]
fn elections_respond_to_hazards_as_declared() {
    hazard_checks::check::<Peer, (Checker, Timely)>("Bully and ring elections", 400);
    hazard_checks::each_plan_needs_the_duties::<Peer, (Checker, Timely)>(&[
        Kind::Bully,
        Kind::Ring,
    ]);
}

#[test]
fn simulation_finds_two_leaders() {
    let law = OneLeader::laws()[0];
    assert!(noticed::<Peer, OneLeader>(&law, 100).is_some());
}

/// Runs three members for two seconds, with those in `cut` partitioned from the others.
fn run(members: &mut [Bully], cut: MemberSet, now: &mut Instant) {
    for _ in 0..200 {
        *now = now.saturating_add(ms(10));
        for me in 0..members.len() {
            members[me].handle_timeout(*now);
            if let Some(token) = members[me].poll_persist() {
                members[me].handle_persisted(*now, token);
            }
            let from = Member::new(me).unwrap();
            while let Some((to, message)) = members[me].poll_transmit() {
                if cut.contains(from) == cut.contains(to) {
                    members[to.index()].handle_message(*now, from, message);
                }
            }
        }
    }
}

#[test]
fn bully_must_fail_under_partition_and_a_fence_makes_it_harmless() {
    let mut now = Instant::ZERO;
    let all = MemberSet::first(3);
    let member = |me| Bully::restore(now, Member::new(me).unwrap(), all, None, TIMEOUT);
    let mut members = [0, 1, 2].map(member);
    run(&mut members, MemberSet::EMPTY, &mut now);
    let leader = members[0].leader().unwrap();
    assert_eq!(leader.member.index(), 2, "the highest one");
    assert!(members.iter().all(|member| member.leader() == Some(leader)));

    run(&mut members, MemberSet::first(2), &mut now);
    let [_, one, other] = [0, 1, 2].map(|me| members[me].leader().unwrap());
    assert_eq!(
        [one, other].map(|leader| leader.member.index()),
        [1, 2],
        "two lead"
    );

    let mut fence = Fence::restore(Mark::BLANK);
    let mut enter = |token| {
        if let Err(Refused::Unstored(mark)) = fence.admit(token) {
            fence.handle_persisted(mark);
        }
        fence.admit(token).is_ok()
    };
    assert!(enter(other.token) && enter(one.token) && !enter(other.token));

    // After the partition heals, the highest member leads with a greater token than both leaders
    // had.
    run(&mut members, MemberSet::EMPTY, &mut now);
    let leader = members[0].leader().unwrap();
    assert!(leader.member.index() == 2 && leader.token > one.token);
    assert!(members.iter().all(|member| member.leader() == Some(leader)));
}

#[test]
fn a_ring_elects_the_highest_with_few_messages() {
    const MEMBERS: usize = 8;
    let mut now = Instant::ZERO;
    let all = MemberSet::first(MEMBERS);
    let member = |me| Ring::restore(now, Member::new(me).unwrap(), all, None, TIMEOUT);
    let mut members: [Ring; MEMBERS] = core::array::from_fn(member);
    now = now.saturating_add(TIMEOUT);
    members[3].handle_timeout(now);
    let mut messages = 0;
    loop {
        let mut sent = Vec::new();
        for member in &mut members {
            if let Some(token) = member.poll_persist() {
                member.handle_persisted(token);
            }
            sent.extend(member.poll_transmit());
        }
        if sent.is_empty() {
            break;
        }
        for (to, message) in sent {
            messages += 1;
            members[to.index()].handle_message(now, message);
        }
    }
    let leader = members[0].leader().unwrap();
    assert_eq!(leader.member.index(), MEMBERS - 1);
    assert!(members.iter().all(|member| member.leader() == Some(leader)));
    // The network has kept a copy of an earlier bid.
    let late = Token::new(4).unwrap();
    members[7].handle_message(now, RingMessage::Candidate(late));
    assert_eq!(
        (members[7].leader(), members[7].poll_transmit()),
        (Some(leader), None)
    );
    // Each member above 3 replaces the bid with its own. The last bid goes round the ring, and then
    // the announcement.
    assert_eq!(messages, 4 + MEMBERS + MEMBERS);
}
