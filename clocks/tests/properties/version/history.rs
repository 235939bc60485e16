//! The reference model. A replica keeps every operation, each with the complete set of updates that
//! its author had seen. A sync is a set union, and nothing is compressed.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

/// A replica id and the counter of its update.
pub(super) type Change = (u8, u64);

/// A write or a deletion.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Operation {
    /// The update and its value, if this is a write.
    wrote: Option<(Change, u8)>,
    /// The updates that its author had seen, which it replaces.
    saw: BTreeSet<Change>,
}

/// All operations on one key that a replica has seen.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct History {
    operations: BTreeSet<Operation>,
}

impl History {
    /// Every update that these operations made or had seen.
    pub(super) fn seen(&self) -> BTreeSet<Change> {
        let operations = self.operations.iter();
        let changes = operations.flat_map(|operation| {
            let made = operation.wrote.map(|(change, _)| change);
            operation.saw.iter().copied().chain(made)
        });
        changes.collect()
    }

    /// The values that no operation has replaced.
    pub(super) fn current(&self) -> BTreeMap<Change, u8> {
        let written = self.operations.iter().filter_map(|known| known.wrote);
        let is_current = |change: &Change| {
            !self
                .operations
                .iter()
                .any(|known| known.saw.contains(change))
        };
        written.filter(|(change, _)| is_current(change)).collect()
    }

    pub(super) fn write(&mut self, saw: &BTreeSet<Change>, id: u8, value: u8) -> Change {
        let known = self
            .seen()
            .union(saw)
            .filter(|change| change.0 == id)
            .count();
        let change = (id, u64::try_from(known).unwrap() + 1);
        let (wrote, saw) = (Some((change, value)), saw.clone());
        self.operations.insert(Operation { wrote, saw });
        change
    }

    pub(super) fn discard(&mut self, saw: &BTreeSet<Change>) {
        let saw = saw.clone();
        self.operations.insert(Operation { wrote: None, saw });
    }

    /// Replaces all current values but the greatest.
    pub(super) fn reconcile(&mut self) {
        let current = self.current();
        let greatest = current.iter().map(|(change, value)| (value, change)).max();
        let greatest = greatest.map(|(_, change)| *change);
        let others = current.keys().copied();
        self.discard(&others.filter(|change| Some(*change) != greatest).collect());
    }

    pub(super) fn sync(&mut self, other: &Self) {
        self.operations.extend(other.operations.iter().cloned());
    }
}

/// A step at one replica. Indexes into earlier reads and messages wrap around.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// A client reads, and keeps the context.
    Read,
    /// A client writes this value with the context of any earlier read.
    Write(usize, u8),
    /// A client writes without having read.
    WriteBlind(u8),
    /// A client deletes what it had read.
    Discard(usize),
    /// The replica keeps its greatest value.
    Reconcile,
    /// The replica sends its whole state.
    Send,
    /// An earlier message arrives, possibly late, duplicated or at its own sender.
    Receive(usize),
}

/// Steps at replicas `0..replicas`. If `only_writes`, nothing is discarded or reconciled.
pub(super) fn steps(
    replicas: usize,
    steps_max: usize,
    only_writes: bool,
) -> impl Strategy<Value = Vec<(usize, Step)>> {
    let removals = if only_writes { 0 } else { 1 };
    let step = prop_oneof![
        4 => Just(Step::Read),
        6 => (any::<usize>(), 0..4_u8).prop_map(|(context, value)| Step::Write(context, value)),
        2 => (0..4_u8).prop_map(Step::WriteBlind),
        removals => any::<usize>().prop_map(Step::Discard),
        removals => Just(Step::Reconcile),
        4 => Just(Step::Send),
        6 => any::<usize>().prop_map(Step::Receive),
    ];
    prop::collection::vec((0..replicas, step), 1..=steps_max)
}

/// The element at `index` modulo the length, or the default if there is none.
pub(super) fn pick<T: Clone + Default>(things: &[T], index: usize) -> T {
    let place = index.checked_rem(things.len()).unwrap_or(0);
    things.get(place).cloned().unwrap_or_default()
}
