//! The replicated map, and the effect of each operation on it.
//!
//! Replicas apply the same operations in the same order, so they hold the same map as long as
//! [`Store::apply`] is deterministic. Expiry is where that usually breaks: a replica that drops a
//! key by its own clock answers the next `INCR` differently from one whose clock is behind.
//!
//! Here time is part of the input. The store keeps the highest timestamp that it has applied, and
//! `apply` treats a key as expired once that reaches its expiry. So a leader whose clock is behind
//! its predecessor's cannot resurrect keys. Reads pass their own `now` and hide what has expired by
//! then, but change nothing, so a read on one replica cannot make it diverge.
//!
//! # Bounds
//! Each call of `apply` removes at most [`SWEEP_MAX`] expired keys besides what it is asked to do. A key
//! costs its bytes, those of its string, 1 besides, and one table slot; with an expiry, 8 more and its bytes once more in the index.
//! The table hashes with SipHash under a random key: clients choose the keys, and must not be able to
//! choose collisions.

mod address;
mod changes;
mod cost;
mod dump;
mod entry;
mod expiring;
mod footprint;
mod input;
pub(crate) mod member;
mod news;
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
pub use changes::{STRING_BYTES_MAX, VALUE_BYTES_MAX, string_bytes_max};
pub use cost::Cost;
pub(crate) use cost::{Estimate, ITEM_BYTES_MIN, is_long, total_len};
pub use dump::Dump;
use entry::Entry;
use expiring::Expiring;
pub(crate) use footprint::Footprint;
pub(crate) use input::Input;
pub use member::Member;
pub use news::Item;
use news::News;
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

/// How many expired keys one operation removes from memory.
pub const SWEEP_MAX: usize = 16;

/// A key's remaining time to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// There is no such key.
    Absent,
    /// For ever.
    Persistent,
    /// Milliseconds remaining from the given `now`.
    Millis(u64),
}

/// The replicated map and the list of where nodes listen.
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    entries: Table,
    /// The keys that go away some time, soonest first: exactly the entries with an expiry.
    expiring: Expiring,
    /// The highest stamp applied.
    clock: Timestamp,
    addresses: BTreeMap<u64, Address>,
    /// The latest version of an operation applied.
    version: Version,
    watches: Watches,
    news: News,
    /// The first parts of an operation.
    staged: Vec<u8>,
    untidy: Untidy,
    shard: Option<Box<Shard>>,
}

/// Whether a client of this node waits for the outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Client,
    Nobody,
}

/// Observes the changes of a transaction as they are applied.
pub trait Observer {
    /// A change is about to take place.
    fn before(&mut self, store: &Store, change: &Change<'_>);

    /// It came to this.
    fn after(&mut self, outcome: &Outcome);
}

impl Observer for () {
    fn before(&mut self, _: &Store, _: &Change<'_>) {}

    fn after(&mut self, _: &Outcome) {}
}

impl Store {
    /// Applies a committed operation. The result depends on nothing but the operations applied so far.
    pub fn apply(&mut self, operation: &Operation<'_>) -> Outcome {
        self.apply_before(operation, &mut ())
    }

    /// The same for an operation that no client of this node waits for: no reply is gathered.
    pub fn replay(&mut self, operation: &Operation<'_>) {
        self.apply_for(Audience::Nobody, operation, &mut ());
    }

    /// Applies an operation with a read-only observer.
    pub fn apply_before(
        &mut self,
        operation: &Operation<'_>,
        observer: &mut impl Observer,
    ) -> Outcome {
        self.apply_for(Audience::Client, operation, observer)
    }

    fn apply_for(
        &mut self,
        audience: Audience,
        operation: &Operation<'_>,
        observer: &mut impl Observer,
    ) -> Outcome {
        self.version = self.version.max(operation.change.version());
        if let Some(outcome) = self.stage(audience, &operation.change, observer) {
            return outcome;
        }
        self.clock = self.clock.max(operation.stamp);
        self.sweep();
        let slot = match self
            .shard()
            .map(|shard| shard.admit_entry(&operation.change))
        {
            Some(Err(error)) => return Outcome::Diverted(error.into()),
            Some(Ok(slot)) => slot,
            None => None,
        };
        let steps = self.cost(operation).steps;
        self.news.steps = self.news.steps.saturating_add(steps);
        // Earlier releases have applied the entries before that version, whatever they cost.
        if self.version >= Version::FOURTH && steps > STEPS_MAX {
            return Outcome::TooCostly;
        }
        let Change::Transaction(transaction) = operation.change else {
            self.entries.focus = slot;
            let outcome = self.change(&operation.change, audience);
            self.entries.focus = None;
            return outcome;
        };
        let is_kept = |(key, held)| self.fingerprint(key, self.clock) == held;
        if !transaction.watched().all(is_kept) {
            return Outcome::Refused;
        }
        for change in transaction.changes() {
            observer.before(self, &change);
            observer.after(&self.change(&change, audience));
        }
        Outcome::Done
    }

