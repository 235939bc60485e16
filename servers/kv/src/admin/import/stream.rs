//! Reads a stream with its groups, consumers and pending entries, and rebuilds it.
//!
//! Only an entry that exists can be made pending. So the groups are read first, and a pending entry
//! that was deleted or trimmed is added without its fields, claimed, and removed again.

use std::collections::BTreeSet;

use resp::reply::Reply;

use super::client::{bytes, items, number};
use super::key::{Content, Misfit, now};
use super::read::{Sink, digest, text, weight};

const CONSUMER_BYTES_MAX: usize = 4096;
const PENDING_COUNT: usize = 1024;

type Id = (u64, u64);

fn parse_id(reply: &Reply<'_>) -> Option<Id> {
    let (millis, sequence) = str::from_utf8(bytes(reply)?).ok()?.split_once('-')?;
    Some((millis.parse().ok()?, sequence.parse().ok()?))
}

fn spell((millis, sequence): Id) -> Vec<u8> {
    format!("{millis}-{sequence}").into_bytes()
}

/// The start of the range that follows an id.
fn after(id: Option<Id>) -> Vec<u8> {
    id.map_or(b"-".to_vec(), |id| [b"(", &spell(id)[..]].concat())
}

/// A field of a reply of `XINFO`.
fn named<'a, 'b>(reply: &'a Reply<'b>, name: &str) -> Option<&'a Reply<'b>> {
    let mut pairs = items(reply)?.as_chunks().0.iter();
    pairs.find_map(|[field, value]| (bytes(field)? == name.as_bytes()).then_some(value))
}

#[derive(Default)]
enum Step {
    #[default]
    Head,
    Groups,
    /// Of the group with this index.
    Consumers(usize),
    Pending(usize),
    Entries,
}

struct Group {
    name: Vec<u8>,
    last: Id,
    read: Option<u64>,
    consumers: Vec<Vec<u8>>,
    pending: Vec<Delivery>,
}

struct Delivery {
    id: Id,
    consumer: Vec<u8>,
    count: u64,
    /// For how many milliseconds it had been idle, and when that was read.
    idle: (u64, u64),
}

/// What has been read of a stream so far.
#[derive(Default)]
pub(super) struct Stream {
    step: Step,
    skips_entries: bool,
    last: Id,
    added: u64,
    deleted: Id,
    groups: Vec<Group>,
    /// The pending ids that the entries have not reached yet.
    ahead: BTreeSet<Id>,
    /// The pending ids that have no entry.
    gone: Vec<Id>,
    /// The first and the latest entry that was read.
    range: Option<(Id, Id)>,
}

impl Stream {
    pub(super) fn without_entries() -> Box<Self> {
        Box::new(Self {
            skips_entries: true,
            ..Self::default()
        })
    }

    pub(super) fn is_at_entries(&self) -> bool {
        matches!(self.step, Step::Entries)
    }

