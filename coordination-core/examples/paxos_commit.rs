//! Shows whether a transaction blocks when its coordinator crashes.
//!
//! Run it with `cargo run -p coordination-core --example paxos_commit --features paxos`.
//!
//! Two banks vote yes on a payment. The first coordinator crashes, after a different number of
//! messages in each run. With one coordinator this is two-phase commit, and the banks may be left
//! in doubt. With three it is Paxos Commit, and any two coordinators can finish. The banks run the
//! same code in both cases.

use std::collections::{BTreeMap, VecDeque};

use coordination_core::commit::paxos::{Coordinator, Memory, Message, Record};
use coordination_core::commit::{Participant, Parties, Standing, Transaction, Vote};
use coordination_core::{Duration, Instant, Member, MemberSet};

const PAYMENT: Transaction = Transaction(4711);
const PATIENCE: Duration = Duration::from_millis(100);
const BANKS: usize = 2;

/// A coordinator and its simulated disk.
struct Chair {
    coordinator: Coordinator<4>,
    medium: BTreeMap<Transaction, Memory>,
}

impl Chair {
    fn new(me: usize, chairs: usize) -> Self {
        let all = MemberSet::first(chairs);
        let coordinator = Coordinator::new(member(me), all, PATIENCE, me as u64);
        Self {
            coordinator: coordinator.expect("it is one of them"),
            medium: BTreeMap::new(),
        }
    }

    /// Reads and writes what the coordinator needs.
    fn serve(&mut self, now: Instant) {
        loop {
            if let Some(transaction) = self.coordinator.poll_fetch() {
                let stored = self.medium.get(&transaction).copied();
                self.coordinator.handle_fetched(now, transaction, stored);
            } else if let Some(record) = self.coordinator.poll_persist() {
                match record {
                    Record::Open(transaction, memory) => self.medium.insert(transaction, memory),
                    Record::Over(transaction) => self.medium.remove(&transaction),
                };
                self.coordinator.handle_persisted(now, record);
            } else {
                return;
            }
        }
    }
}

/// The payment's status at both banks, ten seconds after the first coordinator has received
/// `lives_for` messages and crashed.
pub(crate) fn run(chairs: usize, lives_for: usize) -> [Option<Standing>; BANKS] {
    let mut now = Instant::ZERO;
    let until = now.saturating_add(Duration::from_secs(1));
    let mut coordinators: Vec<_> = (0..chairs).map(|me| Chair::new(me, chairs)).collect();
    let mut banks = [const { Participant::<4>::new(PATIENCE) }; BANKS];
    let all: MemberSet = (chairs..chairs + BANKS).map(member).collect();
    for (index, bank) in banks.iter_mut().enumerate() {
        let parties = Parties {
            coordinators: MemberSet::first(chairs),
            participants: all.difference(MemberSet::single(member(chairs + index))),
        };
        bank.join(PAYMENT, parties, until).expect("room for one");
        bank.vote(PAYMENT, Vote::Yes).expect("the first vote");
    }
    let first = &mut coordinators[0].coordinator;
    first.begin(now, PAYMENT, all, until).expect("room for one");

    let (mut heard, mut packets) = (0, VecDeque::new());
    for _ in 0..2_000 {
        for (me, chair) in coordinators.iter_mut().enumerate() {
            if me > 0 || heard <= lives_for {
                chair.serve(now);
                while let Some(it) = chair.coordinator.poll_transmit() {
                    packets.push_back((me, it.to, it.message));
                }
            }
        }
        for (index, bank) in banks.iter_mut().enumerate() {
            while let Some(promise) = bank.poll_persist() {
                bank.handle_persisted(now, promise);
            }
            while let Some(it) = bank.poll_transmit() {
                packets.push_back((chairs + index, it.to, Message::Commit(it.message)));
            }
        }
        let Some((from, to, packet)) = packets.pop_front() else {
            now = now.saturating_add(Duration::from_millis(10));
            for chair in &mut coordinators {
                chair.coordinator.handle_timeout(now);
            }
            banks.iter_mut().for_each(|bank| bank.handle_timeout(now));
            continue;
        };
        let (to, from) = (to.index(), member(from));
        heard += usize::from(to == 0);
        if to == 0 && heard > lives_for {
            continue;
        }
        match packet {
            Message::Commit(message) if to >= chairs => {
                let bank = &mut banks[to - chairs];
                bank.handle_message(from, PAYMENT, message)
                    .expect("nobody lies");
            }
            message => {
                let chair = &mut coordinators[to].coordinator;
                chair.handle_message(now, from, PAYMENT, message);
            }
        }
    }
    banks.map(|bank| bank.standing(PAYMENT))
}

fn member(index: usize) -> Member {
    Member::new(index).expect("a small number")
}

fn main() {
    for chairs in [1, 3] {
        println!("{chairs} coordinator(s). The first one crashes after");
        for lives_for in 0..8 {
            let [one, other] = run(chairs, lives_for).map(|standing| match standing {
                Some(Standing::Decided(decision)) => format!("{decision:?}"),
                _ => "in doubt".into(),
            });
            println!("  {lives_for} messages: {one}, {other}");
        }
    }
}
