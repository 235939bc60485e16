//! Turns the results of reads and writes into replies.
//!
//! A request often cannot be answered when it arrives: a write waits until its log entry is
//! applied, and a read until the node is known to be up to date. Meanwhile the node keeps a
//! [`Reply`] for the write, or a [`PendingRead`] for the read.
//!
//! Every reply has a [budget](crate::base::budget), counted in steps. The encoder charges it for
//! the bytes written, and reads charge it for other work with `Encoder::spend`.
//!
//! The engines and `run::serve` call this module. The *map* ([`Store`]) is the replicated key-value
//! state. An *operation* is a write as the log holds it, and its [`Outcome`] is the result of
//! applying it.

mod cursor;
mod precomputed;
mod script;

use core::ops::Range;
use std::rc::Rc;

use crate::base::budget::{EXCEEDED, REPLY_DROPPED, STEPS_MAX, VISIT};
use crate::base::glob;
use crate::base::timestamp::{Now, Timestamp};
use crate::state::command::{self, Command, Read, Unit};
use crate::state::operation::{Draft, Operation};
use crate::state::store::{Outcome, Store, Value, WrongType, count};
use crate::state::types::stream::{Following, answer as stream};
use hashring::handoff::Access;
use resp::Protocol;
use resp::decode::OwnedArgs;
use resp::encode::Encoder;

pub use precomputed::PrecomputedReply;
pub use script::{TransactionReplies, for_each_request};

pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";

/// `KEYS` is refused if the map has more keys than this. So is a reply with more fields or entries.
pub(crate) const KEYS_MAX: usize = 250_000;

/// The upper limit on the `COUNT` of `SCAN`: the number of keys that one call visits.
pub(crate) const SCAN_MAX: usize = 10_000;

/// How to reply to an operation once it is applied.
#[derive(Clone, Debug, Default)]
pub enum Reply {
    /// Reply with the operation's outcome.
    #[default]
    Outcome,
    /// One reply to each command of a transaction.
    Each(TransactionReplies),
    /// Reply with this count: the number of subscribers, for `PUBLISH`.
    Count(usize),
    /// The reply that a Lua script returned. It is valid only if the script's transaction succeeds.
    Precomputed(Rc<PrecomputedReply>),
}

/// The reply to an operation that has been applied.
#[derive(Debug)]
pub enum AppliedReply<'a> {
    /// The operation's outcome, which is still to be encoded.
    Outcome(Outcome),
    /// The encoded replies of a transaction, or `None` if a watched key aborted it.
    Each(Option<&'a [u8]>),
    /// No reply yet: a key that a Lua script depends on has changed, so its transaction was
    /// aborted.
    Retry(&'a PrecomputedReply),
}

impl Reply {
    /// The bytes of memory that it holds while the operation is pending.
    pub fn size(&self) -> usize {
        match self {
            Self::Outcome | Self::Count(_) => 0,
            Self::Precomputed(precomputed) => precomputed.size(),
            Self::Each(plan) => plan.size(),
        }
    }

    /// Encodes the part of the reply that is known before the operation is applied, so that the
    /// caller can measure its cost.
    pub fn preview(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        match self {
            Self::Outcome | Self::Count(_) => {}
            Self::Each(plan) => plan.answer(store, now, encoder),
            Self::Precomputed(precomputed) => encoder.encoded(&precomputed.reply),
        }
    }

    /// The time that the operation must be stamped with, if that is already fixed.
    pub fn time(&self) -> Option<Now> {
        match self {
            Self::Precomputed(precomputed) => Some(precomputed.now),
            Self::Each(plan) => plan.time(),
            Self::Outcome | Self::Count(_) => None,
        }
    }

    /// Applies an operation that a client of this node waits for.
    ///
    /// `replies` is a reusable buffer: the replies of a transaction replace its contents.
    pub fn apply<'a>(
        &'a self,
        operation: &Operation<'_>,
        store: &mut Store,
        protocol: Protocol,
        replies: &'a mut Vec<u8>,
    ) -> AppliedReply<'a> {
        match self {
            Self::Outcome => AppliedReply::Outcome(store.apply(operation)),
            Self::Each(plan) => {
                let mut outcome = Outcome::Done;
                let apply =
                    |encoder: &mut Encoder<'_>| outcome = plan.apply(operation, store, encoder);
                replies.clear();
                let steps = Encoder::new(replies, protocol).within(STEPS_MAX, apply);
                match outcome {
                    // A watched key has changed.
                    Outcome::Refused => AppliedReply::Each(None),
                    // The transaction was not applied: it exceeds its budget, or this shard does
                    // not serve its keys now.
                    Outcome::TooCostly | Outcome::Diverted(_) => AppliedReply::Outcome(outcome),
                    // The transaction was applied, but its replies exceeded the budget.
                    _ if steps.is_none() => {
                        AppliedReply::Outcome(Outcome::Failed(REPLY_DROPPED.into()))
                    }
                    _ => AppliedReply::Each(Some(replies)),
                }
            }
            Self::Count(len) => AppliedReply::Outcome(match store.apply(operation) {
                diverted @ Outcome::Diverted(_) => diverted,
                _ => count(*len),
            }),
            Self::Precomputed(precomputed) => match store.apply(operation) {
                Outcome::Refused => AppliedReply::Retry(precomputed),
                outcome @ (Outcome::TooCostly | Outcome::Diverted(_)) => {
                    AppliedReply::Outcome(outcome)
                }
                _ => AppliedReply::Each(Some(&precomputed.reply)),
            },
        }
    }
}

