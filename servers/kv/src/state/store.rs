//! The replicated map, and the effect of each operation on it.
//!
//! Replicas apply the same operations in the same order, so they hold the same map as long as
//! [`Store::apply`] is deterministic. Expiry is where that usually breaks: a replica that drops a
//! key by its own clock answers the next `INCR` differently from one whose clock is behind.
//!
//! Here time is part of the input: each operation carries the leader's timestamp, its *stamp*. The
//! store's *clock* is the highest stamp applied, and `apply` treats a key as expired once the clock
//! reaches its expiry. So a leader whose clock is behind its predecessor's cannot resurrect keys.
//! Reads pass their own `now` and hide the keys that have expired by then, but change nothing, so a
//! read on one replica cannot make it diverge.
//!
//! The Raft and Multi-Paxos engines call [`Store::apply`] or [`Store::replay`] with each committed
//! entry. The child modules add methods to [`Store`] for lookups, cost estimates, snapshots and
//! sharding. The work of an entry is limited by a [budget](crate::base::budget), in *steps*.
//!
//! # Bounds
//! Each call of `apply` removes at most [`SWEEP_MAX`] expired keys besides its own work.
//!
//! A key costs its own bytes, those of its string, one more byte, and one table slot. An expiry
//! adds 8 bytes, and a second copy of the key in the expiry index.
//!
//! The table hashes with SipHash under a random key: clients choose the keys, and must not be able
//! to choose collisions.

mod address;
mod changes;
mod cost;
mod dump;
mod entry;
mod events;
mod expiring;
mod footprint;
mod input;
mod lookup;
pub(crate) mod member;
mod order;
mod outcome;
mod parts;
mod random;
mod rehearsal;
mod section;
mod shard;
mod slot;
mod snapshot;
pub(crate) mod sorted;
mod staged;
mod table;
mod tidy;
mod value;
mod watch;

use std::collections::BTreeMap;

use crate::base::budget::STEPS_MAX;
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::operation::{Change, Operation, first_keys_of};
use crate::state::types::Context;
pub use crate::state::types::Value;

pub use address::Address;
pub(crate) use changes::count;
use changes::string_bytes_max;
pub use changes::{STRING_BYTES_MAX, VALUE_BYTES_MAX};
pub use cost::Cost;
pub(crate) use cost::{Estimate, ITEM_BYTES_MIN, is_long, total_len};
pub use dump::Dump;
use entry::Entry;
use events::Events;
pub use events::{Event, Item};
use expiring::Expiring;
pub(crate) use footprint::Footprint;
pub(crate) use input::Input;
pub use member::Member;
pub use outcome::Outcome;
pub use parts::FETCHED_MAX;
pub use shard::{
    Arrival, CROSSSLOT, Cargo, LARGE_BYTES, PIECE_BYTES_MAX, Peer, SHARDS_MAX, Shard, Step, View,
    ranges,
};
pub use slot::{ALL_SLOTS, slot_of};
pub use snapshot::{Frozen, LoadError};
pub(crate) use sorted::Sorted;
use table::Table;
pub(crate) use table::discard;
pub(crate) use tidy::DELETED_MAX;
use tidy::Untidy;
pub(crate) use value::Effect;
pub use value::WrongType;
pub use watch::Mark;
use watch::Watches;

/// The maximum number of expired keys that one operation removes from memory.
pub const SWEEP_MAX: usize = 16;

/// The replicated state: the key-value map, and the addresses of the group's nodes.
///
/// ```
/// use kv::state::operation::{Change, Operation};
/// use kv::state::store::{Outcome, Store};
/// use kv::base::timestamp::Timestamp;
///
/// let mut store = Store::default();
/// let stamp = Timestamp(1_000);
/// let change = Change::Add { key: b"visits", by: 2 };
/// assert_eq!(store.apply(&Operation { stamp, change }), Outcome::Integer(2));
/// assert_eq!(store.value(b"visits", stamp), Some(&b"2"[..]));
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Store {
    /// The keys with their values, including expired ones that are not swept yet.
    entries: Table,
    /// The expiry index: exactly the entries with an expiry, soonest first.
    expiring: Expiring,
    /// The highest stamp applied.
    clock: Timestamp,
    /// The address of each node of the group, by node id.
    addresses: BTreeMap<u64, Address>,
    /// The highest version of any applied operation. It selects the limits that are in force.
    version: Version,
    /// The keys that clients of this node watch.
    watches: Watches,
    /// The notifications that applied operations have produced, and the steps that they cost.
    events: Events,
    /// The parts received so far of an operation that spans several log entries.
    staged: Vec<u8>,
    /// The keys of sorted sets whose deleted members have yet to be freed.
    untidy: Untidy,
    /// The sharding state, if this group is a shard of a cluster.
    shard: Option<Box<Shard>>,
}

/// Whether a client of this node waits for the outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// A client waits, so the outcome must include the values for its reply.
    Client,
    /// No client waits, as on a follower, so values need not be copied into the outcome.
    Nobody,
}

/// Observes the changes of a transaction as they are applied.
pub trait Observer {
    /// Called before each change, with the map as the earlier changes left it.
    fn before(&mut self, store: &Store);

