//! A speculative view of the key-value map, as it will be once the leader's whole log is applied.
//!
//! The view is the applied map plus copies of the keys that pending entries (appended, but not yet
//! applied) will change. A key is copied only when a script needs it, or when an entry involves
//! several keys; until then its operations are only recorded. A key leaves the view when its last
//! pending entry is applied. The view is built only for scripts, so a node without scripts pays
//! nothing.
//!
//! An [`Attempt`](super::Attempt) is one speculative run of a script against the view. The work of
//! building the view is counted in *steps*, and limited to one request's
//! [budget](crate::base::budget).
//!
//! For each attempt, the caller calls [`Ahead::advance`], and passes the new log entries to
//! [`Ahead::add_entry`]. If the attempt writes, the caller then calls [`Ahead::confirm`] if its
//! transaction entered the log, or else [`Ahead::forget`].

use std::collections::HashMap;

use raft_core::LogIndex;

use crate::base::budget::STEPS_MAX;
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::operation::{Change, Operation};
use crate::state::store::{Outcome, Store};

/// The capacity, in keys, that the view keeps allocated when it is emptied.
const KEPT_MAX: usize = 1024;

/// The range of pending entries in a leader's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Horizon {
    /// A number that changes whenever entries may have been replaced. With Raft, it is the term.
    pub leadership: u64,
    /// The last entry that has been applied to the map.
    pub applied: LogIndex,
    /// The last entry of the log. The next write follows it directly.
    pub end: LogIndex,
}

/// The speculative view: the changes that the pending entries will make to the map.
#[derive(Debug, Default)]
pub struct Ahead {
    /// The view covers all entries up to `horizon.end`.
    horizon: Horizon,
    /// The latest timestamp of those entries, and of the attempts that used the view.
    clock: Timestamp,
    /// The last pending entry that removes every key, as `FLUSHALL` does.
    cleared: Option<LogIndex>,
    /// The version to which a pending entry raises the log, if that changes the results of sums.
    raised: Option<Version>,
    /// The keys that pending entries involve, or that an attempt has copied.
    keys: HashMap<Box<[u8]>, PendingKey>,
    /// The future values of the copied keys. A copied key that is absent here will not exist.
    copies: Store,
    /// The budget steps spent on replaying pending entries since the last `advance`.
    spent: usize,
    /// Whether a speculative write since the last `advance` may need the higher limits on strings
    /// and deletions that version 7 of the log's operations allows. The leader then has to commit
    /// an entry of that version first.
    pub needs_raised_bounds: bool,
    /// Whether such a write has added decimal numbers, which calls for version 8 in the same way.
    pub adds_decimals: bool,
}

/// The state of one key in the view.
#[derive(Debug)]
struct PendingKey {
    /// The last entry that involves the key. Once it is applied, the key leaves the view.
    last: LogIndex,
    /// The key's pending operations in log order, or `None` once the key has been copied.
    deferred: Option<Vec<DeferredOperation>>,
}

/// A pending operation that is replayed only if its key is copied.
#[derive(Debug)]
struct DeferredOperation {
    index: LogIndex,
    /// The view's clock at this entry, which decides what has expired during the replay.
    clock: Timestamp,
    /// The encoded operation.
    operation: Box<[u8]>,
}

impl Ahead {
    /// Moves to a new horizon. Returns the last index that the view already covers: the caller must
    /// pass all later entries to [`add_entry`](Self::add_entry).
    pub fn advance(&mut self, horizon: Horizon) -> LogIndex {
        // Another leader may have replaced the entries that the view was built from.
        if horizon.leadership != self.horizon.leadership {
            self.forget();
        }
        self.settle(horizon.applied);

        let covered = self.horizon.end.max(horizon.applied);
        self.horizon = horizon;
        self.spent = 0;
        self.needs_raised_bounds = false;
        self.adds_decimals = false;
        covered
    }

    /// Drops the changes of the entries up to `applied`, which the map now contains.
    pub fn settle(&mut self, applied: LogIndex) {
        // No entry of the view is pending any more.
        if applied >= self.horizon.end {
            return self.forget();
        }
        let previous = core::mem::replace(&mut self.horizon.applied, applied);
        if applied == previous {
            return;
        }

        self.cleared = self.cleared.filter(|index| *index > applied);
        self.keys.retain(|name, key| {
            if key.last <= applied {
                self.copies.forget_key(name);
            }
            if let Some(deferred) = &mut key.deferred {
                deferred.retain(|entry| entry.index > applied);
            }
            key.last > applied
        });
    }

    /// Empties the view, for example because some of its changes will not take effect. It is
    /// rebuilt from the log after the next `advance`.
    pub fn forget(&mut self) {
        if !self.keys.is_empty() {
            for (name, _) in self.keys.drain() {
                self.copies.forget_key(&name);
            }
            self.keys.shrink_to(KEPT_MAX);
        }
        self.horizon = Horizon::default();
        self.spent = 0;
        self.clock = Timestamp::default();
        self.cleared = None;
        self.raised = None;
    }

