//! Replies about the entries of streams, and about those that are pending.

use core::cell::Cell;

use super::{Claimed, Entries, Fields, Follow, Group, Id, Item, Span, Stream, StreamRead};
use super::{info, no_group, no_stream_or_group};
use crate::base::budget::{ITEM, STEPS_MAX, VISIT};
use crate::base::timestamp::Timestamp;
use crate::state::answer::{KEYS_MAX, WRONG_TYPE, limited, too_many};
use crate::state::store::Store;
use resp::Protocol;
use resp::encode::Encoder;

/// An `XREAD` that can be retried. The first attempt resolves `$` and `+` to ids.
#[derive(Clone, Debug)]
pub struct Following {
    count: u64,
    streams: Vec<(Box<[u8]>, Cell<Start>)>,
}

#[derive(Clone, Copy, Debug)]
enum Start {
    Behind(Id),
    /// `$`.
    End,
    /// `+`.
    Newest,
}

impl Following {
    /// That of a request.
    pub fn new(follow: &Follow<'_>) -> Self {
        let start = |word: &[u8]| match word {
            b"+" => Start::Newest,
            word => Id::parse(word).map_or(Start::End, Start::Behind),
        };
        let streams = follow.keys.iter().zip(follow.ids.iter());
        let streams = streams.map(|(key, id)| (key.into(), Cell::new(start(id))));
        Self {
            count: follow.count,
            streams: streams.collect(),
        }
    }

    /// How many bytes it takes.
    pub fn size(&self) -> usize {
        size_of_val(&*self.streams) + self.keys().map(<[u8]>::len).sum::<usize>()
    }

    /// The streams.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.streams.iter().map(|(key, _)| &**key)
    }

    /// Whether there is something to read, now that it has been answered once.
    pub fn has_news(&self, store: &Store, now: Timestamp) -> bool {
        self.streams.iter().any(
            |(key, start)| match (store.get::<Stream>(key, now), start.get()) {
                (Ok(Some(stream)), Start::Behind(id)) => {
                    stream.entries().behind(id).next().is_some()
                }
                _ => false,
            },
        )
    }

    /// Answers from the map as it is at `now`.
    pub fn answer(&self, store: &Store, now: Timestamp, encoder: &mut Encoder<'_>) {
        let (mut found, none) = (Vec::new(), Entries::default());
        // A reader with a long backlog in many streams gets a part of it, and asks again.
        let mut room = STEPS_MAX / 2;
        for (key, start) in &self.streams {
            let Ok(stream) = store.get::<Stream>(key, now) else {
                return encoder.error(WRONG_TYPE);
            };
            let entries = stream.map_or(&none, Stream::entries);
            let before_newest = || entries.down_from(Id::MAX).next()?.0.previous();
            let behind = match start.get() {
                Start::Behind(id) => id,
                Start::End => entries.last,
                Start::Newest => before_newest().unwrap_or(entries.last),
            };
            start.set(Start::Behind(behind));
            let mut items = entries.batch(behind, if room > 0 { self.count } else { 0 });
            items.retain(|(_, fields)| {
                let has_room = room > 0;
                room = room.saturating_sub(ITEM + fields.as_ref().map_or(0, Fields::reply_steps));
                has_room
            });
            if !encoder.spend(items.len() * ITEM / 2) {
                return;
            }
            if !items.is_empty() {
                found.push((key.clone(), items));
            }
        }
        batches(&found, encoder);
    }
}

pub(super) fn read(
    key: &[u8],
    stream: Option<&Stream>,
    read: &StreamRead<'_>,
    now: Timestamp,
    encoder: &mut Encoder<'_>,
) {
    let group = |name| stream.and_then(|stream| stream.group(name));
    match (*read, stream) {
        (StreamRead::Size, _) => encoder.count(stream.map_or(0, |stream| stream.entries().len())),
        (StreamRead::Range(_) | StreamRead::Reversed(_), None) => encoder.array(0),
        (StreamRead::Range(span), Some(stream)) => {
            range(&mut stream.entries().up_from(span.start), span, encoder)
        }
        (StreamRead::Reversed(span), Some(stream)) => {
            range(&mut stream.entries().down_from(span.end), span, encoder)
        }
        (StreamRead::PendingSummary(name), _) => match group(name) {
            Some(group) => pending_summary(group, encoder),
            None => encoder.error(&no_stream_or_group(key, name)),
        },
        (
            StreamRead::Pending {
                group: name,
                span,
                idle_min,
                consumer,
            },
            _,
        ) => match group(name) {
            Some(group) => pending(group, consumer, span, (idle_min, now), encoder),
            None => encoder.error(&no_stream_or_group(key, name)),
        },
        (_, None) => encoder.error("ERR no such key"),
        (StreamRead::Info, Some(stream)) => info::stream(stream, encoder),
        (StreamRead::FullInfo(count), Some(stream)) => {
            info::full(stream, limited(count, KEYS_MAX), encoder)
        }
        (StreamRead::Groups, Some(stream)) => info::groups(stream, encoder),
        (StreamRead::Consumers(name), Some(_)) => match group(name) {
            Some(group) => info::consumers(group, now, encoder),
            None => encoder.error(&no_group(key, name)),
        },
    }
}

