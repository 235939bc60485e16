//! Reads a batch of keys at either end, summarises them, and on request writes them to the target.
//!
//! Checking, copying and verifying are all this one reader. The keys of a batch share their round
//! trips: the first reads all short strings, and each further one a page of every other value.

use anyhow::Result;
use hashring::hash::xx64;
use resp::reply::Reply;

use super::client::{Client, End, bytes, items, number};
use super::key::{Content, Key, Misfit, Summary, now};
use super::stream::Stream;

/// The bytes that one read or write aims at, and the parts of a long string.
pub(super) const PAGE_BYTES: usize = 512 * 1024;
const PAGE_ITEMS_MAX: usize = 4096;
/// What fits one of kv's log entries, by the count of [`weight`].
const WRITE_BYTES_MAX: usize = 1023 * 1024;

/// How to read.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) end: End,
    /// Whether any key of that end has an expiry. If none has, `PTTL` is not sent.
    pub(super) has_expiry: bool,
    pub(super) string_bytes_max: usize,
}

pub(super) fn text(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

pub(super) fn weight(words: &[&[u8]]) -> usize {
    words.iter().map(|word| word.len() + 4).sum()
}

pub(super) fn digest(seed: u64, words: &[&[u8]]) -> u64 {
    words.iter().fold(seed, |seed, word| xx64(seed, word))
}

/// Splits items of `width` words into runs that fit one write each.
fn runs<'a, 'b>(mut words: &'a [&'b [u8]], width: usize) -> impl Iterator<Item = &'a [&'b [u8]]> {
    core::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = words.chunks(width).take_while(|item| {
            bytes += weight(item);
            bytes <= PAGE_BYTES
        });
        let len = fitting.count().max(1) * width;
        words.split_off(..len)
    })
}

/// Where the items of one key go.
pub(super) struct Sink<'a> {
    key: &'a Key,
    pub(super) summary: &'a mut Summary,
    target: Option<&'a mut Client>,
}

impl Sink<'_> {
    /// Adds an item to the digest, which does not depend on the order of these calls.
    pub(super) fn add(&mut self, position: usize, words: &[&[u8]]) {
        if let Content::Digest(sum) = &mut self.summary.content {
            *sum = sum.wrapping_add(digest(position as u64, words));
        }
    }

    /// Queues a command, with the key between the two lists of words.
    pub(super) fn write(&mut self, command: &[&[u8]], rest: &[&[u8]]) {
        let name = self.key.name(End::Target);
        if name.len() + weight(rest) > WRITE_BYTES_MAX {
            self.summary.content = Content::Misfit(Misfit::Item);
        } else if let Some(target) = &mut self.target {
            target.push(self.key.slots.1, &[command, &[name], rest].concat());
        }
    }

    /// The time to live that is left, if there is an expiry. It errs on the long side.
    fn time_to_live(&self) -> Option<Vec<u8>> {
        let (_, latest) = self.summary.expiry?;
        Some(text(latest.saturating_sub(now()).max(1)))
    }

    /// Completes a key that was written without its expiry.
    fn expire(&mut self) {
        if let Some(millis) = self.time_to_live() {
            self.write(&[b"PEXPIRE"], &[&millis]);
        }
    }
}

enum Kind {
    Unknown,
    String,
    Hash,
    Set,
    List,
    Sorted,
    Stream(Box<Stream>),
}

/// A value that is read page by page.
struct Pages {
    /// The key's place in the batch.
    index: usize,
    kind: Kind,
    cursor: Vec<u8>,
    /// How many items, or bytes of a string, have been read.
    position: usize,
    /// How many items to ask for. It follows the size of the items so far.
    count: usize,
    is_done: bool,
}

impl Pages {
    fn new(index: usize, kind: Kind, key: &Key) -> Self {
        Self {
            index,
            kind,
            cursor: text(0),
            position: 0,
            count: if is_short(key) { 1024 } else { 8 },
            is_done: false,
        }
    }

