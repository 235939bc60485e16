//! Honest members, Byzantine members and clients as `proof-kit` processes. The two honest clients
//! come after the members.

use std::collections::BTreeMap;

use harness::pbft_keys::{self, Toy};
use pbft_core::*;
use pbft_driver::{Failure, Output};
use proof_kit::{Disk, Hazard, Input, Out, Print, Process, Random, Response, Seat};
use serde::{Deserialize, Serialize};

use crate::disk::{HAS_CHECKSUMS, JOURNAL, Journal, Medium};
use crate::liar::Liar;
use crate::search::Script;
use crate::{Client, Log, Node, Replica, ms};

/// Injected fault: one more Byzantine member than the group tolerates.
pub(crate) const TOO_MANY: &str = "too-many-liars";
pub(crate) const HONEST_CLIENTS: usize = 2;

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The settings of member 0.
    pub(crate) config: Config,
    /// The members in the order in which they become Byzantine, and how many do.
    pub(crate) order: Vec<u8>,
    pub(crate) liars: usize,
    /// Selects their attacks.
    pub(crate) character: u64,
    pub(crate) records_max: Option<usize>,
    /// The script that the Byzantine member follows in model checking.
    pub(crate) script: Option<Script>,
}

impl Plan {
    /// Half of the simulations have batches.
    pub(crate) fn batching(character: u64) -> Batching {
        [Batching::Off, Batching::Propose][(character % 2) as usize]
    }

