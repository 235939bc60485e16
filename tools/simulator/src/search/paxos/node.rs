//! A member: a state machine of `paxos-core` and the application that uses it.

use clocks::{Canonical, Duration, Instant};
use paxos_core::synod::{Memory, Message, Synod, Transmit, Vote, Witness};
use paxos_core::{Ballot, Config, Epoch, Ticket, Write};
use proof_kit::{Disk, Input, Out, Print, Process, Random, Seat};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};
use serde::{Deserialize, Serialize};

use super::judge::{Fact, SENT_IS_STORED, VOTE_IS_PROMISED};
use super::log::{self, Follower, Journal};
use super::register::{Register, User};
use super::votes::Value;
use super::worlds::{World, worlds};
use super::{NODES, register};

/// Where acceptors keep what they must not forget, and where logs keep their records and what the
/// application has reached.
pub(super) const MEMORY: u8 = 0;
pub(super) const JOURNAL: u8 = 1;
pub(super) const KEPT: u8 = 2;

/// What an application wants of its member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) enum Want {
    /// This value or command, or the change of a register, however often it takes.
    Change,
    /// One attempt to change a register, which gives up if it is preempted.
    ChangeOnce,
    /// The value of a register.
    Read,
    /// The last change of a register in its epoch.
    Stop,
    /// That a register has no value.
    Delete,
    /// To discard a register's state once no member needs it.
    Forget,
    /// To lead the log.
    Lead,
}

/// A client request, and a digit that is unique to it.
pub(super) type Wish = (Want, u8);

#[derive(Clone)]
pub(super) struct Node {
    machine: Machine,
    /// The ticket of the write in flight.
    ticket: Option<Ticket>,
    /// Only members with a request have timers; the others retry nothing.
    has_timers: bool,
    /// The latest round that it has begun to store.
    round: u64,
    fault: &'static str,
}

#[derive(Clone)]
enum Machine {
    /// It has heard of something, or wants something. Before, it would only ask whether there is a
    /// choice, and multiply the states.
    Synod(Box<Synod<u8, Threshold, Threshold>>, bool),
    Witness(Box<Witness<Threshold, Threshold>>),
    Register(Box<User>),
    Log(Box<Follower>),
}

pub(super) fn bytes<T: Canonical>(value: &T) -> Vec<u8> {
    let mut buffer = vec![0; T::LEN_MAX];
    let bytes = value.to_bytes(&mut buffer);
    bytes.map(<[u8]>::to_vec).unwrap_or_default()
}

/// An acceptor's stored state, unless it is invalid, as with a vote that has no promise.
fn memory<V: Canonical>(disk: &Disk) -> Option<Memory<V>> {
    let record = disk.records(MEMORY).next_back();
    record.map_or(Some(Memory::BLANK), |record| {
        Memory::from_bytes(record).ok()
    })
}

/// Time is fixed at its maximum, so an equally long timeout involves no randomness.
pub(super) fn config(seat: &Seat<'_, World>) -> Config<Threshold, Threshold> {
    let (promise, accept) = match (seat.fault, seat.me) {
        ("rules-differ", 0) => (1, NODES),
        ("rules-differ", _) => (NODES, 1),
        _ => seat.plan.quorums,
    };
    let rule = read_write(MemberSet::first(NODES), promise, accept);
    Config {
        me: Member::new(seat.me).unwrap_or(Member::FIRST),
        epoch: Epoch::FIRST,
        rule: rule.expect("quorums that meet"),
        learners: MemberSet::EMPTY,
        patience: Duration::MAX,
    }
}

impl Process for Node {
    type Plan = World;
    type Wish = Wish;
    type Fact = Fact;
    const CHORES: u8 = 3;

    fn plan(chance: &mut Random) -> (usize, World) {
        (NODES, chance.pick(&worlds(1)))
    }