    fn ask(&self, client: &mut Client, slot: u16, name: &[u8]) {
        let mut push = |words: &[&[u8]]| client.push(slot, words);
        let (first, last) = (text(self.position), |len| text(self.position + len - 1));
        let count = text(self.count);
        match &self.kind {
            Kind::Unknown => push(&[b"TYPE", name]),
            Kind::String => push(&[b"GETRANGE", name, &first, &last(PAGE_BYTES)]),
            Kind::Hash => push(&[b"HSCAN", name, &self.cursor, b"COUNT", &count]),
            Kind::Set => push(&[b"SSCAN", name, &self.cursor, b"COUNT", &count]),
            Kind::List => push(&[b"LRANGE", name, &first, &last(self.count)]),
            Kind::Sorted => push(&[b"ZRANGE", name, &first, &last(self.count), b"WITHSCORES"]),
            Kind::Stream(stream) => stream.ask(name, &count, push),
        }
    }

    /// Takes the reply to [`Pages::ask`]. Returns `None` if it is not what was asked for.
    fn take(&mut self, reply: &Reply<'_>, sink: &mut Sink<'_>, reading: Reading) -> Option<()> {
        let (command, width, page): (&[u8], _, _) = match &mut self.kind {
            Kind::Unknown => return bytes(reply).map(|name| self.begin(name, sink)),
            Kind::String => return bytes(reply).map(|part| self.take_part(part, sink, reading)),
            Kind::Stream(stream) => {
                return stream
                    .take(reply, self.count, sink)
                    .map(|done| self.is_done = done);
            }
            Kind::Hash => (b"HSET", 2, items(reply)?.get(1)?),
            Kind::Set => (b"SADD", 1, items(reply)?.get(1)?),
            Kind::List => (b"RPUSH", 1, reply),
            Kind::Sorted => (b"ZADD", 2, reply),
        };
        let mut words: Vec<&[u8]> = items(page)?.iter().map(bytes).collect::<Option<_>>()?;
        self.is_done = words.len() < width * self.count;
        if let Kind::Hash | Kind::Set = self.kind {
            self.cursor = bytes(items(reply)?.first()?)?.to_vec();
            self.is_done = self.cursor == b"0";
        }
        // The overheads are those of `state/store/footprint.rs` and of the value types.
        let member = |word: &[u8]| {
            if word.len() <= 22 {
                32
            } else {
                64 + word.len()
            }
        };
        let is_small = self.position == 0 && self.is_done && weight(&words) <= 2048;
        for item in words.chunks_exact_mut(width) {
            let (position, memory) = match self.kind {
                Kind::List => (self.position, member(item[0])),
                Kind::Set => (0, 8 + member(item[0])),
                Kind::Hash => (0, weight(item) + if is_small { 0 } else { 128 }),
                _ => (0, 56 + member(item[0])),
            };
            if let Kind::Sorted = self.kind {
                // Servers print a score with different digits, and kv has no negative zero.
                let score: f64 = str::from_utf8(item[1]).ok()?.parse().ok()?;
                sink.add(position, &[item[0], &(score + 0.0).to_le_bytes()]);
                item.swap(0, 1);
            } else {
                sink.add(position, item);
            }
            sink.summary.memory += memory;
            self.position += 1;
        }
        runs(&words, width).for_each(|run| sink.write(&[command], run));
        Some(())
    }

    fn begin(&mut self, name: &[u8], sink: &mut Sink<'_>) {
        let (kind, overhead) = match name {
            b"string" => (Kind::String, 0),
            b"hash" => (Kind::Hash, 96),
            b"set" => (Kind::Set, 192),
            b"list" => (Kind::List, 192),
            b"zset" => (Kind::Sorted, 384),
            b"stream" => (Kind::Stream(Box::default()), 320),
            b"none" => return *sink.summary = Summary::default(),
            _ => return sink.summary.content = Content::Misfit(Misfit::Type),
        };
        self.kind = kind;
        sink.summary.content = Content::Digest(digest(0, &[name]));
        sink.summary.memory += overhead;
    }