fn range(entries: &mut dyn Iterator<Item = &(Id, Fields)>, span: Span, encoder: &mut Encoder<'_>) {
    let entries = entries.take_while(|(id, _)| (span.start..=span.end).contains(id));
    let entries: Vec<_> = entries.take(limited(span.count, KEYS_MAX + 1)).collect();
    encoder.spend(entries.len() * VISIT);
    if span.count == 0 {
        return encoder.null_array();
    }
    if entries.len() > KEYS_MAX {
        return too_many("use COUNT", encoder);
    }
    encoder.array(entries.len());
    entries
        .iter()
        .for_each(|(id, fields)| entry(*id, Some(fields), encoder));
}

fn pending_summary(group: &Group, encoder: &mut Encoder<'_>) {
    encoder.array(4);
    encoder.count(group.pending_len());
    let Some((first, last)) = group.pending_span() else {
        encoder.null();
        encoder.null();
        return encoder.null_array();
    };
    id(first, encoder);
    id(last, encoder);
    if !encoder.spend(group.consumers().len() * VISIT) {
        return;
    }
    let busy = || {
        group
            .consumers()
            .filter(|(_, consumer)| consumer.pending_len() > 0)
    };
    encoder.array(busy().count());
    for (name, consumer) in busy() {
        encoder.array(2);
        encoder.bulk(name);
        encoder.bulk(consumer.pending_len().to_string().as_bytes());
    }
}

fn pending(
    group: &Group,
    consumer: Option<&[u8]>,
    span: Span,
    (idle_min, now): (u64, Timestamp),
    encoder: &mut Encoder<'_>,
) {
    let all = group
        .pending(span.start, consumer)
        .take_while(|(id, _)| *id <= span.end && encoder.spend(VISIT));
    let idle = all.filter(|(_, delivery)| now.millis_since(delivery.at) >= idle_min);
    let shown: Vec<_> = idle.take(limited(span.count, KEYS_MAX + 1)).collect();
    if shown.len() > KEYS_MAX {
        return too_many("ask for fewer", encoder);
    }
    encoder.array(shown.len());
    for (pending, delivery) in shown {
        encoder.array(4);
        id(pending, encoder);
        encoder.bulk(&delivery.consumer);
        number(now.millis_since(delivery.at), encoder);
        number(delivery.count, encoder);
    }
}

/// What was read from each of some streams; null if there was nothing.
pub(crate) fn batches(batches: &[(Box<[u8]>, Vec<Item>)], encoder: &mut Encoder<'_>) {
    let is_map = encoder.protocol() == Protocol::Resp3;
    match batches.len() {
        0 => encoder.null_array(),
        len if is_map => encoder.map(len),
        len => encoder.array(len),
    }
    for (key, items) in batches {
        if !is_map {
            encoder.array(2);
        }
        encoder.bulk(key);
        encoder.array(items.len());
        items
            .iter()
            .for_each(|(id, fields)| entry(*id, fields.as_ref(), encoder));
    }
}

pub(crate) fn claimed(claimed: &Claimed, encoder: &mut Encoder<'_>) {
    if let Some(next) = claimed.next {
        encoder.array(3);
        id(next, encoder);
    }
    encoder.array(claimed.items.len());
    for (taken, fields) in &claimed.items {
        match claimed.is_id_only {
            true => id(*taken, encoder),
            false => entry(*taken, fields.as_ref(), encoder),
        }
    }
    if claimed.next.is_some() {
        encoder.array(claimed.deleted.len());
        claimed
            .deleted
            .iter()
            .for_each(|deleted| id(*deleted, encoder));
    }
}

pub(super) fn entry(own: Id, fields: Option<&Fields>, encoder: &mut Encoder<'_>) {
    // A request can name one long entry many times.
    if !encoder.spend(VISIT) {
        return;
    }
    encoder.array(2);
    id(own, encoder);
    let Some(strings) = fields.map(Fields::strings) else {
        return encoder.null_array();
    };
    encoder.array(strings.len());
    if encoder.spend(strings.len() * VISIT / 4) {
        strings.iter().for_each(|string| encoder.bulk(string));
    }
}

pub(crate) fn id(id: Id, encoder: &mut Encoder<'_>) {
    encoder.bulk(id.to_string().as_bytes());
}

pub(super) fn number(number: u64, encoder: &mut Encoder<'_>) {
    encoder.integer(i64::try_from(number).unwrap_or(i64::MAX));
}
