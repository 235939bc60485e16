//! Paxos Commit in storms: three coordinators agree on each decision, and two members take part.

use std::collections::BTreeMap;

use coordination_core::commit::paxos::{Coordinator, Memory, Message, Record};
use coordination_core::commit::{self, Participant, Parties, Promise, Transaction, Vote};
use coordination_core::{Member, MemberSet};
use proof_kit::*;

use crate::commit_laws::{Fact, HASTY, Jury, Laws, store, vote};
use crate::ms;

const PATIENCE: Duration = ms(100);
const CHAIRS: usize = 3;
const MEMBERS: usize = 5;

/// A coordinator that says of every record that there is none.
const UNREAD: &str = "unread";

type Packet = (Transaction, Message);
type Medium = BTreeMap<Transaction, Memory>;

#[derive(Clone)]
enum Role {
    /// Its table is as small as can be, so that choices leave RAM and come back.
    Decides(Box<Coordinator<1>>, Medium, Option<Record>),
    TakesPart(Box<Participant<6>>, Option<Promise>),
}

#[derive(Clone)]
struct Peer {
    fault: &'static str,
    me: usize,
    /// The latest transaction of each coordinator that it has heard of. Their numbers are those of their coordinators, then of the next
    /// round.
    latest: [u64; CHAIRS],
    role: Role,
}

fn member(index: usize) -> Member {
    Member::new(index).unwrap()
}

fn others(me: usize) -> MemberSet {
    let takes_part = |other: &usize| *other != me;
    (CHAIRS..MEMBERS).filter(takes_part).map(member).collect()
}

fn apply(medium: &mut Medium, record: Record) {
    match record {
        Record::Open(transaction, memory) => medium.insert(transaction, memory),
        Record::Over(transaction) => medium.remove(&transaction),
    };
}

impl Peer {
    fn on_packet(&mut self, now: Instant, from: usize, packet: Packet, out: &mut Out<Fact>) {
        let (me, (transaction, message)) = (self.me, packet);
        match (&mut self.role, message) {
            (Role::Decides(coordinator, ..), _) => {
                let message = match message {
                    Message::Commit(commit::Message::Voted(_)) if self.fault == HASTY => {
                        Message::Commit(commit::Message::Voted(Vote::Yes))
                    }
                    message => message,
                };
                coordinator.handle_message(now, member(from), transaction, message);
            }
            (Role::TakesPart(participant, _), Message::Commit(message)) => {
                let latest = &mut self.latest[transaction.0 as usize % CHAIRS];
                let is_new = message == commit::Message::Prepare && transaction.0 > *latest;
                if transaction.0 > *latest {
                    *latest = transaction.0;
                    out.keep(1, &self.latest);
                }
                if is_new {
                    let parties = Parties {
                        coordinators: MemberSet::first(CHAIRS),
                        participants: others(me),
                    };
                    let until = now.saturating_add(PATIENCE);
                    if participant.join(transaction, parties, until).is_ok() {
                        participant
                            .vote(transaction, vote(transaction, me))
                            .unwrap();
                    }
                }
                // Somebody may have forgotten: that is for the laws to notice.
                let _ = participant.handle_message(member(from), transaction, message);
            }
            (Role::TakesPart(..), message) => panic!("a participant is sent {message:?}"),
        }
    }

    fn work(&mut self, now: Instant, out: &mut Out<Fact>) {
        match &mut self.role {
            Role::Decides(coordinator, medium, writing) => {
                while writing.is_none()
                    && let Some(transaction) = coordinator.poll_fetch()
                {
                    let stored = medium.get(&transaction).filter(|_| self.fault != UNREAD);
                    coordinator.handle_fetched(now, transaction, stored.copied());
                }
                store(writing, coordinator.poll_persist(), out);
                while let Some(it) = coordinator.poll_transmit() {
                    if let Some(decision) = coordinator.decision(it.transaction) {
                        out.tell(Fact::Decided(it.transaction, decision));
                    }
                    out.say(it.to.index(), &(it.transaction, it.message));
                }
            }
            Role::TakesPart(participant, writing) => {
                store(writing, participant.poll_persist(), out);
                while let Some(it) = participant.poll_transmit() {
                    let packet = (it.transaction, Message::Commit(it.message));
                    out.say(it.to.index(), &packet);
                }
            }
        }
    }
}

