//! A consumer group: how far it has read, and which delivered entries are not acknowledged yet.
//!
//! Each new entry is delivered to one consumer, and is pending until it is acknowledged. If that
//! consumer dies, another claims the entry, so each is processed at least once.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{BATCH_LEN_MAX, Claim, Delivered, Entries, GroupRead, Id, Item, Position, batch};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::{Footprint, Input, Outcome, Sorted};

/// The number of pending entries that `XAUTOCLAIM` scans for each one that it may claim.
pub(super) const LOOKS_PER_CLAIM: usize = 10;

/// A group of consumers that share the entries of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The last id that it has handed out.
    pub last: Id,
    /// How many entries the stream had got up to there, if that is known.
    pub read: Option<u64>,
    /// Exactly the ids that are pending for its consumers.
    pending: Sorted<Id, Delivery>,
    consumers: BTreeMap<Arc<[u8]>, Consumer>,
    /// The bytes of their names.
    names_len: usize,
}

/// The latest delivery of a pending entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The consumer that got it.
    pub consumer: Arc<[u8]>,
    /// When.
    pub at: Timestamp,
    /// How often the entry has been delivered.
    pub count: u64,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    /// When it last tried to read or claim.
    pub seen: Timestamp,
    /// When it last got an entry that way.
    pub active: Option<Timestamp>,
    pending: Sorted<Id, ()>,
}

/// What a consumer has claimed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claimed {
    /// The entries that are pending for it now.
    pub items: Vec<Item>,
    /// It wants to hear their ids alone.
    pub is_id_only: bool,
    /// Entries that were pending and are not in the stream any more.
    pub deleted: Vec<Id>,
    /// For `XAUTOCLAIM`: where to go on, or zero at the end.
    pub next: Option<Id>,
}

impl Footprint for Delivery {
    /// With its id in the list of its consumer.
    fn footprint(&self) -> usize {
        48
    }
}

impl Footprint for Group {
    fn footprint(&self) -> usize {
        256 + self.pending.footprint() + 192 * self.consumers.len() + self.names_len
    }
}

impl Consumer {
    /// How many entries are pending for it.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }
}

