//! Runs commands speculatively, and builds the transaction that commits them.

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

/// One speculative run of a script, or of a transaction that has one.
#[derive(Debug)]
pub struct Attempt<'a> {
    store: &'a Store,
    ahead: &'a mut Ahead,
    hub: &'a Hub,
    now: Now,
    draft: Draft,
    /// The keys that the draft has a condition for.
    used: BTreeSet<Box<[u8]>>,
    has_looked: bool,
    has_written: bool,
    /// It has removed every key, so what they held does not matter any more.
    has_cleared: bool,
    /// The steps that its commands have taken.
    spent: usize,
}

impl<'a> Attempt<'a> {
    /// An attempt on a map and its pending changes. Time is fixed at `now`, or at the log's latest
    /// timestamp if that is later.
    pub fn new(store: &'a Store, ahead: &'a mut Ahead, hub: &'a Hub, mut now: Now) -> Self {
        now.time = ahead.tick(now.time.max(store.clock()));
        Self {
            store,
            ahead,
            hub,
            now,
            draft: Draft::default(),
            used: BTreeSet::new(),
            has_looked: false,
            has_written: false,
            has_cleared: false,
            spent: 0,
        }
    }

    /// When it takes place.
    pub fn now(&self) -> Now {
        self.now
    }

    /// Whether its replies depend on the map.
    pub fn has_looked(&self) -> bool {
        self.has_looked
    }

    /// Whether it has to enter the log.
    pub fn has_written(&self) -> bool {
        self.has_written
    }

    /// Whether it has exceeded its budget. Its replies are then incomplete, and it must not take place.
    pub fn is_exceeded(&self) -> bool {
        self.spent > STEPS_MAX
    }

    fn spend(&mut self, steps: usize) -> bool {
        self.spent = self.spent.saturating_add(steps);
        !self.is_exceeded()
    }

    /// Lets `work` write a reply from what is left of the budget.
    fn reply(&mut self, encoder: &mut Encoder<'_>, work: impl FnOnce(&mut Self, &mut Encoder<'_>)) {
        if let Some(left) = STEPS_MAX.checked_sub(self.spent) {
            let steps = encoder.within(left, |encoder| work(self, encoder));
            self.spend(steps.unwrap_or(usize::MAX));
        }
    }

    fn copy(&mut self, key: &[u8]) {
        if self.spend(self.ahead.copy_steps(key, self.store)) {
            self.ahead.copy(key, LogIndex::ZERO, self.store);
        }
    }

    /// Its writes, and what the keys have to hold for its replies to be true.
    pub fn into_draft(self) -> Draft {
        self.draft
    }

    /// The attempt depends on a key. Says whether that will hold what it holds in the map now.
    pub fn watch(&mut self, key: &[u8]) -> bool {
        self.require(key);
        if self.ahead.is_settled(key) {
            return true;
        }
        let held = self.fingerprint(key);
        !self.spend(self.store.fingerprint_steps(key, self.now.time))
            || held == self.store.fingerprint(key, self.now.time)
    }

    /// Applies a write speculatively, and encodes its reply.
    pub fn write(&mut self, write: &Write<'_>, encoder: &mut Encoder<'_>) {
        self.reply(encoder, |attempt, encoder| {
            attempt.try_write(write, encoder)
        });
    }

    fn try_write(&mut self, write: &Write<'_>, encoder: &mut Encoder<'_>) {
        let operation @ Operation { change, .. } = write.operation(self.now);
        change.keys(&mut |key| {
            self.require(key);
            self.copy(key);
        });
        let cost = self.ahead.copies().cost(&operation);
        self.ahead.needs_raised_bounds |= cost.needs_raised_bounds(0);
        if !self.spend(cost.steps.saturating_add(change.string_bytes())) {
            return;
        }
        self.draft.add(&change);
        self.has_written = true;
        self.has_cleared |= change == Change::Clear;
        let reply = self.hub.reply_to(write);
        let index = self.ahead.next();
        self.ahead.try_out(index, &change, self.store, |copies| {
            let protocol = encoder.protocol();
            Reply::apply(&reply, &operation, copies, protocol, &mut Vec::new()).encode(encoder);
            true
        });
    }

    /// Answers a read.
    pub fn read(&mut self, read: &Read<'_>, encoder: &mut Encoder<'_>) {
        self.reply(encoder, |attempt, encoder| attempt.try_read(read, encoder));
    }

    fn try_read(&mut self, read: &Read<'_>, encoder: &mut Encoder<'_>) {
        self.has_looked = true;
        if read.first_key().is_none() {
            return self.survey(read, encoder);
        }
        let mut is_settled = true;
        read.keys(&mut |key| {
            self.require(key);
            is_settled &= self.ahead.is_settled(key);
        });
        if is_settled {
            return answer::read(self.store, read, self.now, encoder);
        }
        read.keys(&mut |key| self.copy(key));
        answer::read(self.ahead.copies(), read, self.now, encoder);
    }

    /// When the transaction takes place, a key has to hold what it held at its first use.
    fn require(&mut self, key: &[u8]) {
        self.has_looked = true;
        if !self.has_cleared && !self.used.contains(key) && self.spend(ITEM + key.len()) {
            self.used.insert(key.into());
            let held = self.fingerprint(key);
            self.draft.require(key, held);
        }
    }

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

    /// Answers a read about all keys: the answer of the map, corrected by that of the copies.
    fn survey(&mut self, read: &Read<'_>, encoder: &mut Encoder<'_>) {
        let names = self.ahead.copy_all(self.store);
        encoder.spend(names.iter().map(|name| ITEM + name.len()).sum());
        let (store, copies, now) = (self.store, self.ahead.copies(), self.now);
        if self.ahead.is_cleared() {
            return answer::read(copies, read, now, encoder);
        }
        if *read == Read::Size {
            let count = |map: &Store| {
                let there = names.iter().filter(|name| map.contains(name, now.time));
                there.count()
            };
            return encoder.count(store.len() + count(copies) - count(store));
        }
        if *read == Read::RandomKey {
            let stays = |key: &[u8]| self.ahead.is_settled(key) || copies.contains(key, now.time);
            let key = store
                .random_key(now.time, stays, |steps| encoder.spend(steps))
                .or_else(|| copies.random_key(now.time, |_| true, |steps| encoder.spend(steps)));
            return encoder.bulk_or_null(key);
        }
        let Some((cursor, mut keys)) = list(store, read, now, encoder) else {
            return answer::read(store, read, now, encoder);
        };
        keys.retain(|key| self.ahead.is_settled(key) || copies.contains(key, now.time));
        // New keys come with the last page.
        let (mut page, mut next) = (*read, Some(0).filter(|_| cursor == 0));
        while let Some(start) = next {
            if let Read::Scan { cursor, .. } = &mut page {
                *cursor = start;
            }
            let (after, found) = list(copies, &page, now, encoder).unwrap_or_default();
            let is_new = |key: &Vec<u8>| !store.contains(key, now.time);
            keys.extend(found.into_iter().filter(is_new));
            next = Some(after).filter(|after| *after != 0);
        }
        if let Read::Scan { .. } = read {
            encoder.array(2);
            encoder.bulk(cursor.to_string().as_bytes());
        }
        encoder.array(keys.len());
        keys.iter().for_each(|key| encoder.bulk(key));
    }
}

/// What a map answers to `KEYS` or `SCAN`: where to go on, and the keys.
fn list(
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
