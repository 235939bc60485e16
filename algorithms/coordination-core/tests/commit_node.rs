//! The machines of atomic commit behind one interface, for the simulations and the scenario tests.

use coordination_core::commit::paxos::{self, Memory};
use coordination_core::commit::*;
use coordination_core::{Duration, Instant, Member, MemberSet};
use serde::{Deserialize, Serialize};

use crate::ms;

pub(crate) const TIMEOUT: Duration = ms(100);

pub(crate) fn member(index: usize) -> Member {
    Member::new(index).unwrap()
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Protocol {
    TwoPhase(Presumption),
    Paxos,
}

impl Protocol {
    pub(crate) const ALL: [Self; 4] = [
        Self::TwoPhase(Presumption::Nothing),
        Self::TwoPhase(Presumption::Abort),
        Self::TwoPhase(Presumption::Commit),
        Self::Paxos,
    ];

    /// The first members are the coordinators, and the others are participants.
    pub(crate) const fn coordinators(self) -> usize {
        match self {
            Self::TwoPhase(_) => 1,
            Self::Paxos => 3,
        }
    }

    pub(crate) fn parties(self, me: usize, participants: MemberSet) -> Parties {
        Parties {
            coordinators: MemberSet::first(self.coordinators()),
            participants: participants.difference(MemberSet::single(member(me))),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) enum Stored {
    Record(Record),
    Paxos(paxos::Record),
    Entry(Entry),
    Promise(Promise),
}

impl Stored {
    /// What it means for a participant's data.
    pub(crate) const fn change(self) -> Option<Change> {
        match self {
            Self::Record(_) | Self::Paxos(_) => None,
            Self::Entry(entry) => entry.change,
            Self::Promise(promise) => Some(Change::Promise(promise)),
        }
    }
}

/// The tables are tiny, so that every machine soon forgets a transaction that has ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Node {
    TwoPhase(Box<Coordinator<2>>),
    /// With the records that its storage holds.
    Paxos(Box<paxos::Coordinator<1>>, Vec<(Transaction, Memory)>),
    Manager(Box<ResourceManager<2>>),
    Plain(Box<Participant<2>>),
}

impl Node {
    pub(crate) fn new(protocol: Protocol, me: usize, seed: u64) -> Self {
        match protocol {
            _ if me >= protocol.coordinators() => {
                Self::Manager(Box::new(ResourceManager::new(TIMEOUT)))
            }
            Protocol::TwoPhase(rule) => Self::TwoPhase(Box::new(Coordinator::new(rule, TIMEOUT))),
            Protocol::Paxos => {
                let all = MemberSet::first(protocol.coordinators());
                let coordinator = paxos::Coordinator::new(member(me), all, TIMEOUT, seed);
                Self::Paxos(Box::new(coordinator.unwrap()), Vec::new())
            }
        }
    }

    pub(crate) fn plain() -> Self {
        Self::Plain(Box::new(Participant::new(TIMEOUT)))
    }

    /// A record of another kind of node is skipped; only a damaged disk has one.
    pub(crate) fn recover(&mut self, now: Instant, stored: Stored) -> Result<(), Full> {
        match (self, stored) {
            (Self::TwoPhase(it), Stored::Record(record)) => it.recover(now, record),
            (Self::Manager(it), Stored::Entry(entry)) => it.recover(now, entry),
            (Self::Plain(it), Stored::Promise(promise)) => it.recover(now, promise),
            (Self::Paxos(_, records), Stored::Paxos(record)) => {
                apply(records, record);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn begin(
        &mut self,
        now: Instant,
        transaction: Transaction,
        participants: MemberSet,
        until: Instant,
    ) -> Result<(), BeginError> {
        match self {
            Self::TwoPhase(it) => it.begin(now, transaction, participants, until),
            Self::Paxos(it, _) => it.begin(now, transaction, participants, until),
            Self::Manager(_) | Self::Plain(_) => panic!("a participant begins nothing"),
        }
    }

    /// Whether the work is admitted. Every error means that it must not be done.
    pub(crate) fn join(
        &mut self,
        now: Instant,
        transaction: Transaction,
        parties: Parties,
        until: Instant,
    ) -> bool {
        match self {
            Self::Manager(it) => it.join(now, transaction, parties, until).is_ok(),
            Self::Plain(it) => it.join(transaction, parties, until).is_ok(),
            Self::TwoPhase(_) | Self::Paxos(..) => false,
        }
    }

    /// Whether the vote counts. Every error means that the transaction was aborted meanwhile.
    pub(crate) fn vote(&mut self, transaction: Transaction, vote: Vote) -> bool {
        match self {
            Self::Manager(it) => it.vote(transaction, vote).is_ok(),
            Self::Plain(it) => it.vote(transaction, vote).is_ok(),
            Self::TwoPhase(_) | Self::Paxos(..) => false,
        }
    }

    pub(crate) fn handle_message(
        &mut self,
        now: Instant,
        from: Member,
        transaction: Transaction,
        message: paxos::Message,
    ) -> Result<(), Contradiction> {
        use paxos::Message::Commit;
        match (self, message) {
            (Self::Paxos(it, _), _) => it.handle_message(now, from, transaction, message),
            (Self::TwoPhase(it), Commit(m)) => it.handle_message(now, from, transaction, m),
            (Self::Manager(it), Commit(m)) => it.handle_message(now, from, transaction, m)?,
            (Self::Plain(it), Commit(m)) => it.handle_message(from, transaction, m)?,
            (_, message) => panic!("{message:?} is for a Paxos coordinator"),
        }
        Ok(())
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        match self {
            Self::TwoPhase(it) => it.handle_timeout(now),
            Self::Paxos(it, _) => it.handle_timeout(now),
            Self::Manager(it) => it.handle_timeout(now),
            Self::Plain(it) => it.handle_timeout(now),
        }
    }

    pub(crate) fn handle_persisted(&mut self, now: Instant, stored: Stored) {
        match (self, stored) {
            (Self::TwoPhase(it), Stored::Record(record)) => it.handle_persisted(now, record),
            (Self::Manager(it), Stored::Entry(entry)) => it.handle_persisted(now, entry),
            (Self::Plain(it), Stored::Promise(promise)) => it.handle_persisted(now, promise),
            (Self::Paxos(it, records), Stored::Paxos(record)) => {
                apply(records, record);
                it.handle_persisted(now, record);
            }
            (_, stored) => panic!("it has not asked for {stored:?}"),
        }
    }

    /// Does one read, if the node needs one. No write may be in flight.
    pub(crate) fn fetch(&mut self, now: Instant) -> bool {
        let Self::Paxos(it, records) = self else {
            return false;
        };
        let Some(transaction) = it.poll_fetch() else {
            return false;
        };
        let record = records.iter().find(|(of, _)| *of == transaction);
        it.handle_fetched(now, transaction, record.map(|(_, memory)| *memory));
        true
    }

    pub(crate) fn poll_persist(&self) -> Option<Stored> {
        match self {
            Self::TwoPhase(it) => it.poll_persist().map(Stored::Record),
            Self::Paxos(it, _) => it.poll_persist().map(Stored::Paxos),
            Self::Manager(it) => it.poll_persist().map(Stored::Entry),
            Self::Plain(it) => it.poll_persist().map(Stored::Promise),
        }
    }

    pub(crate) fn poll_transmit(&mut self) -> Option<Transmit<paxos::Message>> {
        let it = match self {
            Self::Paxos(it, _) => return it.poll_transmit(),
            Self::TwoPhase(it) => it.poll_transmit(),
            Self::Manager(it) => it.poll_transmit(),
            Self::Plain(it) => it.poll_transmit(),
        }?;
        Some(Transmit {
            to: it.to,
            transaction: it.transaction,
            message: paxos::Message::Commit(it.message),
        })
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        match self {
            Self::TwoPhase(it) => it.poll_timeout(),
            Self::Paxos(it, _) => it.poll_timeout(),
            Self::Manager(it) => it.poll_timeout(),
            Self::Plain(it) => it.poll_timeout(),
        }
    }

    /// What a coordinator tells its client.
    pub(crate) fn decision(&self, transaction: Transaction) -> Option<Decision> {
        match self {
            Self::TwoPhase(it) => it.decision(transaction),
            Self::Paxos(it, _) => it.decision(transaction),
            Self::Manager(_) | Self::Plain(_) => None,
        }
    }

    /// A coordinator's open transactions.
    pub(crate) fn pending(&self) -> Vec<Pending> {
        match self {
            Self::TwoPhase(it) => it.transactions().collect(),
            Self::Paxos(it, _) => it.transactions().collect(),
            Self::Manager(_) | Self::Plain(_) => Vec::new(),
        }
    }

    /// Whether no transaction is open. A reported mismatch counts as ended.
    pub(crate) fn is_idle(&self) -> bool {
        match self {
            Self::TwoPhase(it) => it.transactions().next().is_none(),
            Self::Paxos(it, _) => it.transactions().next().is_none(),
            Self::Manager(it) => it.transactions().all(|it| it.is_mismatch()),
            Self::Plain(it) => it.transactions().next().is_none(),
        }
    }

    pub(crate) fn set_retired(&mut self, participants: MemberSet) {
        if let Self::TwoPhase(it) = self {
            it.set_retired(participants);
        }
    }

    pub(crate) fn forget(&mut self, transaction: Transaction) -> Result<(), ForgetError> {
        match self {
            Self::TwoPhase(it) => it.forget(transaction),
            Self::Paxos(it, _) => it.forget(transaction),
            Self::Manager(_) | Self::Plain(_) => panic!("this is no coordinator"),
        }
    }
}

fn apply(records: &mut Vec<(Transaction, Memory)>, record: paxos::Record) {
    let (paxos::Record::Open(transaction, _) | paxos::Record::Over(transaction)) = record;
    records.retain(|(of, _)| *of != transaction);
    if let paxos::Record::Open(_, memory) = record {
        records.push((transaction, memory));
    }
}