    fn start(seat: Seat<'_, World>) -> Self {
        let (config, now) = (config(&seat), seat.now);
        let kind = seat.plan.kind();
        // The last one keeps no values.
        let witness: MemberSet = Member::new(NODES - 1).into_iter().collect();
        let witnesses = match kind {
            "witness" | "tied" => witness,
            _ => MemberSet::EMPTY,
        };
        let machine = if witnesses.contains(config.me) {
            let memory = memory(seat.disk).unwrap_or(Memory::BLANK);
            Machine::Witness(Witness::restore(config, memory, seat.seed).into())
        } else if kind == "log" {
            Machine::Log(Follower::restore(&seat, config).into())
        } else if matches!(kind, "register" | "tied") {
            let memory = memory(seat.disk).unwrap_or(Memory::BLANK);
            let register = Register::restore(config, memory, seat.seed).with_witnesses(witnesses);
            let register = register.expect("witnesses that are no quorum");
            Machine::Register(User::new(register, config, seat.fault).into())
        } else {
            let memory = memory(seat.disk).unwrap_or(Memory::BLANK);
            let synod = Synod::restore(config, memory, seat.seed, now).with_witnesses(witnesses);
            let synod = synod.expect("witnesses that are no quorum");
            Machine::Synod(synod.into(), memory.promised().is_some())
        };
        Node {
            machine,
            ticket: None,
            has_timers: !seat.plan.wishes[seat.me].is_empty(),
            round: 0,
            fault: seat.fault,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        match input {
            Input::Time => match &mut self.machine {
                Machine::Synod(synod, true) => synod.handle_timeout(now),
                Machine::Register(user) => user.register.handle_timeout(now),
                Machine::Log(follower) => follower.handle_timeout(),
                Machine::Synod(..) | Machine::Witness(_) => {}
            },
            Input::Packet(from, packet) => {
                if let Some(from) = Member::new(from) {
                    self.machine.hear(now, from, packet);
                }
            }
            Input::Written(_, is_stored) => {
                if let Some(ticket) = self.ticket.take() {
                    self.machine.end_write(now, &ticket, is_stored);
                }
            }
            Input::Wish((want, digit)) => match &mut self.machine {
                Machine::Synod(synod, has_begun) => {
                    *has_begun |= synod.propose(now, *digit).is_ok();
                }
                Machine::Witness(_) => {}
                Machine::Register(user) => user.ask(now, *want, *digit, out),
                Machine::Log(follower) => follower.ask(*want, *digit),
            },
        }
    }

    fn serve(&mut self, now: Instant, out: &mut Out<Fact>) -> bool {
        (0..Self::CHORES).any(|chore| self.do_chore(chore, now, out))
    }

    /// Something for the application, a write, or a packet.
    fn do_chore(&mut self, chore: u8, now: Instant, out: &mut Out<Fact>) -> bool {
        match (chore, &mut self.machine) {
            (0, Machine::Register(user)) => user.serve(now, out),
            (0, Machine::Log(follower)) => follower.serve(out),
            (0, _) => false,
            (1, machine) => {
                let Some((promised, mut record, ticket)) = machine.poll_write() else {
                    return false;
                };
                self.round = promised.map_or(0, Ballot::round);
                self.ticket = Some(ticket);
                if self.fault == "votes-ahead" && record.len() > VOTED_ROUND {
                    record[VOTED_ROUND] += 1;
                }
                match machine {
                    Machine::Log(_) => out.append(JOURNAL, &record),
                    _ => out.replace(MEMORY, &record),
                }
                true
            }
            (_, machine) => {
                let packet = machine.poll_packet();
                packet.is_some_and(|(to, packet)| {
                    out.send(to.index(), &packet);
                    true
                })
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let is_waiting = match &self.machine {
            Machine::Synod(synod, has_begun) => *has_begun && synod.poll_timeout().is_some(),
            Machine::Witness(_) => false,
            Machine::Register(user) => user.register.poll_timeout().is_some(),
            Machine::Log(follower) => follower.is_waiting(),
        };
        (self.has_timers && is_waiting).then_some(Instant::ZERO)
    }

    fn print(&self, print: &mut Print<'_>) {
        match &self.machine {
            Machine::Synod(synod, has_begun) => print.value(&(synod, has_begun)),
            Machine::Witness(witness) => print.value(witness),
            Machine::Register(user) => print.value(user),
            Machine::Log(follower) => print.value(follower),
        }
    }

    fn print_disk(disk: &Disk, print: &mut Print<'_>) {
        match disk.records(JOURNAL).next().and(Journal::read(disk)) {
            Some(journal) => print.value(&(journal, disk.records(KEPT).next_back())),
            None => print.value(disk),
        }
    }

    fn words(packet: &[u8]) -> String {
        if let Ok(message) = Message::<u8>::from_bytes(packet) {
            return format!("{message:?}");
        }
        let message = Message::<register::State>::from_bytes(packet);
        message.map_or_else(|_| log::words(packet), |message| format!("{message:?}"))
    }

    fn testify(&self, disk: &Disk, sent: &[(usize, Vec<u8>)], facts: &mut Vec<Fact>) {
        let is_readable = match &self.machine {
            Machine::Synod(synod, _) => {
                facts.extend(
                    synod
                        .chosen()
                        .map(|value| Fact::Knows(0, Value::from(*value))),
                );
                testify(disk, sent, |value: &u8| Some(Value::from(*value)), facts)
            }
            Machine::Witness(_) => testify(disk, sent, |_: &[u8; 0]| None, facts),
            Machine::Register(_) => testify(disk, sent, |state| Some(register::code(state)), facts),
            Machine::Log(_) => Journal::read(disk).map(|journal| journal.testify(sent, facts)),
        };
        if is_readable.is_none() {
            facts.push(Fact::Breaks(VOTE_IS_PROMISED));
        }
    }

    /// By the latest round that it has begun or heard of as far as it matters to others.
    fn is_beyond(&self, world: &World) -> bool {
        let mut ahead = self.clone();
        if let Some(ticket) = ahead.ticket.take() {
            ahead.machine.end_write(Instant::MAX, &ticket, true);
        }
        let next = ahead.machine.poll_write();
        let next = next.map_or(self.round, |(promised, ..)| {
            promised.map_or(0, Ballot::round)
        });
        next > world.rounds
    }
}

/// Where a record of an acceptor has the last byte of the round in which it voted.
const VOTED_ROUND: usize = 15;

impl Machine {
    /// Delivers a packet. An invalid one is ignored.
    fn hear(&mut self, now: Instant, from: Member, packet: &[u8]) {
        match self {
            Machine::Synod(synod, has_begun) => {
                *has_begun = true;
                let message = Message::from_bytes(packet);
                let _ = message.map(|message| synod.handle_message(now, from, message));
            }
            Machine::Witness(witness) => {
                let message = Message::<[u8; 0]>::take(packet);
                let _ = message.map(|(message, _)| witness.handle_message(from, &message));
            }
            Machine::Register(user) => {
                let message = Message::from_bytes(packet);
                let _ = message.map(|message| user.register.handle_message(now, from, message));
            }
            Machine::Log(follower) => follower.hear(from, packet),
        }
    }

    fn end_write(&mut self, now: Instant, ticket: &Ticket, is_stored: bool) {
        let _ = match (self, is_stored) {
            (Machine::Synod(synod, _), true) => synod.handle_persisted(now, ticket),
            (Machine::Synod(synod, _), false) => synod.handle_persist_failed(ticket),
            (Machine::Witness(witness), true) => witness.handle_persisted(ticket),
            (Machine::Witness(witness), false) => witness.handle_persist_failed(ticket),
            (Machine::Register(user), true) => user.register.handle_persisted(now, ticket),
            (Machine::Register(user), false) => user.register.handle_persist_failed(ticket),
            (Machine::Log(follower), _) => follower.end_write(ticket, is_stored),
        };
    }

    /// The next write, and what is promised with it.
    fn poll_write(&mut self) -> Option<(Option<Ballot>, Vec<u8>, Ticket)> {
        match self {
            Machine::Synod(synod, _) => synod.poll_persist().map(taken),
            Machine::Witness(witness) => witness.poll_persist().map(taken),
            Machine::Register(user) => user.register.poll_persist().map(taken),
            Machine::Log(follower) => follower.poll_write(),
        }
    }

    fn poll_packet(&mut self) -> Option<(Member, Vec<u8>)> {
        match self {
            Machine::Synod(synod, _) => synod.poll_transmit().map(packet),
            Machine::Witness(witness) => witness.poll_transmit::<u8>().map(packet),
            Machine::Register(user) => user.register.poll_transmit().map(packet),
            Machine::Log(follower) => follower.poll_packet(),
        }
    }
}

fn taken<V: Canonical>(write: Write<'_, Memory<V>>) -> (Option<Ballot>, Vec<u8>, Ticket) {
    let (promised, record) = (write.fact().promised(), bytes(write.fact()));
    (promised, record, write.into_ticket())
}

fn packet<V: Canonical>(transmit: Transmit<V>) -> (Member, Vec<u8>) {
    (transmit.to, bytes(&transmit.message))
}

/// What follows from what an acceptor holds and sends; none if its disk cannot be read. A witness
/// has no code for a value.
fn testify<V: Canonical + Copy + PartialEq>(
    disk: &Disk,
    sent: &[(usize, Vec<u8>)],
    code: impl Fn(&V) -> Option<Value>,
    facts: &mut Vec<Fact>,
) -> Option<()> {
    let memory = memory::<V>(disk)?;
    let (promised, vote) = (memory.promised(), memory.vote().copied());
    let voted = vote.map(|vote| vote.ballot);
    let mut stored = vec![Fact::Promised(promised)];
    stored.extend(vote.map(|vote| match code(&vote.value) {
        Some(value) => Fact::Voted(0, vote.ballot, value),
        None => Fact::Witnessed(vote.ballot),
    }));
    for (_, packet) in sent {
        let is_stored = match Message::<V>::from_bytes(packet).ok()? {
            Message::Promise { ballot, vote: told } => promised == Some(ballot) && vote == told,
            Message::PromiseUnseen {
                ballot,
                voted: told,
            } => promised == Some(ballot) && voted == Some(told),
            Message::Accepted { ballot } => voted == Some(ballot),
            Message::Accept(Vote { ballot, value }) => {
                stored.extend(code(&value).map(|value| Fact::Proposed(0, ballot, value)));
                promised >= Some(ballot)
            }
            Message::Prepare { ballot } | Message::AcceptUnseen { ballot, .. } => {
                promised >= Some(ballot)
            }
            Message::Refused { .. } | Message::Chosen { .. } => true,
        };
        stored.extend((!is_stored).then_some(Fact::Breaks(SENT_IS_STORED)));
    }
    // Stored facts precede the knowledge that follows from them.
    facts.splice(0..0, stored);
    Some(())
}
