//! `Multi` with its window in the caller's memory. Tests run on threads with the default stack.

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

#[test]
fn short_memory_is_refused_and_spare_memory_is_unused() {
    let mut memory = [SlotVote::EMPTY; 9];
    let short = Recovered::<u32, 8, _>::blank_in(&mut memory[..7]);
    assert_eq!(short.err(), Some(MemoryTooSmall));

    let recovered = Recovered::<u32, 8, _>::blank_in(&mut memory[..]).unwrap();
    let mut borrowing = lead(recovered, Epoch::FIRST, Slot::ZERO);
    let mut inline = lead(Recovered::<u32, 8>::blank(), Epoch::FIRST, Slot::ZERO);
    for command in 0..9 {
        assert_eq!(borrowing.propose(command), inline.propose(command));
        assert_eq!(persist(&mut borrowing), persist(&mut inline));
    }
    assert_eq!(memory[8], SlotVote::EMPTY);
}

#[test]
fn entering_in_place_drops_only_the_votes_of_an_earlier_epoch() {
    let mut node = lead(blank::<u32, 8>(), Epoch::FIRST, Slot::ZERO);
    assert!((0..4).all(|command| node.propose(command).is_ok()));
    let mut recovered = blank::<u32, 8>();
    recovered.replay(&persist(&mut node)).unwrap();

    let stop = Slot::new(1);
    assert_eq!(
        recovered.enter_in_place(Epoch::FIRST, stop),
        Err(EnterError::Entered)
    );
    assert!(recovered.vote(Slot::new(3)).is_some());
    let next = Epoch::FIRST.next().unwrap();
    recovered.enter_in_place(next, stop).unwrap();
    assert!(recovered.vote(Slot::new(3)).is_none());
    assert_eq!(
        lead(recovered, next, stop.plus(1)).propose(9),
        Ok(stop.plus(1))
    );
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
