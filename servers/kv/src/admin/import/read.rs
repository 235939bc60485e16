//! Reads a batch of keys at the source or the target of an import, computes a [`Summary`] of each,
//! and on request writes the keys to the target.
//!
//! Checking, copying and verifying all use this reader, so their digests are comparable. The keys
//! of a batch share their round trips: one reads all short strings, and each later one reads a page
//! of every other value. [`Pages`] tracks the progress through such a value.

use anyhow::Result;
use hashring::hash::xx64;
use resp::reply::Reply;

use super::client::{Client, End};
use super::key::{Content, Key, Misfit, Summary, now};
use super::reply::{bytes, items, number};
use super::stream::Stream;

/// The intended size of one read or write, and the size of each part of a long string.
pub(super) const PAGE_BYTES: usize = 512 * 1024;
const PAGE_ITEMS_MAX: usize = 4096;
/// The largest write that fits one of kv's log entries, as [`encoded_len`] counts it.
const WRITE_BYTES_MAX: usize = 1023 * 1024;

/// The settings of one pass over keys.
#[derive(Clone, Copy)]
pub(super) struct ReadOptions {
    /// The end that is read.
    pub(super) end: End,
    /// Whether any key of that end has an expiry. If none has, `PTTL` is not sent.
    pub(super) has_expiry: bool,
    /// Whether any hash may have a field with an expiry. If none may, `HPTTL` is not sent.
    pub(super) has_field_expiry: bool,
    /// The length of the longest string that the target accepts.
    pub(super) string_bytes_max: usize,
}

/// Formats a value as an argument of a command.
pub(super) fn text(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

/// The bytes that these words take in a log entry, allowing four for each length.
pub(super) fn encoded_len(words: &[&[u8]]) -> usize {
    words.iter().map(|word| word.len() + 4).sum()
}

/// Hashes a sequence of words.
pub(super) fn digest(seed: u64, words: &[&[u8]]) -> u64 {
    words.iter().fold(seed, |seed, word| xx64(seed, word))
}

/// Splits `words`, in which each item takes `width` words, into runs that fit one write each.
fn runs<'a, 'b>(mut words: &'a [&'b [u8]], width: usize) -> impl Iterator<Item = &'a [&'b [u8]]> {
    core::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = words.chunks(width).take_while(|item| {
            bytes += encoded_len(item);
            bytes <= PAGE_BYTES
        });
        let len = fitting.count().max(1) * width;
        words.split_off(..len)
    })
}

/// Receives the items of one key: adds them to its summary and, when copying, writes them to the
/// target.
pub(super) struct Sink<'a> {
    key: &'a Key,
    pub(super) summary: &'a mut Summary,
    target: Option<&'a mut Client>,
}

impl Sink<'_> {
    /// Adds an item to the digest. The digest is a sum, because two servers may return the items of
    /// a hash or set in different orders. Where order matters, `position` expresses it.
    pub(super) fn add(&mut self, position: usize, words: &[&[u8]]) {
        if let Content::Digest(sum) = &mut self.summary.content {
            *sum = sum.wrapping_add(digest(position as u64, words));
        }
    }

    /// Queues `command`, the key's name and `rest` as one request, if there is a target. A request
    /// that is too large marks the key as a misfit, even without a target.
    pub(super) fn write(&mut self, command: &[&[u8]], rest: &[&[u8]]) {
        let name = self.key.name(End::Target);
        if name.len() + encoded_len(rest) > WRITE_BYTES_MAX {
            self.summary.content = Content::Misfit(Misfit::Item);
        } else if let Some(target) = &mut self.target {
            target.push(
                self.key.slot(End::Target),
                &[command, &[name], rest].concat(),
            );
        }
    }

    /// The time to live that is left, if there is an expiry. It errs on the long side.
    fn time_to_live(&self) -> Option<Vec<u8>> {
        let (_, latest) = self.summary.expiry?;
        Some(text(latest.saturating_sub(now()).max(1)))
    }

    /// Sets the expiry of a key whose value has been written, if it has one.
    fn expire(&mut self) {
        if let Some(millis) = self.time_to_live() {
            self.write(&[b"PEXPIRE"], &[&millis]);
        }
    }
}

/// The type of a value.
#[derive(Debug)]
enum Kind {
    /// `TYPE` has not been answered yet.
    Unknown,
    String,
    Hash,
    Set,
    List,
    /// A sorted set.
    Sorted,
    Stream(Box<Stream>),
}

