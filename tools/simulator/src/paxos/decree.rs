//! A simulated member, or witness, of single-decree Paxos.

use clocks::Instant;
use paxos_core::Ticket;
use paxos_core::synod::{Memory, Message, ProposeError, Synod, Witness};
use proof_kit::{
    Court, Event, Group, Hazard, Input, Judge, Law, Out, Print, Process, Random, Response, Seat,
    read,
};
use quorum::{Member, MemberSet};

use super::group::{self, Quorums};
use super::operators::TRUST;
use super::plain::Plain;
use super::{Fact, hazards};

/// The only file.
const MEMORY: u8 = 0;

type Outbox = Out<Fact<u32>>;

/// The members, and whether the first of them is a witness.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    group: group::Group,
    has_witness: bool,
}

#[derive(Clone, Hash)]
enum Machine {
    Full(Box<Synod<u32, Quorums, Quorums>>),
    Witness(Box<Witness<Quorums, Quorums>>),
}

/// The member.
#[derive(Clone, Hash)]
pub(super) struct Decree {
    machine: Machine,
    ticket: Option<Ticket>,
    has_told: bool,
}

impl Decree {
    fn hear(&mut self, now: Instant, from: usize, packet: &[u8]) -> Result<(), Fact<u32>> {
        let (Some(from), Some(Plain(message))) = (Member::new(from), read(packet)) else {
            return Err(Fact::refused(&"it cannot be decoded"));
        };
        let heard = match &mut self.machine {
            Machine::Full(node) => node.handle_message(now, from, message),
            Machine::Witness(node) => node.handle_message(from, &message),
        };
        heard.map_err(|dropped| Fact::refused(&dropped))
    }

    fn end_write(&mut self, now: Instant, is_stored: bool) -> Result<(), Fact<u32>> {
        let ticket = self.ticket.take().expect("one write at a time");
        let ended = match (&mut self.machine, is_stored) {
            (Machine::Full(node), true) => node.handle_persisted(now, &ticket),
            (Machine::Full(node), false) => node.handle_persist_failed(&ticket),
            (Machine::Witness(node), true) => node.handle_persisted(&ticket),
            (Machine::Witness(node), false) => node.handle_persist_failed(&ticket),
        };
        ended.map_err(|foreign| Fact::refused(&foreign))
    }

    fn persist(&mut self, out: &mut Outbox) -> Option<()> {
        self.ticket = Some(match &mut self.machine {
            Machine::Full(node) => {
                let write = node.poll_persist()?;
                out.store(MEMORY, &Plain(*write.fact()));
                write.into_ticket()
            }
            Machine::Witness(node) => {
                let write = node.poll_persist()?;
                out.store(MEMORY, &Plain(*write.fact()));
                write.into_ticket()
            }
        });
        Some(())
    }

    fn send(&mut self, out: &mut Outbox) -> Option<()> {
        let transmit = match &mut self.machine {
            Machine::Full(node) => node.poll_transmit(),
            Machine::Witness(node) => node.poll_transmit(),
        }?;
        out.say(transmit.to.index(), &Plain(transmit.message));
        Some(())
    }

    fn is_undecided(&self) -> bool {
        matches!(self.machine, Machine::Full(_)) && !self.has_told
    }
}

impl Process for Decree {
    type Plan = Plan;
    type Wish = u32;
    type Fact = Fact<u32>;

    fn plan(chance: &mut Random) -> (usize, Plan) {
        let (group, has_witness) = (group::Group::draw_majority(chance), chance.chance(500));
        (group.voters().len(), Plan { group, has_witness })
    }

    fn response(hazard: Hazard) -> Option<Response> {
        hazards::response(hazard)
    }

    /// With a witness, a group may have to wait for the only member that has the value.
    fn is_exposed(plan: &Plan, hazard: Hazard, node: usize) -> bool {
        hazard != Hazard::HungDisk || !plan.has_witness || node == 0
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let config = seat
            .plan
            .group
            .first_config(seat.me, Self::patience(seat.plan));
        let witnesses = MemberSet::first(seat.plan.has_witness.into());
        let machine = if witnesses.contains(config.me) {
            let Plain(memory) = seat.disk.last(MEMORY).unwrap_or(Plain(Memory::BLANK));
            Machine::Witness(Box::new(Witness::restore(config, memory, seat.seed)))
        } else {
            let Plain(memory) = seat.disk.last(MEMORY).unwrap_or(Plain(Memory::BLANK));
            let node = Synod::restore(config, memory, seat.seed, seat.now);
            Machine::Full(Box::new(
                node.with_witnesses(witnesses).expect("a minority"),
            ))
        };
        Decree {
            machine,
            ticket: None,
            has_told: false,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, u32>, out: &mut Outbox) {
        let handled = match (input, &mut self.machine) {
            (Input::Packet(from, packet), _) => self.hear(now, from, packet),
            (Input::Written(_, is_stored), _) => self.end_write(now, is_stored),
            (Input::Time, Machine::Full(node)) => {
                node.handle_timeout(now);
                Ok(())
            }
            (Input::Wish(value), Machine::Full(node)) => match node.propose(now, *value) {
                // The client waits for the choice in each case.
                Ok(()) | Err(ProposeError::Chosen | ProposeError::Proposing) => Ok(()),
            },
            (Input::Time | Input::Wish(_), Machine::Witness(_)) => Ok(()),
        };
        if let Err(broken) = handled {
            out.tell(broken);
        }
        if let Machine::Full(node) = &self.machine
            && let Some(value) = node.chosen().filter(|_| !self.has_told)
        {
            self.has_told = true;
            out.tell(Fact::Decided(0, 0, *value));
        }
    }

    fn serve(&mut self, _: Instant, out: &mut Outbox) -> bool {
        self.persist(out).or_else(|| self.send(out)).is_some()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match &self.machine {
            Machine::Full(node) => node.poll_timeout(),
            Machine::Witness(_) => None,
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }

    fn words(packet: &[u8]) -> String {
        match read::<Plain<Message<u32>>>(packet) {
            Some(Plain(message)) => format!("{message:?}"),
            None => "nonsense".into(),
        }
    }
}

/// Clients that propose values until every healthy member knows the choice.
#[derive(Clone, Debug, Default)]
pub(super) struct Proposers;

impl Judge<Decree> for Proposers {
    fn laws() -> Vec<Law> {
        vec![TRUST]
    }

    fn look(&mut self, _: &Group<'_, Decree>, event: &Event<'_, Decree>, court: &mut Court) {
        if let Event::Told(me, Fact::Broken(law, what)) = event {
            court.must(law, false, || format!("member {me}: {what}"));
        }
    }

    fn wish(&self, group: &Group<'_, Decree>, chance: &mut Random) -> Option<(usize, u32)> {
        let me = chance.index(group.len());
        let is_wanted = group.member(me)?.is_undecided() && chance.chance(300);
        is_wanted.then(|| (me, chance.below(1_000) as u32))
    }

    fn is_well(&self, group: &Group<'_, Decree>) -> bool {
        let mut members = group.members();
        members.all(|(me, member, _)| !member.is_undecided() || group.is_faulty(me))
    }

    fn print(&self, _: &mut Print<'_>) {}
}
