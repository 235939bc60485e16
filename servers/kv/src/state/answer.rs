//! Turns the results of reads and writes into replies.

mod cursor;
mod foreseen;
mod script;

use std::rc::Rc;

use crate::base::budget::{EXCEEDED, REPLY_DROPPED, STEPS_MAX, VISIT};
use crate::base::glob;
use crate::base::timestamp::{Now, Timestamp};
use crate::state::command::{self, Command, Read};
use crate::state::operation::{Draft, Operation};
use crate::state::store::{Lifetime, Outcome, Store, Value, WrongType};
use crate::state::types::stream::{Following, answer as stream};
use hashring::handoff::Access;
use resp::Protocol;
use resp::decode::OwnedArgs;
use resp::encode::Encoder;

pub use foreseen::Foreseen;
pub use script::{Script, accepted};

pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";

/// With more keys than that, `KEYS` is refused. So is a reply with more fields or entries.
pub(crate) const KEYS_MAX: usize = 250_000;

/// How many keys `SCAN` looks at, whatever its `COUNT`.
pub(crate) const SCAN_MAX: usize = 10_000;

/// How to reply to an operation once it is applied.
#[derive(Clone, Debug, Default)]
pub enum Reply {
    /// What it came to.
    #[default]
    Outcome,
    /// One reply to each command of a transaction.
    Each(Script),
    /// This number.
    Count(usize),
    /// What a script has returned, if its transaction takes place.
    Foreseen(Rc<Foreseen>),
}

/// The reply to an operation that has been applied.
#[derive(Debug)]
pub enum Told<'a> {
    /// What it came to.
    Outcome(Outcome),
    /// The replies of a transaction, unless that did not take place.
    Each(Option<&'a [u8]>),
    /// Nothing yet: the transaction of a script did not take place.
    Again(&'a Foreseen),
}

impl Reply {
    /// How many bytes it keeps until then.
    pub fn size(&self) -> usize {
        match self {
            Self::Outcome | Self::Count(_) => 0,
            Self::Foreseen(foreseen) => foreseen.size(),
            Self::Each(script) => script.size(),
        }
    }

    /// Writes as much of it as can be told from the map before its operation, to measure that.
    pub fn preview(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        match self {
            Self::Outcome | Self::Count(_) => {}
            Self::Each(script) => script.answer(store, now, encoder),
            Self::Foreseen(foreseen) => encoder.encoded(&foreseen.reply),
        }
    }

    /// When its operation has to take place, if that is settled.
    pub fn time(&self) -> Option<Now> {
        match self {
            Self::Foreseen(foreseen) => Some(foreseen.now),
            Self::Each(script) => script.time(),
            Self::Outcome | Self::Count(_) => None,
        }
    }

    /// Applies an operation that has a client. The replies of a transaction take the place of what was in `replies`.
    pub fn apply<'a>(
        &'a self,
        operation: &Operation<'_>,
        store: &mut Store,
        protocol: Protocol,
        replies: &'a mut Vec<u8>,
    ) -> Told<'a> {
        match self {
            Self::Outcome => Told::Outcome(store.apply(operation)),
            Self::Each(script) => {
                let mut outcome = Outcome::Done;
                let apply =
                    |encoder: &mut Encoder<'_>| outcome = script.apply(operation, store, encoder);
                replies.clear();
                let steps = Encoder::new(replies, protocol).within(STEPS_MAX, apply);
                match outcome {
                    Outcome::Refused => Told::Each(None),
                    Outcome::TooCostly | Outcome::Diverted(_) => Told::Outcome(outcome),
                    _ if steps.is_none() => Told::Outcome(Outcome::Failed(REPLY_DROPPED.into())),
                    _ => Told::Each(Some(replies)),
                }
            }
            Self::Count(count) => Told::Outcome(match store.apply(operation) {
                diverted @ Outcome::Diverted(_) => diverted,
                _ => Outcome::Integer(i64::try_from(*count).unwrap_or(i64::MAX)),
            }),
            Self::Foreseen(foreseen) => match store.apply(operation) {
                Outcome::Refused => Told::Again(foreseen),
                outcome @ (Outcome::TooCostly | Outcome::Diverted(_)) => Told::Outcome(outcome),
                _ => Told::Each(Some(&foreseen.reply)),
            },
        }
    }
}

impl Told<'_> {
    /// Encodes the reply.
    pub fn encode(&self, encoder: &mut Encoder<'_>) {
        match self {
            Self::Outcome(outcome) => write(outcome, encoder),
            Self::Each(Some(replies)) => encoder.encoded(replies),
            Self::Each(None) | Self::Again(_) => encoder.null_array(),
        }
    }
}

