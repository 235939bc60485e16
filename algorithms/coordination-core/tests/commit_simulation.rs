//! Two-phase commit and Paxos Commit in the simulations and the model checker of `proof-kit`.
//!
//! The driver does only what the docs require. It stores its transaction counter and the retired
//! participants, queues clients in order, and hands every request for work to the participant.

use std::collections::{BTreeMap, VecDeque};

use coordination_core::MemberSet;
use coordination_core::commit::paxos::Message::Commit;
use coordination_core::commit::{
    BeginError, Change, Message, Presumption, Promise, Transaction, Vote, paxos,
};
use proof_kit::search::small::Bounds;
use proof_kit::*;

use crate::commit_invariants::{Checker, Fact, HASTY, Request, Work};
use crate::commit_node::{Node, Protocol, Stored, TIMEOUT, member};

/// A planted bug: a Paxos coordinator's storage reports every record as missing.
const UNREAD: &str = "unread";

const JOURNAL: u8 = 0;
const COUNTER: u8 = 1;
const RETIRED: u8 = 2;

/// The work, a message, or both.
type Packet = (Transaction, Option<Work>, Option<paxos::Message>);

#[derive(Clone, Hash)]
pub(crate) struct Peer<const COORDINATORS: usize> {
    protocol: Protocol,
    fault: &'static str,
    me: usize,
    node: Node,
    writing: Option<Stored>,
    /// The greatest transaction number that a coordinator has used or seen.
    counter: u64,
    queue: VecDeque<(usize, Work)>,
    /// The transactions whose clients wait.
    begun: BTreeMap<Transaction, (usize, Work)>,
    /// When slow work is done.
    working: BTreeMap<Transaction, Instant>,
    failure: Option<String>,
}

/// In the first transactions all vote yes.
fn vote(transaction: Transaction, me: usize) -> Vote {
    match transaction.0.wrapping_mul(7) % 16 + me as u64 {
        11 => Vote::No,
        13 | 15 => Vote::ReadOnly,
        _ => Vote::Yes,
    }
}

fn deadline(now: Instant, work: Work) -> Instant {
    now.saturating_add(TIMEOUT.saturating_mul(if work.is_slow { 8 } else { 2 }))
}

impl<const COORDINATORS: usize> Peer<COORDINATORS> {
    pub(crate) fn has_clients(&self) -> bool {
        !self.queue.is_empty() || !self.begun.is_empty()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.node.is_idle() && !self.has_clients()
    }

    fn vote(&mut self, transaction: Transaction, out: &mut Out<Fact>) {
        let vote = vote(transaction, self.me);
        if self.node.vote(transaction, vote) && vote == Vote::No {
            out.tell(Fact::VotedNo(transaction));
        }
    }

    fn on_packet(&mut self, now: Instant, from: usize, packet: Packet, out: &mut Out<Fact>) {
        let (me, (transaction, work, message)) = (self.me, packet);
        if let Some(work) = work {
            let parties = self.protocol.parties(me, work.participants);
            let is_joined = self
                .node
                .join(now, transaction, parties, deadline(now, work));
            let is_slow = work.is_slow && work.participants.iter().next_back() == Some(member(me));
            if is_joined && is_slow {
                let done = now.saturating_add(TIMEOUT.saturating_mul(3));
                self.working.insert(transaction, done);
            } else if is_joined {
                self.vote(transaction, out);
            }
        }
        let message = match message {
            None => return,
            Some(Commit(Message::Voted(_))) if self.fault == HASTY => {
                Commit(Message::Voted(Vote::Yes))
            }
            Some(message) => message,
        };
        if me < COORDINATORS {
            self.counter = self.counter.max(transaction.0);
        }
        if message == Commit(Message::Inquire)
            && transaction.0 as usize % COORDINATORS == me
            && !self.begun.contains_key(&transaction)
            && self.node.decision(transaction).is_none()
        {
            out.tell(Fact::InquiredAboutForgotten);
        }
        if let Err(error) = self
            .node
            .handle_message(now, member(from), transaction, message)
        {
            out.tell(Fact::Failed(format!("{transaction:?}: {error}")));
        }
    }

    fn retire(&mut self, participants: MemberSet, out: &mut Out<Fact>) {
        out.keep(RETIRED, &participants);
        self.node.set_retired(participants);
        for it in self.node.pending() {
            if it.decision.is_some()
                && it.missing.is_subset(participants)
                && let Err(error) = self.node.forget(it.transaction)
            {
                out.tell(Fact::Failed(error.to_string()));
            }
        }
    }