impl Group {
    /// The consumer of a name.
    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.get(name)
    }

    /// Its consumers in the order of their names.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = (&[u8], &Consumer)> {
        let consumers = self.consumers.iter();
        consumers.map(|(name, consumer)| (&**name, consumer))
    }

    /// How many entries are pending.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// The least and the greatest id that is pending.
    pub fn pending_span(&self) -> Option<(Id, Id)> {
        Some((self.pending.first()?.0, self.pending.last()?.0))
    }

    /// The pending entries from an id on: all of them, or those of one consumer.
    pub fn pending<'a>(
        &'a self,
        start: Id,
        consumer: Option<&[u8]>,
    ) -> impl Iterator<Item = (Id, &'a Delivery)> + use<'a> {
        let all = consumer.is_none().then(|| self.pending.up_from(start));
        let all = all.into_iter().flatten();
        let own = consumer.and_then(|name| self.consumers.get(name));
        let own = own
            .into_iter()
            .flat_map(move |own| own.pending.up_from(start));
        let own = own.filter_map(|(id, ())| Some((*id, self.pending.get(id)?)));
        all.map(|(id, delivery)| (*id, delivery)).chain(own)
    }

    /// How many entries it has not handed out yet, unless deletions leave that open.
    pub fn lag(&self, entries: &Entries) -> Option<u64> {
        let first = entries.first();
        if entries.is_empty() || (self.last < first && entries.deleted < first) {
            return Some(entries.len() as u64);
        }
        let read = self.read.filter(|_| !entries.has_gap_from(self.last));
        let read = read.or_else(|| entries.added_until(self.last))?;
        Some(entries.added.saturating_sub(read))
    }

    pub(super) fn move_to(&mut self, entries: &Entries, position: Position) {
        self.last = position.last.unwrap_or(entries.last);
        self.read = position.read.map(|read| read.min(entries.added));
    }

    /// Says whether the consumer is new.
    pub(super) fn join(&mut self, name: &[u8], now: Timestamp) -> bool {
        let is_new = !self.consumers.contains_key(name);
        if is_new {
            self.see(name, now);
        }
        is_new
    }

    /// Returns how many entries were pending for the consumer, if there was such a consumer.
    pub(super) fn leave(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.remove(name)?;
        self.names_len -= name.len();
        for (id, ()) in consumer.pending.iter() {
            self.pending.remove(id);
        }
        Some(consumer.pending.len())
    }

    /// The entry is not pending any more. Says whether it was.
    pub(super) fn forget(&mut self, id: Id) -> bool {
        let Some(delivery) = self.pending.remove(&id) else {
            return false;
        };
        if let Some(consumer) = self.consumers.get_mut(&delivery.consumer) {
            consumer.pending.remove(&id);
        }
        true
    }

    /// Hands out new entries, or once more those behind an id that are pending for the consumer.
    pub(super) fn read(
        &mut self,
        entries: &Entries,
        now: Timestamp,
        read: &GroupRead<'_>,
        behind: Option<Id>,
    ) -> Vec<Item> {
        let name = self.see(read.consumer, now);
        if let Some(behind) = behind {
            let own = self.pending(behind, Some(&name));
            let own = own.filter(|(id, _)| *id != behind);
            let items = batch(
                own.map(|(id, _)| (id, entries.get(id).cloned())),
                read.count,
            );
            for (id, _) in items.iter().filter(|(_, fields)| fields.is_some()) {
                let count = self.pending.get(id).map_or(0, |before| before.count);
                self.assign(*id, &name, now, count.saturating_add(1));
            }
            return items;
        }
        let items = entries.batch(self.last, read.count);
        for (id, _) in &items {
            let is_next = self.last >= entries.first() && !entries.has_gap_from(self.last);
            let counted = self.read.filter(|_| is_next);
            let counted = counted.map(|read| read.saturating_add(1));
            (self.last, self.read) = (*id, counted.or_else(|| entries.added_until(*id)));
            if read.is_tracked {
                self.assign(*id, &name, now, 1);
            }
        }
        if read.is_tracked && !items.is_empty() {
            self.mark_active(&name, now);
        }
        items
    }

    pub(super) fn begin_claim<'a>(
        &'a mut self,
        entries: &'a Entries,
        now: Timestamp,
        claim: Claim<'_>,
    ) -> Claiming<'a> {
        Claiming {
            consumer: self.see(claim.consumer, now),
            group: self,
            entries,
            now,
            idle_min: claim.idle_min,
            delivered: now,
            count: None,
            claimed: Claimed {
                is_id_only: claim.is_id_only,
                ..Claimed::default()
            },
        }
    }

    /// Preserves idle times under a clock that is `millis` milliseconds ahead.
    pub(super) fn shift_times(&mut self, millis: i64) {
        for consumer in self.consumers.values_mut() {
            consumer.seen = consumer.seen.saturating_add(millis);
            consumer.active = consumer.active.map(|at| at.saturating_add(millis));
        }
        for (id, delivery) in core::mem::take(&mut self.pending).iter() {
            let at = delivery.at.saturating_add(millis);
            self.pending.insert(
                *id,
                Delivery {
                    at,
                    ..delivery.clone()
                },
            );
        }
    }

    /// A consumer is heard of, perhaps for the first time. Returns its name as its deliveries share it.
    fn see(&mut self, name: &[u8], now: Timestamp) -> Arc<[u8]> {
        let known = self.consumers.get_key_value(name);
        self.names_len += known.map_or(name.len(), |_| 0);
        let name = known.map_or_else(|| name.into(), |(name, _)| Arc::clone(name));
        self.consumers.entry(Arc::clone(&name)).or_default().seen = now;
        name
    }

    fn mark_active(&mut self, name: &[u8], now: Timestamp) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.active = Some(now);
        }
    }

    /// From now on the entry is pending for this consumer, and for no other.
    fn assign(&mut self, id: Id, name: &Arc<[u8]>, at: Timestamp, count: u64) {
        let consumer = Arc::clone(name);
        let delivery = Delivery {
            consumer,
            at,
            count,
        };
        if let Some(before) = self.pending.insert(id, delivery)
            && let Some(owner) = self.consumers.get_mut(&before.consumer)
        {
            owner.pending.remove(&id);
        }
        if let Some(owner) = self.consumers.get_mut(name) {
            owner.pending.insert(id, ());
        }
    }

    pub(super) fn save(&self, out: &mut Vec<u8>, flush: &mut dyn FnMut(&mut Vec<u8>)) {
        self.last.put(out);
        self.read.put(out);
        (self.consumers.len() as u64).put(out);
        for (name, consumer) in self.consumers() {
            name.put(out);
            consumer.seen.put(out);
            consumer.active.put(out);
            (consumer.pending.len() as u64).put(out);
            for (id, delivery) in self.pending(Id::ZERO, Some(name)) {
                id.put(out);
                delivery.at.put(out);
                delivery.count.put(out);
                flush(out);
            }
        }
    }

    pub(super) fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let mut group = Self {
            last: input.take()?,
            read: input.take()?,
            ..Self::default()
        };
        for _ in 0..input.take::<u64>()? {
            let name =
                input.item(|rest| Ok(group.see(Layout::take(rest)?, Layout::take(rest)?)))?;
            if let Some(active) = input.take()? {
                group.mark_active(&name, active);
            }
            for _ in 0..input.take::<u64>()? {
                let (id, at) = input.take()?;
                group.assign(id, &name, at, input.take()?);
            }
        }
        Ok(group)
    }
}