impl AppliedReply<'_> {
    /// Encodes the reply.
    pub fn encode(&self, encoder: &mut Encoder<'_>) {
        match self {
            Self::Outcome(outcome) => write(outcome, encoder),
            Self::Each(Some(replies)) => encoder.encoded(replies),
            Self::Each(None) | Self::Retry(_) => encoder.null_array(),
        }
    }
}

/// A read that waits until this node may answer it.
#[derive(Clone, Debug)]
pub enum PendingRead {
    /// A single read command, kept as its arguments.
    One(OwnedArgs),
    /// The commands of a transaction that changes nothing.
    Each(TransactionReplies),
    /// The read of a client that waits for new stream entries.
    Following(Rc<Following>),
    /// A read-only Lua script: the key fingerprints that its reply depends on, and that reply.
    Precomputed(Rc<(Draft, PrecomputedReply)>),
}

impl PendingRead {
    /// The bytes of memory that it holds while it waits.
    pub fn size(&self) -> usize {
        match self {
            Self::One(args) => args.size(),
            Self::Precomputed(script_read) => script_read.1.size(),
            Self::Following(following) => following.size(),
            Self::Each(plan) => plan.size(),
        }
    }

    /// Returns the precomputed reply of a Lua script if that is stale, because a key that the
    /// script read has changed. `None` for all other reads.
    pub fn outdated(&self, store: &Store) -> Option<&PrecomputedReply> {
        let Self::Precomputed(script_read) = self else {
            return None;
        };
        let (draft, precomputed) = &**script_read;
        let is_unchanged =
            |(key, expected)| store.fingerprint(key, precomputed.now.time) == expected;
        (!draft.transaction().watched().all(is_unchanged)).then_some(precomputed)
    }

    /// Encodes the reply only to measure its cost. This does not affect the real reply.
    pub fn preview(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        match self {
            Self::Following(following) => {
                // Answering fixes the ids that the read starts from, so use a copy.
                Following::clone(following).answer(store, now.time, encoder)
            }
            Self::One(_) | Self::Each(_) | Self::Precomputed(_) => self.answer(store, now, encoder),
        }
    }

