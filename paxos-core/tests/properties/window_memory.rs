//! `Multi` with its window in the caller's memory. Tests run on threads with the default stack.

use std::hash::{DefaultHasher, Hasher};

use clocks::{Canonical, Instant};
use paxos_core::multi::{
    Chain, Entry, Link, MemoryTooSmall, Multi, ReadState, Recovered, Slot, SlotVote, Survey,
    WindowMemory,
};
use paxos_core::{Bytes, Config, EnterError, Epoch, HeapBytes};
use quorum::Member;
use quorum::systems::Threshold;

use crate::extremes::config;

const NOW: Instant = Instant::ZERO;

type Alone<V, const W: usize, M> = Multi<V, Threshold, Threshold, 1, W, M>;

fn blank<V: Canonical + Clone + Eq, const W: usize>() -> Recovered<V, W, Vec<SlotVote<V>>> {
    Recovered::blank_in(vec![SlotVote::EMPTY; W]).unwrap()
}

fn lead<V: Canonical + Clone + Eq, const W: usize, M: WindowMemory<V>>(
    recovered: Recovered<V, W, M>,
    epoch: Epoch,
    applied: Slot,
) -> Alone<V, W, M> {
    let config = Config {
        epoch,
        ..config(Member::FIRST, 1)
    };
    let mut node = Multi::restore(config, recovered, applied, 0, 1, NOW).unwrap();
    assert!(node.campaign(NOW));
    persist(&mut node);
    node
}

/// Completes all writes, and returns the last record.
fn persist<V: Canonical + Clone + Eq, const W: usize>(
    node: &mut Alone<V, W, impl WindowMemory<V>>,
) -> Vec<u8> {
    let mut buffer = vec![0; Recovered::<V, W>::RECORD_BYTES_MAX];
    let mut record = Vec::new();
    while let Some(write) = node.poll_persist() {
        record = write.record(&mut buffer).unwrap().to_vec();
        let ticket = write.into_ticket();
        node.handle_persisted(NOW, &ticket).unwrap();
    }
    record
}

/// Fills the window, restarts in the same memory, and goes on in the next epoch.
fn run_4096_slots<V: Canonical + Clone + Eq>(value: fn(&[u8]) -> V) {
    let command = |slot: u64| value(&slot.to_be_bytes().repeat(if slot == 7 { 512 } else { 2 }));
    let mut node = lead(blank::<V, 4096>(), Epoch::FIRST, Slot::ZERO);
    assert!(size_of_val(&node) < 1_024);
    assert!((0..4096).all(|slot| node.propose(command(slot)).is_ok()));
    assert!(node.propose(command(0)).is_err());
    let record = persist(&mut node);

    let mut recovered = Recovered::blank_in(node.into_memory()).unwrap();
    assert!(recovered.vote(Slot::ZERO).is_none());
    recovered.replay(&record).unwrap();
    node = lead(recovered, Epoch::FIRST, Slot::ZERO);
    for slot in 0..4096 {
        assert!(*node.poll_chosen().unwrap().entry == Entry::Command(command(slot)));
    }

    node.compact(node.applied());
    let stop = node.stop(command(0)).ok().unwrap();
    persist(&mut node);
    let next = Epoch::FIRST.next().unwrap();
    node = lead(
        node.enter_in(next, stop, blank()).unwrap(),
        next,
        stop.plus(1),
    );
    assert_eq!(node.propose(command(1)).ok(), Some(Slot::new(4097)));
    assert_eq!(
        node.enter_in(next, stop, blank()).err(),
        Some(EnterError::Entered)
    );
}

#[test]
fn a_window_of_16_mib_runs_on_a_default_stack() {
    run_4096_slots(|bytes| Bytes::<4096>::new(bytes).unwrap());
}

#[test]
fn a_window_of_values_on_the_heap_runs_on_a_default_stack() {
    run_4096_slots(|bytes| HeapBytes::<Box<[u8]>, 4096>::new(bytes).unwrap());
}