    /// Prefetches the entries that up to [`FETCHED_MAX`] operations will change. It affects only
    /// speed.
    pub fn fetch<'a>(&self, operations: impl Iterator<Item = &'a [u8]>) {
        let keys = |operation| first_keys_of(operation).take(FETCHED_MAX);
        self.entries
            .fetch(operations.take(FETCHED_MAX).flat_map(keys));
    }

    /// Takes over the map of another node.
    pub fn replace(&mut self, other: Self) {
        let mut own = core::mem::replace(self, other);
        // Nobody can say what was touched meanwhile, so all marks are set at once.
        own.watches = Watches::default();
        discard(own);
    }

    fn change(&mut self, change: &Change<'_>, audience: Audience) -> Outcome {
        self.news.begin(change.event());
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
                let is_there = |(key, _)| self.live(key, self.clock).is_some();
                if strings.pairs().any(is_there) {
                    return Outcome::Integer(0);
                }
                for (key, value) in strings.pairs() {
                    self.put(key, value, None);
                }
                Outcome::Integer(1)
            }
            Change::Append { key, value } => self.append(key, value),
            Change::Delete(keys) => self.delete(keys),
            Change::DeleteIf { key, comparison } => self.delete_if(key, comparison),
            Change::Add { key, by } => self.add(key, by),
            Change::Expire { key, at, condition } => self.expire(key, at, condition),
            Change::Persist { key } => self.persist(key),
            Change::Take { key } => self.get_and_expire(key, Some(self.clock), audience),
            Change::GetAndExpire { key, at } => self.get_and_expire(key, at, audience),
            Change::Typed(key, time, ref change) => change
                .apply(self, key, Context { time, audience })
                .unwrap_or(Outcome::WrongType),
            Change::ReadGroup(now, ref read) => self.read_group(now, read, audience),
            Change::Value(key, change) => self.change_value(key, change),
            Change::Bits(key, change) => change.apply(self, key).unwrap_or(Outcome::WrongType),
            Change::Places(key, places) => places.apply(self, key),
            Change::Restore(key, at, dump) => self.restore(key, at, dump),
            Change::Shard(ref change) => self.change_shard(change),
            Change::EnforceBudget | Change::RaiseBounds => Outcome::Done,
            Change::Clear => {
                let (entries, clock) = (&self.entries, self.clock);
                let is_there =
                    |key: &[u8]| entries.find(key).is_some_and(|entry| entry.is_live(clock));
                self.watches.touch_if(is_there);
                self.news.add(Item::Cleared);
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
                    let counts = !is_sharded && self.version >= Version::SEVENTH;
                    shard.relays.published = shard.relays.published.saturating_add(counts.into());
                }
                self.news.add(Item::Published {
                    channel,
                    message,
                    is_sharded,
                });
                Outcome::Done
            }
            Change::Address { node, peer, client } => {
                let known = self.addresses.get(&node);
                let address = Address {
                    peer: peer.into(),
                    client: client.into(),
                    is_learner: known.is_some_and(|known| known.is_learner),
                };
                self.addresses.insert(node, address);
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
            // There is none within another.
            Change::Transaction(_) | Change::Part(_) => Outcome::Refused,
            #[cfg(feature = "trial")]
            Change::Trial => Outcome::Done,
        }
    }

    /// The string that a key holds at `now`; none if it holds something else.
    pub fn value(&self, key: &[u8], now: Timestamp) -> Option<&[u8]> {
        self.held(key, now)?.string()
    }

    /// Whether a key holds anything at `now`.
    pub fn contains(&self, key: &[u8], now: Timestamp) -> bool {
        self.live(key, now).is_some()
    }

    /// A key's expiry, if any; the outer `None` if the key is absent at `now`.
    pub fn expiry(&self, key: &[u8], now: Timestamp) -> Option<Option<Timestamp>> {
        self.live(key, now).map(Entry::expiry)
    }

    /// Visits about `count` keys, and returns the next cursor, or 0 at the end. The map may change
    /// between calls; a key that exists throughout is visited once.
    pub fn scan<'a>(
        &'a self,
        start: usize,
        count: usize,
        now: Timestamp,
        mut show: impl FnMut(&'a [u8]),
    ) -> usize {
        let now = now.max(self.clock);
        self.entries.scan(start, count, |entry| {
            if entry.is_live(now) {
                show(entry.key());
            }
        })
    }

    /// A hash of a key's value and expiry at `now`; `None` if the key is absent.
    pub fn fingerprint(&self, key: &[u8], now: Timestamp) -> Option<u64> {
        let entry = self.live(key, now)?;
        let expiry = entry.expiry().unwrap_or_default();
        Some(entry.value().fingerprint(expiry.0))
    }

    /// Sets the mark at the next change of a key, or of how long it stays.
    pub fn watch(&mut self, key: &[u8], mark: &Mark) {
        self.watches.add(key, mark);
    }

    /// A key's time to live at `now`.
    pub fn lifetime(&self, key: &[u8], now: Timestamp) -> Lifetime {
        match self.live(key, now).map(Entry::expiry) {
            None => Lifetime::Absent,
            Some(None) => Lifetime::Persistent,
            Some(Some(expiry)) => Lifetime::Millis(expiry.millis_since(now.max(self.clock))),
        }
    }

    /// How many keys are in memory, those included that expired and were not removed yet.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of keys with an expiry.
    pub fn expiring_len(&self) -> usize {
        self.expiring.len()
    }

    /// The keys in memory that have expired at `now`.
    pub fn expired(&self, now: Timestamp) -> impl Iterator<Item = &[u8]> {
        self.expiring.due(now)
    }

    /// The highest stamp applied. A leader stamps no lower, even if its clock says so.
    pub fn clock(&self) -> Timestamp {
        self.clock
    }

    /// The latest version of an applied operation. A node must support it to use this map.
    pub fn version(&self) -> Version {
        self.version
    }

    /// The live keys with their values and expiries, in no order.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], Value<'_>, Option<Timestamp>)> {
        let live = self.entries.iter();
        let live = live.filter(|entry| entry.is_live(self.clock));
        live.map(|entry| (entry.key(), entry.value(), entry.expiry()))
    }

    /// Where every node listens, by id.
    pub fn addresses(&self) -> impl Iterator<Item = (u64, &Address)> {
        self.addresses
            .iter()
            .map(|(node, address)| (*node, address))
    }

    /// Where a node listens.
    pub fn address(&self, node: u64) -> Option<&Address> {
        self.addresses.get(&node)
    }

    fn live(&self, key: &[u8], now: Timestamp) -> Option<&Entry> {
        let now = now.max(self.clock);
        self.entries.find(key).filter(|entry| entry.is_live(now))
    }

    /// Gives a key a value and an expiry, whatever it had before.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8], expiry: Option<Timestamp>) {
        self.touch(key);
        let mut before = None;
        match self.change_entry(key, |entry| before = entry.put(value, expiry)) {
            true => self.index(key, before, expiry),
            false => self.insert_entry(Entry::new(key, value, expiry)),
        }
    }

    fn change_expiry(&mut self, key: &[u8], expiry: Option<Timestamp>) {
        self.touch(key);
        let mut before = expiry;
        self.change_entry(key, |entry| before = entry.expire(expiry));
        self.index(key, before, expiry);
    }

    /// Removes a key and says whether it was still alive.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        let Some(entry) = self.remove_entry(key) else {
            return false;
        };
        let was_there = entry.is_live(self.clock);
        match was_there {
            true => self.touch_as(key, "del"),
            false => self.tell(key, "expired"),
        }
        was_there
    }

    /// Keeps the index of expiring keys equal to the entries.
    fn index(&mut self, key: &[u8], before: Option<Timestamp>, after: Option<Timestamp>) {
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

    /// Frees some of what has expired. Nobody can see a difference except in memory.
    fn sweep(&mut self) {
        for _ in 0..SWEEP_MAX {
            let Some(key) = self.expiring.pop(self.clock) else {
                return;
            };
            self.entries.remove(&key);
            self.tell(&key, "expired");
        }
    }
}

#[cfg(test)]
mod tests;
