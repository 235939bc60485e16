//! A consumer group: how far it has read, and which delivered entries are not acknowledged yet.
//!
//! Each new entry is delivered to one consumer, and is pending until it is acknowledged. If that
//! consumer dies, another claims the entry, so each is processed at least once.
//!
//! The methods that change a group run when a log entry is applied (`changes`), and `now` is that
//! entry's time. So all replicas record the same deliveries. An entry's *idle* time is the time
//! since its latest delivery.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Claim, Delivered, Entries, GroupRead, Id, Item, Position, batch, batch_len};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::{Footprint, Input, Outcome, Sorted};

/// The number of pending entries that `XAUTOCLAIM` scans for each one that it may claim.
pub(super) const SCANNED_PER_CLAIM: usize = 10;

/// A group of consumers that share the entries of a stream.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Group {
    /// The id of the last entry that was delivered to the group.
    pub last: Id,
    /// The number of entries ever added to the stream up to `last`, if it is known. Redis calls
    /// this counter `entries-read`, and derives the group's lag from it.
    pub read: Option<u64>,
    /// All pending entries. Each is also in the `pending` set of exactly one consumer.
    pending: Sorted<Id, Delivery>,
    /// The consumers by name. Deliveries share the names.
    consumers: BTreeMap<Arc<[u8]>, Consumer>,
    /// The total length of the consumers' names.
    names_len: usize,
}

/// The latest delivery of a pending entry.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// The consumer that received the entry.
    pub consumer: Arc<[u8]>,
    /// The time of the delivery.
    pub at: Timestamp,
    /// How often the entry has been delivered.
    pub count: u64,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Consumer {
    /// When the consumer last tried to read or claim.
    pub seen: Timestamp,
    /// When a read or a claim last gave it an entry.
    pub active: Option<Timestamp>,
    /// The ids that are pending for this consumer. The group has their deliveries.
    pending: Sorted<Id, ()>,
}

/// The result of `XCLAIM` or `XAUTOCLAIM`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claimed {
    /// The entries that are now pending for the claiming consumer.
    pub items: Vec<Item>,
    /// Whether the reply has only their ids (`JUSTID`).
    pub is_id_only: bool,
    /// The ids that were pending, but whose entries are no longer in the stream.
    pub deleted: Vec<Id>,
    /// For `XAUTOCLAIM`: the id at which to continue, or zero if the scan is complete.
    pub next: Option<Id>,
}

impl Footprint for Delivery {
    /// Includes the copy of the id in its consumer's `pending` set.
    fn footprint(&self) -> usize {
        48
    }
}

impl Footprint for Group {
    fn footprint(&self) -> usize {
        // The fixed overheads are 256 bytes for the group, and 192 for each consumer.
        256 + self.pending.footprint() + 192 * self.consumers.len() + self.names_len
    }
}

impl Consumer {
    /// The number of entries that are pending for this consumer.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }
}

