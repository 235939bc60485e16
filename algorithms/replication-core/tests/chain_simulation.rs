//! Simulation and model checking of a chain. Member 0 models the Raft group, and alone changes the
//! view.

mod checker;
mod search;

use proof_kit::*;
use replication_core::chain::{
    Change, Config, Health, Message, Node, ProposeError, ReadError, Record, Snapshot, Step, Ticket,
    View, ViewError,
};
use serde::{Deserialize, Serialize};

pub(crate) use self::checker::Checker;
use crate::support::{self, TIMEOUT, member};

const MEMBERS: usize = 5;
const LEASE: Duration = TIMEOUT.saturating_mul(4);
/// A planted bug: a member serves reads without a lease.
const NO_LEASE: &str = "reads-without-lease";
/// A planted bug: a member serves a dirty read without waiting for the commit.
const DIRTY: &str = "reads-when-dirty";
/// A planted bug: a member removes a silent peer without the Raft group.
const SELF_MADE: &str = "decides-alone";
/// A planted bug: a member does not require the configured number of copies.
const ANY_LENGTH: &str = "requires-no-copies";
/// No fault: member 1 is never removed, so it stays the head. No disk hazard strikes it.
const HEAD_STAYS: &str = "head-stays";
/// No fault: the head queues one command of each client, and proposes them in order of arrival.
const QUEUES: &str = "queues";
/// No fault: the lease is four round trips of the slowdown hazard.
const LONG_LEASE: &str = "long-lease";
/// A command belongs to the client with its number modulo this. The window holds four commands.
const CLIENTS: usize = 16;
/// The files of a member.
const LOG: u8 = 0;
const STATE: u8 = 1;

/// Commands are numbers. The odd ones write one key, the even ones another.
type Chain = Node<u32, MEMBERS, 4>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// In model checking, only requests remove and append members, and time advances by whole
    /// leases.
    is_small: bool,
    copies_min: usize,
    /// One write is open at a time. Several would overtake each other on these links, and the wait
    /// for their retransmission would hide a slow member.
    is_serial: bool,
}

