//! Hashes and equality cover the state that affects behaviour, which a model checker relies on.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};

use clocks::Instant;
use paxos_core::synod::{Acceptor, Memory, Synod};
use paxos_core::{Ballot, Epoch};

use crate::cluster::{Cluster, Node, config, member, replayed};

pub(crate) fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

fn form(node: &Node) -> u64 {
    let mut hasher = DefaultHasher::new();
    node.canonical(&mut hasher);
    hasher.finish()
}

#[test]
fn form_of_a_log_has_its_votes_and_its_parked_stop() {
    let leader = &Cluster::led_by(3, 0).nodes[0];
    let mut forms = HashSet::from([form(leader)]);
    for command in [1, 2] {
        let mut node = leader.clone();
        node.propose(command).unwrap();
        assert!(forms.insert(form(&node)));
        for next in [1, 2] {
            let mut stopping = node.clone();
            stopping.stop(next).unwrap();
            assert!(forms.insert(form(&stopping)));
        }
    }
}

#[test]
fn failed_write_leaves_no_trace_in_the_form() {
    let node = &mut Cluster::led_by(3, 0).nodes[0];
    node.propose(1).unwrap();
    let before = form(node);
    let ticket = node.poll_persist().unwrap().into_ticket();
    assert_ne!(form(node), before);
    node.handle_persist_failed(&ticket).unwrap();
    assert_eq!(form(node), before);
}

#[test]
fn form_of_a_journal_ignores_repeated_records() {
    let form = |journal: &[Vec<u8>]| {
        let mut hasher = DefaultHasher::new();
        replayed::<u32>(journal).canonical(&mut hasher);
        hasher.finish()
    };
    let journal = &Cluster::led_by(3, 0).journals[1][..];
    assert_eq!(form(journal), form(&[journal, journal].concat()));
    assert_ne!(form(journal), form(&[]));
}

#[test]
fn acceptors_differ_by_durability_but_not_by_incarnation() {
    let [mut one, other] = [1, 2].map(|incarnation| {
        let mut acceptor = Acceptor::restore(Memory::<u32>::BLANK, incarnation);
        acceptor.handle_prepare(Ballot::first(Epoch::FIRST, member(1)));
        acceptor
    });
    assert!(one == other && hash(&one) == hash(&other));
    let _ticket = one.poll_persist().unwrap().into_ticket();
    assert!(one != other && hash(&one) != hash(&other));
}

#[test]
fn synods_differ_by_deadline_but_not_by_seed() {
    let [one, reseeded, later] = [(1, 0), (2, 0), (1, 5)].map(|(seed, micros)| {
        let now = Instant::from_micros(micros);
        let mut node = Synod::restore(config(0, 3, Epoch::FIRST), Memory::BLANK, seed, now);
        node.propose(now, 7_u32).unwrap();
        node
    });
    assert!(one == reseeded && hash(&one) == hash(&reseeded));
    assert!(one != later && hash(&one) != hash(&later));
}