/// Reads that have to wait.
#[derive(Clone, Debug)]
pub enum Inquiry {
    /// The request of one.
    One(OwnedArgs),
    /// Those of a transaction that changes nothing.
    Each(Script),
    /// That of a client that waits for entries of streams.
    Following(Rc<Following>),
    /// A script that only reads, and what the keys have to hold for its reply.
    Foreseen(Rc<(Draft, Foreseen)>),
}

impl Inquiry {
    /// How many bytes it takes.
    pub fn size(&self) -> usize {
        match self {
            Self::One(args) => args.size(),
            Self::Foreseen(both) => both.1.size(),
            Self::Following(following) => following.size(),
            Self::Each(script) => script.size(),
        }
    }

    /// The script whose reply is not true of this map, if it is one.
    pub fn outdated(&self, store: &Store) -> Option<&Foreseen> {
        let Self::Foreseen(both) = self else {
            return None;
        };
        let (draft, foreseen) = &**both;
        let is_kept = |(key, held)| store.fingerprint(key, foreseen.now.time) == held;
        (!draft.transaction().watched().all(is_kept)).then_some(foreseen)
    }

    /// Answers in order to measure the reply. That settles nothing for the real answer.
    pub fn preview(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        match self {
            Self::Following(following) => {
                Following::clone(following).answer(store, now.time, encoder)
            }
            Self::One(_) | Self::Each(_) | Self::Foreseen(_) => self.answer(store, now, encoder),
        }
    }

    /// Answers from the map as it is at `now`.
    pub fn answer(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        let refusal = refusal(store, |show| match self {
            Self::One(_) => {}
            Self::Each(script) => script.keys_read(show),
            Self::Following(following) => following.keys().for_each(show),
            Self::Foreseen(both) => both
                .0
                .transaction()
                .watched()
                .for_each(|(key, _)| show(key)),
        });
        if let Some(error) = refusal {
            return encoder.error(&error);
        }
        match self {
            // It was understood before; only its words were kept.
            Self::One(args) => match command::parse(args.args()) {
                Ok(Command::Read(question)) => read(store, &question, now, encoder),
                _ => encoder.error("ERR not a read"),
            },
            Self::Each(script) => script.answer(store, now, encoder),
            Self::Foreseen(both) => encoder.encoded(&both.1.reply),
            Self::Following(following) => following.answer(store, now.time, encoder),
        }
    }
}

/// The error of a shard that does not serve a read of the keys that `keys` shows.
fn refusal(store: &Store, keys: impl FnOnce(&mut dyn FnMut(&[u8]))) -> Option<String> {
    store.shard()?.refusal_of(Access::Read, keys)
}

/// The steps for a walk over a table without keys. That of a shard has 16 times as many parts.
fn table_steps(store: &Store) -> usize {
    store.shard().map_or(256, |_| 4096) * VISIT
}

/// Answers a write once it has been applied.
pub fn write(outcome: &Outcome, encoder: &mut Encoder<'_>) {
    match outcome {
        Outcome::Done => encoder.ok(),
        Outcome::Refused => encoder.null(),
        Outcome::Integer(value) => encoder.integer(*value),
        Outcome::Value(value) => encoder.bulk_or_null(value.as_deref()),
        Outcome::NotAnInteger => encoder.error("ERR value is not an integer or out of range"),
        Outcome::TooLong(max) => encoder.error(&format!(
            "ERR string exceeds maximum allowed size (proto-max-bulk-len) of {max} bytes"
        )),
        Outcome::Overflow => encoder.error("ERR increment or decrement would overflow"),
        Outcome::WrongType => encoder.error(WRONG_TYPE),
        Outcome::TooCostly => encoder.error(EXCEEDED),
        Outcome::NullArray => encoder.null_array(),
        Outcome::Shared(bytes) => encoder.bulk(bytes),
        Outcome::Array(items) => {
            encoder.array(items.len());
            items.iter().for_each(|item| write(item, encoder));
        }
        Outcome::Set(items) => {
            encoder.set(items.len());
            items.iter().for_each(|item| write(item, encoder));
        }
        Outcome::Failed(text) | Outcome::Diverted(text) => encoder.error(text),
        Outcome::Score(score) => score.encode(encoder),
        Outcome::Popped(popped) => popped.encode(encoder),
        Outcome::Added(id) => stream::id(*id, encoder),
        Outcome::Batches(batches) => stream::batches(batches, encoder),
        Outcome::Claimed(claimed) => stream::claimed(claimed, encoder),
    }
}