/// A value that is read page by page.
struct Pages {
    /// The key's index in the batch.
    index: usize,
    kind: Kind,
    /// The cursor of `HSCAN` or `SSCAN`.
    cursor: Vec<u8>,
    /// The fields of a hash's last page. If there are any, the next request is their `HPTTL`.
    fields: Vec<Vec<u8>>,
    /// How many items, or bytes of a string, have been read.
    position: usize,
    /// How many items to ask for. It adapts to the size of the items so far.
    count: usize,
    is_done: bool,
}

impl Pages {
    fn new(index: usize, kind: Kind, key: &Key) -> Self {
        Self {
            index,
            kind,
            cursor: text(0),
            fields: Vec::new(),
            position: 0,
            // A large value may have large items, so start with few.
            count: if is_short(key) { 1024 } else { 8 },
            is_done: false,
        }
    }

    /// Queues the request for the next page, or for the type.
    fn request(&self, client: &mut Client, slot: u16, name: &[u8]) {
        let mut push = |words: &[&[u8]]| client.push(slot, words);
        let first = text(self.position);
        let last = |len| text(self.position + len - 1);
        let count = text(self.count);
        match &self.kind {
            Kind::Unknown => push(&[b"TYPE", name]),
            Kind::String => push(&[b"GETRANGE", name, &first, &last(PAGE_BYTES)]),
            Kind::Hash if !self.fields.is_empty() => {
                let count = text(self.fields.len());
                let mut words: Vec<&[u8]> = vec![b"HPTTL", name, b"FIELDS", &count];
                words.extend(self.fields.iter().map(Vec::as_slice));
                push(&words);
            }
            Kind::Hash => push(&[b"HSCAN", name, &self.cursor, b"COUNT", &count]),
            Kind::Set => push(&[b"SSCAN", name, &self.cursor, b"COUNT", &count]),
            Kind::List => push(&[b"LRANGE", name, &first, &last(self.count)]),
            Kind::Sorted => push(&[b"ZRANGE", name, &first, &last(self.count), b"WITHSCORES"]),
            Kind::Stream(stream) => stream.request(name, &count, push),
        }
    }

