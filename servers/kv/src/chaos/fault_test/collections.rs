//! The fault injection test's requests on hashes and streams, and their reference model.
//!
//! [`requests`](super::requests) fills in the templates. The linearizability check replays each
//! request on the [model](super::model), which passes those on hashes and streams to this module.
//! The model covers only the forms in the templates.
//!
//! Replies are compared as text: `+OK`, `-ERR …`, `:1` for an integer, `null`, and one line for
//! each element of an array.

use std::collections::BTreeMap;

use super::model::{count, flag};

/// Templates of requests on a hash and a stream.
///
/// `H` is the hash, `Q` the stream, `F` one of two fields and `U` one of two consumers. The other
/// placeholders are those of [`REQUESTS`](super::requests::REQUESTS).
pub const COLLECTION_REQUESTS: [&str; 32] = [
    "HGETALL H",
    "HGETALL H",
    "HGETALL H",
    "HSET H F V",
    "HMSET H F V",
    "HSETNX H F V",
    "HDEL H F",
    "HINCRBY H F N",
    "HINCRBYFLOAT H F N",
    "EVAL SWAP_FIELD 1 H F V",
    "XRANGE Q - +",
    "XRANGE Q - +",
    "XPENDING Q g",
    "XPENDING Q g",
    "XADD Q V f v",
    "XADD Q V f v",
    "XADD Q V f v",
    "XADD Q V f v",
    "XADD Q V f v",
    "XGROUP CREATE Q g 0 MKSTREAM",
    "XGROUP CREATE Q g 0 MKSTREAM",
    "XGROUP CREATE Q g 0 MKSTREAM",
    "XREADGROUP GROUP g U COUNT 1 STREAMS Q >",
    "XREADGROUP GROUP g U COUNT 1 STREAMS Q >",
    "XREADGROUP GROUP g U COUNT 1 BLOCK 5 STREAMS Q >",
    "XREADGROUP GROUP g U COUNT 1 BLOCK 5 STREAMS Q >",
    "XACK Q g W",
    "XCLAIM Q g U 0 W JUSTID",
    "XAUTOCLAIM Q g U 0 - JUSTID",
    "XDEL Q W",
    "XTRIM Q MAXLEN 3",
    "XSETID Q V",
];

/// A script that sets a field and returns its previous value.
pub const SWAP_FIELD: &str = "local old = redis.call('hget', KEYS[1], ARGV[1]) redis.call('hset', KEYS[1], ARGV[1], ARGV[2]) return old";

/// The hash and the stream of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Collections {
    /// The hash's fields and values, in insertion order.
    fields: Vec<(String, String)>,
    stream: Option<Stream>,
}

/// A stream with at most one consumer group, named `g`. An id is stored as its first number,
/// because the second is always 0. Every entry has the one field `f` with the value `v`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Stream {
    /// The ids of the entries, in ascending order.
    ids: Vec<u64>,
    /// The last id that was added or set. A new entry must have a higher one.
    last: u64,
    /// The highest id that `XDEL` has removed.
    deleted: u64,
    /// The last id delivered to the consumer group, or `None` if there is no group.
    read: Option<u64>,
    /// The consumer of each pending entry.
    pending: BTreeMap<u64, String>,
}

impl Collections {
    /// Executes a request and returns the reply as text, or `None` if the request is not on a hash
    /// or a stream.
    pub(super) fn answer(&mut self, words: &[&str]) -> Option<String> {
        Some(match *words {
            ["HGETALL", _] => lines(
                self.fields
                    .iter()
                    .map(|(field, value)| format!("{field}\n{value}")),
            ),
            ["HSET", _, field, value] => flag(self.set(field, value).is_none()),
            ["HMSET", _, field, value] => {
                self.set(field, value);
                "+OK".into()
            }
            ["HSETNX", _, field, value] => {
                flag(self.get(field).is_none() && self.set(field, value).is_none())
            }
            ["HDEL", _, field] => count(
                self.fields
                    .extract_if(.., |(name, _)| name == field)
                    .count(),
            ),
            ["HINCRBY", _, field, by] => format!(":{}", self.add(field, by)),
            ["HINCRBYFLOAT", _, field, by] => self.add(field, by),
            ["EVAL", SWAP_FIELD, "1", _, field, value] => {
                self.set(field, value).unwrap_or_else(|| "null".into())
            }
            ["XSETID", ..] if self.stream.is_none() => "-ERR no such key".into(),
            // Only these two create the stream. The others treat a missing stream as an empty one.
            ["XADD" | "XGROUP", ..] => self.stream.get_or_insert_default().answer(words),
            [name, ..] if name.starts_with('X') => self
                .stream
                .as_mut()
                .unwrap_or(&mut Stream::default())
                .answer(words),
            _ => return None,
        })
    }

    /// Deletes a key. Returns whether it held a hash or a stream.
    pub(super) fn remove(&mut self, key: &str) -> bool {
        // The command that reads a key tells the key's type.
        match read_command(key)[0] {
            "HGETALL" => !core::mem::take(&mut self.fields).is_empty(),
            "XRANGE" => self.stream.take().is_some(),
            _ => false,
        }
    }

    fn get(&self, field: &str) -> Option<&str> {
        let found = self.fields.iter().find(|(name, _)| name == field);
        found.map(|(_, value)| value.as_str())
    }

    /// Sets a field, and returns its previous value.
    fn set(&mut self, field: &str, value: &str) -> Option<String> {
        if let Some((_, current)) = self.fields.iter_mut().find(|(name, _)| name == field) {
            return Some(core::mem::replace(current, value.into()));
        }
        self.fields.push((field.into(), value.into()));
        None
    }

