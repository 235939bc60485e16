//! A simulated Multi-Paxos member, with its journal, its snapshot, and state transfer to lagging
//! members.
//!
//! Each frame carries its sender's epoch. A member that sees a later epoch requests the sender's
//! state, and one that sees an earlier epoch offers its own. That is how a member learns of a
//! membership change that it missed.

mod driver;
mod mode;
mod state;

use core::hash::{Hash, Hasher};

use clocks::{Canonical, Instant};
use paxos_core::multi::{ReadTicket, Role, Survey, SurveyTicket};
use paxos_core::{Ballot, Ticket};
use proof_kit::clients::{Answer, Request, Want};
use proof_kit::{Group, Hazard, Input, Out, Print, Process, Random, Response, read};
use quorum::Member;

use self::mode::{Command, Mode, Node};
use self::state::State;
use super::group::HOSTS;
use super::operators::Obeys;
use super::{Fact, Plan, Wish, hazards};

pub(super) use self::mode::Alone;

type Told<M> = Fact<paxos_core::multi::Entry<<M as Mode>::Value>>;
type Outbox<M> = Out<Told<M>>;

/// The files: what the log has led to, and the journal of the machine.
const STATE: u8 = 0;
const JOURNAL: u8 = 1;

/// The first byte of a packet says what it is. Behind it comes the epoch and a frame of the log,
/// nothing, or a state.
const FRAME: u8 = 0;
const ASK: u8 = 1;
const COPY: u8 = 2;
/// What stands before a frame.
const HEAD_BYTES: usize = 5;

/// What a client waits for.
#[derive(Clone, Copy, Hash)]
enum Wait {
    Command,
    Led(ReadTicket),
    Surveyed(SurveyTicket),
}

/// The machine of an epoch, and who waits there.
#[derive(Clone)]
struct Seat<M: Mode> {
    node: Node<M::Value>,
    survey: Survey,
    epoch: u32,
    waiting: Vec<(Request, Wait)>,
}

impl<M: Mode> Seat<M> {
    /// The promised ballot, if its leader has waived its lease. With fast failover, the leaders of
    /// even rounds do, so that ballots with and without a lease follow each other.
    fn waived(&self, plan: &Plan) -> Option<Ballot> {
        let ballot = self.node.ballot();
        ballot.filter(|it| plan.has_fast_failover && it.round().is_multiple_of(2))
    }
}

/// The member.
#[derive(Clone)]
pub(super) struct Log<M: Mode> {
    me: Member,
    plan: Plan,
    fault: &'static str,
    seed: u64,
    /// None where others decide.
    seat: Option<Seat<M>>,
    state: State,
    /// The first slot that the stored state does not contain, and the state that is being stored.
    saved: u64,
    saving: Option<State>,
    /// Records that the journal has, and those that are being written, each with its epoch.
    records: usize,
    writing: Vec<(u32, Ticket)>,
    /// The state that all its proposals will lead to, and in which ballot.
    draft: Option<(Ballot, State)>,
    /// Frames of other epochs so far.
    strays: u8,
}