    /// Handles the reply to [`Pages::request`]. Returns `None` if it is not what was asked for.
    fn handle_reply(
        &mut self,
        reply: &Reply<'_>,
        sink: &mut Sink<'_>,
        options: ReadOptions,
    ) -> Option<()> {
        // For a collection: the command that writes its items, the words per item, and the items.
        let (command, width, page): (&[u8], _, _) = match &mut self.kind {
            Kind::Unknown => return bytes(reply).map(|name| self.begin(name, sink)),
            Kind::String => {
                return bytes(reply).map(|part| self.handle_string_part(part, sink, options));
            }
            Kind::Stream(stream) => {
                return stream
                    .handle_reply(reply, self.count, sink)
                    .map(|done| self.is_done = done);
            }
            Kind::Hash if !self.fields.is_empty() => {
                // `HPTTL` gives a negative number for a field without a time to live.
                if items(reply)?.iter().any(|left| number(left).is_some()) {
                    sink.summary.content = Content::Misfit(Misfit::FieldExpiry);
                }
                self.fields.clear();
                self.is_done = self.cursor == b"0";
                return Some(());
            }
            Kind::Hash => (b"HSET", 2, items(reply)?.get(1)?),
            Kind::Set => (b"SADD", 1, items(reply)?.get(1)?),
            Kind::List => (b"RPUSH", 1, reply),
            Kind::Sorted => (b"ZADD", 2, reply),
        };

        // A range ends with a short page, and a scan ends when its cursor returns to 0.
        let mut words: Vec<&[u8]> = items(page)?.iter().map(bytes).collect::<Option<_>>()?;
        self.is_done = words.len() < width * self.count;
        if let Kind::Hash | Kind::Set = self.kind {
            self.cursor = bytes(items(reply)?.first()?)?.to_vec();
            self.is_done = self.cursor == b"0";
        }
        // kv packs a hash of at most 2048 bytes, which saves the overhead for each field.
        let is_small = self.position == 0 && self.is_done && encoded_len(&words) <= 2048;
        if options.has_field_expiry && matches!(self.kind, Kind::Hash) {
            self.fields = Vec::from_iter(words.iter().step_by(2).map(|field| field.to_vec()));
            self.is_done &= self.fields.is_empty();
        }

        // Estimate kv's memory for each item, with the overheads of `state/store/footprint.rs` and
        // of the value types. A member of up to 22 bytes is stored inline.
        let member_memory = |word: &[u8]| {
            if word.len() <= 22 {
                32
            } else {
                64 + word.len()
            }
        };
        for item in words.chunks_exact_mut(width) {
            // Only a list's digest depends on the positions of its items.
            let (position, memory) = match self.kind {
                Kind::List => (self.position, member_memory(item[0])),
                Kind::Set => (0, 8 + member_memory(item[0])),
                Kind::Hash => (0, encoded_len(item) + if is_small { 0 } else { 128 }),
                _ => (0, 56 + member_memory(item[0])),
            };
            if let Kind::Sorted = self.kind {
                // Servers print a score with different digits, and kv has no negative zero.
                let score: f64 = str::from_utf8(item[1]).ok()?.parse().ok()?;
                sink.add(position, &[item[0], &(score + 0.0).to_le_bytes()]);
                // `ZRANGE` returns the member first, but `ZADD` takes the score first.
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

    /// Handles the reply to `TYPE`: sets the kind, and starts the digest.
    fn begin(&mut self, type_name: &[u8], sink: &mut Sink<'_>) {
        // The overhead is the fixed number of bytes that kv counts for a value of this type.
        let (kind, overhead) = match type_name {
            b"string" => (Kind::String, 0),
            b"hash" => (Kind::Hash, 96),
            b"set" => (Kind::Set, 192),
            b"list" => (Kind::List, 192),
            b"zset" => (Kind::Sorted, 384),
            b"stream" => (Kind::Stream(Box::default()), 320),
            b"none" => {
                *sink.summary = Summary::default();
                return;
            }
            _ => {
                sink.summary.content = Content::Misfit(Misfit::Type);
                return;
            }
        };
        self.kind = kind;
        sink.summary.content = Content::Digest(digest(0, &[type_name]));
        sink.summary.memory += overhead;
    }

    fn handle_string_part(&mut self, part: &[u8], sink: &mut Sink<'_>, options: ReadOptions) {
        sink.add(self.position, &[part]);
        sink.summary.memory += part.len();
        self.position += part.len();
        self.is_done = part.len() < PAGE_BYTES;
        if self.position <= options.string_bytes_max {
            sink.write(&[b"APPEND"], &[part]);
        } else {
            sink.summary.content = Content::Misfit(Misfit::String);
        }
    }

    /// Handles a reply, and chooses the size of the next page.
    fn advance(&mut self, reply: &Reply<'_>, sink: &mut Sink<'_>, options: ReadOptions) {
        let before = sink.summary.memory;
        let is_page = match &self.kind {
            Kind::Unknown => false,
            Kind::Stream(stream) => stream.is_at_entries(),
            Kind::String | Kind::Hash | Kind::Set | Kind::List | Kind::Sorted => true,
        };

        if matches!(reply, Reply::Error(_)) && self.count > 1 {
            // kv refuses a page that is too large, so ask again for fewer items.
            self.count = self.count.div_ceil(8);
        } else if self.handle_reply(reply, sink, options).is_none() {
            sink.summary.content = Content::Unknown;
        } else if is_page && sink.summary.memory > before {
            // Aim at `PAGE_BYTES`, but grow at most fourfold, as later items may be larger.
            let fitting = self.count * PAGE_BYTES / (sink.summary.memory - before);
            self.count = fitting.clamp(1, PAGE_ITEMS_MAX.min(4 * self.count));
        }

        // There is no point in reading more of a key that is absent, has changed or does not fit.
        self.is_done |= !matches!(sink.summary.content, Content::Digest(_));
        if self.is_done {
            sink.expire();
        }
    }
}

/// Whether the key is known to fit one page.
fn is_short(key: &Key) -> bool {
    key.size.is_some_and(|size| size as usize <= PAGE_BYTES)
}

/// Asks the source for the sizes that are not known yet. They bound what a round trip carries.
pub(super) fn measure(source: &mut Client, keys: &mut [Key]) -> Result<()> {
    let mut unknown = Vec::from_iter(keys.iter_mut().filter(|key| key.size.is_none()));
    for key in &unknown {
        source.push(
            key.slot(End::Source),
            &[b"MEMORY", b"USAGE", key.name(End::Source)],
        );
    }
    source.flush(|index, reply| {
        let size = match reply {
            // Some hosted services have no `MEMORY`, so assume a moderate size.
            Reply::Error(_) => 16 * 1024,
            _ => number(reply).unwrap_or(0),
        };
        unknown[index].size = Some(size.try_into().unwrap_or(u32::MAX));
    })
}

/// Summarises the keys. With a `target`, it also replaces each key there as a whole, so it can be
/// repeated after a failure.
pub(super) fn read(
    client: &mut Client,
    keys: &[Key],
    options: ReadOptions,
    mut target: Option<&mut Client>,
) -> Result<Vec<Summary>> {
    let mut summaries = vec![Summary::default(); keys.len()];
    if options.has_expiry {
        for key in keys {
            client.push(key.slot(options.end), &[b"PTTL", key.name(options.end)]);
        }
        // The server measures each time to live at some instant between the send and the reply.
        let sent = now();
        client.flush(|index, reply| {
            summaries[index].expiry = number(reply).map(|left| (sent + left, now() + left));
        })?;
    }

    // The memory for the key itself, which counts twice if it has an expiry.
    for (key, summary) in keys.iter().zip(&mut summaries) {
        let copies = 1 + usize::from(summary.expiry.is_some());
        summary.memory = copies * (48 + key.name(End::Target).len());
    }

    read_strings(client, keys, options, &mut summaries, target.as_deref_mut())?;

    // The other keys are written by appending pages, so delete their old values first. That also
    // removes the keys that no longer exist at the source.
    let others = (0..keys.len()).filter(|index| summaries[*index].content == Content::Absent);
    let others = Vec::from_iter(others);
    if let Some(target) = &mut target {
        for run in others.chunk_by(|one, two| keys[*one].slots == keys[*two].slots) {
            let names = Vec::from_iter(run.iter().map(|index| keys[*index].name(End::Target)));
            for names in runs(&names, 1) {
                target.push(
                    keys[run[0]].slot(End::Target),
                    &[&[&b"DEL"[..]], names].concat(),
                );
            }
        }
    }

    let pages = |index: usize| Pages::new(index, Kind::Unknown, &keys[index]);
    let pages = others.into_iter().map(pages).collect();
    read_pages(client, keys, options, (pages, &mut summaries), target)?;
    Ok(summaries)
}

/// Reads only the groups and last ids of streams.
pub(super) fn read_groups(
    client: &mut Client,
    keys: &[Key],
    options: ReadOptions,
) -> Result<Vec<Summary>> {
    let empty = Summary {
        content: Content::Digest(0),
        ..Summary::default()
    };
    let mut summaries = vec![empty; keys.len()];
    let pages = |(index, key)| Pages::new(index, Kind::Stream(Stream::without_entries()), key);
    let pages = keys.iter().enumerate().map(pages).collect();
    read_pages(client, keys, options, (pages, &mut summaries), None)?;
    Ok(summaries)
}

/// Reads short strings with one `MGET` for each slot, and writes them with one `MSET`. Other keys
/// stay [`Content::Absent`].
fn read_strings(
    client: &mut Client,
    keys: &[Key],
    options: ReadOptions,
    summaries: &mut [Summary],
    mut target: Option<&mut Client>,
) -> Result<()> {
    // The keys of one command must share a slot, at the source and at the target.
    let short = Vec::from_iter((0..keys.len()).filter(|index| is_short(&keys[*index])));
    let slots = Vec::from_iter(short.chunk_by(|one, two| keys[*one].slots == keys[*two].slots));
    for slot in &slots {
        let mut words: Vec<&[u8]> = vec![b"MGET"];
        words.extend(slot.iter().map(|index| keys[*index].name(options.end)));
        client.push(keys[slot[0]].slot(options.end), &words);
    }

    let seed = digest(0, &[b"string"]);
    client.flush(|run, reply| {
        let mut pairs = Vec::new();
        for (index, value) in slots[run].iter().zip(items(reply).unwrap_or_default()) {
            let key = &keys[*index];
            let summary = &mut summaries[*index];
            let name = key.name(End::Target);
            // `MGET` returns null for other types. Those, and long strings, are read by pages.
            let Some(value) = bytes(value).filter(|value| name.len() + value.len() < PAGE_BYTES)
            else {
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

            // When copying, a key with an expiry gets a `SET` of its own, since `MSET` cannot set
            // one.
            match sink.target.as_ref().map(|_| sink.time_to_live()) {
                Some(Some(millis)) => sink.write(&[b"SET"], &[value, b"PX", &millis]),
                Some(None) => pairs.extend([name, value]),
                None => {}
            }
        }
        if let Some(target) = &mut target {
            let slot = keys[slots[run][0]].slot(End::Target);
            runs(&pairs, 2).for_each(|run| target.push(slot, &[&[&b"MSET"[..]], run].concat()));
        }
    })
}

/// Reads one page of each unfinished value per round trip, until all are complete.
fn read_pages(
    client: &mut Client,
    keys: &[Key],
    options: ReadOptions,
    (mut values, summaries): (Vec<Pages>, &mut [Summary]),
    mut target: Option<&mut Client>,
) -> Result<()> {
    loop {
        for value in &values {
            let key = &keys[value.index];
            value.request(client, key.slot(options.end), key.name(options.end));
        }
        client.flush(|index, reply| {
            let value = &mut values[index];
            let mut sink = Sink {
                key: &keys[value.index],
                summary: &mut summaries[value.index],
                target: target.as_deref_mut(),
            };
            value.advance(reply, &mut sink, options);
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