    fn serve_clients(&mut self, now: Instant, out: &mut Out<Fact>) {
        self.begun.retain(|transaction, (client, _)| {
            let Some(decision) = self.node.decision(*transaction) else {
                return true;
            };
            out.tell(Fact::Decided(*transaction, decision));
            out.tell(Fact::Answered(*client));
            false
        });
        while let Some(&(client, work)) = self.queue.front() {
            let count = COORDINATORS as u64;
            let transaction = Transaction((self.counter / count + 1) * count + self.me as u64);
            match self
                .node
                .begin(now, transaction, work.participants, deadline(now, work))
            {
                Ok(()) => {}
                Err(BeginError::Full) => return,
                Err(error) => return out.tell(Fact::Failed(error.to_string())),
            }
            self.counter = transaction.0;
            out.keep(COUNTER, &self.counter);
            self.queue.pop_front();
            self.begun.insert(transaction, (client, work));
            for to in work.participants.iter().filter(|_| work.is_apart) {
                let packet: Packet = (transaction, Some(work), None);
                out.say(to.index(), &packet);
            }
        }
    }

    fn poll(&mut self, now: Instant, out: &mut Out<Fact>) {
        if let (UNREAD, Node::Paxos(_, records)) = (self.fault, &mut self.node) {
            records.clear();
        }
        while self.writing.is_none() && self.node.fetch(now) {}
        loop {
            self.serve_clients(now, out);
            let Some(it) = self.node.poll_transmit() else {
                break;
            };
            let work = self.begun.get(&it.transaction).map(|(_, work)| *work);
            let is_prepare = it.message == Commit(Message::Prepare);
            let work = work.filter(|work| is_prepare && !work.is_apart);
            let packet: Packet = (it.transaction, work, Some(it.message));
            out.say(it.to.index(), &packet);
        }
        if self.writing.is_none() {
            self.writing = self.node.poll_persist();
            self.writing.inspect(|it| out.append(JOURNAL, &write(it)));
        }
    }
}