impl Process for Peer {
    type Plan = ();
    type Wish = ();
    type Fact = Fact;

    fn plan(_: &mut Random) -> (usize, ()) {
        (MEMBERS, ())
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let role = if seat.me < CHAIRS {
            let mut medium = Medium::new();
            for record in seat.disk.records(0) {
                apply(&mut medium, read(record).unwrap());
            }
            let all = MemberSet::first(CHAIRS);
            let coordinator = Coordinator::new(member(seat.me), all, PATIENCE, seat.seed);
            Role::Decides(Box::new(coordinator.unwrap()), medium, None)
        } else {
            let mut participant = Participant::new(PATIENCE);
            for promise in seat.disk.records(0) {
                let _ = participant.recover(seat.now, read(promise).unwrap());
            }
            Role::TakesPart(Box::new(participant), None)
        };
        Peer {
            fault: seat.fault,
            me: seat.me,
            latest: seat.disk.last(1).unwrap_or([0; CHAIRS]),
            role,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<Fact>) {
        let me = self.me;
        match (input, &mut self.role) {
            (Input::Packet(from, packet), _) => {
                if let Some(packet) = read(packet) {
                    self.on_packet(now, from, packet, out);
                }
            }
            (Input::Wish(()), Role::Decides(coordinator, ..)) => {
                let next = match self.latest[me] {
                    0 => me + CHAIRS,
                    latest => latest as usize + CHAIRS,
                };
                let until = now.saturating_add(PATIENCE.saturating_mul(2));
                let transaction = Transaction(next as u64);
                let begins = coordinator
                    .begin(now, transaction, others(me), until)
                    .is_ok();
                if begins {
                    self.latest[me] = next as u64;
                    out.keep(1, &self.latest);
                }
            }
            (Input::Time, Role::Decides(coordinator, ..)) => coordinator.handle_timeout(now),
            (Input::Written(_, is_stored), Role::Decides(coordinator, medium, writing)) => {
                if let Some(record) = writing.take().filter(|_| is_stored) {
                    apply(medium, record);
                    coordinator.handle_persisted(now, record);
                }
            }
            (Input::Time, Role::TakesPart(participant, _)) => participant.handle_timeout(now),
            (Input::Written(_, is_stored), Role::TakesPart(participant, writing)) => {
                if let Some(promise) = writing.take().filter(|_| is_stored) {
                    participant.handle_persisted(now, promise);
                    if let Promise::Decided(transaction, decision) = promise {
                        out.tell(Fact::Decided(transaction, decision));
                    }
                }
            }
            _ => {}
        }
        self.work(now, out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match &self.role {
            Role::Decides(coordinator, ..) => coordinator.poll_timeout(),
            Role::TakesPart(participant, _) => participant.poll_timeout(),
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        match &self.role {
            Role::Decides(coordinator, _, writing) => print.value(&(coordinator, writing)),
            Role::TakesPart(participant, writing) => print.value(&(participant, writing)),
        }
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Packet>(packet)
    }
}

impl Jury for Peer {
    const COORDINATORS: usize = CHAIRS;
}

#[test]
fn laws_of_commit_hold_where_coordinators_agree_by_paxos() {
    crate::storms::<Peer, Laws>(300);
}

#[test]
fn each_law_notices_its_fault_where_coordinators_agree() {
    crate::faults::<Peer, Laws>();
    let law = law("one-decision", "", Fault::Own(UNREAD));
    assert!(noticed::<Peer, Laws>(&law, 1_000).is_some(), "{law:?}");
}

#[test]
fn laws_of_commit_hold_wherever_one_of_several_coordinators_crashes() {
    crate::crash_points::<Peer, Laws>(3);
}