#[derive(Debug, Serialize, Deserialize)]
enum Packet {
    Chain(Message<u32>),
    Propose(Change),
    /// Asks the group for the views after this epoch, as a Raft member replays its log.
    Fetch(u64),
    Views(Vec<View<MEMBERS>>),
    State(Snapshot, Vec<u32>),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Wish {
    Write(u32),
    /// Reads this key.
    Read(u32),
    Change(Step),
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    Applied(u64, u32),
    Reads,
    /// The key, and the number of commands applied to the state that was read.
    Read(u32, usize),
    /// The node reports that it has lost something.
    Lost(String),
    Met(&'static str),
}

#[derive(Clone, Hash)]
pub(crate) struct Peer {
    me: usize,
    members: usize,
    fault: &'static str,
    is_small: bool,
    /// The group's view, or the latest that a member has heard of.
    view: View<MEMBERS>,
    /// All views of the group; empty at a member.
    views: Vec<View<MEMBERS>>,
    node: Chain,
    /// Why its records were refused. The next one replaces them.
    refusal: Option<String>,
    state: Vec<u32>,
    queue: Vec<u32>,
    writing: Option<Ticket>,
    /// A key, and the index that the answer waits for.
    reading: Option<(u32, u64)>,
    asks: Instant,
}

impl Peer {
    fn decide(&mut self, change: Change, out: &mut Out<Fact>) {
        if self.fault == HEAD_STAYS && change.step == Step::Remove(member(1)) {
            return;
        }
        // A refused change has no effect, and the log goes on.
        if self.view.apply(change).is_ok() {
            self.views.push(self.view.clone());
            out.keep(STATE, &self.views);
            let packet = Packet::Views(vec![self.view.clone()]);
            (1..self.members).for_each(|to| out.say(to, &packet));
        }
    }

    fn on_view(&mut self, now: Instant, view: View<MEMBERS>, out: &mut Out<Fact>) {
        if view.epoch() <= self.view.epoch() {
            return;
        }
        match self.node.handle_view(now, &view) {
            Ok(()) => {}
            Err(ViewError::Forgotten) => {
                out.tell(Fact::Lost(format!("{view:?} counts on it")));
                out.say(
                    0,
                    &Packet::Propose(view.change(Step::Remove(member(self.me)))),
                );
            }
            Err(error) => panic!("{error}"),
        }
        self.view = view;
    }

    fn on_packet(&mut self, now: Instant, from: usize, packet: Packet, out: &mut Out<Fact>) {
        match (packet, self.me) {
            (Packet::Propose(change), 0) => self.decide(change, out),
            (Packet::Fetch(epoch), 0) => {
                let later = self.views.iter().filter(|it| it.epoch() > epoch);
                out.say(from, &Packet::Views(later.cloned().collect()));
            }
            (Packet::Propose(_) | Packet::Fetch(_), _) | (_, 0) => {}
            (Packet::Chain(message), _) => {
                if message.epoch < self.node.view().epoch()
                    && !self.view.members().contains(&member(from))
                {
                    out.tell(Fact::Met("messages of removed members"));
                }
                self.node.handle_message(now, member(from), &message);
                if self.node.health() == Health::StorageLost {
                    out.tell(Fact::Lost(format!("{message:?} of {from}")));
                }
            }
            (Packet::Views(views), _) => {
                views.into_iter().for_each(|it| self.on_view(now, it, out));
            }
            (Packet::State(snapshot, state), _) => {
                if self.node.can_install(snapshot) {
                    self.state = state;
                    out.keep(STATE, &self.state);
                    self.node.handle_installed(snapshot);
                    out.tell(Fact::Met("snapshots"));
                }
            }
        }
    }

    fn on_read(&mut self, now: Instant, key: u32, out: &mut Out<Fact>) {
        let index = match (self.node.read(now, |it| it % 2 == key), self.fault) {
            (Ok(_), DIRTY) | (Err(ReadError::NoLease), NO_LEASE) => 0,
            (Ok(index), _) => index,
            (Err(ReadError::NoLease | ReadError::Outside), _) => return,
        };
        if index > self.state.len() as u64 {
            out.tell(Fact::Met("reads that wait"));
        }
        self.reading = Some((key, index));
        out.tell(Fact::Reads);
    }

    fn work(&mut self, now: Instant, out: &mut Out<Fact>) {
        if let Some(why) = self.refusal.clone().filter(|_| self.view.epoch() == 0) {
            out.tell(Fact::Lost(why));
            out.keep(STATE, &self.state);
        }
        self.node.handle_timeout(now);
        while let Some((index, command)) = self.node.poll_committed() {
            self.state.push(*command);
            out.tell(Fact::Applied(index, *command));
            if index % 2 == 0 {
                out.keep(STATE, &self.state);
                self.node.compact(index);
            }
        }
        while !self.queue.is_empty() && self.node.propose(self.queue[0]).is_ok() {
            self.queue.remove(0);
        }
        if let Some((key, _)) = self.reading.take_if(|it| it.1 <= self.state.len() as u64) {
            out.tell(Fact::Read(key, self.state.len()));
        }
        if let Some(record) = self.node.poll_persist().filter(|_| self.writing.is_none()) {
            match self.refusal {
                Some(_) => out.store(LOG, &record),
                None => out.append(LOG, &write(&record)),
            }
            self.writing = Some(record.ticket());
        }
        while let Some(it) = self.node.poll_transmit() {
            out.say(it.to.index(), &Packet::Chain(it.message));
        }
        if let Some(to) = self.node.poll_snapshot() {
            out.say(
                to.index(),
                &Packet::State(self.node.snapshot(), self.state.clone()),
            );
        }
        if let Some(change) = self
            .node
            .poll_change()
            .filter(|it| !self.is_small || it.step == Step::Confirm)
        {
            out.say(0, &Packet::Propose(change));
            let mut own = self.view.clone();
            if self.fault == SELF_MADE && own.apply(change).is_ok() {
                self.on_view(now, own, out);
            }
        }
        self.ask(now, out);
    }

    fn ask(&mut self, now: Instant, out: &mut Out<Fact>) {
        // A deadline further away than a lease comes from a wrong clock reading.
        if now < self.asks && self.asks <= now.saturating_add(LEASE) {
            return;
        }
        if self.is_small {
            self.asks = now.saturating_add(LEASE);
            return;
        }
        self.asks = now.saturating_add(TIMEOUT.saturating_mul(2));
        out.say(0, &Packet::Fetch(self.view.epoch()));
        let can_work = self.writing.is_none() && self.node.health() != Health::StorageStalled;
        if can_work && !self.view.members().contains(&member(self.me)) {
            let change = self.view.change(Step::Append(member(self.me)));
            out.say(0, &Packet::Propose(change));
        }
    }
}

fn copies_min(seat: &Seat<'_, Plan>) -> usize {
    match seat.fault {
        ANY_LENGTH => 1,
        _ => seat.plan.copies_min,
    }
}

/// The node and the state that a disk holds, or why they do not fit together.
fn recover(config: Config, seat: &Seat<'_, Plan>) -> Result<(Chain, Vec<u32>), String> {
    let state: Vec<u32> = seat
        .disk
        .last(STATE)
        .filter(|_| seat.me > 0)
        .unwrap_or_default();
    let mut node = Chain::restore(config, copies_min(seat), state.len() as u64, seat.now);
    for record in seat.disk.records(LOG) {
        let record: Record<Vec<u32>, MEMBERS> = read(record).ok_or("a record is unreadable")?;
        node.recover(&record).map_err(|error| error.to_string())?;
    }
    Ok((node, state))
}

impl Process for Peer {
    type Plan = Plan;
    type Wish = Wish;
    type Fact = Fact;

    const FAULTS: &'static [&'static str] = &[DIRTY, HEAD_STAYS, QUEUES, LONG_LEASE];

    fn plan(chance: &mut Random) -> (usize, Plan) {
        let (members, is_small) = (3 + chance.index(3), false);
        // With two members and a hung disk there is no second copy.
        let copies_min = 1 + usize::from(members > 3 && chance.chance(500));
        (
            members,
            Plan {
                is_small,
                copies_min,
                is_serial: false,
            },
        )
    }

    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Plan) {
        let (members, mut plan) = Self::plan(chance);
        plan.is_serial = hazard == Hazard::SlowMember;
        (members, plan)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(Response::CallersDuty(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                "Remove the member, then start it with `Node::join` and an empty state."
            }
            Hazard::DamagedRecord => {
                "Checksum each record, and treat a damaged one as a wiped disk."
            }
            Hazard::DuplicateId => "Run one process for each member index.",
            Hazard::ForeignCluster => "Keep the messages of other chains away.",
            Hazard::Overload => "Queue the commands that `propose` refuses, in order of arrival.",
            Hazard::SlowMember => "Every write passes through every member, so remove a slow one.",
            Hazard::Slowdown => "Choose a lease of at least four round trips.",
            _ => return Some(Response::Survives),
        }))
    }

    fn is_exposed(_: &Plan, hazard: Hazard, node: usize) -> bool {
        let loses_data = matches!(hazard, Hazard::WipedDisk | Hazard::RolledBackDisk);
        node > usize::from(loses_data)
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let first: Vec<_> = (1..seat.members.min(4)).map(member).collect();
        let first = View::new(&first).unwrap();
        let config = Config {
            me: member(seat.me),
            lease: LEASE.saturating_mul(if seat.fault == LONG_LEASE { 5 } else { 1 }),
            drift: 50_000,
            life: seat.seed,
        };
        let (node, state, refusal) = match recover(config, &seat) {
            Ok((node, state)) if node.view().epoch() > 0 => (node, state, None),
            Ok(_) if first.is_confirmed(config.me) => (
                Chain::found(config, copies_min(&seat), first.clone(), seat.now),
                Vec::new(),
                None,
            ),
            blank => (
                Chain::join(config, copies_min(&seat), seat.now),
                Vec::new(),
                blank.err(),
            ),
        };
        let views = match seat.me {
            0 => seat.disk.last(STATE).unwrap_or(vec![first]),
            _ => Vec::new(),
        };
        Peer {
            me: seat.me,
            members: seat.members,
            fault: seat.fault,
            is_small: seat.plan.is_small,
            view: views.last().unwrap_or(node.view()).clone(),
            views,
            refusal,
            node,
            state,
            queue: Vec::new(),
            writing: None,
            reading: None,
            asks: seat.now,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        match input {
            Input::Packet(from, packet) => {
                if let Some(packet) = read(packet) {
                    self.on_packet(now, from, packet, out);
                }
            }
            Input::Wish(Wish::Change(step)) => self.decide(self.view.change(*step), out),
            Input::Wish(Wish::Write(command)) if self.fault == QUEUES => {
                let is_own = |it: &u32| it.abs_diff(*command).is_multiple_of(CLIENTS as u32);
                if self.is_leader() && !self.queue.iter().any(is_own) {
                    self.queue.push(*command);
                }
            }
            Input::Wish(Wish::Write(command)) => match self.node.propose(*command) {
                // The client tries again, here or at the head.
                Ok(_) | Err(ProposeError::NotHead(_) | ProposeError::Full(_)) => {}
            },
            Input::Wish(Wish::Read(key)) => self.on_read(now, *key, out),
            Input::Written(_, is_stored) => {
                if let Some(ticket) = self.writing.take().filter(|_| is_stored) {
                    self.node.handle_persisted(ticket);
                    self.refusal = None;
                }
            }
            Input::Time => {}
        }
        if self.me > 0 {
            self.work(now, out);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let timeout = self.node.poll_timeout().filter(|_| !self.is_small);
        (self.me > 0).then(|| timeout.unwrap_or(Instant::MAX).min(self.asks))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Packet>(packet)
    }

    fn is_leader(&self) -> bool {
        self.view.head() == Some(member(self.me))
    }
}

#[slow]
#[test]
fn the_chain_keeps_its_invariants_in_simulation() {
    support::simulate::<Peer, Checker>(500);
}

#[slow]
#[test]
fn each_chain_invariant_detects_its_fault_alone() {
    support::faults::<Peer, Checker>(&[
        ("fresh-reads", Fault::Own(DIRTY)),
        ("fresh-reads", Fault::ClocksRunAway),
        ("one-order", Fault::Forgets),
    ]);
}

#[slow]
#[test]
fn chain_meets_each_hazard_as_declared() {
    support::hazards::<Peer, Checker>("chain", 50);
}

#[slow]
#[test]
fn member_behind_an_intact_head_may_start_from_a_wiped_or_older_disk() {
    let options = storm::Options {
        fault: Fault::Own(HEAD_STAYS),
        ..Default::default()
    };
    for hazard in [Hazard::WipedDisk, Hazard::RolledBackDisk] {
        support::withstands::<Peer, Checker>(hazard, 100, options);
    }
}

#[test]
fn head_that_queues_under_the_overload_hazard_serves_every_client() {
    let fault = Fault::Own(QUEUES);
    let options = storm::Options {
        fault,
        ..Default::default()
    };
    support::withstands::<Peer, Checker>(Hazard::Overload, 2, options);
}

/// With a round trip that is longer than the lease, members remove each other and few reads succeed.
#[slow]
#[test]
fn a_slowdown_needs_a_long_lease_for_progress_but_not_for_safety() {
    let options = |fault, only| storm::Options {
        fault,
        only,
        ..Default::default()
    };
    let long_lease = options(Fault::Own(LONG_LEASE), None);
    support::withstands::<Peer, Checker>(Hazard::Slowdown, 20, long_lease);
    for law in Checker::laws() {
        let intact = options(Fault::None, Some(law.name));
        support::withstands::<Peer, Checker>(Hazard::Slowdown, 10, intact);
    }
    let planted = options(Fault::Own(NO_LEASE), Some("fresh-reads"));
    let run = |seed| hazard::run::<Peer, Checker>(Hazard::Slowdown, seed, planted);
    assert!((1..=500).any(|seed| run(seed).breach.is_some()));
}