/// Answers a read from the map as it is at `now`.
pub fn read(store: &Store, read: &Read<'_>, now: Now, encoder: &mut Encoder<'_>) {
    if let Some(error) = refusal(store, |show| read.keys(&mut |key| show(key))) {
        return encoder.error(&error);
    }
    let Now { time: now, ahead } = now;
    let type_of = |key: &[u8]| store.held(key, now).map_or("none", Value::type_name);
    match *read {
        Read::Get(key) => match store.string(key, now) {
            Ok(value) => encoder.bulk_or_null(value),
            Err(WrongType) => encoder.error(WRONG_TYPE),
        },
        Read::GetMany(keys) => {
            encoder.array(keys.len());
            for key in keys.iter() {
                encoder.bulk_or_null(store.value(key, now));
            }
        }
        Read::Exists(keys) => {
            let there = keys.iter().filter(|key| store.contains(key, now));
            encoder.count(there.count());
        }
        Read::Length(key) => match store.string(key, now) {
            Ok(value) => encoder.count(value.map_or(0, <[u8]>::len)),
            Err(WrongType) => encoder.error(WRONG_TYPE),
        },
        Read::Range(key, first, last) => match store.string(key, now) {
            Ok(value) => encoder.bulk(range(value.unwrap_or_default(), first, last)),
            Err(WrongType) => encoder.error(WRONG_TYPE),
        },
        Read::Type(key) => encoder.simple(type_of(key)),
        Read::Typed(key, ref read) => {
            if let Err(WrongType) = read.answer(store, key, now, encoder) {
                encoder.error(WRONG_TYPE);
            }
        }
        Read::Bits(key, read) => {
            if let Err(WrongType) = read.answer(store, key, now, encoder) {
                encoder.error(WRONG_TYPE);
            }
        }
        Read::Dump(key) => store.dump(key, now, encoder),
        Read::Inspect(key, aspect) => aspect.answer(store, key, now, encoder),
        Read::Follow(ref follow, _) => Following::new(follow).answer(store, now, encoder),
        // Redis rounds to the nearest second, so that a TTL just set is the one that was set.
        Read::LifetimeSeconds(key) => lifetime(store.lifetime(key, now), encoder, |millis| {
            millis.saturating_add(500) / 1000
        }),
        Read::LifetimeMillis(key) => lifetime(store.lifetime(key, now), encoder, |millis| millis),
        Read::ExpirySeconds(key) => expiry(store.expiry(key, now), ahead, encoder, |millis| {
            millis.saturating_add(500) / 1000
        }),
        Read::ExpiryMillis(key) => expiry(store.expiry(key, now), ahead, encoder, |millis| millis),
        Read::Size => encoder.count(store.len()),
        Read::RandomKey => {
            let key = store.random_key(now, |_| true, |steps| encoder.spend(steps));
            encoder.bulk_or_null(key);
        }
        Read::Keys { .. } if store.len() > KEYS_MAX => encoder.error(&format!(
            "ERR there are more than {KEYS_MAX} keys, and KEYS would stop this node \
             for too long: use SCAN"
        )),
        Read::Keys { pattern } => {
            let mut keys = Vec::new();
            // Empty parts of the table and expired keys are passed too.
            encoder.spend(table_steps(store) + store.len() * VISIT);
            store.scan(0, usize::MAX, now, |key| {
                if matches(pattern, key, encoder) {
                    keys.push(key);
                }
            });
            bulks(&keys, encoder);
        }
        Read::Scan {
            cursor,
            count,
            pattern,
            type_name,
        } => {
            let start = cursor::decode(cursor);
            let mut keys = Vec::new();
            encoder.spend(table_steps(store) + limited(count, SCAN_MAX).min(store.len()) * VISIT);
            let next = store.scan(start, limited(count, SCAN_MAX), now, |key| {
                let is_its_type = |name: &[u8]| name.eq_ignore_ascii_case(type_of(key).as_bytes());
                let is_named = matches(pattern.unwrap_or(b"*"), key, encoder);
                if is_named
                    && type_name.is_none_or(|name| encoder.spend(key.len()) && is_its_type(name))
                {
                    keys.push(key);
                }
            });
            encoder.array(2);
            encoder.bulk(cursor::encode(next).to_string().as_bytes());
            bulks(&keys, encoder);
        }
    }
}

