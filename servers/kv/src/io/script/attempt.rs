//! Runs commands speculatively, and builds the transaction that commits them.
//!
//! This is optimistic concurrency control. Commands run against the [`Ahead`] view. The first use
//! of a key adds it to the *read set*, with a fingerprint (a hash) of its value and expiry. The
//! read set and the writes form a draft of a transaction, which takes effect only if all those
//! fingerprints still match when it is applied.
//!
//! The interpreter passes each `redis.call` to [`Attempt::read`] or [`Attempt::write`]. Their work
//! is counted in *steps* against one [budget](crate::base::budget). The *map* is the replicated
//! key-value state, and the *copies* are the view's future values of the keys that pending writes
//! change.

use std::collections::BTreeSet;

use raft_core::LogIndex;
use resp::Protocol;
use resp::encode::Encoder;
use resp::reply::{self, Reply as Parsed};

use super::Ahead;
use crate::base::budget::{ITEM, STEPS_MAX};
use crate::base::timestamp::Now;
use crate::io::pubsub::Hub;
use crate::state::answer::{self, Reply};
use crate::state::command::{Read, Write};
use crate::state::operation::{Change, Draft, Operation};
use crate::state::store::Store;

/// One speculative run of a script, or of a transaction that contains a script.
#[derive(Debug)]
pub struct Attempt<'a> {
    /// The applied map.
    store: &'a Store,
    /// The view of the pending changes, to which the attempt adds its own writes.
    ahead: &'a mut Ahead,
    /// The subscriptions, from which `PUBLISH` gets its reply.
    hub: &'a Hub,
    now: Now,
    /// The transaction that is being built.
    draft: Draft,
    /// The read set: the keys whose fingerprints the draft requires.
    read_set: BTreeSet<Box<[u8]>>,
    has_read: bool,
    has_read_keyspace: bool,
    has_written: bool,
    /// The attempt has removed every key, so later commands do not depend on earlier values.
    has_cleared: bool,
    /// The budget steps that the attempt's commands have taken.
    spent: usize,
}

impl<'a> Attempt<'a> {
    /// Starts an attempt on the applied map and its pending changes. Time is fixed at `now`, or at
    /// the log's latest timestamp if that is later.
    pub fn new(store: &'a Store, ahead: &'a mut Ahead, hub: &'a Hub, mut now: Now) -> Self {
        now.time = ahead.tick(now.time.max(store.clock()));
        Self {
            store,
            ahead,
            hub,
            now,
            draft: Draft::default(),
            read_set: BTreeSet::new(),
            has_read: false,
            has_read_keyspace: false,
            has_written: false,
            has_cleared: false,
            spent: 0,
        }
    }

    /// The time at which all commands of the attempt run.
    pub fn now(&self) -> Now {
        self.now
    }

    /// Whether the map is that of a shard.
    pub fn is_sharded(&self) -> bool {
        self.store.shard().is_some()
    }

    /// Whether the attempt's replies depend on the contents of the map.
    pub fn has_read(&self) -> bool {
        self.has_read
    }

    /// Whether they depend on which keys exist. The draft's fingerprints do not cover that.
    pub fn has_read_keyspace(&self) -> bool {
        self.has_read_keyspace
    }

    /// Whether the attempt has made a write, and so has to enter the log.
    pub fn has_written(&self) -> bool {
        self.has_written
    }

    /// Whether the attempt has exceeded its budget. Its replies are then incomplete, and it must be
    /// discarded.
    pub fn is_exceeded(&self) -> bool {
        self.spent > STEPS_MAX
    }

    /// Charges `steps` to the budget. Returns `false` if the budget is exceeded.
    fn spend(&mut self, steps: usize) -> bool {
        self.spent = self.spent.saturating_add(steps);
        !self.is_exceeded()
    }

