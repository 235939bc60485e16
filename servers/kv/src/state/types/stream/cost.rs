//! Estimates the cost of a change to a stream. Replicas must agree on which log entries exceed the
//! budget, so these numbers are part of the log's format.
//!
//! Work is counted in the *steps* of the request [budget](crate::base::budget): one step is one
//! byte of a reply, or work that takes about as long. The estimate sees each stream as it is before
//! the log entry. Earlier changes of the same transaction are known only by the bounds that they
//! noted (`Estimate::added`). A stream entry is *pending* from its delivery to a consumer until it
//! is acknowledged.

use super::group::SCANNED_PER_CLAIM;
use super::{
    BATCH_BYTES_MAX, Consumer, Fields, Group, GroupChange, GroupRead, Id, Stream, StreamChange,
    batch_len,
};
use crate::base::budget::{ITEM, VISIT};
use crate::state::store::{Estimate, Footprint, ITEM_BYTES_MIN, total_len};

impl<'a> Estimate<'a> {
    /// Adds the work and the memory of one change to the stream at `key`.
    pub(super) fn stream(&mut self, key: &'a [u8], change: StreamChange<'a>) {
        self.spend(ITEM);
        // Changes to an existing group are handled below. All others end here.
        let (group, change) = match change {
            StreamChange::Add { pairs, .. } => {
                return self.grow_collection(key, total_len(pairs) + pairs.len(), 1);
            }
            StreamChange::Delete { ids } => return self.spend(ids.len() * ITEM),
            StreamChange::Trim { .. } | StreamChange::SetId { .. } => return,
            StreamChange::CreateGroup { group, .. } => {
                self.note_rewind(key);
                // A group's fixed overhead equals that of four items.
                return self.grow_collection(key, group.len(), 4);
            }
            StreamChange::Group { group, change } => (group, change),
        };

        match change {
            GroupChange::Move { .. } => self.note_rewind(key),
            GroupChange::Destroy => {}
            GroupChange::DeleteConsumer { consumer } => {
                // Each of the consumer's pending entries is removed, and earlier changes of the log
                // entry may have given it more.
                let pending = self
                    .group(key, group)
                    .and_then(|(_, group)| group.consumer(consumer))
                    .map_or(0, Consumer::pending_len);
                self.spend_on_key(
                    pending
                        .saturating_add(self.added(key).pending)
                        .saturating_mul(2 * VISIT),
                );
            }
            GroupChange::CreateConsumer { consumer } => {
                self.add_consumer(key, group, consumer);
                // A consumer's fixed overhead equals that of three items.
                self.grow_collection(key, consumer.len(), 3);
            }
            GroupChange::Acknowledge { ids } => self.spend(ids.len() * ITEM),
            GroupChange::Claim { claim, ids, .. } => {
                self.add_consumer(key, group, claim.consumer);
                self.spend(ids.len() * ITEM);
                self.note_deliveries(key, ids.len());
            }
            GroupChange::ClaimNext { claim, count, .. } => {
                self.add_consumer(key, group, claim.consumer);
                let existing = self
                    .group(key, group)
                    .map_or(0, |(_, group)| group.pending_len());
                // Each pending entry takes memory, so the footprint bounds their number too.
                let pending = existing
                    .saturating_add(self.added(key).pending)
                    .min(self.footprint(key) / ITEM_BYTES_MIN);
                let scanned = pending.min(batch_len(count) * SCANNED_PER_CLAIM);
                let taken = pending.min(batch_len(count));
                self.spend_on_key(taken * ITEM + scanned * 4 * VISIT);
                self.note_deliveries(key, taken);
            }
        }
    }

    /// Adds the work and the memory of `XREADGROUP`.
    pub(crate) fn read_group(&mut self, read: &GroupRead<'a>) {
        let count = batch_len(read.count);
        // The whole request is hashed into the digest of each stream. That is cheap for each byte,
        // because the request stays in the CPU cache.
        let names = read.group.len() + read.consumer.len();
        let request_bytes =
            names + total_len(read.keys) + total_len(read.ids) + 2 * read.keys.len();

        for (key, id) in read.keys.iter().zip(read.ids.iter()) {
            if self.is_exceeded() {
                break;
            }
            self.add_consumer(key, read.group, read.consumer);

            // An id rereads pending entries, and `>` reads new ones. Earlier changes of the log
            // entry may have added to either.
            let after = Id::parse(id);
            let added = self.added(key);
            let (existing, bytes) = self.batch(key, read, after);
            let added_len = if after.is_some() {
                added.pending
            } else {
                added.items
            };
            let len = count.min(existing.saturating_add(added_len));
            self.spend_on_key(request_bytes / 16 + (1 + len) * ITEM + bytes);
            if after.is_none() {
                self.note_deliveries(key, len);
            }
        }
    }

    /// Returns the number of entries that a read finds, and their bytes, in the stream as it is
    /// before the log entry. With `after`, the read is of the consumer's pending entries; otherwise
    /// it is of new ones.
    fn batch(&self, key: &[u8], read: &GroupRead<'_>, after: Option<Id>) -> (usize, usize) {
        let Some((stream, group)) = self.group(key, read.group) else {
            return (0, 0);
        };
        let entries = stream.entries();
        let count = batch_len(read.count);
        let tally = |(len, bytes): (usize, usize), fields: Option<&Fields>| {
            (
                len + 1,
                BATCH_BYTES_MAX.min(bytes + fields.map_or(0, Fields::footprint)),
            )
        };

        match after {
            None => entries
                .after(group.last)
                .map(|(_, fields)| Some(fields))
                .take(count)
                .fold((0, 0), tally),
            Some(id) => group
                .pending(id, Some(read.consumer))
                .map(|(id, _)| entries.get(id))
                .take(count)
                .fold((0, 0), tally),
        }
    }

    /// Counts the memory of a consumer that is created because the group does not have it yet.
    fn add_consumer(&mut self, key: &[u8], group: &[u8], consumer: &[u8]) {
        let is_new = self
            .group(key, group)
            .is_some_and(|(_, group)| group.consumer(consumer).is_none());
        if is_new {
            self.cost.bookkeeping = self
                .cost
                .bookkeeping
                .saturating_add(consumer.len() + 3 * ITEM_BYTES_MIN);
        }
        self.cost.consumer_len = self.cost.consumer_len.max(consumer.len());
    }

    /// The stream at `key` and its group `name` before the log entry, if both exist.
    fn group(&self, key: &[u8], name: &[u8]) -> Option<(&'a Stream, &'a Group)> {
        let stream = self.held::<Stream>(key)?;
        Some((stream, stream.group(name)?))
    }

    /// Notes that up to `count` more entries become pending.
    fn note_deliveries(&mut self, key: &'a [u8], count: usize) {
        self.note(key, |added| {
            added.pending += count;
            added.bytes = added.bytes.saturating_add(count * ITEM_BYTES_MIN);
        });
    }

    /// Notes that a group was created or moved, and so may read all entries of the stream again.
    fn note_rewind(&mut self, key: &'a [u8]) {
        let items = self.footprint(key) / ITEM_BYTES_MIN;
        self.note(key, |added| added.items = items);
    }
}