impl<M: Mode> Process for Log<M> {
    const FAULTS: &'static [&'static str] = &["applies-twice", "reads-at-once"];

    type Plan = Plan;
    type Wish = Wish;
    type Fact = Told<M>;

    fn plan(chance: &mut Random) -> (usize, Plan) {
        (HOSTS, Plan::draw(chance, true))
    }

    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Plan) {
        (HOSTS, Plan::draw(chance, true).facing(hazard, chance))
    }

    fn response(hazard: Hazard) -> Option<Response> {
        match hazard {
            // The log does not know the clients, and keeps nothing that it refuses.
            Hazard::Overload => Some(Response::CallersDuty(
                "Queue the commands that a full window refuses, in order of arrival.",
            )),
            _ => hazards::response(hazard),
        }
    }

    fn is_exposed(plan: &Plan, _: Hazard, node: usize) -> bool {
        Member::new(node).is_some_and(|node| plan.group.has(node))
    }

    fn drift(plan: &Plan) -> i64 {
        plan.drift.into()
    }

    fn start(seat: proof_kit::Seat<'_, Plan>) -> Self {
        let state = seat.disk.last(STATE);
        let state = state.unwrap_or_else(|| State::new(seat.plan.group));
        let mut log = Log {
            me: Member::new(seat.me).expect("few hosts"),
            plan: seat.plan.clone(),
            fault: seat.fault,
            seed: seat.seed,
            seat: None,
            saved: state.slot,
            state,
            saving: None,
            records: 0,
            writing: Vec::new(),
            draft: None,
            strays: 0,
        };
        let recovered = log.replay(seat.disk.records(JOURNAL));
        log.sit_down(seat.now, recovered);
        log
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Outbox<M>) {
        let has_led = self.is_leader();
        match input {
            Input::Time => self.handle_timeout(now, out),
            Input::Packet(from, packet) => {
                let from = Member::new(from).expect("few hosts");
                self.hear(now, from, packet, out);
            }
            Input::Wish(Wish::Client(request)) => match self.ask(now, *request, out) {
                Err(answer) => out.tell(Fact::Answer(request.number, answer)),
                Ok(wait) => {
                    let seat = self.seat.iter_mut();
                    seat.for_each(|seat| seat.waiting.push((*request, wait)));
                }
            },
            Input::Wish(order) => self.obey(now, *order),
            Input::Written(JOURNAL, is_stored) => self.end_record(now, is_stored, out),
            Input::Written(_, is_stored) => match self.saving.take() {
                Some(state) if is_stored => self.keep(now, state, out),
                // Nobody knows what the disk holds now, so it gets the same again.
                Some(state) => self.store(state, out),
                None => {}
            },
        }
        if self.is_leader() && !has_led {
            out.tell(Fact::Met("takeovers"));
        }
    }

    fn serve(&mut self, _: Instant, out: &mut Outbox<M>) -> bool {
        let did = self.apply(out).or_else(|| self.answer(out));
        let did = did.or_else(|| self.save(out));
        let did = did.or_else(|| self.persist(out));
        did.or_else(|| self.send(out)).is_some()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let seat = self.seat.as_ref()?;
        let (survey, node) = (seat.survey.poll_timeout(), seat.node.poll_timeout());
        Some(survey.map_or(node, |survey| survey.min(node)))
    }

    fn is_leader(&self) -> bool {
        let seat = self.seat.as_ref();
        seat.is_some_and(|seat| seat.node.role() == Role::Leader)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.state, self.saved, &self.saving, &self.draft));
        print.value(&(self.records, &self.writing, self.strays % 4));
        if let Some(seat) = &self.seat {
            print.value(&(Form::<M>(&seat.node), &seat.survey, &seat.waiting));
            print.time(seat.node.poll_timeout());
        }
    }

    fn words(packet: &[u8]) -> String {
        const KINDS: &str = "Prepare Promise Accept Accepted Refused Urge Ask Held Resigned";
        let kind = match packet {
            [ASK] => "Fetch",
            [COPY, ..] => "Copy",
            [FRAME, _, _, _, _, kind, ..] => {
                let nth = usize::from(*kind).wrapping_sub(1);
                KINDS.split(' ').nth(nth).unwrap_or("Elect")
            }
            _ => "nonsense",
        };
        // Two packets with the same description would be indistinguishable in a trace.
        let fold = |sum: u32, byte: &u8| sum.wrapping_mul(0x0100_0193) ^ u32::from(*byte);
        let print = packet.iter().fold(0, fold);
        let ballot = packet.get(HEAD_BYTES + 1..).map(Ballot::take);
        match ballot {
            Some(Ok((ballot, _))) if packet[0] == FRAME => format!("{kind} {ballot:?} #{print:x}"),
            _ => format!("{kind} #{print:x}"),
        }
    }
}

/// All that can be noticed of a machine.
struct Form<'a, M: Mode>(&'a Node<M::Value>);

impl<M: Mode> Hash for Form<'_, M> {
    fn hash<H: Hasher>(&self, form: &mut H) {
        self.0.canonical(form);
    }
}

impl<M: Mode> Log<M> {
    fn hear(&mut self, now: Instant, from: Member, packet: &[u8], out: &mut Outbox<M>) {
        let (epoch, frame) = match packet {
            [ASK] => return self.offer(from, out),
            [COPY, state @ ..] => {
                let state = read(state).filter(|copy: &State| copy.can_follow(&self.state));
                if let Some(state) = state.filter(|_| self.saving.is_none()) {
                    self.store(state, out);
                }
                return;
            }
            [FRAME, frame @ ..] => u32::take(frame).unwrap_or((0, frame)),
            _ => return,
        };
        if let Some(seat) = self.seat.as_mut().filter(|seat| seat.epoch == epoch) {
            seat.survey.handle_frame(now, from, frame, &seat.node);
            if let Err(refused) = seat.node.handle_frame(now, from, frame) {
                out.tell(Fact::refused(&refused));
            }
            return;
        }
        // Frames are many, and one answer is enough.
        self.strays = self.strays.wrapping_add(1);
        match self.state.epoch > epoch {
            _ if !self.strays.is_multiple_of(4) => {}
            true => self.offer(from, out),
            false => out.send(from.index(), &[ASK]),
        }
    }

    fn offer(&self, to: Member, out: &mut Outbox<M>) {
        out.say(to.index(), &(COPY, &self.state));
    }