    /// Adds the next pending entry to the view. `store` is the applied map.
    pub fn add_entry(&mut self, index: LogIndex, bytes: &[u8], store: &Store) {
        let Ok(operation) = Operation::decode(bytes) else {
            return;
        };
        let clock = self.tick(operation.stamp.max(store.clock()));

        // The copies have no sharding state. If a script's hash slot moves to another shard
        // meanwhile, its transaction is refused when it is applied.
        if matches!(operation.change, Change::Shard(_)) {
            return;
        }
        if matches!(operation.change, Change::ExactSums) {
            self.raised = Some(operation.change.version());
            return;
        }
        // A part is a fragment of a long write, here left by an earlier leader. It may change any
        // key, so the view counts as overloaded, and scripts wait until the part is applied.
        if matches!(operation.change, Change::Part(_)) {
            self.spent = usize::MAX;
            return;
        }

        // An operation on a single key depends on no other key, so it can be replayed later. Record
        // it, unless the key has been copied already.
        let mut first_key = None;
        let mut has_one_key = true;
        let change = &operation.change;
        change.keys(&mut |key| has_one_key &= *first_key.get_or_insert(key) == key);
        if let Some(name) = first_key.filter(|_| has_one_key && !clears(change)) {
            let key = self.keys.entry(name.into()).or_insert(PendingKey {
                last: index,
                deferred: Some(Vec::new()),
            });
            if let Some(deferred) = &mut key.deferred {
                key.last = index;
                let operation = bytes.into();
                return deferred.push(DeferredOperation {
                    index,
                    clock,
                    operation,
                });
            }
        }

        // Otherwise, copy all its keys and apply it now, as far as the budget allows.
        change.keys(&mut |name| {
            if self.spend(self.copy_steps(name, store)) {
                self.copy(name, index, store);
            }
        });
        if !self.is_overloaded() && self.spend(self.copies.cost(&operation).steps) {
            self.speculate(index, change, store, |copies| {
                copies.apply(&operation) != Outcome::Refused
            });
        }
    }

    /// Whether replaying the pending entries has cost more than one budget. The view is then
    /// incomplete: the caller has to [forget](Self::forget) it, and wait until they are applied.
    pub fn is_overloaded(&self) -> bool {
        self.spent > STEPS_MAX
    }

    /// Charges `steps` to the budget. Returns `false` if that overloads the view.
    fn spend(&mut self, steps: usize) -> bool {
        self.spent = self.spent.saturating_add(steps);
        !self.is_overloaded()
    }

    /// The budget steps that it takes to [copy](Self::copy) a key: none if it is copied already.
    pub(super) fn copy_steps(&self, name: &[u8], store: &Store) -> usize {
        match self.keys.get(name) {
            Some(PendingKey { deferred: None, .. }) => 0,
            _ => store.copy_steps(name),
        }
    }

    /// Records that the last attempt's transaction has entered the log. Its writes are already in
    /// the view, so that entry must not be added again.
    pub fn confirm(&mut self) {
        self.horizon.end = self.next();
    }

    /// The log index that the next write will get.
    pub fn next(&self) -> LogIndex {
        self.horizon.end.next()
    }

    /// Advances the view's clock to `now`, unless the clock is later already. Returns the clock.
    pub(super) fn tick(&mut self, now: Timestamp) -> Timestamp {
        self.clock = self.clock.max(now);
        self.copies.set_clock(self.clock);
        self.clock
    }

    /// Applies the `change` of the entry at `index` to the view. Copies its keys and then calls
    /// `apply` on the copies, which must return whether the change took effect.
    pub(super) fn speculate(
        &mut self,
        index: LogIndex,
        change: &Change<'_>,
        store: &Store,
        apply: impl FnOnce(&mut Store) -> bool,
    ) {
        change.keys(&mut |name| self.copy(name, index, store));
        if apply(&mut self.copies) && clears(change) {
            // No key of the applied map survives, so the copies are now complete.
            self.cleared = Some(index);
            for key in self.keys.values_mut() {
                key.last = index;
                key.deferred = None;
            }
        }
    }

    /// Whether the view has no changes to this key, so that it can be read from the applied map.
    pub(super) fn is_settled(&self, name: &[u8]) -> bool {
        self.cleared.is_none() && !self.keys.contains_key(name)
    }

    /// Whether a pending entry removes all keys of the applied map.
    pub(super) fn is_cleared(&self) -> bool {
        self.cleared.is_some()
    }

    /// The future values of the keys that were copied.
    pub(super) fn copies(&self) -> &Store {
        &self.copies
    }

    /// Copies a key from the applied map and replays its recorded operations, unless it is copied
    /// already. The copy is kept at least until entry `last` is applied, so a caller that only
    /// reads passes `LogIndex::ZERO`.
    pub(super) fn copy(&mut self, name: &[u8], last: LogIndex, store: &Store) {
        let applied = store.version();
        let version = self.raised.map_or(applied, |raised| raised.max(applied));
        self.copies.set_version(version);
        let deferred = match self.keys.get_mut(name) {
            Some(key) => {
                key.last = key.last.max(last);
                key.deferred.take()
            }
            None => {
                // After a pending clear, the copy differs from the map until that is applied.
                let last = last.max(self.cleared.unwrap_or_default());
                self.keys.insert(
                    name.into(),
                    PendingKey {
                        last,
                        deferred: None,
                    },
                );
                Some(Vec::new())
            }
        };
        let Some(deferred) = deferred else {
            // The key was copied before.
            return;
        };

        // A pending clear removes the applied value, so the key then starts out absent.
        if self.cleared.is_none() {
            self.copies.copy_key(name, store);
        }
        // Replay each operation at its own time, so that the key expires as it will in the map.
        for entry in &deferred {
            if let Ok(operation) = Operation::decode(&entry.operation) {
                self.copies.set_clock(entry.clock);
                if !self.is_overloaded() && self.spend(self.copies.cost(&operation).steps) {
                    self.copies.replay(&operation);
                }
            }
        }
        self.copies.set_clock(self.clock);
    }

    /// Copies all keys of the view, as far as the budget allows, and returns their names.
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