    pub(super) fn ask(&self, key: &[u8], count: &[u8], mut push: impl FnMut(&[&[u8]])) {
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
                push(&[b"XRANGE", key, &start, &spell(self.last), b"COUNT", count]);
            }
        }
    }

    /// Takes the reply to [`Stream::ask`], and returns whether the stream is complete.
    pub(super) fn take(
        &mut self,
        reply: &Reply<'_>,
        count: usize,
        sink: &mut Sink<'_>,
    ) -> Option<bool> {
        let page = items(reply)?;
        match self.step {
            Step::Head => {
                self.last = parse_id(named(reply, "last-generated-id")?)?;
                // Redis 6.2 has neither of these two.
                self.added = number(named(reply, "entries-added").or(named(reply, "length"))?)?;
                let deleted = named(reply, "max-deleted-entry-id");
                self.deleted = deleted.map_or(Some((0, 0)), parse_id)?;
                self.step = Step::Groups;
            }
            Step::Groups => {
                for group in page {
                    let read = named(group, "entries-read").and_then(number);
                    self.groups.push(Group {
                        name: bytes(named(group, "name")?)?.to_vec(),
                        last: parse_id(named(group, "last-delivered-id")?)?,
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
                    let name = bytes(named(consumer, "name")?)?;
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
                        idle: (number(idle).unwrap_or(0), now()),
                    });
                    sink.summary.memory += 64;
                }
                return Some(page.len() < PENDING_COUNT && self.begin_group(index + 1, sink));
            }
            Step::Entries => {
                for entry in page {
                    self.take_entry(entry, sink)?;
                }
                if page.len() < count || self.range.is_some_and(|(_, latest)| latest == self.last) {
                    self.finish(sink);
                    return Some(true);
                }
            }
        }
        Some(false)
    }

    /// Goes on to a group, or after the last one to the entries. Returns whether nothing is left.
    fn begin_group(&mut self, index: usize, sink: &mut Sink<'_>) -> bool {
        if index < self.groups.len() {
            self.step = Step::Consumers(index);
            return false;
        }
        let mut sum = digest(self.added, &[&spell(self.last)]);
        for group in &self.groups {
            let read = text(group.read.map_or(-1, i128::from));
            let seed = digest(0, &[&group.name, &spell(group.last), &read]);
            let consumers = group.consumers.iter().map(|name| digest(seed, &[name]));
            let pending = group.pending.iter().map(|it| {
                self.ahead.insert(it.id);
                digest(seed, &[&spell(it.id), &it.consumer, &text(it.count)])
            });
            let parts = consumers.chain(pending).chain([seed]);
            sum = parts.fold(sum, u64::wrapping_add);
        }
        sink.summary.groups = Some(sum);
        sink.add(0, &[&sum.to_le_bytes()]);
        self.step = Step::Entries;
        self.skips_entries
    }

    fn take_entry(&mut self, entry: &Reply<'_>, sink: &mut Sink<'_>) -> Option<()> {
        let [id, fields] = items(entry)? else {
            return None;
        };
        let words = [id].into_iter().chain(items(fields)?).map(bytes);
        let (words, id) = (words.collect::<Option<Vec<_>>>()?, parse_id(id)?);
        self.add_gone(id, sink);
        self.ahead.remove(&id);
        self.range = Some((self.range.map_or(id, |(first, _)| first), id));
        sink.add(1, &words);
        sink.summary.memory += 64 + weight(&words[1..]);
        sink.write(&[b"XADD"], &words);
        Some(())
    }

    /// Adds the pending ids up to `end` that have no entry, except `end` itself.
    fn add_gone(&mut self, end: Id, sink: &mut Sink<'_>) {
        while let Some(id) = self.ahead.first().copied().filter(|id| *id < end) {
            self.ahead.remove(&id);
            self.gone.push(id);
            sink.write(&[b"XADD"], &[&spell(id), b"", b""]);
        }
    }

    fn finish(&mut self, sink: &mut Sink<'_>) {
        self.add_gone((u64::MAX, u64::MAX), sink);
        if self.range.is_none() && self.gone.is_empty() {
            sink.write(&[b"XADD"], &[b"0-1", b"", b""]);
        }
        for group in &self.groups {
            group.rebuild(sink);
        }
        match self.range {
            None => sink.write(&[b"XTRIM"], &[b"MAXLEN", b"0"]),
            Some((first, _)) => {
                // Unlike `XDEL`, trimming does not raise the highest deleted id.
                sink.write(&[b"XTRIM"], &[b"MINID", &spell(first)]);
                for id in self.gone.iter().filter(|id| **id > first) {
                    self.deleted = self.deleted.max(*id);
                    sink.write(&[b"XDEL"], &[&spell(*id)]);
                }
            }
        }
        let (last, added, deleted) = (spell(self.last), text(self.added), spell(self.deleted));
        sink.add(2, &[&deleted]);
        let past: [&[u8]; 5] = [&last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted];
        sink.write(&[b"XSETID"], &past);
        // A group cannot have read more entries than were added, so this comes last.
        for group in &self.groups {
            if let Some(read) = group.read {
                let (last, read) = (spell(group.last), text(read));
                sink.write(
                    &[b"XGROUP", b"SETID"],
                    &[&group.name, &last, b"ENTRIESREAD", &read],
                );
            }
        }
    }
}

impl Group {
    fn rebuild(&self, sink: &mut Sink<'_>) {
        sink.write(&[b"XGROUP", b"CREATE"], &[&self.name, &spell(self.last)]);
        for consumer in &self.consumers {
            sink.write(&[b"XGROUP", b"CREATECONSUMER"], &[&self.name, consumer]);
        }
        for delivery in &self.pending {
            let idle = text(delivery.idle.0 + now() - delivery.idle.1);
            let (id, count) = (spell(delivery.id), text(delivery.count));
            let claim: [&[u8]; 4] = [&self.name, &delivery.consumer, b"0", &id];
            let options: [&[u8]; 6] = [b"IDLE", &idle, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"];
            sink.write(&[b"XCLAIM"], &[&claim[..], &options].concat());
        }
    }
}
