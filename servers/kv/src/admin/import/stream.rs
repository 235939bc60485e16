//! Reads a Redis stream with its consumer groups, consumers and pending entries, and rebuilds it at
//! the target of an import.
//!
//! [`Stream`] is a state machine, which `read.rs` drives with one request and one reply
//! at a time. It passes the data to a [`Sink`], which computes the digest and queues the writes.
//!
//! Only an entry that exists can be made pending. So the groups are read first, and a pending entry
//! that was deleted or trimmed is added as an empty *placeholder*, claimed, and removed again.

use std::collections::BTreeSet;

use resp::reply::Reply;

use super::key::{Content, Misfit, now};
use super::read::{Sink, digest, encoded_len, text};
use super::reply::{bytes, items, number};

/// The longest consumer name that kv accepts.
const CONSUMER_BYTES_MAX: usize = 4096;
/// How many pending entries one `XPENDING` asks for.
const PENDING_COUNT: usize = 1024;

/// An entry's id: milliseconds and a sequence number.
type Id = (u64, u64);

fn parse_id(reply: &Reply<'_>) -> Option<Id> {
    let (millis, sequence) = str::from_utf8(bytes(reply)?).ok()?.split_once('-')?;
    Some((millis.parse().ok()?, sequence.parse().ok()?))
}

fn format_id((millis, sequence): Id) -> Vec<u8> {
    format!("{millis}-{sequence}").into_bytes()
}

/// The start argument of a range: `(ID` to begin after an id, or `-` to begin at the first entry.
fn after(id: Option<Id>) -> Vec<u8> {
    id.map_or(b"-".to_vec(), |id| [b"(", &format_id(id)[..]].concat())
}

/// A field of a reply of `XINFO`.
fn info_field<'a, 'b>(reply: &'a Reply<'b>, name: &str) -> Option<&'a Reply<'b>> {
    // The reply is a flat array of names and values.
    let mut pairs = items(reply)?.as_chunks().0.iter();
    pairs.find_map(|[field, value]| (bytes(field)? == name.as_bytes()).then_some(value))
}

/// The part of the stream that the next request reads. The parts are read in this order, with
/// `Consumers` and `Pending` repeated for each group.
#[derive(Debug, Default)]
enum Step {
    /// The last id and the counters.
    #[default]
    Head,
    Groups,
    /// The consumers of the group with this index.
    Consumers(usize),
    /// The pending entries of the group with this index.
    Pending(usize),
    Entries,
}

/// A consumer group.
#[derive(Debug)]
struct Group {
    name: Vec<u8>,
    /// The last id that was delivered to the group.
    last: Id,
    /// How many entries the group has read, if the server knows.
    read: Option<u64>,
    consumers: Vec<Vec<u8>>,
    pending: Vec<Delivery>,
}

/// A pending entry: one that was delivered to a consumer, and not acknowledged.
#[derive(Debug)]
struct Delivery {
    id: Id,
    consumer: Vec<u8>,
    /// How often it was delivered.
    count: u64,
    /// For how many milliseconds the entry had been idle at `read_at`.
    idle_millis: u64,
    /// When the idle time was read, on the clock of [`now`].
    read_at: u64,
}

/// The state of reading one stream.
#[derive(Debug, Default)]
pub(super) struct Stream {
    step: Step,
    /// Whether to stop after the groups.
    skips_entries: bool,
    /// The last id that the stream has generated.
    last: Id,
    /// How many entries were ever added.
    added: u64,
    /// The highest id that was deleted.
    deleted: Id,
    groups: Vec<Group>,
    /// The pending ids that come after the latest entry that was read.
    pending_ahead: BTreeSet<Id>,
    /// The pending ids that have no entry. The target gets a temporary entry for each.
    placeholders: Vec<Id>,
    /// The first and the latest entry that was read.
    range: Option<(Id, Id)>,
}

impl Stream {
    /// A reader that stops after the groups.
    pub(super) fn without_entries() -> Box<Self> {
        Box::new(Self {
            skips_entries: true,
            ..Self::default()
        })
    }

    pub(super) fn is_at_entries(&self) -> bool {
        matches!(self.step, Step::Entries)
    }