impl Group {
    /// The consumer with this name.
    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.get(name)
    }

    /// All consumers in the order of their names.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = (&[u8], &Consumer)> {
        let consumers = self.consumers.iter();
        consumers.map(|(name, consumer)| (&**name, consumer))
    }

    /// The number of entries that are pending for any consumer.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// The least and the greatest id that is pending.
    pub fn pending_span(&self) -> Option<(Id, Id)> {
        Some((self.pending.first()?.0, self.pending.last()?.0))
    }

    /// The pending entries with ids of at least `start`: all of them, or those of one consumer.
    pub fn pending<'a>(
        &'a self,
        start: Id,
        consumer: Option<&[u8]>,
    ) -> impl Iterator<Item = (Id, &'a Delivery)> + use<'a> {
        // At most one of `all` and `own` has items. Chaining them gives both cases the same type.
        let all = consumer.is_none().then(|| self.pending.up_from(start));
        let all = all.into_iter().flatten();
        let own = consumer.and_then(|name| self.consumers.get(name));
        let own = own
            .into_iter()
            .flat_map(move |consumer| consumer.pending.up_from(start));
        let own = own.filter_map(|(id, ())| Some((*id, self.pending.get(id)?)));
        all.map(|(id, delivery)| (*id, delivery)).chain(own)
    }

    /// The number of entries that have not been delivered to the group yet, or `None` if deletions
    /// make it unknown.
    pub fn lag(&self, entries: &Entries) -> Option<u64> {
        let first = entries.first();
        // A group that is before the first entry of a stream without gaps has all of it to read.
        if entries.is_empty() || (self.last < first && entries.deleted < first) {
            return Some(entries.len() as u64);
        }

        // Deleted entries ahead of the group would count as lag, so the counter is of no use then.
        let read = self.read.filter(|_| !entries.has_gap_from(self.last));
        let read = read.or_else(|| entries.added_until(self.last))?;
        Some(entries.added.saturating_sub(read))
    }

    /// Sets how far the group has read. Pending entries stay pending.
    pub(super) fn move_to(&mut self, entries: &Entries, position: Position) {
        self.last = position.last.unwrap_or(entries.last);
        self.read = position.read.map(|read| read.min(entries.added));
    }

    /// Creates a consumer unless it exists, and returns whether it is new.
    pub(super) fn add_consumer(&mut self, name: &[u8], now: Timestamp) -> bool {
        let is_new = !self.consumers.contains_key(name);
        if is_new {
            self.mark_seen(name, now);
        }
        is_new
    }

    /// Removes a consumer and its pending entries. Returns their number, or `None` if there is no
    /// such consumer.
    pub(super) fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.remove(name)?;
        self.names_len -= name.len();
        for (id, ()) in consumer.pending.iter() {
            self.pending.remove(id);
        }
        Some(consumer.pending.len())
    }

    /// Removes an id from the pending entries, and returns whether it was pending.
    pub(super) fn remove_pending(&mut self, id: Id) -> bool {
        let Some(delivery) = self.pending.remove(&id) else {
            return false;
        };
        if let Some(consumer) = self.consumers.get_mut(&delivery.consumer) {
            consumer.pending.remove(&id);
        }
        true
    }

    /// Delivers new entries to a consumer. If `after` is given, it instead redelivers the
    /// consumer's own pending entries with ids above `after`.
    ///
    /// `request` has the arguments of `XREADGROUP`. New entries advance the group's `entries-read`
    /// counter, which is the field `self.read`.
    pub(super) fn read(
        &mut self,
        entries: &Entries,
        now: Timestamp,
        request: &GroupRead<'_>,
        after: Option<Id>,
    ) -> Vec<Item> {
        let name = self.mark_seen(request.consumer, now);

        if let Some(after) = after {
            // The range includes `after` itself, which the read must leave out.
            let own = self.pending(after, Some(&name));
            let own = own.filter(|(id, _)| *id != after);
            let items = batch(
                own.map(|(id, _)| (id, entries.get(id).cloned())),
                request.count,
            );
            // A deleted entry appears in the reply without fields, and does not count as delivered.
            for (id, _) in items.iter().filter(|(_, fields)| fields.is_some()) {
                let count = self.pending.get(id).map_or(0, |before| before.count);
                self.assign(*id, &name, now, count.saturating_add(1));
            }
            return items;
        }

        let items = entries.batch(self.last, request.count);
        for (id, _) in &items {
            // The counter can simply be incremented only if no entry was trimmed or deleted ahead
            // of the group. Otherwise it is derived from the stream's metadata, if possible.
            let is_contiguous = self.last >= entries.first() && !entries.has_gap_from(self.last);
            let entries_read = self.read.filter(|_| is_contiguous);
            let incremented = entries_read.map(|count| count.saturating_add(1));
            self.last = *id;
            self.read = incremented.or_else(|| entries.added_until(*id));
            if request.is_tracked {
                self.assign(*id, &name, now, 1);
            }
        }
        if request.is_tracked && !items.is_empty() {
            self.mark_active(&name, now);
        }
        items
    }

    /// Starts a claim, and creates the claiming consumer if it is new.
    pub(super) fn begin_claim<'a>(
        &'a mut self,
        entries: &'a Entries,
        now: Timestamp,
        claim: Claim<'_>,
    ) -> Claiming<'a> {
        Claiming {
            consumer: self.mark_seen(claim.consumer, now),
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

    /// Adds `millis` to all times, so that idle times stay the same when the stream moves to a
    /// shard whose clock is that far ahead.
    pub(super) fn shift_times(&mut self, millis: i64) {
        for consumer in self.consumers.values_mut() {
            consumer.seen = consumer.seen.saturating_add(millis);
            consumer.active = consumer.active.map(|at| at.saturating_add(millis));
        }

        // The tree has no mutable iterator, so it is rebuilt.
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

    /// Records that a consumer was seen at `now`, and creates it if it is new. Returns the shared
    /// copy of its name, for its deliveries.
    fn mark_seen(&mut self, name: &[u8], now: Timestamp) -> Arc<[u8]> {
        let known = self.consumers.get_key_value(name);
        self.names_len += known.map_or(name.len(), |_| 0);
        let name = known.map_or_else(|| name.into(), |(name, _)| Arc::clone(name));
        self.consumers.entry(Arc::clone(&name)).or_default().seen = now;
        name
    }

    /// Records that a consumer was given an entry at `now`.
    fn mark_active(&mut self, name: &[u8], now: Timestamp) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.active = Some(now);
        }
    }

    /// Makes an entry pending for the consumer `name`, taking it from its previous owner, if any.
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

    /// Appends the group to a snapshot. Each pending entry is written under its consumer.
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

    /// Reads a group that `save` wrote.
    pub(super) fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let mut group = Self {
            last: input.take()?,
            read: input.take()?,
            ..Self::default()
        };

        for _ in 0..input.take::<u64>()? {
            // The two `take`s decode a consumer's name and its `seen` time, and `mark_seen` creates
            // the consumer. If the buffered input ends early, `item` reads more and runs the
            // closure again. That is safe, because both `take`s come before the group changes.
            let name =
                input.item(|rest| Ok(group.mark_seen(Layout::take(rest)?, Layout::take(rest)?)))?;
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

/// A claim in progress, in which one consumer takes over pending entries one by one.
pub(super) struct Claiming<'a> {
    group: &'a mut Group,
    entries: &'a Entries,
    consumer: Arc<[u8]>,
    now: Timestamp,
    /// Only entries that have been idle for at least this many milliseconds are claimed.
    idle_min: u64,
    /// The delivery time that claimed entries get.
    delivered: Timestamp,
    /// The delivery count that claimed entries get, if the client gave one.
    count: Option<u64>,
    /// The result so far.
    claimed: Claimed,
}

