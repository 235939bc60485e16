//! Shows whether a transaction blocks when its coordinator crashes.
//!
//! Run it with `cargo run -p quorate-coordination-core --example paxos_commit --features paxos`.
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
const TIMEOUT: Duration = Duration::from_millis(100);
const BANKS: usize = 2;

/// A coordinator and its simulated disk.
struct Host {
    coordinator: Coordinator<4>,
    storage: BTreeMap<Transaction, Memory>,
}

impl Host {
    fn new(me: usize, paxos_nodes: usize) -> Self {
        let all = MemberSet::first(paxos_nodes);
        let coordinator = Coordinator::new(member(me), all, TIMEOUT, me as u64);
        Self {
            coordinator: coordinator.expect("it is one of them"),
            storage: BTreeMap::new(),
        }
    }

    /// Reads and writes what the coordinator needs.
    fn serve(&mut self, now: Instant) {
        loop {
            if let Some(transaction) = self.coordinator.poll_fetch() {
                let stored = self.storage.get(&transaction).copied();
                self.coordinator.handle_fetched(now, transaction, stored);
            } else if let Some(record) = self.coordinator.poll_persist() {
                match record {
                    Record::Open(transaction, memory) => self.storage.insert(transaction, memory),
                    Record::Over(transaction) => self.storage.remove(&transaction),
                };
                self.coordinator.handle_persisted(now, record);
            } else {
                return;
            }
        }
    }
}

/// The payment's status at both banks, ten seconds after the first coordinator has received
/// `crash_after` messages and crashed.
pub(crate) fn run(paxos_nodes: usize, crash_after: usize) -> [Option<Standing>; BANKS] {
    let mut now = Instant::ZERO;
    let until = now.saturating_add(Duration::from_secs(1));
    let mut coordinators: Vec<_> = (0..paxos_nodes)
        .map(|me| Host::new(me, paxos_nodes))
        .collect();
    let mut banks = [const { Participant::<4>::new(TIMEOUT) }; BANKS];
    let all: MemberSet = (paxos_nodes..paxos_nodes + BANKS).map(member).collect();
    for (index, bank) in banks.iter_mut().enumerate() {
        let parties = Parties {
            coordinators: MemberSet::first(paxos_nodes),
            participants: all.difference(MemberSet::single(member(paxos_nodes + index))),
        };
        bank.join(PAYMENT, parties, until).expect("room for one");
        bank.vote(PAYMENT, Vote::Yes).expect("the first vote");
    }
    let first = &mut coordinators[0].coordinator;
    first.begin(now, PAYMENT, all, until).expect("room for one");

    let (mut heard, mut packets) = (0, VecDeque::new());
    for _ in 0..2_000 {
        for (me, paxos_node) in coordinators.iter_mut().enumerate() {
            if me > 0 || heard <= crash_after {
                paxos_node.serve(now);
                while let Some(it) = paxos_node.coordinator.poll_transmit() {
                    packets.push_back((me, it.to, it.message));
                }
            }
        }
        for (index, bank) in banks.iter_mut().enumerate() {
            while let Some(promise) = bank.poll_persist() {
                bank.handle_persisted(now, promise);
            }
            while let Some(it) = bank.poll_transmit() {
                packets.push_back((paxos_nodes + index, it.to, Message::Commit(it.message)));
            }
        }
        let Some((from, to, packet)) = packets.pop_front() else {
            now = now.saturating_add(Duration::from_millis(10));
            for paxos_node in &mut coordinators {
                paxos_node.coordinator.handle_timeout(now);
            }
            banks.iter_mut().for_each(|bank| bank.handle_timeout(now));
            continue;
        };
        let (to, from) = (to.index(), member(from));
        heard += usize::from(to == 0);
        if to == 0 && heard > crash_after {
            continue;
        }
        match packet {
            Message::Commit(message) if to >= paxos_nodes => {
                let bank = &mut banks[to - paxos_nodes];
                bank.handle_message(from, PAYMENT, message)
                    .expect("no node is Byzantine");
            }
            message => {
                let paxos_node = &mut coordinators[to].coordinator;
                paxos_node.handle_message(now, from, PAYMENT, message);
            }
        }
    }
    banks.map(|bank| bank.standing(PAYMENT))
}

fn member(index: usize) -> Member {
    Member::new(index).expect("a small number")
}

fn main() {
    for paxos_nodes in [1, 3] {
        println!("{paxos_nodes} coordinator(s). The first one crashes after");
        for crash_after in 0..8 {
            let [one, other] = run(paxos_nodes, crash_after).map(|standing| match standing {
                Some(Standing::Decided(decision)) => format!("{decision:?}"),
                _ => "in doubt".into(),
            });
            println!("  {crash_after} messages: {one}, {other}");
        }
    }
}