    /// Called after each change, with its outcome.
    fn after(&mut self, outcome: &Outcome);
}

impl Observer for () {
    fn before(&mut self, _: &Store) {}

    fn after(&mut self, _: &Outcome) {}
}

impl Store {
    /// Applies a committed operation. The result depends only on the operations applied so far.
    pub fn apply(&mut self, operation: &Operation<'_>) -> Outcome {
        self.apply_observed(operation, &mut ())
    }

    /// Applies a committed operation that no client of this node waits for, so no reply is built.
    pub fn replay(&mut self, operation: &Operation<'_>) {
        self.apply_for(Audience::Nobody, operation, &mut ());
    }

    /// Like [`apply`](Self::apply), but reports each change of a transaction to `observer`.
    pub fn apply_observed(
        &mut self,
        operation: &Operation<'_>,
        observer: &mut impl Observer,
    ) -> Outcome {
        self.apply_for(Audience::Client, operation, observer)
    }

    /// Applies an operation: advances the clock, checks slot ownership and the budget, and then
    /// makes the change.
    fn apply_for(
        &mut self,
        audience: Audience,
        operation: &Operation<'_>,
        observer: &mut impl Observer,
    ) -> Outcome {
        self.version = self.version.max(operation.change.version());
        // A part of a long operation is only buffered. The last part applies the whole operation.
        if let Some(outcome) = self.stage(audience, &operation.change, observer) {
            return outcome;
        }

        self.clock = self.clock.max(operation.stamp);
        self.sweep();

        // A shard checks each entry as it applies it: a slot may have been frozen or moved since
        // the entry was proposed.
        let admission = self
            .shard()
            .map(|shard| shard.admit_entry(&operation.change));
        let slot = match admission {
            Some(Err(error)) => return Outcome::Diverted(error.into()),
            Some(Ok(slot)) => slot,
            None => None,
        };

        // The leader checked the cost, but entries in flight may have enlarged the keys since.
        let steps = self.cost(operation).steps;
        self.events.steps = self.events.steps.saturating_add(steps);
        // The budget holds only from the fourth version on. Earlier releases applied older entries
        // whatever their cost, and all replicas must reach the same result.
        if self.version >= Version::FOURTH && steps > STEPS_MAX {
            return Outcome::TooCostly;
        }

        let Change::Transaction(transaction) = operation.change else {
            // If the key's slot is already known, the table need not compute it again.
            self.entries.known_slot = slot;
            let outcome = self.change(&operation.change, audience);
            self.entries.known_slot = None;
            return outcome;
        };

        // A transaction is aborted if a watched key no longer has the expected value.
        let is_unchanged = |(key, expected)| self.fingerprint(key, self.clock) == expected;
        if !transaction.watched().all(is_unchanged) {
            return Outcome::Refused;
        }

        for change in transaction.changes() {
            observer.before(self);
            observer.after(&self.change(&change, audience));
        }
        Outcome::Done
    }