    /// Passes the request for the current step to `push`. `count` is the size of a page of entries.
    pub(super) fn request(&self, key: &[u8], count: &[u8], mut push: impl FnMut(&[&[u8]])) {
        match self.step {
            Step::Head => push(&[b"XINFO", b"STREAM", key]),
            Step::Groups => push(&[b"XINFO", b"GROUPS", key]),
            Step::Consumers(index) => {
                push(&[b"XINFO", b"CONSUMERS", key, &self.groups[index].name])
            }
            Step::Pending(index) => {
                let group = &self.groups[index];
                let start = after(group.pending.last().map(|delivery| delivery.id));
                push(&[
                    b"XPENDING",
                    key,
                    &group.name,
                    &start,
                    b"+",
                    &text(PENDING_COUNT),
                ]);
            }
            Step::Entries => {
                let start = after(self.range.map(|(_, latest)| latest));
                push(&[
                    b"XRANGE",
                    key,
                    &start,
                    &format_id(self.last),
                    b"COUNT",
                    count,
                ]);
            }
        }
    }

    /// Handles the reply to [`Stream::request`], and returns whether the stream is complete.
    /// Returns `None` if the reply is not what was asked for.
    ///
    /// The numbers that it adds to `summary.memory` are the bytes that kv counts for a group, a
    /// consumer and a pending entry.
    pub(super) fn handle_reply(
        &mut self,
        reply: &Reply<'_>,
        count: usize,
        sink: &mut Sink<'_>,
    ) -> Option<bool> {
        let page = items(reply)?;
        match self.step {
            Step::Head => {
                self.last = parse_id(info_field(reply, "last-generated-id")?)?;
                // Redis 6.2 reports neither the entries added nor the highest deleted id.
                self.added =
                    number(info_field(reply, "entries-added").or(info_field(reply, "length"))?)?;
                let deleted = info_field(reply, "max-deleted-entry-id");
                self.deleted = deleted.map_or(Some((0, 0)), parse_id)?;
                self.step = Step::Groups;
            }
            Step::Groups => {
                for group in page {
                    let read = info_field(group, "entries-read").and_then(number);
                    self.groups.push(Group {
                        name: bytes(info_field(group, "name")?)?.to_vec(),
                        last: parse_id(info_field(group, "last-delivered-id")?)?,
                        read: read.map(|read| read.min(self.added)),
                        consumers: Vec::new(),
                        pending: Vec::new(),
                    });
                    sink.summary.memory += 256;
                }
                return Some(self.begin_group(0, sink));
            }
            Step::Consumers(index) => {
                for consumer in page {
                    let name = bytes(info_field(consumer, "name")?)?;
                    if name.len() > CONSUMER_BYTES_MAX {
                        sink.summary.content = Content::Misfit(Misfit::Consumer);
                    }
                    self.groups[index].consumers.push(name.to_vec());
                    sink.summary.memory += 192 + name.len();
                }
                self.step = Step::Pending(index);
            }
            Step::Pending(index) => {
                for delivery in page {
                    let [id, consumer, idle, count] = items(delivery)? else {
                        return None;
                    };
                    self.groups[index].pending.push(Delivery {
                        id: parse_id(id)?,
                        consumer: bytes(consumer)?.to_vec(),
                        count: number(count)?,
                        idle_millis: number(idle).unwrap_or(0),
                        read_at: now(),
                    });
                    sink.summary.memory += 64;
                }
                // After a full page, the same group may have more pending entries.
                return Some(page.len() < PENDING_COUNT && self.begin_group(index + 1, sink));
            }
            Step::Entries => {
                for entry in page {
                    self.handle_entry(entry, sink)?;
                }
                // The entries end with a short page, or at the last id that `Head` has read.
                if page.len() < count || self.range.is_some_and(|(_, latest)| latest == self.last) {
                    self.finish(sink);
                    return Some(true);
                }
            }
        }
        Some(false)
    }

    /// Goes on to the group with this index, or after the last group to the entries. Returns
    /// whether the stream is complete, which happens here only if the entries are skipped.
    fn begin_group(&mut self, index: usize, sink: &mut Sink<'_>) -> bool {
        if index < self.groups.len() {
            self.step = Step::Consumers(index);
            return false;
        }

        // All groups are read. Their digest is a sum, so that it does not depend on the order in
        // which a server lists groups and consumers.
        let mut sum = digest(self.added, &[&format_id(self.last)]);
        for group in &self.groups {
            let read = text(group.read.map_or(-1, i128::from));
            let seed = digest(0, &[&group.name, &format_id(group.last), &read]);
            let consumers = group.consumers.iter().map(|name| digest(seed, &[name]));
            let pending = group.pending.iter().map(|delivery| {
                self.pending_ahead.insert(delivery.id);
                digest(
                    seed,
                    &[
                        &format_id(delivery.id),
                        &delivery.consumer,
                        &text(delivery.count),
                    ],
                )
            });
            let parts = consumers.chain(pending).chain([seed]);
            sum = parts.fold(sum, u64::wrapping_add);
        }
        sink.summary.groups = Some(sum);
        // The first argument keeps the parts of the digest apart: 0 for the groups, 1 for an entry,
        // and 2 for the highest deleted id.
        sink.add(0, &[&sum.to_le_bytes()]);

        self.step = Step::Entries;
        self.skips_entries
    }