/// A consumer takes over pending entries, one after the other.
pub(super) struct Claiming<'a> {
    group: &'a mut Group,
    entries: &'a Entries,
    consumer: Arc<[u8]>,
    now: Timestamp,
    idle_min: u64,
    /// When the entries count as delivered, and how often if the client said so.
    delivered: Timestamp,
    count: Option<u64>,
    claimed: Claimed,
}

impl Claiming<'_> {
    /// The client says when and how often the entries were delivered. A time that cannot be counts as now.
    pub(super) fn pretend(&mut self, delivered: Delivered, count: Option<u64>) {
        let at = match delivered {
            Delivered::Ago { millis } => self.now.0.checked_sub(millis).map(Timestamp),
            Delivered::At { time } => Some(time),
        };
        self.delivered = at.map_or(self.now, |at| at.min(self.now));
        self.count = count;
    }

    /// Takes an entry if it has been idle for long enough.
    pub(super) fn take(&mut self, id: Id, is_forced: bool) {
        let Some(fields) = self.entries.get(id) else {
            if self.group.forget(id) {
                self.claimed.deleted.push(id);
            }
            return;
        };
        let before = match self.group.pending.get(&id) {
            Some(delivery) if self.now.millis_since(delivery.at) >= self.idle_min => delivery.count,
            None if is_forced => 1,
            _ => return,
        };
        let counted = before.saturating_add(u64::from(!self.claimed.is_id_only));
        let count = self.count.unwrap_or(counted);
        self.group.assign(id, &self.consumer, self.delivered, count);
        self.group.mark_active(&self.consumer, self.now);
        self.claimed.items.push((id, Some(fields.clone())));
    }

    /// Takes up to `count` pending entries from an id on.
    pub(super) fn take_next(mut self, start: Id, count: u64) -> Outcome {
        let count = usize::try_from(count).map_or(BATCH_LEN_MAX, |count| count.min(BATCH_LEN_MAX));
        let pending_from = |group: &Group, id| group.pending.up_from(id).next().map(|(id, _)| *id);
        let mut next = pending_from(self.group, start);
        for _ in 0..count * LOOKS_PER_CLAIM {
            let taken = self.claimed.items.len() + self.claimed.deleted.len();
            let Some(id) = next.filter(|_| taken < count) else {
                break;
            };
            self.take(id, false);
            next = id.next().and_then(|id| pending_from(self.group, id));
        }
        self.end(Some(next.unwrap_or(Id::ZERO)))
    }

    pub(super) fn end(mut self, next: Option<Id>) -> Outcome {
        self.claimed.next = next;
        Outcome::Claimed(Box::new(self.claimed))
    }
}