    /// Answers from the map as it is at `now`.
    pub fn answer(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        // The keys' hash slot may have moved to another shard while the read waited. `read` checks
        // a single command itself.
        let refusal = refusal(store, |visit| match self {
            Self::One(_) => {}
            Self::Each(plan) => plan.keys_read(visit),
            Self::Following(following) => following.keys().for_each(visit),
            Self::Precomputed(script_read) => script_read
                .0
                .transaction()
                .watched()
                .for_each(|(key, _)| visit(key)),
        });
        if let Some(error) = refusal {
            return encoder.error(&error);
        }

        match self {
            // Only the arguments were kept, so parse them again. They were valid before.
            Self::One(args) => match command::parse(args.args()) {
                Ok(Command::Read(request)) => read(store, &request, now, encoder),
                _ => encoder.error("ERR not a read"),
            },
            Self::Each(plan) => plan.answer(store, now, encoder),
            Self::Precomputed(script_read) => encoder.encoded(&script_read.1.reply),
            Self::Following(following) => following.answer(store, now.time, encoder),
        }
    }
}

/// The error to reply with if this group is a shard and cannot serve a read of these keys. `keys`
/// passes each of them to its argument.
fn refusal(store: &Store, keys: impl FnOnce(&mut dyn FnMut(&[u8]))) -> Option<String> {
    store.shard()?.refusal_of(Access::Read, keys)
}

/// The steps for walking over an empty map. Its hash table is split into 256 parts, or into 4,096
/// in a shard, and visiting each part has a cost.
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
    if let Some(error) = refusal(store, |visit| read.keys(&mut |key| visit(key))) {
        return encoder.error(&error);
    }
    if let Err(WrongType) = read_served(store, read, now, encoder) {
        encoder.error(WRONG_TYPE);
    }
}

/// Answers a read of keys that this group serves. An error writes nothing.
fn read_served(
    store: &Store,
    read: &Read<'_>,
    clock: Now,
    encoder: &mut Encoder<'_>,
) -> Result<(), WrongType> {
    // Keys expire by the group's clock, which is `ahead` of the wall clock by that many
    // milliseconds.
    let (now, ahead) = (clock.time, clock.ahead);
    let type_of = |key: &[u8]| store.held(key, now).map_or("none", Value::type_name);

    match *read {
        Read::Get(key) => encoder.bulk_or_null(store.string(key, now)?),
        Read::GetMany(keys) => {
            encoder.array(keys.len());
            for key in keys.iter() {
                encoder.bulk_or_null(store.value(key, now));
            }
        }
        Read::Exists(keys) => {
            let present = keys.iter().filter(|key| store.contains(key, now));
            encoder.count(present.count());
        }
        Read::Length(key) => encoder.count(store.string(key, now)?.map_or(0, <[u8]>::len)),
        Read::Range(key, first, last) => {
            let value = store.string(key, now)?.unwrap_or_default();
            encoder.bulk(range(value, first, last));
        }
        Read::Type(key) => encoder.simple(type_of(key)),
        Read::Typed(key, ref read) => read.inner().answer(store, key, clock, encoder)?,
        Read::Bits(key, read) => read.answer(store, key, now, encoder)?,
        Read::Dump(key) => store.dump(key, clock, encoder),
        Read::Inspect(key, aspect) => aspect.answer(store, key, now, encoder),
        Read::Follow(ref follow, _) => Following::new(follow).answer(store, now, encoder),
        Read::Expiry(key, unit) => encoder.integer(expiry(store, key, unit, now, ahead)),
        Read::Size => encoder.count(store.len()),
        Read::RandomKey => {
            let key = store.random_key(now, |_| true, |steps| encoder.spend(steps));
            encoder.bulk_or_null(key);
        }
        Read::Keys(_) if store.len() > KEYS_MAX => encoder.error(&format!(
            "ERR there are more than {KEYS_MAX} keys, and KEYS would stop this node \
             for too long: use SCAN"
        )),
        Read::Keys(pattern) => {
            let mut keys = Vec::new();
            // The walk also visits empty parts of the table and expired keys.
            encoder.spend(table_steps(store) + store.len() * VISIT);
            store.scan(0, usize::MAX, now, |key| {
                if matches(pattern, key, encoder) {
                    keys.push(key);
                }
            });
            bulks(&keys, encoder);
        }
        Read::Scan(scan) => {
            let start = cursor::decode(scan.cursor);
            let mut keys = Vec::new();
            encoder.spend(table_steps(store) + scan.count.min(store.len()) * VISIT);
            let next = store.scan(start, scan.count, now, |key| {
                let has_type = |name: &[u8]| name.eq_ignore_ascii_case(type_of(key).as_bytes());
                let matches_pattern = matches(scan.pattern, key, encoder);
                // Finding the type looks the key up again, which is charged by its length.
                if matches_pattern
                    && scan
                        .type_name
                        .is_none_or(|name| encoder.spend(key.len()) && has_type(name))
                {
                    keys.push(key);
                }
            });

            encoder.array(2);
            encoder.bulk(cursor::encode(next).to_string().as_bytes());
            bulks(&keys, encoder);
        }
    }
    Ok(())
}

