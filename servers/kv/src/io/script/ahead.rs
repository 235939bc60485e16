//! The map as it will be once the leader's whole log is applied.
//!
//! It is the applied map plus copies of the keys that pending entries will change. A key is copied
//! only when a script needs it; until then its operations are only recorded. All of this is dropped
//! when those entries are applied, so a node without scripts pays nothing.

use std::collections::HashMap;

use raft_core::LogIndex;

use crate::base::budget::STEPS_MAX;
use crate::base::timestamp::Timestamp;
use crate::state::operation::{Change, Operation};
use crate::state::store::{Outcome, Store};

/// The capacity, in keys, that is kept between two rounds of entries.
const KEPT_MAX: usize = 1024;

/// How far the log of a leader reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Horizon {
    /// A number that changes when entries may have been replaced.
    pub leadership: u64,
    /// The map has everything up to here.
    pub applied: LogIndex,
    /// The last entry. The next write follows it directly.
    pub end: LogIndex,
}

/// The changes that the entries in flight will make.
#[derive(Debug, Default)]
pub struct Ahead {
    /// All entries up to its end are taken into account.
    horizon: Horizon,
    /// The highest stamp among them.
    clock: Timestamp,
    /// The last of them that removes every key.
    cleared: Option<LogIndex>,
    keys: HashMap<Box<[u8]>, Key>,
    copies: Store,
    /// The steps that following the log has taken since the last advance.
    spent: usize,
    /// A write that was tried out since the last advance may need the bounds of version 7.
    pub needs_raised_bounds: bool,
}

#[derive(Debug)]
struct Key {
    /// The last entry that is about it.
    last: LogIndex,
    /// Its operations, unless it has been copied.
    noted: Option<Vec<Noted>>,
}

#[derive(Debug)]
struct Noted {
    index: LogIndex,
    clock: Timestamp,
    operation: Box<[u8]>,
}

impl Ahead {
    /// Moves to a new horizon. Returns the entry after which the log must be passed to
    /// [`take`](Self::take).
    pub fn advance(&mut self, horizon: Horizon) -> LogIndex {
        if horizon.leadership != self.horizon.leadership {
            self.forget();
        }
        self.settle(horizon.applied);
        let known = self.horizon.end.max(horizon.applied);
        self.horizon = horizon;
        (self.spent, self.needs_raised_bounds) = (0, false);
        known
    }

    /// Drops the changes that the map has applied by now.
    pub fn settle(&mut self, applied: LogIndex) {
        if applied >= self.horizon.end {
            return self.forget();
        }
        if applied == core::mem::replace(&mut self.horizon.applied, applied) {
            return;
        }
        self.cleared = self.cleared.filter(|index| *index > applied);
        self.keys.retain(|name, key| {
            if key.last <= applied {
                self.copies.forget_key(name);
            }
            if let Some(noted) = &mut key.noted {
                noted.retain(|noted| noted.index > applied);
            }
            key.last > applied
        });
    }

    /// Drops all changes, because some of them will not take effect.
    pub fn forget(&mut self) {
        if !self.keys.is_empty() {
            for (name, _) in self.keys.drain() {
                self.copies.forget_key(&name);
            }
            self.keys.shrink_to(KEPT_MAX);
        }
        self.horizon = Horizon::default();
        self.spent = 0;
        (self.clock, self.cleared) = (Timestamp::default(), None);
    }

    /// Takes the next entry of the log into account.
    pub fn take(&mut self, index: LogIndex, bytes: &[u8], store: &Store) {
        let Ok(operation) = Operation::decode(bytes) else {
            return;
        };
        let clock = self.tick(operation.stamp.max(store.clock()));
        // The copies are no shard. A script whose slot moves meanwhile is refused when it is applied.
        if matches!(operation.change, Change::Shard(_)) {
            return;
        }
        // The parts that an earlier leader has left may change any key, so scripts wait for them.
        if matches!(operation.change, Change::Part(_)) {
            self.spent = usize::MAX;
            return;
        }
        let (mut first, mut is_alone) = (None, true);
        let change = &operation.change;
        change.keys(&mut |key| is_alone &= *first.get_or_insert(key) == key);
        if let Some(name) = first.filter(|_| is_alone && !clears(change)) {
            let key = self.keys.entry(name.into()).or_insert(Key {
                last: index,
                noted: Some(Vec::new()),
            });
            if let Some(noted) = &mut key.noted {
                key.last = index;
                let operation = bytes.into();
                return noted.push(Noted {
                    index,
                    clock,
                    operation,
                });
            }
        }
        change.keys(&mut |name| {
            if self.spend(self.copy_steps(name, store)) {
                self.copy(name, index, store);
            }
        });
        if !self.is_overloaded() && self.spend(self.copies.cost(&operation).steps) {
            self.try_out(index, change, store, |copies| {
                copies.apply(&operation) != Outcome::Refused
            });
        }
    }