    /// Increments a field, and returns its new value.
    fn add(&mut self, field: &str, by: &str) -> String {
        let sum = (self.get(field).map_or(0, number) + number(by)).to_string();
        self.set(field, &sum);
        sum
    }
}

impl Stream {
    /// Executes a stream command, and returns the reply as text.
    fn answer(&mut self, words: &[&str]) -> String {
        let missing = |key| format!("-NOGROUP No such key '{key}' or consumer group 'g'");
        // The second element is `Some` if the consumer group exists.
        match (words, self.read) {
            (["XRANGE", ..], _) => lines(self.ids.iter().map(|id| format!("{id}-0\nf\nv"))),
            (["XADD", _, id, ..], _) if number(id) <= self.last => {
                "-ERR The ID specified in XADD is equal or smaller than the target stream top item"
                    .into()
            }
            (["XADD", _, id, ..], _) => {
                self.last = number(id);
                self.ids.push(self.last);
                format!("{id}-0")
            }
            (["XDEL", _, id], _) => {
                let removed = self
                    .ids
                    .extract_if(.., |entry_id| *entry_id == number(id))
                    .count();
                if removed > 0 {
                    self.deleted = self.deleted.max(number(id));
                }
                count(removed)
            }
            (["XTRIM", _, _, len], _) => {
                let surplus = self.ids.len().saturating_sub(number(len) as usize);
                count(self.ids.drain(..surplus).count())
            }
            (["XSETID", _, id], _) => self.set_last(number(id)).into(),
            (["XGROUP", ..], Some(_)) => "-BUSYGROUP Consumer Group name already exists".into(),
            (["XGROUP", ..], None) => {
                self.read = Some(0);
                "+OK".into()
            }
            (["XACK", _, _, id], _) => flag(self.pending.remove(&number(id)).is_some()),
            (["XREADGROUP", .., key, _], None) => {
                format!("{} in XREADGROUP with GROUP option", missing(key))
            }
            (["XREADGROUP", _, _, consumer, .., key, _], Some(read)) => {
                let Some(id) = self.ids.iter().find(|id| **id > read) else {
                    return "null".into();
                };
                self.read = Some(*id);
                self.pending.insert(*id, (*consumer).into());
                format!("{key}\n{id}-0\nf\nv")
            }
            // All remaining commands need the consumer group.
            ([_, key, ..], None) => missing(key),
            (["XPENDING", ..], _) => self.summary(),
            (["XCLAIM", _, _, consumer, _, id, _], _) => {
                self.claim(consumer, |entry_id| entry_id == number(id)).0
            }
            (["XAUTOCLAIM", _, _, consumer, ..], _) => {
                let (taken, gone) = self.claim(consumer, |_| true);
                format!("0-0\n{taken}\n{gone}")
            }
            _ => format!("the model does not know {words:?}"),
        }
    }

    /// Executes `XSETID`.
    fn set_last(&mut self, last: u64) -> &'static str {
        if last < self.deleted {
            return "-ERR The ID specified in XSETID is smaller than current max_deleted_entry_id";
        }
        if self.ids.last().is_some_and(|newest| last < *newest) {
            return "-ERR The ID specified in XSETID is smaller than the target stream top item";
        }
        self.last = last;
        "+OK"
    }

    /// Gives the wanted pending entries to `consumer`. Returns the ids that were claimed, and the
    /// ids that were dropped because they are no longer in the stream.
    fn claim(&mut self, consumer: &str, is_wanted: impl Fn(u64) -> bool) -> (String, String) {
        let gone = self
            .pending
            .extract_if(.., |id, _| is_wanted(*id) && !self.ids.contains(id));
        let gone = lines(gone.map(|(id, _)| format!("{id}-0")));

        let wanted = self.pending.iter_mut().filter(|(id, _)| is_wanted(**id));
        let taken = wanted.map(|(id, owner)| {
            *owner = consumer.into();
            format!("{id}-0")
        });
        (lines(taken), gone)
    }

    /// The reply to `XPENDING`: the count, the lowest and highest id, and the count for each
    /// consumer.
    fn summary(&self) -> String {
        let (Some(first), Some(last)) = (self.pending.keys().next(), self.pending.keys().last())
        else {
            return ":0\nnull\nnull\nnull".into();
        };

        let mut counts = BTreeMap::<&str, usize>::new();
        self.pending
            .values()
            .for_each(|owner| *counts.entry(owner).or_default() += 1);
        let counts = lines(
            counts
                .iter()
                .map(|(owner, entries)| format!("{owner}\n{entries}")),
        );
        format!(":{}\n{first}-0\n{last}-0\n{counts}", self.pending.len())
    }
}

/// The command that reads the full contents of a key. The key's name ends in its type.
pub fn read_command(key: &str) -> Vec<&str> {
    match key.rsplit(':').next() {
        Some("hash") => vec!["HGETALL", key],
        Some("stream") => vec!["XRANGE", key, "-", "+"],
        Some("list") => vec!["LRANGE", key, "0", "-1"],
        Some("set") => vec!["SMEMBERS", key],
        Some("zset") => vec!["ZRANGE", key, "0", "-1", "WITHSCORES"],
        _ => vec!["GET", key],
    }
}

fn number(word: &str) -> u64 {
    word.parse().unwrap_or(0)
}

/// The text of an array reply: one element on each line.
fn lines(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join("\n")
}