    /// Prefetches into the CPU cache the keys that up to [`FETCHED_MAX`] encoded operations will
    /// change. It affects only speed.
    pub fn fetch<'a>(&self, operations: impl Iterator<Item = &'a [u8]>) {
        let keys = |operation| first_keys_of(operation).take(FETCHED_MAX);
        self.entries
            .fetch(operations.take(FETCHED_MAX).flat_map(keys));
    }

    /// Replaces the whole state with `other`, such as a snapshot from another node.
    pub fn replace(&mut self, other: Self) {
        let mut old = core::mem::replace(self, other);
        // Any key may differ in the new map. Dropping the watches sets all their marks at once.
        old.watches = Watches::default();
        discard(old);
    }

    /// Applies one change, which is either a whole operation or one step of a transaction.
    fn change(&mut self, change: &Change<'_>, audience: Audience) -> Outcome {
        self.set_event(change.event());
        match *change {
            Change::Set {
                key,
                value,
                condition,
                expiry,
                answer,
            } => self.set(key, value, condition, expiry, answer, audience),
            Change::SetMany(strings) => {
                for (key, value) in strings.pairs() {
                    self.put(key, value, None);
                }
                Outcome::Done
            }
            Change::SetManyNew(strings) => {
                let exists = |(key, _)| self.live(key, self.clock).is_some();
                if strings.pairs().any(exists) {
                    return Outcome::Integer(0);
                }
                for (key, value) in strings.pairs() {
                    self.put(key, value, None);
                }
                Outcome::Integer(1)
            }
            Change::Append { key, value } => self.append(key, value),
            Change::Delete(keys) => count(keys.iter().filter(|key| self.remove(key)).count()),
            Change::DeleteIf { key, comparison } => self.delete_if(key, comparison),
            Change::Add { key, by } => self.add(key, by),
            Change::Expire { key, at, condition } => self.expire(key, at, condition),
            Change::Persist { key } => self.persist(key),
            Change::Take { key } => self.get_and_delete(key, audience),
            Change::GetAndExpire { key, at } => self.get_and_expire(key, at, audience),
            Change::Typed(key, time, ref change) => change
                .inner()
                .apply(self, key, Context { time, audience })
                .unwrap_or(Outcome::WrongType),
            Change::ReadGroup(now, ref read) => self.read_group(now, read, audience),
            Change::Value(key, change) => self.change_value(key, change),
            Change::Bits(key, change) => change.apply(self, key).unwrap_or(Outcome::WrongType),
            Change::Places(key, places) => places.apply(self, key),
            Change::Restore(key, at, dump) => self.restore(key, at, dump),
            Change::Shard(ref change) => self.change_shard(change),
            Change::EnforceBudget | Change::RaiseBounds | Change::ExactSums => Outcome::Done,
            Change::Clear => {
                // Clearing counts as a change only for the watched keys that exist.
                let entries = &self.entries;
                let clock = self.clock;
                let exists =
                    |key: &[u8]| entries.find(key).is_some_and(|entry| entry.is_live(clock));
                self.watches.touch_if(exists);
                self.events.add(Item::Cleared);

                self.entries.clear();
                discard(core::mem::take(&mut self.expiring));
                Outcome::Done
            }
            Change::Publish {
                channel,
                message,
                is_sharded,
            } => {
                if let Some(shard) = &mut self.shard {
                    // Messages are numbered for relaying to other shards. Those on sharded channels
                    // are not relayed.
                    let is_numbered = !is_sharded && self.version >= Version::SEVENTH;
                    shard.relays.published =
                        shard.relays.published.saturating_add(is_numbered.into());
                }
                self.events.add(Item::Published {
                    channel,
                    message,
                    is_sharded,
                });
                Outcome::Done
            }
            Change::Address { node, peer, client } => {
                // A node keeps its role when its address changes.
                let known = self.addresses.get(&node);
                let address = Address {
                    peer: peer.into(),
                    client: client.into(),
                    is_learner: known.is_some_and(|known| known.is_learner),
                };
                self.addresses.insert(node, address);
                // Other shards learn of the new address through a higher revision.
                self.shard.iter_mut().for_each(|shard| shard.revise());
                Outcome::Done
            }
            Change::Vote { node, is_wanted } => match self.addresses.get_mut(&node) {
                Some(address) => {
                    address.is_learner = !is_wanted;
                    Outcome::Done
                }
                None => Outcome::Refused,
            },
            Change::Forget { node } => {
                self.addresses.remove(&node);
                self.shard.iter_mut().for_each(|shard| shard.revise());
                Outcome::Done
            }
            // `apply_for` handles these itself, and a transaction cannot contain them.
            Change::Transaction(_) | Change::Part(_) => Outcome::Refused,
            #[cfg(feature = "trial")]
            Change::Trial => Outcome::Done,
        }
    }

    /// Watches a key: `mark` is set at the next change to its value or expiry.
    pub fn watch(&mut self, key: &[u8], mark: &Mark) {
        self.watches.add(key, mark);
    }

    /// A key's entry, unless it has expired at `now` or by the store's clock.
    fn live(&self, key: &[u8], now: Timestamp) -> Option<&Entry> {
        let now = now.max(self.clock);
        self.entries.find(key).filter(|entry| entry.is_live(now))
    }

    /// Sets a key's string and expiry, replacing any previous value.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8], expiry: Option<Timestamp>) {
        self.touch(key);
        let mut before = None;
        let has_entry = self
            .entries
            .change(key, |entry| before = entry.put(value, expiry));
        if has_entry {
            self.reindex_expiry(key, before, expiry);
        } else {
            self.insert_entry(Entry::new(key, value, expiry));
        }
    }

    /// Sets or removes the expiry of an existing key, and notifies watchers and subscribers.
    fn change_expiry(&mut self, key: &[u8], expiry: Option<Timestamp>) {
        self.touch(key);
        let mut before = expiry;
        self.entries
            .change(key, |entry| before = entry.expire(expiry));
        self.reindex_expiry(key, before, expiry);
    }

    /// Removes a key. Returns whether it existed and had not expired.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        let Some(entry) = self.remove_entry(key) else {
            return false;
        };
        let was_live = entry.is_live(self.clock);
        if was_live {
            self.touch_as(key, "del");
        } else {
            self.notify_subscribers(key, "expired");
        }
        was_live
    }

    /// Updates the expiry index after a key's expiry has changed from `before` to `after`.
    fn reindex_expiry(&mut self, key: &[u8], before: Option<Timestamp>, after: Option<Timestamp>) {
        if before == after {
            return;
        }
        self.expiring.edit(self.entries.section_of(key), |queue| {
            if let Some(before) = before {
                queue.remove(&(before, key.into()));
            }
            queue.extend(after.map(|after| (after, key.into())));
        });
    }

    /// Removes up to [`SWEEP_MAX`] expired keys from memory. Lookups already treat them as absent.
    fn sweep(&mut self) {
        for _ in 0..SWEEP_MAX {
            let Some(key) = self.expiring.pop(self.clock) else {
                return;
            };
            self.entries.remove(&key);
            self.notify_subscribers(&key, "expired");
        }
    }
}

#[cfg(test)]
mod tests;