impl Claiming<'_> {
    /// Sets the delivery time and count that the client asked for. A time in the future or before
    /// the epoch counts as now.
    pub(super) fn override_delivery(&mut self, delivered: Delivered, count: Option<u64>) {
        let at = match delivered {
            Delivered::Ago { millis } => self.now.0.checked_sub(millis).map(Timestamp),
            Delivered::At { time } => Some(time),
        };
        self.delivered = at.map_or(self.now, |at| at.min(self.now));
        self.count = count;
    }

    /// Claims an entry if it has been idle for long enough. With `is_forced`, an entry that is not
    /// pending is claimed too.
    pub(super) fn take(&mut self, id: Id, is_forced: bool) {
        // An entry that is no longer in the stream cannot be processed, so it stops being pending.
        let Some(fields) = self.entries.get(id) else {
            if self.group.remove_pending(id) {
                self.claimed.deleted.push(id);
            }
            return;
        };

        let deliveries = match self.group.pending.get(&id) {
            Some(delivery) if self.now.millis_since(delivery.at) >= self.idle_min => delivery.count,
            None if is_forced => 1,
            _ => return,
        };
        // With `JUSTID` the consumer does not get the fields, so the claim is not a delivery.
        let counted = deliveries.saturating_add(u64::from(!self.claimed.is_id_only));
        let count = self.count.unwrap_or(counted);

        self.group.assign(id, &self.consumer, self.delivered, count);
        self.group.mark_active(&self.consumer, self.now);
        self.claimed.items.push((id, Some(fields.clone())));
    }

    /// Applies `XAUTOCLAIM`: claims up to `count` idle entries with ids of at least `start`.
    /// Deleted entries count towards that limit.
    pub(super) fn take_next(mut self, start: Id, count: u64) -> Outcome {
        let count = batch_len(count);
        let pending_from = |group: &Group, id| group.pending.up_from(id).next().map(|(id, _)| *id);

        // The scan is bounded even if few entries are idle. The client continues from `next`.
        let mut next = pending_from(self.group, start);
        for _ in 0..count * SCANNED_PER_CLAIM {
            let taken = self.claimed.items.len() + self.claimed.deleted.len();
            let Some(id) = next.filter(|_| taken < count) else {
                break;
            };
            self.take(id, false);
            next = id.next().and_then(|id| pending_from(self.group, id));
        }
        self.end(Some(next.unwrap_or(Id::ZERO)))
    }

    /// Finishes the claim. `next` is the cursor of `XAUTOCLAIM`.
    pub(super) fn end(mut self, next: Option<Id>) -> Outcome {
        self.claimed.next = next;
        Outcome::Claimed(Box::new(self.claimed))
    }
}
