//! Members recover from the journals and registers that the first release stored.
//!
//! `tests/specimens/README.md` says how the fixture was made. It never changes.

use std::assert_matches;
use std::collections::BTreeMap;

use clocks::{Canonical, DecodeError, Instant};
use paxos_core::multi::{Entry, Recovered, Role};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::Memory;
use paxos_core::{Ballot, Epoch};
use quorum::systems::Threshold;

use crate::cluster::{Cluster, WINDOW, config, member};
use crate::roles::version;

const FIXTURE: &str = include_str!("../specimens/members.txt");

/// A register of one member.
type Value = Register<u32, Threshold, Threshold>;

/// The fixture's records by name. The file has one per line, in hexadecimal.
fn fixture() -> BTreeMap<&'static str, Vec<Vec<u8>>> {
    let mut fixture = BTreeMap::<_, Vec<_>>::new();
    for line in FIXTURE.lines() {
        let (name, digits) = line.split_once(": ").expect("a name");
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("two digits");
        let record = (0..digits.len()).step_by(2).map(byte).collect();
        fixture.entry(name).or_default().push(record);
    }
    fixture
}

/// The history behind the fixture, with two leaders. The first member has compacted the slots
/// before 3, and the last has a vote in its own ballot that no other member has seen.
fn fixture_history() -> Cluster {
    let mut cluster = Cluster::led_by(3, 0);
    for command in 1..=5 {
        cluster.nodes[0]
            .propose(command * 70_000)
            .expect("it leads");
        cluster.settle();
    }
    cluster.nodes[0].compact(paxos_core::multi::Slot::new(3));
    cluster.nodes[0].propose(6).expect("it leads");
    cluster.settle();
    cluster.down.insert(member(0));
    cluster.pass(1_000);
    cluster.lead(2);
    cluster.nodes[2].propose(7).expect("it leads");
    cluster.persist(2);
    cluster
}

/// Changes a register from `before` to `next`, and returns its stored state.
fn change(memory: Memory<State<u32>>, before: Option<u32>, next: u32) -> Memory<State<u32>> {
    let mut node: Value = Register::restore(config(0, 1, Epoch::FIRST), memory, 9);
    node.request(Instant::ZERO).expect("it is idle");
    let mut stored = memory;
    loop {
        if let Some(turn) = node.poll_turn(Instant::ZERO) {
            assert_eq!(turn.current().map(|state| *state.value()), before);
            turn.write(next);
        }
        if let Some(write) = node.poll_persist() {
            stored = *write.fact();
            let ticket = write.into_ticket();
            let done = node.handle_persisted(Instant::ZERO, &ticket);
            done.expect("its own ticket");
        }
        if let Some(outcome) = node.poll_outcome() {
            assert_matches!(outcome, Outcome::Applied(state) if *state.value() == next);
            return stored;
        }
    }
}

#[test]
#[ignore = "writes the fixture, which only the first release may do"]
fn specimens_are_written() {
    let line = |name: &str, bytes: &[u8]| {
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{name}: {digits}\n")
    };
    let mut text = String::new();
    for (journal, name) in fixture_history()
        .journals
        .iter()
        .zip(["log 0", "log 1", "log 2"])
    {
        text.extend(journal.iter().map(|record| line(name, record)));
    }
    let memory = change(change(Memory::BLANK, None, 5), Some(5), 70_000);
    let mut buffer = [0; 64];
    text += &line("register", memory.to_bytes(&mut buffer).expect("room"));
    let path = std::env::var_os("SPECIMENS").expect("where to write them");
    std::fs::write(path, text).expect("a file to write");
}

#[test]
fn members_recover_the_log_that_the_first_release_stored() {
    let commands = [70_000, 140_000, 210_000, 280_000, 350_000, 6].map(Entry::Command);
    let mut stored = fixture();
    let mut cluster = Cluster::new(3);
    for (index, name) in ["log 0", "log 1", "log 2"].into_iter().enumerate() {
        cluster.journals[index] = stored.remove(name).expect(name);
        // The first member's compacted slots survive only in its application's state.
        cluster.applied[index] = match index {
            0 => commands[..3].to_vec(),
            _ => Vec::new(),
        };
        cluster.restart(index);
        cluster.apply(index);
    }
    // Each member can apply at once what its journal records as chosen.
    assert_eq!(cluster.applied[0], commands[..5]);
    assert_eq!(cluster.applied[1], commands);
    assert_eq!(cluster.applied[2], commands);
    let first = Ballot::first(Epoch::FIRST, member(0));
    assert!(
        cluster
            .nodes
            .iter()
            .all(|node| node.role() == Role::Follower)
    );
    assert!(
        cluster.nodes[2]
            .ballot()
            .is_some_and(|ballot| ballot > first)
    );

    // The next leader's quorum includes the last member, so it completes that member's proposal.
    cluster.down.insert(member(0));
    cluster.lead(1);
    cluster.down.remove(member(0));
    cluster.nodes[1].propose(8).expect("it leads");
    cluster.pass(1_000);
    let all = [&commands[..], &[Entry::Command(7), Entry::Command(8)]].concat();
    for index in 0..3 {
        assert_eq!(cluster.applied[index], all, "member {index}");
        cluster.restart(index);
    }
    cluster.lead(0);
    cluster.nodes[0].propose(9).expect("it leads");
    cluster.settle();
    let all = [&all[..], &[Entry::Command(9)]].concat();
    assert!(cluster.all_applied(&all));
}

#[test]
fn a_register_recovers_the_state_that_the_first_release_stored() {
    let stored = &fixture()["register"][0];
    let memory = Memory::<State<u32>>::from_bytes(stored).expect("a whole memory");
    let state = memory.vote().expect("it has accepted something").value;
    assert_eq!((*state.value(), version(&state)), (70_000, 2));
    let next = change(memory, Some(70_000), 8);
    change(next, Some(8), 9);
}

#[test]
fn a_corrupt_fixture_is_refused_with_the_right_error() {
    let stored = fixture();
    let read = |bytes: &[u8]| Memory::<State<u32>>::from_bytes(bytes).err();
    let memory = &stored["register"][0];
    assert_eq!(
        read(&memory[..memory.len() - 1]),
        Some(DecodeError::TooShort)
    );
    let mut other = memory.clone();
    other[0] = 3;
    assert_eq!(read(&other), Some(DecodeError::NotCanonical), "three parts");
    // A vote under an invalid promise of round 0.
    let mut other = memory.clone();
    other[1..9].fill(0);
    assert_eq!(read(&other), Some(DecodeError::NotCanonical));

    let replay = |record: &[u8]| Recovered::<u32, WINDOW>::blank().replay(record).err();
    let record = stored["log 2"].last().expect("there are some");
    assert_eq!(replay(record), None);
    let cut = &record[..record.len() - 1];
    assert_eq!(replay(cut), Some(DecodeError::TooShort));
    // A vote above the promise.
    let mut other = record.clone();
    other[..8].fill(0);
    assert_eq!(replay(&other), Some(DecodeError::NotCanonical));
}
