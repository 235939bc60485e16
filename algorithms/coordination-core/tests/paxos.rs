//! What Paxos Commit coordinators keep in storage and in RAM.

use std::collections::BTreeMap;

use coordination_core::commit::paxos::{ConfigError, Coordinator, Memory, Message, Record};
use coordination_core::commit::{self, Decision, Transaction, Vote};
use coordination_core::{Instant, MemberSet};

use crate::commit_node::member;
use crate::ms;

const NOW: Instant = Instant::ZERO;
const COORDINATORS: MemberSet = MemberSet::from_bits(0b111);

/// Three coordinators with room for one transaction each, and what the only participant was told.
struct Group {
    paxos_nodes: Vec<(Coordinator<1>, BTreeMap<Transaction, Memory>)>,
    told: BTreeMap<Transaction, Decision>,
}

impl Group {
    fn new() -> Self {
        let paxos_node = |me| Coordinator::new(me, COORDINATORS, ms(100), 1).unwrap();
        let paxos_nodes = COORDINATORS
            .iter()
            .map(|me| (paxos_node(me), BTreeMap::new()));
        Self {
            paxos_nodes: paxos_nodes.collect(),
            told: BTreeMap::new(),
        }
    }

    /// The participant sends a message to a coordinator.
    fn say(&mut self, to: usize, transaction: u64, message: commit::Message) {
        let (paxos_node, _) = &mut self.paxos_nodes[to];
        let message = Message::Commit(message);
        paxos_node.handle_message(NOW, member(3), Transaction(transaction), message);
    }

    /// A coordinator begins a transaction, and the participant votes yes.
    fn begin(&mut self, at: usize, transaction: u64) {
        let ((paxos_node, _), bank) = (&mut self.paxos_nodes[at], MemberSet::single(member(3)));
        let begun = paxos_node.begin(NOW, Transaction(transaction), bank, Instant::MAX);
        assert_eq!(begun, Ok(()));
        self.say(at, transaction, commit::Message::Voted(Vote::Yes));
    }

    /// Delivers messages and fires timers until nothing more happens.
    fn settle(&mut self) {
        for round in 0..100 {
            let now = crate::at(round * 20);
            for me in COORDINATORS {
                let (paxos_node, storage) = &mut self.paxos_nodes[me.index()];
                paxos_node.handle_timeout(now);
                while let Some(it) = paxos_node.poll_fetch() {
                    paxos_node.handle_fetched(now, it, storage.get(&it).copied());
                }
                while let Some(record) = paxos_node.poll_persist() {
                    match record {
                        Record::Open(it, memory) => storage.insert(it, memory),
                        Record::Over(it) => storage.remove(&it),
                    };
                    paxos_node.handle_persisted(now, record);
                }
                while let Some(it) = self.paxos_nodes[me.index()].0.poll_transmit() {
                    if let Some((other, _)) = self.paxos_nodes.get_mut(it.to.index()) {
                        other.handle_message(now, me, it.transaction, it.message);
                    } else if let Message::Commit(commit::Message::Decided { decision, .. }) =
                        it.message
                    {
                        self.told.insert(it.transaction, decision);
                    }
                }
            }
        }
    }

    fn records(&self) -> Vec<usize> {
        self.paxos_nodes.iter().map(|(_, it)| it.len()).collect()
    }
}

#[test]
fn records_stay_until_every_participant_has_confirmed_the_outcome() {
    let mut group = Group::new();
    group.begin(0, 1);
    group.settle();
    // Another coordinator answers an inquiry, without knowing the other participants.
    group.say(1, 1, commit::Message::Inquire);
    group.settle();
    group.say(1, 1, commit::Message::Acknowledged);
    group.settle();
    assert_eq!(group.records(), [1, 1, 1]);

    group.say(0, 1, commit::Message::Acknowledged);
    group.settle();
    assert_eq!(group.records(), [0, 0, 0]);
    assert_eq!(group.told, [(Transaction(1), Decision::Commit)].into());
}

#[test]
fn coordinators_with_full_tables_still_help_each_other() {
    let mut group = Group::new();
    (0..3).for_each(|me| group.begin(me, me as u64));
    group.settle();
    assert_eq!(
        group.told.into_values().collect::<Vec<_>>(),
        [Decision::Commit; 3]
    );
}

#[test]
fn choice_that_has_left_ram_is_read_back() {
    let mut group = Group::new();
    group.begin(0, 0);
    group.settle();
    // Inquiries about unknown transactions fill the cache.
    for unknown in 1..9 {
        group.say(1, unknown, commit::Message::Inquire);
        group.settle();
        assert_eq!(group.told[&Transaction(unknown)], Decision::Abort);
    }
    group.paxos_nodes[0].0 = Coordinator::new(member(0), COORDINATORS, ms(100), 2).unwrap();
    group.told.clear();
    group.say(2, 0, commit::Message::Inquire);
    group.settle();
    assert_eq!(group.told, [(Transaction(0), Decision::Commit)].into());
}

#[test]
fn participant_cannot_end_a_choice() {
    let (mut paxos_node, _) = Group::new().paxos_nodes.remove(0);
    let before = paxos_node.clone();
    let over = Message::Over(Decision::Abort);
    paxos_node.handle_message(NOW, member(3), Transaction(1), over);
    assert_eq!(paxos_node, before);
}

#[test]
fn coordinator_has_to_be_among_the_coordinators() {
    for coordinators in [COORDINATORS, MemberSet::EMPTY] {
        let made = Coordinator::<1>::new(member(3), coordinators, ms(100), 1);
        assert_eq!(made, Err(ConfigError::Stranger));
    }
}

/// With timers they would ask each other about transactions that are long over.
#[test]
fn coordinator_that_only_helps_has_no_timer() {
    let (mut paxos_node, _) = Group::new().paxos_nodes.remove(0);
    let ballot = paxos_core::Ballot::first(paxos_core::Epoch::FIRST, member(1));
    let prepare = Message::Agree(paxos_core::synod::Message::Prepare { ballot });
    paxos_node.handle_message(NOW, member(1), Transaction(1), prepare);
    paxos_node.handle_fetched(NOW, Transaction(1), None);
    assert!(paxos_node.poll_persist().is_some());
    assert_eq!(paxos_node.poll_timeout(), None);
}

/// After a deletion, a late inquiry can start a Paxos instance that never ends.
#[test]
fn attempt_to_answer_a_question_is_given_up() {
    let mut group = Group::new();
    group.say(0, 1, commit::Message::Inquire);
    let (mut paxos_node, _) = group.paxos_nodes.remove(0);
    paxos_node.handle_fetched(NOW, Transaction(1), None);
    paxos_node.handle_timeout(crate::at(3_199));
    assert_eq!(paxos_node.poll_timeout(), Some(crate::at(3_200)));
    paxos_node.handle_timeout(crate::at(3_200));
    assert_eq!(paxos_node.poll_timeout(), None);
}