impl<const COORDINATORS: usize> Process for Peer<COORDINATORS> {
    type Plan = Protocol;
    type Wish = Request;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, Protocol) {
        match COORDINATORS {
            1 => (3 + chance.index(2), chance.pick(&Protocol::ALL[..3])),
            _ => (5, Protocol::Paxos),
        }
    }

    /// Paxos Commit can do without a coordinator, but needs every participant.
    fn is_exposed(_: &Protocol, hazard: Hazard, node: usize) -> bool {
        hazard != Hazard::SlowMember || COORDINATORS == 1 || node < COORDINATORS
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::SlowMember if COORDINATORS == 1 => Response::CallersDuty(
                "A transaction waits for all its participants, so keep a slow one out of those that can do without it.",
            ),
            Hazard::Slowdown => Response::CallersDuty(
                "Choose a timeout above the time that a vote takes, or every transaction aborts.",
            ),
            Hazard::WipedDisk | Hazard::RolledBackDisk => Response::CallersDuty(
                "Do not start a node with a lost or restored store while its transactions are open.",
            ),
            Hazard::DamagedRecord => {
                Response::CallersDuty("Checksum the records, and do not start with a damaged one.")
            }
            Hazard::DuplicateId => Response::CallersDuty("Run one process for each member."),
            Hazard::ForeignCluster => {
                Response::CallersDuty("Let the transport refuse messages of other clusters.")
            }
            Hazard::HungDisk | Hazard::ClockJump | Hazard::Overload | Hazard::SlowMember => {
                Response::Survives
            }
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, Protocol>) -> Self {
        let mut node = Node::new(*seat.plan, seat.me, seat.seed);
        node.set_retired(seat.disk.last(RETIRED).unwrap_or(MemberSet::EMPTY));
        let mut records = seat.disk.records(JOURNAL).filter_map(read);
        let recovered = records.try_for_each(|stored| node.recover(seat.now, stored));
        Peer {
            protocol: *seat.plan,
            fault: seat.fault,
            me: seat.me,
            node,
            writing: None,
            counter: seat.disk.last(COUNTER).unwrap_or(0),
            queue: VecDeque::new(),
            begun: BTreeMap::new(),
            working: BTreeMap::new(),
            failure: recovered.err().map(|error| error.to_string()),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Request>, out: &mut Out<Fact>) {
        if let Some(failure) = self.failure.take() {
            out.tell(Fact::Failed(failure));
        }
        match input {
            Input::Packet(from, packet) => self.on_packet(now, from, read(packet).unwrap(), out),
            Input::Wish(&Request::Pay(client, work)) => {
                let mut waiting = self.queue.iter().chain(self.begun.values());
                if !waiting.any(|it| it.0 == client) {
                    self.queue.push_back((client, work));
                }
            }
            Input::Wish(Request::Retire(participants)) => self.retire(*participants, out),
            Input::Time => {
                self.node.handle_timeout(now);
                let done = self.working.extract_if(.., |_, done| *done <= now);
                for (transaction, _) in done.collect::<Vec<_>>() {
                    self.vote(transaction, out);
                }
            }
            Input::Written(_, is_stored) => {
                if let Some(stored) = self.writing.take().filter(|_| is_stored) {
                    self.node.handle_persisted(now, stored);
                    if let Some(Change::Promise(Promise::Decided(it, decision))) = stored.change() {
                        out.tell(Fact::Decided(it, decision));
                    }
                }
            }
        }
        self.poll(now, out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let done = self.working.values().copied();
        done.chain(self.node.poll_timeout()).min()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        match read::<Packet>(packet) {
            Some((transaction, _, Some(Commit(message)))) => {
                format!("{message:?} {}", transaction.0)
            }
            Some((transaction, _, Some(message))) => format!("{message:?} {}", transaction.0),
            Some((transaction, _, None)) => format!("Work {}", transaction.0),
            None => words::<Packet>(packet),
        }
    }
}

type TwoPhase = Peer<1>;
type Paxos = Peer<3>;

#[slow]
#[test]
fn two_phase_commit_responds_to_hazards_as_declared() {
    crate::hazard_checks::check::<TwoPhase, Checker>("two-phase commit", 100);
}

#[slow]
#[test]
fn paxos_commit_responds_to_hazards_as_declared() {
    crate::hazard_checks::check::<Paxos, Checker>("Paxos Commit", 50);
}

#[slow]
#[test]
fn two_phase_commit_keeps_its_invariants_in_simulation() {
    crate::simulate::<TwoPhase, Checker>(1_000);
}

#[slow]
#[test]
fn two_phase_commit_keeps_its_invariants_at_every_crash_point() {
    crate::crash_points::<TwoPhase, Checker>(20);
}

#[slow]
#[test]
fn each_two_phase_commit_invariant_detects_its_fault_alone() {
    crate::faults::<TwoPhase, Checker>();
    // A node that decides before that is stored, or stores nothing, is noticed too.
    for seeded in [Fault::ReportsEarly, Fault::LosesWrites] {
        let law = law("one-decision", "", seeded);
        assert!(
            noticed::<TwoPhase, Checker>(&law, 1_000).is_some(),
            "{law:?}"
        );
    }
}

/// One transaction, every order of events, two crashes. Timers fire at any moment.
#[slow]
#[test]
fn two_phase_commit_passes_model_checking() {
    for (name, presumption) in [
        ("nothing", Presumption::Nothing),
        ("abort", Presumption::Abort),
        ("commit", Presumption::Commit),
    ] {
        let work = Work {
            participants: MemberSet::from_bits(0b110),
            // Late work matters only where a commit is presumed.
            is_apart: presumption == Presumption::Commit,
            is_slow: false,
        };
        let bounds = Bounds {
            wishes: vec![vec![Request::Pay(0, work)]],
            crashes: 2,
            is_reduced: true,
            ..Bounds::default()
        };
        crate::search::<TwoPhase, Checker>(name, (3, Protocol::TwoPhase(presumption)), bounds);
    }
}

#[slow]
#[test]
fn paxos_commit_keeps_its_invariants_in_simulation() {
    crate::simulate::<Paxos, Checker>(300);
}

#[slow]
#[test]
fn each_paxos_commit_invariant_detects_its_fault_alone() {
    crate::faults::<Paxos, Checker>();
    let law = law("one-decision", "", Fault::Own(UNREAD));
    assert!(noticed::<Paxos, Checker>(&law, 1_000).is_some(), "{law:?}");
}

#[slow]
#[test]
fn paxos_commit_keeps_its_invariants_at_every_crash_point() {
    crate::crash_points::<Paxos, Checker>(3);
}