    fn take_part(&mut self, part: &[u8], sink: &mut Sink<'_>, reading: Reading) {
        sink.add(self.position, &[part]);
        sink.summary.memory += part.len();
        self.position += part.len();
        self.is_done = part.len() < PAGE_BYTES;
        match self.position <= reading.string_bytes_max {
            true => sink.write(&[b"APPEND"], &[part]),
            false => sink.summary.content = Content::Misfit(Misfit::String),
        }
    }

    /// Takes a reply, and chooses the size of the next page.
    fn advance(&mut self, reply: &Reply<'_>, sink: &mut Sink<'_>, reading: Reading) {
        let before = sink.summary.memory;
        let is_page = match &self.kind {
            Kind::Unknown => false,
            Kind::Stream(stream) => stream.is_at_entries(),
            Kind::String | Kind::Hash | Kind::Set | Kind::List | Kind::Sorted => true,
        };
        if matches!(reply, Reply::Error(_)) && self.count > 1 {
            // kv refuses a page that is too large.
            self.count = self.count.div_ceil(8);
        } else if self.take(reply, sink, reading).is_none() {
            sink.summary.content = Content::Unknown;
        } else if is_page && sink.summary.memory > before {
            let fitting = self.count * PAGE_BYTES / (sink.summary.memory - before);
            self.count = fitting.clamp(1, PAGE_ITEMS_MAX.min(4 * self.count));
        }
        self.is_done |= !matches!(sink.summary.content, Content::Digest(_));
        if self.is_done {
            sink.expire();
        }
    }
}

fn is_short(key: &Key) -> bool {
    key.size.is_some_and(|size| size as usize <= PAGE_BYTES)
}

/// Asks the source for the sizes that are not known yet. They bound what a round trip carries.
pub(super) fn measure(source: &mut Client, keys: &mut [Key]) -> Result<()> {
    let mut unknown = Vec::from_iter(keys.iter_mut().filter(|key| key.size.is_none()));
    for key in &unknown {
        source.push(key.slots.0, &[b"MEMORY", b"USAGE", key.name(End::Source)]);
    }
    source.flush(|index, reply| {
        let size = match reply {
            // Some hosted services have no `MEMORY`.
            Reply::Error(_) => 16 * 1024,
            _ => number(reply).unwrap_or(0),
        };
        unknown[index].size = Some(size.try_into().unwrap_or(u32::MAX));
    })
}

/// Summarises the keys. With a `target`, it also replaces them there, so it can be repeated.
pub(super) fn read(
    client: &mut Client,
    keys: &[Key],
    reading: Reading,
    mut target: Option<&mut Client>,
) -> Result<Vec<Summary>> {
    let mut summaries = vec![Summary::default(); keys.len()];
    if reading.has_expiry {
        for key in keys {
            client.push(key.slot(reading.end), &[b"PTTL", key.name(reading.end)]);
        }
        let sent = now();
        client.flush(|index, reply| {
            summaries[index].expiry = number(reply).map(|left| (sent + left, now() + left));
        })?;
    }
    for (key, summary) in keys.iter().zip(&mut summaries) {
        let copies = 1 + usize::from(summary.expiry.is_some());
        summary.memory = copies * (48 + key.name(End::Target).len());
    }
    read_strings(client, keys, reading, &mut summaries, target.as_deref_mut())?;
    let others = (0..keys.len()).filter(|index| summaries[*index].content == Content::Absent);
    let others = Vec::from_iter(others);
    if let Some(target) = &mut target {
        for run in others.chunk_by(|one, two| keys[*one].slots == keys[*two].slots) {
            let names = Vec::from_iter(run.iter().map(|index| keys[*index].name(End::Target)));
            for names in runs(&names, 1) {
                target.push(keys[run[0]].slots.1, &[&[&b"DEL"[..]], names].concat());
            }
        }
    }
    let pages = |index: usize| Pages::new(index, Kind::Unknown, &keys[index]);
    let pages = others.into_iter().map(pages).collect();
    read_pages(client, keys, reading, (pages, &mut summaries), target)?;
    Ok(summaries)
}