/// Whether `text` matches a glob pattern. The work is charged to the reply's budget, and the result
/// is `false` if that is exceeded.
pub fn matches(pattern: &[u8], text: &[u8], encoder: &mut Encoder<'_>) -> bool {
    /// The steps for examining one byte of a pattern once.
    const STEPS_PER_BYTE: usize = 2;

    let found = glob::matches_within(pattern, text, encoder.left() / STEPS_PER_BYTE);
    let (is_match, bytes_examined) = found.unwrap_or((false, usize::MAX));
    let steps = bytes_examined.saturating_mul(STEPS_PER_BYTE);
    encoder.spend(steps.saturating_add(VISIT)) && is_match
}

/// The bytes from `first` to `last` inclusive, clamped as in Redis's `GETRANGE`. Negative positions
/// count from the end.
fn range(value: &[u8], first: i64, last: i64) -> &[u8] {
    // Clamping could move both positions to 0, and turn this empty range into one byte.
    if last < first && first < 0 {
        return &[];
    }

    &value[clamped(first, last, value.len())]
}

/// The positions from `first` to `last` inclusive among `len` bytes or bits of a string. Negative
/// positions count from the end, and those before the start count as 0.
pub(crate) fn clamped(first: i64, last: i64, len: usize) -> Range<usize> {
    let index = |position: i64| match limited(position.unsigned_abs(), len) {
        distance if position < 0 => len - distance,
        distance => distance,
    };
    let end = len.min(index(last) + 1);
    index(first).min(end)..end
}

/// A count that a client gave, but no more than `max`.
pub(crate) fn limited(count: u64, max: usize) -> usize {
    usize::try_from(count).map_or(max, |count| count.min(max))
}

/// A limit that a client gave, where 0 means that there is none.
pub(crate) fn limit_or_all(count: u64) -> usize {
    match count {
        0 => usize::MAX,
        _ => limited(count, usize::MAX),
    }
}

/// Refuses a reply of more than [`KEYS_MAX`] items. `advice` tells the client what to do instead.
pub(crate) fn too_many(advice: &str, encoder: &mut Encoder<'_>) {
    encoder.error(&format!(
        "ERR the reply would have more than {KEYS_MAX} items, and stop this node for too long: {advice}"
    ));
}

/// Encodes an array of bulk strings.
pub(crate) fn bulks(strings: &[&[u8]], encoder: &mut Encoder<'_>) {
    encoder.array(strings.len());
    strings.iter().for_each(|string| encoder.bulk(string));
}

/// The reply to `TTL` and its relatives: when a key expires, in `unit`. It is -2 for a missing key,
/// and -1 for a key without an expiry.
///
/// Clients expect wall clock time, and the clock that keys expire by is `ahead` of it by that many
/// milliseconds.
fn expiry(store: &Store, key: &[u8], unit: Unit, now: Timestamp, ahead: i64) -> i64 {
    let at = match store.expiry(key, now) {
        None => return -2,
        Some(None) => return -1,
        Some(Some(at)) => at,
    };
    let left = at.millis_since(now.max(store.clock()));
    let unix = at.saturating_add(-ahead).0;
    // Redis rounds to the nearest second, so a TTL that was just set reads back unchanged.
    let seconds = |millis: u64| millis.saturating_add(500) / 1000;
    let amount = match unit {
        Unit::Seconds => seconds(left),
        Unit::Millis => left,
        Unit::UnixSeconds => seconds(unix),
        Unit::UnixMillis => unix,
    };
    i64::try_from(amount).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