    /// Runs `work`, which encodes a reply, within the remaining budget, and charges its cost. Does
    /// nothing if the budget is already exceeded.
    fn within_budget(
        &mut self,
        encoder: &mut Encoder<'_>,
        work: impl FnOnce(&mut Self, &mut Encoder<'_>),
    ) {
        if let Some(left) = STEPS_MAX.checked_sub(self.spent) {
            let steps = encoder.within(left, |encoder| work(self, encoder));
            self.spend(steps.unwrap_or(usize::MAX));
        }
    }

    /// Copies a key into the view, if the budget allows.
    fn copy(&mut self, key: &[u8]) {
        if self.spend(self.ahead.copy_steps(key, self.store)) {
            self.ahead.copy(key, LogIndex::ZERO, self.store);
        }
    }

    /// The draft of the transaction: the attempt's writes, and the fingerprints that its read set
    /// must have for the replies to be valid.
    pub fn into_draft(self) -> Draft {
        self.draft
    }

    /// Adds `key` to the read set, for `WATCH`. Returns whether pending writes leave its value
    /// unchanged.
    pub fn watch(&mut self, key: &[u8]) -> bool {
        self.require(key);
        if self.ahead.is_settled(key) {
            return true;
        }

        // Without budget for the comparison, report no change. The attempt then fails as exceeded.
        let future_fingerprint = self.fingerprint(key);
        !self.spend(self.store.fingerprint_steps(key, self.now.time))
            || future_fingerprint == self.store.fingerprint(key, self.now.time)
    }

    /// Applies a write speculatively, and encodes its reply.
    pub fn write(&mut self, write: &Write<'_>, encoder: &mut Encoder<'_>) {
        self.within_budget(encoder, |attempt, encoder| {
            attempt.try_write(write, encoder)
        });
    }

    /// The body of `write`, which runs within the remaining budget.
    fn try_write(&mut self, write: &Write<'_>, encoder: &mut Encoder<'_>) {
        let mut payload = Vec::new();
        let write = &write.in_group_time(|| self.now, &mut payload);
        let operation @ Operation { change, .. } = write.operation(self.now);
        // The write's reply and effect depend on its keys, so they join the read set too.
        change.keys(&mut |key| {
            self.require(key);
            self.copy(key);
        });

        let cost = self.ahead.copies().cost(&operation);
        // The copies already contain the pending writes, so no further growth (0) has to be allowed
        // for.
        self.ahead.needs_raised_bounds |= cost.needs_raised_bounds(0);
        self.ahead.adds_decimals |= cost.adds_decimals;
        if !self.spend(cost.steps.saturating_add(change.string_bytes())) {
            return;
        }

        self.draft.add(&change);
        self.has_written = true;
        self.has_cleared |= change == Change::Clear;

        // All writes of the attempt will share one log entry.
        let reply = self.hub.reply_to(write);
        let index = self.ahead.next();
        self.ahead.speculate(index, &change, self.store, |copies| {
            let protocol = encoder.protocol();
            Reply::apply(&reply, &operation, copies, protocol, &mut Vec::new()).encode(encoder);
            true
        });
    }

    /// Runs a read against the view, and encodes its reply.
    pub fn read(&mut self, read: &Read<'_>, encoder: &mut Encoder<'_>) {
        self.within_budget(encoder, |attempt, encoder| attempt.try_read(read, encoder));
    }

    /// The body of `read`, which runs within the remaining budget.
    fn try_read(&mut self, read: &Read<'_>, encoder: &mut Encoder<'_>) {
        self.has_read = true;
        if read.first_key().is_none() {
            return self.read_keyspace(read, encoder);
        }

        let mut is_settled = true;
        read.keys(&mut |key| {
            self.require(key);
            is_settled &= self.ahead.is_settled(key);
        });
        if is_settled {
            return answer::read(self.store, read, self.now, encoder);
        }

        // A read runs against a single map, so if one of its keys is in the view, all are copied.
        read.keys(&mut |key| self.copy(key));
        answer::read(self.ahead.copies(), read, self.now, encoder);
    }

    /// Adds `key` to the read set at its first use: when the transaction is applied, the key must
    /// have the fingerprint that it has in the view now.
    fn require(&mut self, key: &[u8]) {
        self.has_read = true;
        if !self.has_cleared && !self.read_set.contains(key) && self.spend(ITEM + key.len()) {
            self.read_set.insert(key.into());
            let fingerprint = self.fingerprint(key);
            self.draft.require(key, fingerprint);
        }
    }

    /// The fingerprint of a key in the view. `None` if the key is absent, or the budget is
    /// exceeded.
    fn fingerprint(&mut self, key: &[u8]) -> Option<u64> {
        let is_settled = self.ahead.is_settled(key);
        if !is_settled {
            self.copy(key);
        }
        let map = if is_settled {
            self.store
        } else {
            self.ahead.copies()
        };

        self.spent = self
            .spent
            .saturating_add(map.fingerprint_steps(key, self.now.time));
        if self.is_exceeded() {
            return None;
        }
        map.fingerprint(key, self.now.time)
    }

    /// Answers a read that names no key, such as `DBSIZE`, `RANDOMKEY`, `KEYS` or `SCAN`. It takes
    /// the applied map's answer, and corrects it with the copies. Nothing joins the read set, so
    /// the answer is valid only if all pending entries take effect.
    fn read_keyspace(&mut self, read: &Read<'_>, encoder: &mut Encoder<'_>) {
        self.has_read_keyspace = true;
        let names = self.ahead.copy_all(self.store);
        encoder.spend(names.iter().map(|name| ITEM + name.len()).sum());
        let store = self.store;
        let copies = self.ahead.copies();
        let now = self.now;

        // No key of the applied map survives a pending clear.
        if self.ahead.is_cleared() {
            return answer::read(copies, read, now, encoder);
        }

        // `DBSIZE`: count the view's keys as they will be, instead of as they are.
        if *read == Read::Size {
            let count = |map: &Store| {
                let present = names.iter().filter(|name| map.contains(name, now.time));
                present.count()
            };
            return encoder.count(store.len() + count(copies) - count(store));
        }

        // `RANDOMKEY`: prefer a key of the applied map that will still exist.
        if *read == Read::RandomKey {
            let will_exist =
                |key: &[u8]| self.ahead.is_settled(key) || copies.contains(key, now.time);
            let key = store
                .random_key(now.time, will_exist, |steps| encoder.spend(steps))
                .or_else(|| copies.random_key(now.time, |_| true, |steps| encoder.spend(steps)));
            return encoder.bulk_or_null(key);
        }

        // `KEYS` and `SCAN`: list the applied map, without the keys that will be removed. Any other
        // read is answered by the applied map alone.
        let Some((cursor, mut keys)) = list_keys(store, read, now, encoder) else {
            return answer::read(store, read, now, encoder);
        };
        keys.retain(|key| self.ahead.is_settled(key) || copies.contains(key, now.time));

        // A cursor is a position in the applied map, so all keys that exist only in the copies are
        // added to the last page, whose cursor is 0.
        let mut page = *read;
        let mut next_cursor = (cursor == 0).then_some(0);
        while let Some(start) = next_cursor {
            if let Read::Scan(scan) = &mut page {
                scan.cursor = start;
            }
            let (after, found) = list_keys(copies, &page, now, encoder).unwrap_or_default();
            let is_new = |key: &Vec<u8>| !store.contains(key, now.time);
            keys.extend(found.into_iter().filter(is_new));
            next_cursor = (after != 0).then_some(after);
        }

        if let Read::Scan(_) = read {
            encoder.array(2);
            encoder.bulk(cursor.to_string().as_bytes());
        }
        encoder.array(keys.len());
        keys.iter().for_each(|key| encoder.bulk(key));
    }
}

/// Runs `KEYS` or `SCAN` on `map`, and parses the reply into the next cursor (0 for `KEYS`) and the
/// keys. The work is charged to `payer`. Returns `None` if the reply is not an array.
fn list_keys(
    map: &Store,
    read: &Read<'_>,
    now: Now,
    payer: &mut Encoder<'_>,
) -> Option<(u64, Vec<Vec<u8>>)> {
    let mut out = Vec::new();
    let steps = Encoder::new(&mut out, Protocol::Resp2).within(payer.left(), |encoder| {
        answer::read(map, read, now, encoder)
    });
    payer.spend(steps.unwrap_or(usize::MAX));

    let (Parsed::Array(items), _) = reply::parse(&out).ok()?? else {
        return None;
    };
    let (cursor, keys) = match &items[..] {
        [cursor, Parsed::Array(keys)] => (cursor.to_string().parse().ok()?, keys),
        _ => (0, &items),
    };
    let keys = keys.iter().filter_map(|key| match key {
        Parsed::Bulk(key) => Some(key.to_vec()),
        _ => None,
    });
    Some((cursor, keys.collect()))
}