/// Reads only the groups and last ids of streams.
pub(super) fn read_groups(
    client: &mut Client,
    keys: &[Key],
    reading: Reading,
) -> Result<Vec<Summary>> {
    let begun = Summary {
        content: Content::Digest(0),
        ..Summary::default()
    };
    let mut summaries = vec![begun; keys.len()];
    let pages = |(index, key)| Pages::new(index, Kind::Stream(Stream::without_entries()), key);
    let pages = keys.iter().enumerate().map(pages).collect();
    read_pages(client, keys, reading, (pages, &mut summaries), None)?;
    Ok(summaries)
}

/// Reads short strings with one `MGET` for each slot, and writes them with one `MSET`. Other keys
/// stay [`Content::Absent`].
fn read_strings(
    client: &mut Client,
    keys: &[Key],
    reading: Reading,
    summaries: &mut [Summary],
    mut target: Option<&mut Client>,
) -> Result<()> {
    let short = Vec::from_iter((0..keys.len()).filter(|index| is_short(&keys[*index])));
    let slots = Vec::from_iter(short.chunk_by(|one, two| keys[*one].slots == keys[*two].slots));
    for slot in &slots {
        let mut words: Vec<&[u8]> = vec![b"MGET"];
        words.extend(slot.iter().map(|index| keys[*index].name(reading.end)));
        client.push(keys[slot[0]].slot(reading.end), &words);
    }
    let seed = digest(0, &[b"string"]);
    client.flush(|run, reply| {
        let mut pairs = Vec::new();
        for (index, value) in slots[run].iter().zip(items(reply).unwrap_or_default()) {
            let (key, summary) = (&keys[*index], &mut summaries[*index]);
            let name = key.name(End::Target);
            let Some(value) = bytes(value).filter(|it| name.len() + it.len() < PAGE_BYTES) else {
                continue;
            };
            summary.content = Content::Digest(seed);
            summary.memory += value.len();
            let target = target.as_deref_mut();
            let mut sink = Sink {
                key,
                summary,
                target,
            };
            sink.add(0, &[value]);
            match sink.target.as_ref().map(|_| sink.time_to_live()) {
                Some(Some(millis)) => sink.write(&[b"SET"], &[value, b"PX", &millis]),
                Some(None) => pairs.extend([name, value]),
                None => {}
            }
        }
        if let Some(target) = &mut target {
            let slot = keys[slots[run][0]].slots.1;
            runs(&pairs, 2).for_each(|run| target.push(slot, &[&[&b"MSET"[..]], run].concat()));
        }
    })
}

fn read_pages(
    client: &mut Client,
    keys: &[Key],
    reading: Reading,
    (mut values, summaries): (Vec<Pages>, &mut [Summary]),
    mut target: Option<&mut Client>,
) -> Result<()> {
    loop {
        for value in &values {
            let key = &keys[value.index];
            value.ask(client, key.slot(reading.end), key.name(reading.end));
        }
        client.flush(|index, reply| {
            let value = &mut values[index];
            let mut sink = Sink {
                key: &keys[value.index],
                summary: &mut summaries[value.index],
                target: target.as_deref_mut(),
            };
            value.advance(reply, &mut sink, reading);
        })?;
        if let Some(target) = &mut target {
            // A refused write leaves a difference, which the verification finds.
            target.flush(|_, _| ())?;
        }
        values.retain(|value| !value.is_done);
        if values.is_empty() {
            return Ok(());
        }
    }
}