/// The state of a member that has voted in this epoch, in the first four slots.
fn voted_in(epoch: Epoch) -> Recovered<u32, 8, Vec<SlotVote<u32>>> {
    let mut node = lead(blank::<u32, 8>(), epoch, Slot::ZERO);
    assert!((0..4).all(|command| node.propose(command).is_ok()));
    let mut recovered = blank();
    recovered.replay(&persist(&mut node)).unwrap();
    recovered
}

fn form<M: WindowMemory<u32>>(recovered: &Recovered<u32, 8, M>) -> u64 {
    let mut hasher = DefaultHasher::new();
    recovered.canonical(&mut hasher);
    hasher.finish()
}

#[test]
fn short_memory_is_refused_and_only_the_window_is_cleared_and_used() {
    let vote = voted_in(Epoch::FIRST).into_memory().swap_remove(0);
    assert_ne!(vote, SlotVote::EMPTY);
    let mut memory = vec![vote.clone(); 9];
    let short = Recovered::<u32, 8, _>::blank_in(&mut memory[..7]);
    assert_eq!(short.err(), Some(MemoryTooSmall));
    let cleared = Recovered::<u32, 8, _>::blank_in(memory.clone()).unwrap();
    assert_eq!(cleared.into_memory()[..8], [SlotVote::EMPTY; 8]);

    let recovered = Recovered::<u32, 8, _>::blank_in(&mut memory[..]).unwrap();
    let mut borrowing = lead(recovered, Epoch::FIRST, Slot::ZERO);
    let mut inline = lead(Recovered::<u32, 8>::blank(), Epoch::FIRST, Slot::ZERO);
    for command in 0..9 {
        assert_eq!(borrowing.propose(command), inline.propose(command));
        assert_eq!(persist(&mut borrowing), persist(&mut inline));
    }
    assert_eq!(memory[8], vote);
}

/// The states are compared before `restore`, which would repair a wrong first slot.
#[test]
fn every_way_to_enter_an_epoch_gives_the_same_state() {
    let (next, stop) = (Epoch::FIRST.next().unwrap(), Slot::new(1));
    let expected = form(&Recovered::blank().enter(next, stop).unwrap());
    let mut recovered = voted_in(Epoch::FIRST);
    recovered.enter_in_place(next, stop).unwrap();
    assert_eq!(form(&recovered), expected);

    let node = lead(blank(), Epoch::FIRST, Slot::ZERO);
    for memory in [blank(), voted_in(Epoch::FIRST)] {
        assert_eq!(form(&node.enter_in(next, stop, memory).unwrap()), expected);
    }
    let inline = lead(Recovered::blank(), Epoch::FIRST, Slot::ZERO);
    assert_eq!(form(&inline.enter(next, stop).unwrap()), expected);
}

#[test]
fn no_way_enters_the_current_epoch_or_an_earlier_one() {
    let (epoch, stop) = (|number| Epoch::new(number).unwrap(), Slot::new(1));
    let node = lead(blank(), epoch(1), Slot::ZERO);
    let inline = lead(Recovered::<u32, 8>::blank(), epoch(1), Slot::ZERO);
    for number in 0..=2 {
        let error = (number <= 1).then_some(EnterError::Entered);
        assert_eq!(node.enter_in(epoch(number), stop, blank()).err(), error);
        assert_eq!(inline.enter(epoch(number), stop).err(), error);

        let mut recovered = voted_in(epoch(1));
        assert_eq!(recovered.enter_in_place(epoch(number), stop).err(), error);
        assert_eq!(recovered.vote(Slot::new(3)).is_some(), error.is_some());
    }
    let entered = node.enter_in(epoch(2), stop, voted_in(epoch(2)));
    assert_eq!(entered.err(), Some(EnterError::Entered));
}

#[test]
fn chains_and_quorum_reads_work_with_any_memory() {
    let mut node = lead(blank::<Link<u32>, 8>(), Epoch::FIRST, Slot::ZERO);
    let mut chain = Chain::default();
    chain.propose(&mut node, 7).unwrap();
    persist(&mut node);
    assert_eq!(chain.admit(&node.poll_chosen().unwrap()), Some(&7));

    let mut survey = Survey::new(1);
    let mut ticket = survey.read(NOW, &node);
    assert_eq!(survey.read_state(&mut ticket, &node), ReadState::Ready);
}