/// Whether a text looks like a pattern. The reply's budget pays for finding out.
pub fn matches(pattern: &[u8], text: &[u8], encoder: &mut Encoder<'_>) -> bool {
    /// The steps for one look at one byte of a pattern.
    const LOOK: usize = 2;
    let found = glob::matches_within(pattern, text, encoder.left() / LOOK);
    let (is_met, looks) = found.unwrap_or((false, usize::MAX));
    encoder.spend(looks.saturating_mul(LOOK).saturating_add(VISIT)) && is_met
}

/// The bytes from one position to another, as Redis clamps them.
fn range(value: &[u8], first: i64, last: i64) -> &[u8] {
    if last < first && first < 0 {
        return &[];
    }
    let place = |position: i64| {
        let distance = limited(position.unsigned_abs(), value.len());
        if position < 0 {
            value.len() - distance
        } else {
            distance
        }
    };
    value
        .get(place(first)..value.len().min(place(last) + 1))
        .unwrap_or_default()
}

/// A count that a client gave, but no more than `max`.
pub(crate) fn limited(count: u64, max: usize) -> usize {
    usize::try_from(count).map_or(max, |count| count.min(max))
}

pub(crate) fn too_many(advice: &str, encoder: &mut Encoder<'_>) {
    encoder.error(&format!(
        "ERR the reply would have more than {KEYS_MAX} items, and stop this node for too long: {advice}"
    ));
}

pub(crate) fn bulks(strings: &[&[u8]], encoder: &mut Encoder<'_>) {
    encoder.array(strings.len());
    strings.iter().for_each(|string| encoder.bulk(string));
}

/// A time by the wall clock, which the one that keys expire by is `ahead` of.
fn expiry(
    expiry: Option<Option<Timestamp>>,
    ahead: i64,
    encoder: &mut Encoder<'_>,
    unit: impl Fn(u64) -> u64,
) {
    encoder.integer(match expiry {
        None => -2,
        Some(None) => -1,
        Some(Some(at)) => i64::try_from(unit(at.saturating_add(-ahead).0)).unwrap_or(i64::MAX),
    });
}

fn lifetime(lifetime: Lifetime, encoder: &mut Encoder<'_>, unit: impl Fn(u64) -> u64) {
    encoder.integer(match lifetime {
        Lifetime::Absent => -2,
        Lifetime::Persistent => -1,
        Lifetime::Millis(millis) => i64::try_from(unit(millis)).unwrap_or(i64::MAX),
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::operation::{Change, Expiry};

    fn store() -> Store {
        let mut store = Store::default();
        for (key, expiry) in [
            (&b"forever"[..], Expiry::Never),
            (b"soon", Expiry::At(Timestamp(11_600))),
        ] {
            let change = Change::Set {
                key,
                value: b"value",
                condition: Default::default(),
                expiry,
                answer: Default::default(),
            };
            let stamp = Timestamp(10_000);
            store.apply(&Operation { stamp, change });
        }
        store
    }

    fn answered(question: Read<'_>) -> String {
        let mut out = Vec::new();
        let mut encoder = Encoder::new(&mut out, Protocol::Resp2);
        read(&store(), &question, Timestamp(10_000).into(), &mut encoder);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn reads_are_answered_as_redis_does() {
        assert_eq!(answered(Read::Get(b"forever")), "$5\r\nvalue\r\n");
        assert_eq!(answered(Read::Get(b"none")), "$-1\r\n");
        assert_eq!(answered(Read::Length(b"soon")), ":5\r\n");
        assert_eq!(answered(Read::Type(b"soon")), "+string\r\n");
        assert_eq!(answered(Read::Type(b"none")), "+none\r\n");
        assert_eq!(answered(Read::LifetimeSeconds(b"soon")), ":2\r\n");
        assert_eq!(answered(Read::LifetimeMillis(b"soon")), ":1600\r\n");
        assert_eq!(answered(Read::LifetimeMillis(b"forever")), ":-1\r\n");
        assert_eq!(answered(Read::LifetimeSeconds(b"none")), ":-2\r\n");
    }

    #[test]
    fn outcomes_are_told_as_redis_does() {
        let told = |outcome: Outcome| {
            let mut out = Vec::new();
            write(&outcome, &mut Encoder::new(&mut out, Protocol::Resp3));
            String::from_utf8(out).unwrap()
        };
        assert_eq!(told(Outcome::Done), "+OK\r\n");
        assert_eq!(told(Outcome::Refused), "_\r\n");
        assert_eq!(told(Outcome::Integer(-1)), ":-1\r\n");
        assert_eq!(told(Outcome::Value(Some(b"v"[..].into()))), "$1\r\nv\r\n");
        assert!(told(Outcome::Overflow).starts_with("-ERR increment"));
    }
}
