//! The stream type: entries in the order of their ids, and the [groups](Group) of consumers that
//! read them.
//!
//! Each change carries its own timestamp in the log, so all replicas agree on the ids of new
//! entries and on which deliveries are idle.
//!
//! This file has the storage. The child modules parse the commands, apply the changes, answer the
//! reads and estimate the costs. An entry is *pending* from its delivery to a consumer until it is
//! acknowledged. The *digest* is a hash of the value that every change updates, so that `WATCH` can
//! compare values in constant time. The *footprint* is the size that counts against `--max-memory`.

pub(crate) mod answer;
mod changes;
mod command;
mod cost;
mod export;
mod group;
mod group_command;
mod info;
mod operation;
mod times;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::{EmitCommand, Flush, ValueType};
use crate::state::answer::limited;
use crate::state::operation::{DecodeError, Layout, Strings};
use crate::state::store::{Footprint, Input, Sorted};

pub use answer::Following;
pub(super) use command::COMMANDS;
pub use command::{Follow, Span, StreamRead};
pub use group::{Claimed, Consumer, Delivery, Group};
pub use operation::{
    Claim, Delivered, GroupChange, GroupRead, Id, Keep, Position, StreamChange, Trim,
};
pub(crate) use times::saved_times;

/// The most entries that one read delivers from one stream, whatever its `COUNT`. Consumers ask
/// again anyway. This must never change, because all replicas have to agree on it.
pub const BATCH_LEN_MAX: usize = 10_000;

/// A read from one stream ends with the entry that takes it beyond this many bytes. Like
/// `BATCH_LEN_MAX`, this must never change.
const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Entries in order, and the groups that read them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stream {
    entries: Entries,
    /// The consumer groups, by name.
    groups: BTreeMap<Box<[u8]>, Group>,
    /// The footprint of the groups and their names.
    groups_footprint: usize,
    /// A running hash of all changes so far. It depends on the history, so snapshots store it.
    digest: u64,
}

/// The entries of a stream, and the metadata that outlives their removal.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Entries {
    by_id: Sorted<Id, Fields>,
    /// The last id that was assigned. The id of the next entry must exceed it.
    pub last: Id,
    /// The greatest id that `XDEL` has deleted, or zero if there is none. Trimming does not count.
    pub deleted: Id,
    /// The number of entries that were ever added.
    pub added: u64,
}

/// The fields and values of one entry, in the encoding of `Strings`. Clones share the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fields(Arc<[u8]>);

/// An entry as it appears in a reply. A pending entry that was deleted has no fields.
pub type Item = (Id, Option<Fields>);

impl Fields {
    fn new(pairs: Strings<'_>) -> Self {
        // Reserve two bytes for each length prefix, and one for the count. That fits most entries.
        let len = pairs.iter().map(|string| string.len() + 2).sum::<usize>();
        let mut bytes = Vec::with_capacity(len + 1);
        pairs.put(&mut bytes);
        Self(bytes.into())
    }

    /// The approximate work of putting the fields into a reply, in the steps of the request
    /// [budget](crate::base::budget).
    fn reply_steps(&self) -> usize {
        // The encoding begins with the number of strings, which takes one byte if it is below 128.
        let count = match self.0.first() {
            Some(count @ ..0x80) => usize::from(*count),
            _ => self.strings().len(),
        };
        self.0.len() + 16 * count
    }

    /// The fields and their values, alternating.
    pub fn strings(&self) -> Strings<'_> {
        Strings::take(&mut &*self.0).unwrap_or(Strings::EMPTY)
    }
}

impl Footprint for Id {
    fn footprint(&self) -> usize {
        16
    }
}

impl Footprint for Fields {
    fn footprint(&self) -> usize {
        self.0.footprint()
    }
}

impl Footprint for Stream {
    fn footprint(&self) -> usize {
        // The constant is the fixed overhead of a stream, in bytes.
        320 + self.entries.by_id.footprint() + self.groups_footprint
    }
}

impl Stream {
    /// Lets `edit` add, change or remove the group `name`, and keeps `groups_footprint` up to date.
    fn edit_group<T>(&mut self, name: &[u8], edit: impl FnOnce(&mut Self) -> T) -> T {
        let footprint = |stream: &Self| {
            stream
                .group(name)
                .map_or(0, |group| name.len() + group.footprint())
        };
        self.groups_footprint -= footprint(self);
        let edited = edit(self);
        self.groups_footprint += footprint(self);
        edited
    }

    /// The stream's entries.
    pub fn entries(&self) -> &Entries {
        &self.entries
    }

    /// The group with this name.
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name)
    }

    /// All groups in the order of their names.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.groups.iter().map(|(name, group)| (&**name, group))
    }
}

impl ValueType for Stream {
    const NAME: &str = "stream";
    const IS_TIMED: bool = true;

    fn shift_times(&mut self, millis: i64) {
        self.groups
            .values_mut()
            .for_each(|group| group.shift_times(millis));
    }

    fn digest(&self) -> u64 {
        self.digest
    }