    /// The process index of a party. The Byzantine client has none.
    pub(crate) fn place(&self, party: Party) -> Option<usize> {
        match party {
            Party::Member(member) => Some(usize::from(member)),
            Party::Client(client) => {
                let client = usize::from(client);
                (client < HONEST_CLIENTS).then_some(self.order.len() + client)
            }
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Wish {
    /// For a client: submit the next request, unless one is pending.
    Request,
    /// For a member: suspect the primary.
    Suspect,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    Lies,
    /// A slot with the digest, client, number and command of each request in it.
    Executed(Sequence, Vec<Executed>),
    /// The service and the numbers of the sessions after a slot.
    Has(Sequence, Log, [u64; 3]),
    Accuses(u8),
    /// A vote was sent. The flag says whether it was on disk.
    Promised(bool),
    Requested(u16, u64),
    Answered(u16, u64, Vec<u8>),
}

pub(crate) type Executed = (Digest, u16, u64, Vec<u8>);

/// The one command that an honest client has for a number.
pub(crate) fn command(client: u16, number: u64) -> Vec<u8> {
    vec![client as u8 + number as u8; (number % 17) as usize]
}

#[derive(Clone)]
pub(crate) enum Role {
    Honest(Box<Node>),
    Liar(Box<Liar>),
    Scripted,
    /// The node has refused to start from its journal.
    Refused,
    /// A client, with the number of its latest request.
    Client(Box<Client>, u64),
}

#[derive(Clone)]
pub(crate) struct Member {
    me: usize,
    plan: Plan,
    pub(crate) role: Role,
    is_new: bool,
    has_work: bool,
    has_stopped: bool,
    /// What was last reported to the checker: the executed slot, and the number of members known to
    /// be Byzantine.
    told: (Sequence, usize),
}

pub(crate) fn start(config: Config, keys: Toy, medium: Medium, seed: u64, now: Instant) -> Node {
    Node::start(config, keys, medium, vec![0; Node::BUFFER_BYTES], seed, now).unwrap()
}

impl Member {
    pub(crate) fn node(&self) -> Option<&Node> {
        match &self.role {
            Role::Honest(node) => Some(node),
            _ => None,
        }
    }

    /// Runs an honest member's event loop, with an incoming frame if there is one.
    fn drive(&mut self, now: Instant, frame: Option<&[u8]>, out: &mut Out<Fact>) {
        let (Role::Honest(node), plan) = (&mut self.role, &self.plan) else {
            return;
        };
        let mut slots = BTreeMap::<Sequence, Vec<Executed>>::new();
        let mut take = |output: Output<'_>| match output {
            Output::Send(to, frame) => {
                assert!(frame.len() <= Replica::FRAME_BYTES);
                let is_kept = plan.script.is_none_or(|script| script.keeps(to, frame));
                plan.place(to)
                    .filter(|_| is_kept)
                    .inspect(|to| out.send(*to, frame));
            }
            Output::Executed(sequence, request) => {
                let digest = pbft_keys::digest(request);
                let parts = request.map(|it| (digest, it.client, it.number, it.command.to_vec()));
                slots.entry(sequence).or_default().extend(parts);
            }
            Output::Refused(_) => {}
        };
        let result = match frame {
            Some(frame) => node.handle_frame(now, frame, &mut take),
            None => node.serve(now, &mut take),
        };
        for (sequence, requests) in slots {
            out.tell(Fact::Executed(sequence, requests));
        }
        // Only its disk may stop a node.
        assert!(result.is_ok() || node.disk().has_failed, "{result:?}");
        self.has_stopped |= result.is_err();
        node.disk().hand_over(out);
        let (replica, state) = (node.replica(), node.state());
        let told = (replica.executed(), replica.evidence().count());
        if told != self.told && !self.has_stopped {
            self.told = told;
            let numbers = [0, 1, 2].map(|client| state.latest(client).map_or(0, |it| it.0));
            out.tell(Fact::Has(told.0, *state.service(), numbers));
            replica
                .evidence()
                .for_each(|it| out.tell(Fact::Accuses(it.liar)));
        }
    }

    fn ask(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        let Role::Client(client, number) = &mut self.role else {
            return;
        };
        let me = (self.me - self.plan.order.len()) as u16;
        match input {
            Input::Wish(Wish::Request) if client.poll_timeout().is_none() => {
                *number += 1;
                out.keep(0, number);
                out.tell(Fact::Requested(me, *number));
                client.request(now, *number, &command(me, *number)).unwrap();
            }
            Input::Packet(_, frame) => match client.handle_frame(frame) {
                Ok(Some(Outcome::Done(result))) => {
                    out.tell(Fact::Answered(me, *number, result.to_vec()))
                }
                Ok(Some(Outcome::Superseded)) => out.tell(Fact::Answered(me, *number, Vec::new())),
                // A refused frame is forged or foreign, and has changed nothing.
                Ok(None) | Err(_) => {}
            },
            _ => client.handle_timeout(now),
        }
        while let Some((to, frame)) = client.poll_transmit(&mut [0; Client::FRAME_BYTES]) {
            out.send(self.plan.place(to).unwrap(), frame);
        }
    }
}

impl Process for Member {
    type Plan = Plan;
    type Wish = Wish;
    type Fact = Fact;

    /// Four members, one of them Byzantine. `PBFT_MEMBERS` selects another size.
    fn plan(chance: &mut Random) -> (usize, Plan) {
        let members = match chance.below(40) {
            0 => 13,
            1 => chance.between(1, 12) as u8,
            2..6 => 7,
            _ => 4,
        };
        let chosen = std::env::var("PBFT_MEMBERS")
            .ok()
            .map(|it| it.parse().unwrap());
        let group = Group::new(7, chosen.unwrap_or(members)).unwrap();
        let mut order: Vec<u8> = (0..group.members()).collect();
        // The first primaries are Byzantine more often than the others.
        order.rotate_left(chance.pick(&[0, 0, 1, 1, 2, 3]) % usize::from(group.members()));
        let interval = chance.pick(&[50, 100, 200]);
        let config = Config {
            retransmit_interval: ms(interval),
            view_timeout: ms(interval * chance.between(3, 6)),
            view_timeout_max: ms(1_600),
            ..Config::new(group, 0)
        };
        let has_liars = chosen.is_some() || chance.chance(900);
        let plan = Plan {
            config,
            order,
            liars: if has_liars { group.liars_max() } else { 0 },
            character: chance.next_u64(),
            records_max: chance.chance(200).then_some(2),
            script: None,
        };
        (plan.order.len() + HONEST_CLIENTS, plan)
    }

    /// A member with a faulty disk or a duplicate takes the place of one Byzantine member.
    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Plan) {
        loop {
            let (count, mut plan) = Self::plan(chance);
            match (hazard, plan.config.group.liars_max()) {
                (Hazard::ForeignCluster | Hazard::ClockJump, _) => {}
                // The default cap. The usual one of these runs is shorter than a slow view change.
                (Hazard::Slowdown, _) => plan.config.view_timeout_max = ms(600_000),
                (Hazard::Overload, _) => plan.liars = 0,
                (_, 0) => continue,
                (_, faulty_max) => plan.liars = faulty_max - 1,
            }
            return (count, plan);
        }
    }

    fn is_exposed(plan: &Plan, hazard: Hazard, node: usize) -> bool {
        match node < plan.order.len() {
            true => !plan.order[..plan.liars].contains(&(node as u8)),
            false => matches!(hazard, Hazard::ForeignCluster | Hazard::ClockJump),
        }
    }

    fn foreign_plan(plan: &Plan) -> Plan {
        let mut other = plan.clone();
        other.config.group = Group::new(8, plan.config.group.members()).unwrap();
        other
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::DamagedRecord if HAS_CHECKSUMS.get() => Response::Stops,
            Hazard::DamagedRecord => Response::CallersDuty(
                "Checksum each journal record, and do not start from a damaged one; \
                 `pbft-driver` with `Files` or `Flash` does.",
            ),
            _ => Response::Survives,
        })
    }

    /// Without checksums a refusal is luck, and the member merely counts as down.
    fn has_halted(&self) -> bool {
        matches!(self.role, Role::Refused) && HAS_CHECKSUMS.get()
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let (mut plan, me) = (seat.plan.clone(), seat.me as u8);
        plan.liars += usize::from(seat.fault == TOO_MANY);
        let config = Config { me, ..plan.config };
        let keys = Toy::new(Party::Member(me), seat.fault);
        let lies = plan.order[..plan.liars].contains(&me);
        let role = if let Some(me) = seat.me.checked_sub(plan.order.len()) {
            let (me, number) = (me as u16, seat.disk.last(0).unwrap_or(0));
            let mut client = Client::new(config.group, me, Toy::client(me), ms(300));
            // A client that comes back repeats its last request; with 0 there is none.
            if number > 0 {
                client
                    .request(seat.now, number, &command(me, number))
                    .unwrap();
            }
            Role::Client(Box::new(client), number)
        } else if !lies {
            let mut medium = Medium::of(seat.disk);
            medium.records_max = plan.records_max;
            let seed = if plan.script.is_some() { 0 } else { seat.seed };
            let buffer = vec![0; Node::BUFFER_BYTES];
            match Node::start(config, keys, medium, buffer, seed, seat.now) {
                Ok(mut node) => {
                    node.set_batching(Plan::batching(plan.character));
                    Role::Honest(Box::new(node))
                }
                Err(Failure::Disk(()) | Failure::Restore(_))
                    if seat.disk.damaged(JOURNAL).is_some() =>
                {
                    Role::Refused
                }
                Err(failure) => panic!("{failure}"),
            }
        } else if plan.script.is_some() {
            Role::Scripted
        } else {
            Role::Liar(Box::new(Liar::new(
                config,
                keys,
                plan.character,
                seat.seed,
                seat.now,
            )))
        };
        Member {
            me: seat.me,
            plan,
            role,
            is_new: true,
            has_work: true,
            has_stopped: false,
            told: (0, 0),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        self.has_work = true;
        let script = self.plan.script;
        let now = script.map_or(now, |_| Instant::ZERO);
        match (&mut self.role, input) {
            (Role::Client(..), input) => self.ask(now, input, out),
            (Role::Honest(node), Input::Written(file, is_stored)) => {
                node.disk().handle_written(file, is_stored)
            }
            (Role::Honest(node), Input::Wish(Wish::Suspect)) => node.suspect(now),
            (Role::Honest(node), Input::Packet(_, frame))
                if script.is_none_or(|script| script.delivers(node.replica(), frame)) =>
            {
                self.drive(now, Some(frame), out);
            }
            (Role::Liar(liar), Input::Packet(_, frame)) => {
                liar.hear(now, frame, &self.plan.order[..self.plan.liars])
            }
            (Role::Scripted, Input::Packet(_, frame)) => {
                let lies = self.plan.script.unwrap().answer(frame);
                lies.iter()
                    .for_each(|(to, frame)| out.send(usize::from(*to), frame));
            }
            _ => {}
        }
    }

    fn serve(&mut self, now: Instant, out: &mut Out<Fact>) -> bool {
        if !std::mem::take(&mut self.has_work) || self.has_stopped {
            return false;
        }
        let now = self.plan.script.map_or(now, |_| Instant::ZERO);
        let is_new = std::mem::take(&mut self.is_new);
        if is_new && matches!(self.role, Role::Liar(_) | Role::Scripted) {
            out.tell(Fact::Lies);
        }
        match &mut self.role {
            Role::Honest(_) => self.drive(now, None, out),
            Role::Liar(liar) => {
                for (to, frame) in liar.speak(now) {
                    self.plan.place(to).inspect(|to| out.send(*to, &frame));
                }
            }
            Role::Scripted if is_new => {
                let lies = self.plan.script.unwrap().opening();
                lies.iter()
                    .for_each(|(to, frame)| out.send(usize::from(*to), frame));
            }
            Role::Scripted | Role::Refused | Role::Client(..) => {}
        }
        true
    }

    fn poll_timeout(&self) -> Option<Instant> {
        // A driver that has work waiting looks at the clock when it does that work.
        match &self.role {
            _ if self.has_work || self.plan.script.is_some() => None,
            Role::Honest(node) => node.poll_timeout(),
            Role::Liar(liar) => liar.poll_timeout(),
            Role::Client(client, _) => client.poll_timeout(),
            Role::Scripted | Role::Refused => None,
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.node().map(|node| (node.replica(), node.state())));
    }

    fn words(packet: &[u8]) -> String {
        let Ok(frame) = Frame::decode(packet) else {
            return "nonsense".into();
        };
        let words = format!("{:?}", frame.message());
        let kind = words
            .split(|it: char| !it.is_alphabetic())
            .next()
            .unwrap_or("");
        let print = pbft_keys::hash(0, &[packet]) as u16;
        match frame.message() {
            Message::PrePrepare { view, sequence, .. }
            | Message::Prepare { view, sequence, .. }
            | Message::Commit { view, sequence, .. } => {
                format!("{kind} v{view} s{sequence} {print:04x}")
            }
            _ => format!("{kind} {print:04x}"),
        }
    }

    fn is_leader(&self) -> bool {
        self.node().is_some_and(|node| node.replica().is_primary())
    }

    fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    fn testify(&self, disk: &Disk, sent: &[(usize, Vec<u8>)], facts: &mut Vec<Fact>) {
        let mut journal = None;
        let is_readable = self.node().is_some() && disk.damaged(JOURNAL).is_none();
        for (_, frame) in sent.iter().filter(|_| is_readable) {
            let (view, needs) = match *Frame::decode(frame).unwrap().message() {
                Message::PrePrepare { view, sequence, .. }
                | Message::Prepare { view, sequence, .. } => (view, Some((sequence, false))),
                Message::Commit { view, sequence, .. } => (view, Some((sequence, true))),
                Message::ViewChange(change) | Message::NewView(change) => (change.view, None),
                _ => continue,
            };
            let (journal, view) = (
                journal.get_or_insert_with(|| Journal::of(disk)),
                u64::from(view),
            );
            let has_slot = needs.is_none_or(|(sequence, needs_certificate)| {
                let slot = journal.slots.iter().rfind(|slot| slot.0 == sequence);
                let is_enough =
                    |&(_, has_voted, is_decided, prepared): &(u64, bool, bool, Option<u64>)| {
                        has_voted && (!needs_certificate || is_decided || prepared == Some(view))
                    };
                sequence <= journal.stable
                    || (journal.is_established && slot.is_some_and(is_enough))
            });
            facts.push(Fact::Promised(
                journal.view > view || (journal.view == view && has_slot),
            ));
        }
    }
}