    /// A client wants something: what it has to wait for, or the answer.
    fn ask(&mut self, now: Instant, request: Request, out: &mut Outbox<M>) -> Result<Wait, Answer> {
        let seat = self.seat.as_mut().ok_or(Answer::Elsewhere)?;
        if request.want != Want::Read {
            return match self.state.outcome(request.number) {
                Some(value) => Err(Answer::Done(value)),
                None if self.propose(request) => Ok(Wait::Command),
                None => Err(Answer::Elsewhere),
            };
        }
        let is_waived = seat.waived(&self.plan).is_some();
        if self.plan.has_lease_reads && !is_waived && seat.node.is_fresh(now) {
            out.tell(Fact::Met("reads under a lease"));
            return Err(Answer::Done(self.state.value(request.key)));
        }
        if request.number % 2 < self.plan.surveys {
            return Ok(Wait::Surveyed(seat.survey.read(now, &seat.node)));
        }
        let read = seat.node.read();
        read.map(Wait::Led).map_err(|_| Answer::Elsewhere)
    }

    /// Proposes what a client wants. Says whether it will come to something, unless another member
    /// takes over.
    fn propose(&mut self, request: Request) -> bool {
        let Some(seat) = &mut self.seat else {
            return false;
        };
        let ballot = seat.node.ballot();
        self.draft.take_if(|(of, _)| Some(*of) != ballot);
        let draft = self.draft.as_ref().map_or(&self.state, |(_, draft)| draft);
        if draft.outcome(request.number).is_some() {
            return true;
        }
        let command = Command::Client(request, draft.value(request.key));
        let is_taken = M::propose(&mut self.state.chain.0, &mut seat.node, command);
        if let Some(ballot) = ballot.filter(|_| is_taken && M::IS_CHAINED) {
            let state = || (ballot, self.state.clone());
            self.draft.get_or_insert_with(state).1.perform(request);
        }
        is_taken
    }

    /// An operator wants something.
    fn obey(&mut self, now: Instant, order: Wish) {
        let followed = self.followed().and_then(Member::new);
        let Some(seat) = &mut self.seat else { return };
        match order {
            Wish::Lead if self.state.group.voters().contains(self.me) => {
                seat.node.campaign(now);
            }
            Wish::Resign => match followed {
                Some(leader) => {
                    let waived = seat.waived(&self.plan);
                    seat.node.handle_peer_down(now, leader, waived);
                }
                None => seat.node.resign(),
            },
            Wish::Regroup(which) => {
                let next = Command::Members(self.state.group.next(which));
                M::propose(&mut self.state.chain.0, &mut seat.node, next);
            }
            Wish::Lead | Wish::Client(_) => {}
        }
    }

    fn handle_timeout(&mut self, now: Instant, out: &mut Outbox<M>) {
        let Some(seat) = &mut self.seat else { return };
        seat.survey.handle_timeout(now, &mut seat.node);
        let is_due = seat.node.poll_timeout() <= now;
        let ballot = seat.node.ballot();
        seat.node.fail_over(now);
        if seat.node.ballot() != ballot {
            out.tell(Fact::Met("campaigns by fast failover"));
        }
        seat.node.handle_timeout(now);
        if !is_due {
            return;
        }
        let (lagging, ahead) = (seat.node.lagging(), seat.node.ahead());
        lagging.iter().for_each(|member| self.offer(member, out));
        if let Some(ahead) = ahead {
            out.send(ahead.index(), &[ASK]);
        }
    }
}

impl<M: Mode> Obeys for Log<M> {
    const INVARIANTS: usize = 2 + M::IS_CHAINED as usize;
    const CASES: &'static [&'static str] = &[
        match M::IS_CHAINED {
            true => "commands passed over",
            false => "commands decided twice",
        },
        "takeovers",
        "reads after a round of contacts",
        "reads under a lease",
        "reads after a survey",
        "journals begun anew",
        "compactions",
        "states copied",
        "epochs entered",
        "true evidence against a leader",
        "false evidence against a leader",
        "campaigns by fast failover",
    ];

    fn is_settled(group: &Group<'_, Self>) -> bool {
        let states = group.members().map(|(_, member, _)| &member.state);
        let latest = states.max_by_key(|state| state.order());
        let mut healthy = group.members().filter(|(me, ..)| !group.is_faulty(*me));
        healthy.all(|(_, member, _)| {
            let seat = member.seat.as_ref().map(|seat| seat.epoch);
            latest.is_some_and(|latest| {
                let is_there = (seat, member.state.order()) == (Some(latest.epoch), latest.order());
                is_there || !latest.group.has(member.me)
            })
        })
    }

    fn agrees(&self, other: &Self) -> bool {
        self.state.slot != other.state.slot || self.state.agrees(&other.state)
    }

    fn followed(&self) -> Option<usize> {
        let node = &self.seat.as_ref()?.node;
        let follows = self.plan.has_fast_failover && node.role() == Role::Follower;
        node.leader().filter(|_| follows).map(Member::index)
    }
}