    fn save(&self, out: &mut Vec<u8>, flush: &mut Flush<'_>) {
        self.digest.put(out);
        self.entries.last.put(out);
        self.entries.deleted.put(out);
        self.entries.added.put(out);

        (self.entries.len() as u64).put(out);
        for (id, fields) in self.entries.by_id.iter() {
            id.put(out);
            // The fields are already encoded.
            out.extend_from_slice(&fields.0);
            flush(out);
        }

        (self.groups.len() as u64).put(out);
        for (name, group) in self.groups() {
            name.put(out);
            group.save(out, flush);
        }
    }

    fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let mut stream = Self {
            digest: input.take()?,
            entries: Entries {
                by_id: Sorted::default(),
                last: input.take()?,
                deleted: input.take()?,
                added: input.take()?,
            },
            ..Self::default()
        };

        for _ in 0..input.take::<u64>()? {
            let id = input.take()?;
            let fields = input.item(|rest| Strings::take(rest).map(Fields::new))?;
            stream.entries.by_id.insert(id, fields);
        }

        for _ in 0..input.take::<u64>()? {
            let name = input.item(|rest| <&[u8]>::take(rest).map(Vec::from))?;
            let group = Group::load(input)?;
            stream.edit_group(&name, |stream| stream.groups.insert(name[..].into(), group));
        }
        Ok(stream)
    }

    fn export(&self, key: &[u8], emit: &mut EmitCommand<'_>) -> io::Result<()> {
        export::rebuild_stream(key, self, emit)
    }
}

impl Entries {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The id of the oldest entry, or zero if there are none.
    pub fn first(&self) -> Id {
        self.by_id.first().map_or(Id::ZERO, |(id, _)| *id)
    }

    /// The fields of the entry with this id.
    pub fn get(&self, id: Id) -> Option<&Fields> {
        self.by_id.get(&id)
    }

    /// The entries with ids above `id`, oldest first.
    pub fn after(&self, id: Id) -> impl Iterator<Item = &(Id, Fields)> {
        self.by_id
            .up_from(id)
            .skip_while(move |(other, _)| *other == id)
    }

    /// The entries that one read returns: up to `count` with ids above `after`, within the limits
    /// of a batch.
    pub fn batch(&self, after: Id, count: u64) -> Vec<Item> {
        let entries = self.after(after);
        batch(
            entries.map(|(id, fields)| (*id, Some(fields.clone()))),
            count,
        )
    }

    /// Whether commands could have produced these entries. Loading does not check that, so
    /// `RESTORE` does.
    pub(crate) fn is_valid(&self) -> bool {
        let is_valid = |(id, fields): &(Id, Fields)| {
            let len = fields.strings().len();
            Id::ZERO < *id && *id <= self.last && len > 0 && len.is_multiple_of(2)
        };
        self.added >= self.len() as u64 && self.by_id.iter().all(is_valid)
    }

    /// The number of entries ever added with ids up to and including `id`, or `None` if the
    /// metadata does not determine it.
    fn added_until(&self, id: Id) -> Option<u64> {
        let first = self.first();
        // In a stream that has no entries left, all entries ever added count as lying before `id`.
        if self.added == 0 || (self.is_empty() && id <= self.last) {
            return Some(self.added);
        }
        // An unknown number of later entries were deleted.
        if id != Id::ZERO && id < self.deleted {
            return None;
        }
        if id == self.last {
            return Some(self.added);
        }

        // Otherwise the number is known only at the start of a stream without gaps, where all
        // removed entries precede the first one.
        let is_known = id <= first && self.deleted < first;
        let trimmed = self.added.saturating_sub(self.len() as u64);
        is_known.then(|| trimmed + u64::from(id == first))
    }

    /// Whether an entry with an id of at least `id` may have been deleted.
    fn has_gap_from(&self, id: Id) -> bool {
        !self.is_empty() && self.deleted != Id::ZERO && self.deleted >= id
    }
}

/// A client's `COUNT`, capped at the length of a batch.
fn batch_len(count: u64) -> usize {
    limited(count, BATCH_LEN_MAX)
}

/// Collects the first `count` items, or fewer if they exceed the limits of a batch.
fn batch(items: impl Iterator<Item = Item>, count: u64) -> Vec<Item> {
    let mut bytes = 0;
    let has_room = |(_, fields): &Item| {
        // Check before adding, so that even a very large entry is delivered.
        let has_room = bytes <= BATCH_BYTES_MAX;
        bytes += fields.as_ref().map_or(0, |fields| fields.0.len());
        has_room
    };
    items.take(batch_len(count)).take_while(has_room).collect()
}

/// The error for a missing stream or group.
fn no_stream_or_group(key: &[u8], group: &[u8]) -> String {
    let [key, group] = [key, group].map(String::from_utf8_lossy);
    format!("NOGROUP No such key '{key}' or consumer group '{group}'")
}

/// The error for a missing group of a stream that exists.
fn no_group(key: &[u8], group: &[u8]) -> String {
    let [key, group] = [key, group].map(String::from_utf8_lossy);
    format!("NOGROUP No such consumer group '{group}' for key name '{key}'")
}