    /// Whether the entries on their way cost more than a budget to follow. What it shows is then
    /// incomplete: the caller has to [forget](Self::forget) it, and wait until they are applied.
    pub fn is_overloaded(&self) -> bool {
        self.spent > STEPS_MAX
    }

    fn spend(&mut self, steps: usize) -> bool {
        self.spent = self.spent.saturating_add(steps);
        !self.is_overloaded()
    }

    /// The steps that it takes to [copy](Self::copy) a key.
    pub(super) fn copy_steps(&self, name: &[u8], store: &Store) -> usize {
        match self.keys.get(name) {
            Some(Key { noted: None, .. }) => 0,
            _ => store.copy_steps(name),
        }
    }

    /// The write that was tried out last has entered the log.
    pub fn confirm(&mut self) {
        self.horizon.end = self.next();
    }

    /// The index of the next write.
    pub fn next(&self) -> LogIndex {
        self.horizon.end.next()
    }

    /// Lets time go on to `now`, unless it is later already. Returns what it is.
    pub(super) fn tick(&mut self, now: Timestamp) -> Timestamp {
        self.clock = self.clock.max(now);
        self.copies.set_clock(self.clock);
        self.clock
    }

    /// Lets `apply` make a change to the copies of its keys, and say whether it took place.
    pub(super) fn try_out(
        &mut self,
        index: LogIndex,
        change: &Change<'_>,
        store: &Store,
        apply: impl FnOnce(&mut Store) -> bool,
    ) {
        change.keys(&mut |name| self.copy(name, index, store));
        if apply(&mut self.copies) && clears(change) {
            self.cleared = Some(index);
            for key in self.keys.values_mut() {
                (key.last, key.noted) = (index, None);
            }
        }
    }

    /// Whether a key will hold what it holds in the map.
    pub(super) fn is_settled(&self, name: &[u8]) -> bool {
        self.cleared.is_none() && !self.keys.contains_key(name)
    }

    /// Whether all keys of the map will be removed.
    pub(super) fn is_cleared(&self) -> bool {
        self.cleared.is_some()
    }

    /// The keys that were copied, as they will be.
    pub(super) fn copies(&self) -> &Store {
        &self.copies
    }

    /// Copies a key, if that has not been done, and keeps the copy until the entry `last` is applied.
    pub(super) fn copy(&mut self, name: &[u8], last: LogIndex, store: &Store) {
        self.copies.set_version(store.version());
        let noted = match self.keys.get_mut(name) {
            Some(key) => {
                key.last = key.last.max(last);
                key.noted.take()
            }
            None => {
                let last = last.max(self.cleared.unwrap_or_default());
                self.keys.insert(name.into(), Key { last, noted: None });
                Some(Vec::new())
            }
        };
        let Some(noted) = noted else {
            return;
        };
        if self.cleared.is_none() {
            self.copies.copy_key(name, store);
        }
        for noted in &noted {
            if let Ok(operation) = Operation::decode(&noted.operation) {
                self.copies.set_clock(noted.clock);
                if !self.is_overloaded() && self.spend(self.copies.cost(&operation).steps) {
                    self.copies.replay(&operation);
                }
            }
        }
        self.copies.set_clock(self.clock);
    }

    /// Copies all keys that will change, and returns them.
    pub(super) fn copy_all(&mut self, store: &Store) -> Vec<Box<[u8]>> {
        let names: Vec<_> = self.keys.keys().cloned().collect();
        for name in &names {
            if self.spend(self.copy_steps(name, store)) {
                self.copy(name, LogIndex::ZERO, store);
            }
        }
        names
    }
}

/// Whether a change removes every key.
fn clears(change: &Change<'_>) -> bool {
    match change {
        Change::Transaction(transaction) => transaction.changes().any(|change| clears(&change)),
        other => *other == Change::Clear,
    }
}