    /// Adds one entry of an `XRANGE` reply to the digest, and writes it. Returns `None` if it is
    /// malformed.
    fn handle_entry(&mut self, entry: &Reply<'_>, sink: &mut Sink<'_>) -> Option<()> {
        let [id, fields] = items(entry)? else {
            return None;
        };
        let words = [id].into_iter().chain(items(fields)?).map(bytes);
        let words = words.collect::<Option<Vec<_>>>()?;
        let id = parse_id(id)?;

        // `XADD` needs ascending ids, so the placeholders before this entry are written first.
        self.add_placeholders(id, sink);
        self.pending_ahead.remove(&id);
        self.range = Some((self.range.map_or(id, |(first, _)| first), id));
        sink.add(1, &words);
        sink.summary.memory += 64 + encoded_len(&words[1..]);
        sink.write(&[b"XADD"], &words);
        Some(())
    }

    /// Writes an empty entry for each pending id below `end` that has no entry.
    fn add_placeholders(&mut self, end: Id, sink: &mut Sink<'_>) {
        while let Some(id) = self.pending_ahead.first().copied().filter(|id| *id < end) {
            self.pending_ahead.remove(&id);
            self.placeholders.push(id);
            sink.write(&[b"XADD"], &[&format_id(id), b"", b""]);
        }
    }

    /// After the last entry: rebuilds the groups, removes the placeholders, and sets the counters.
    fn finish(&mut self, sink: &mut Sink<'_>) {
        self.add_placeholders((u64::MAX, u64::MAX), sink);
        if self.range.is_none() && self.placeholders.is_empty() {
            // Create an empty stream by adding an entry, which is trimmed below.
            sink.write(&[b"XADD"], &[b"0-1", b"", b""]);
        }
        for group in &self.groups {
            group.rebuild(sink);
        }

        // The pending entries are claimed, so the placeholders can go.
        match self.range {
            None => sink.write(&[b"XTRIM"], &[b"MAXLEN", b"0"]),
            Some((first, _)) => {
                // Unlike `XDEL`, trimming does not raise the highest deleted id.
                sink.write(&[b"XTRIM"], &[b"MINID", &format_id(first)]);
                for id in self.placeholders.iter().filter(|id| **id > first) {
                    self.deleted = self.deleted.max(*id);
                    sink.write(&[b"XDEL"], &[&format_id(*id)]);
                }
            }
        }

        let last = format_id(self.last);
        let added = text(self.added);
        let deleted = format_id(self.deleted);
        sink.add(2, &[&deleted]);
        let counters: [&[u8]; 5] = [&last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted];
        sink.write(&[b"XSETID"], &counters);

        // A group cannot have read more entries than were added, so this comes last.
        for group in &self.groups {
            if let Some(read) = group.read {
                let last = format_id(group.last);
                let read = text(read);
                sink.write(
                    &[b"XGROUP", b"SETID"],
                    &[&group.name, &last, b"ENTRIESREAD", &read],
                );
            }
        }
    }
}

impl Group {
    /// Creates the group with its consumers and pending entries. `XCLAIM` with `FORCE` makes an
    /// entry pending, and sets its idle time and delivery count.
    fn rebuild(&self, sink: &mut Sink<'_>) {
        sink.write(
            &[b"XGROUP", b"CREATE"],
            &[&self.name, &format_id(self.last)],
        );
        for consumer in &self.consumers {
            sink.write(&[b"XGROUP", b"CREATECONSUMER"], &[&self.name, consumer]);
        }
        for delivery in &self.pending {
            let idle = text(delivery.idle_millis + now() - delivery.read_at);
            let id = format_id(delivery.id);
            let count = text(delivery.count);
            let claim: [&[u8]; 4] = [&self.name, &delivery.consumer, b"0", &id];
            let options: [&[u8]; 6] = [b"IDLE", &idle, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"];
            sink.write(&[b"XCLAIM"], &[&claim[..], &options].concat());
        }
    }
}
