//! The sequential reference model against which the group's replies are checked.
//!
//! The keys of one [object](super::history) form one state, because some commands and all
//! transactions change several of them. Each TTL is unique, and so identified by its value. Expiry
//! is modelled as a request of its own, [`EXPIRED`], which no client sends.

use std::collections::BTreeMap;

use proof_kit::linear::Deed;

use super::collections::Collections;
use super::containers::{Containers, is_container};

/// What happens to a key when its time is over: `EXPIRED key time`.
pub const EXPIRED: &str = "EXPIRED";

/// A script that does what `GETSET` does, in two steps.
pub const SWAP: &str =
    "local old = redis.call('get', KEYS[1]) redis.call('set', KEYS[1], ARGV[1]) return old";

/// Requests that change nothing.
const IDLE: [&str; 10] = [
    "GET", "MGET", "EXISTS", "STRLEN", "HGETALL", "XRANGE", "XPENDING", "LRANGE", "SMEMBERS",
    "ZRANGE",
];

/// Whether a request changes nothing.
pub fn is_read(words: &[String]) -> bool {
    words
        .first()
        .is_some_and(|name| IDLE.contains(&name.as_str()))
}

/// A request, and what its client was told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Its words.
    pub words: Vec<String>,
    /// The answer, if one came.
    pub answer: Option<String>,
}

impl Request {
    /// Whether it ties the history of a key to that of another one.
    pub fn entangles(&self, key: &str) -> bool {
        let has_several = match self.words[0].as_str() {
            "RENAME" | "RENAMENX" | "COPY" | "BITOP" => true,
            "DEL" => false,
            _ => self.words.iter().filter(|word| is_container(word)).count() > 1,
        };
        has_several && self.words.iter().any(|word| word == key)
    }

    /// Whether its client was told nothing but this. A set has no order, and the model sorts it.
    fn fits(&self, answer: &str) -> bool {
        match (self.words[0].as_str(), &self.answer) {
            (_, None) => true,
            ("SMEMBERS" | "SPOP", Some(told)) => {
                let mut members: Vec<&str> = told.lines().collect();
                members.sort_unstable();
                answer.lines().eq(members)
            }
            (_, Some(told)) => told == answer,
        }
    }

    /// Its projection onto one key, if it concerns that key. For an unanswered `MSETNX`, it assumes
    /// that the other keys were absent.
    pub fn of_key(&self, key: &str) -> Option<Self> {
        let (name, keys) = self.words.split_first()?;
        let place = keys.iter().position(|word| word == key);
        let only = |words: &[&str], answer: Option<&str>| {
            Some(Self {
                words: words.iter().map(|word| (*word).to_owned()).collect(),
                answer: answer.map(str::to_owned),
            })
        };
        match (name.as_str(), place, self.answer.as_deref()) {
            ("FLUSHALL", ..) => Some(self.clone()),
            (_, None, _) | ("EXISTS", ..) | ("MSETNX", _, Some(":0")) => None,
            ("MGET", Some(place), answer) => only(
                &["GET", key],
                answer.and_then(|answer| answer.lines().nth(place)),
            ),
            ("DEL" | "UNLINK", ..) => only(&["DEL", key], None),
            ("MSET" | "MSETNX", Some(place), answer) => {
                only(&[name, key, keys.get(place + 1)?], answer)
            }
            _ => Some(self.clone()),
        }
    }
}

/// Requests that took effect atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Together(pub Vec<Request>);

impl Deed for Together {
    type State = Map;

    fn apply(&self, map: &Map) -> Option<Map> {
        let mut map = map.clone();
        let mut answers = self.0.iter().map(|request| {
            let words: Vec<&str> = request.words.iter().map(String::as_str).collect();
            request.fits(&map.answer(&words))
        });
        answers.all(|is_right| is_right).then_some(map)
    }

    fn is_idle(&self) -> bool {
        self.0.iter().all(|request| is_read(&request.words))
    }
}

/// What the keys hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Map(BTreeMap<String, Entry>, Collections, Containers);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entry {
    value: String,
    /// The time to live that it was given.
    lifetime: Option<String>,
}

impl Map {
    /// Executes a request, and returns the reply as text.
    pub fn answer(&mut self, words: &[&str]) -> String {
        if let Some(answer) = self.1.answer(words).or_else(|| self.2.answer(words)) {
            return answer;
        }
        match *words {
            ["GET", key] => self.value(key),
            ["MGET", ref keys @ ..] => {
                let values: Vec<String> = keys.iter().map(|key| self.value(key)).collect();
                values.join("\n")
            }
            ["EXISTS", ref keys @ ..] => count(keys.iter().filter(|key| self.has(key)).count()),
            ["STRLEN", key] => count(self.0.get(key).map_or(0, |entry| entry.value.len())),
            ["SET", key, value, ref options @ ..] => self.set(key, value, options),
            ["SETNX", key, value] => flag(self.set(key, value, &["NX"]) == "+OK"),
            ["SETEX" | "PSETEX", key, time, value] => self.set(key, value, &["PX", time]),
            ["GETSET", key, value] | ["EVAL", SWAP, "1", key, value] => {
                self.set(key, value, &["GET"])
            }
            ["MSET", ref pairs @ ..] => self.set_all(pairs),
            ["MSETNX", ref pairs @ ..] => {
                let is_new = !pairs.iter().step_by(2).any(|key| self.has(key));
                flag(is_new && self.set_all(pairs) == "+OK")
            }
            ["APPEND", key, more] => {
                let value = self.0.get(key).map(|entry| entry.value.clone());
                let value = value.unwrap_or_default() + more;
                self.set(key, &value, &["KEEPTTL"]);
                count(value.len())
            }
            ["SETRANGE", key, "0", part] => {
                let rest = self
                    .0
                    .get(key)
                    .and_then(|entry| entry.value.get(part.len()..));
                let value = part.to_owned() + rest.unwrap_or_default();
                self.set(key, &value, &["KEEPTTL"]);
                count(value.len())
            }
            ["INCRBYFLOAT", key, by] => {
                // All values are whole numbers.
                let held = self.0.get(key).map_or("0", |entry| &entry.value);
                let sum: f64 = [held, by]
                    .iter()
                    .filter_map(|text| text.parse::<f64>().ok())
                    .sum();
                self.set(key, &sum.to_string(), &["KEEPTTL"]);
                sum.to_string()
            }
            [name @ ("RENAME" | "RENAMENX" | "COPY"), from, to, ..] => {
                self.transfer(name, from, to)
            }
            ["SETBIT", key, "1", "1"] => count(self.count_bits(key, 0).0.into()),
            ["BITFIELD", key, .., by] => {
                let (was_set, counter) = self.count_bits(key, by.parse().unwrap_or(0));
                format!("{}\n{}", flag(was_set), count(counter.into()))
            }
            ["BITOP", "OR", to, one, other] => {
                let letters = [one, other]
                    .map(|key| self.letter(key))
                    .into_iter()
                    .flatten();
                let letter = letters.reduce(|one, other| one | other);
                self.0.remove(to);
                flag(
                    letter
                        .is_some_and(|it| self.set(to, &char::from(it).to_string(), &[]) == "+OK"),
                )
            }
            ["INCR", key] => self.add(key, Some(1)),
            ["DECR", key] => self.add(key, Some(-1)),
            ["INCRBY", key, by] => self.add(key, by.parse().ok()),
            ["DECRBY", key, by] => self.add(key, by.parse().ok().and_then(i64::checked_neg)),
            ["DEL" | "UNLINK", ref keys @ ..] => {
                let gone = keys.iter().filter(|key| {
                    self.0.remove(**key).is_some() || self.1.remove(key) || self.2.remove(key)
                });
                count(gone.count())
            }
            ["GETDEL", key] => {
                let value = self.value(key);
                self.0.remove(key);
                value
            }
            ["DELEX", key, "IFNE", value] => {
                let is_met = self.has(key) && self.value(key) != value;
                flag(is_met && self.0.remove(key).is_some())
            }
            ["DELEX", key, "IFEQ", value]
            | ["DELIFEQ", key, value]
            | ["EVAL", _, "1", key, value] => {
                flag(self.value(key) == value && self.0.remove(key).is_some())
            }
            [
                "EXPIRE" | "PEXPIRE" | "EXPIREAT" | "PEXPIREAT",
                key,
                time,
                ref when @ ..,
            ] => flag(self.0.get_mut(key).is_some_and(|entry| {
                let is_met = match when {
                    ["NX"] => entry.lifetime.is_none(),
                    ["XX"] => entry.lifetime.is_some(),
                    _ => true,
                };
                if is_met {
                    entry.lifetime = Some(time.to_owned());
                }
                is_met
            })),
            ["PERSIST", key] => {
                let entry = self.0.get_mut(key);
                flag(entry.is_some_and(|entry| entry.lifetime.take().is_some()))
            }
            ["GETEX", key, ref time @ ..] => {
                if let Some(entry) = self.0.get_mut(key) {
                    entry.lifetime = time.get(1).map(|time| (*time).to_owned());
                }
                self.value(key)
            }
            // The time may have moved to other keys with the value.
            [EXPIRED, _, time] => {
                let len = self.0.len();
                self.0
                    .retain(|_, entry| entry.lifetime.as_deref() != Some(time));
                flag(self.0.len() < len)
            }
            ["FLUSHALL"] => {
                *self = Self::default();
                "+OK".into()
            }
            _ => format!("the model does not know {words:?}"),
        }
    }

    fn transfer(&mut self, name: &str, from: &str, to: &str) -> String {
        let entry = match (name, self.0.get(from)) {
            ("COPY", None) => return flag(false),
            (_, None) => return "-ERR no such key".into(),
            ("RENAMENX", _) if self.has(to) => return flag(false),
            (_, Some(entry)) => entry.clone(),
        };
        if name != "COPY" {
            self.0.remove(from);
        }
        self.0.insert(to.to_owned(), entry);
        if name == "RENAME" {
            "+OK".into()
        } else {
            flag(true)
        }
    }

    fn letter(&self, key: &str) -> Option<u8> {
        self.0.get(key)?.value.bytes().next()
    }

    /// Adds to the two lowest bits of a letter. Returns whether there was one, and the sum.
    fn count_bits(&mut self, key: &str, by: u8) -> (bool, u8) {
        let held = self.letter(key);
        let counter = (held.unwrap_or(0) + by) % 4;
        self.set(key, &char::from(b'@' + counter).to_string(), &[]);
        (held.is_some(), counter)
    }

    fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    fn value(&self, key: &str) -> String {
        let entry = self.0.get(key);
        entry.map_or_else(|| "null".into(), |entry| entry.value.clone())
    }

    fn set(&mut self, key: &str, value: &str, mut options: &[&str]) -> String {
        let before = self.value(key);
        let (mut is_met, mut wants_before, mut lifetime) = (true, false, None);
        loop {
            options = match options {
                ["NX", rest @ ..] => {
                    is_met = !self.has(key);
                    rest
                }
                ["XX", rest @ ..] => {
                    is_met = self.has(key);
                    rest
                }
                ["IFEQ", value, rest @ ..] => {
                    is_met = before == *value;
                    rest
                }
                ["IFNE", value, rest @ ..] => {
                    is_met = before != *value;
                    rest
                }
                ["GET", rest @ ..] => {
                    wants_before = true;
                    rest
                }
                ["KEEPTTL", rest @ ..] => {
                    lifetime = self.0.get(key).and_then(|entry| entry.lifetime.clone());
                    rest
                }
                [_, time, rest @ ..] => {
                    lifetime = Some((*time).to_owned());
                    rest
                }
                [_] | [] => break,
            };
        }
        if is_met {
            let value = value.to_owned();
            self.0.insert(key.to_owned(), Entry { value, lifetime });
        }
        match (wants_before, is_met) {
            (true, _) => before,
            (false, true) => "+OK".into(),
            (false, false) => "null".into(),
        }
    }

    fn set_all(&mut self, pairs: &[&str]) -> String {
        for pair in pairs.chunks_exact(2) {
            self.set(pair[0], pair[1], &[]);
        }
        "+OK".into()
    }

    fn add(&mut self, key: &str, by: Option<i64>) -> String {
        let held = self.0.get(key).map_or("0", |entry| &entry.value);
        // The same number is not written in two ways.
        let number = held
            .parse()
            .ok()
            .filter(|number: &i64| number.to_string() == held);
        let (Some(number), Some(by)) = (number, by) else {
            return "-ERR value is not an integer or out of range".into();
        };
        let Some(sum) = number.checked_add(by) else {
            return "-ERR increment or decrement would overflow".into();
        };
        self.set(key, &sum.to_string(), &["KEEPTTL"]);
        format!(":{sum}")
    }
}

pub(super) fn count(count: usize) -> String {
    format!(":{count}")
}

pub(super) fn flag(is_so: bool) -> String {
    count(is_so.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_took_place_together_have_to_fit_as_a_whole() {
        let together = |told: &[(&str, &str)]| {
            let request = |(words, answer): &(&str, &str)| Request {
                words: words.split(' ').map(str::to_owned).collect(),
                answer: Some((*answer).to_owned()),
            };
            Together(told.iter().map(request).collect())
        };
        let map = Map::default();
        let map = together(&[("SET a 7 PX 90", "+OK"), ("INCR a", ":8")]).apply(&map);
        let map = map.expect("that can happen");
        assert_eq!(
            together(&[("GET a", "8"), ("GET b", "8")]).apply(&map),
            None
        );
        assert!(together(&[("GET a", "8"), ("GET b", "null")]).is_idle());
        assert_eq!(together(&[("EXPIRED a 91", ":1")]).apply(&map), None);
        let gone = together(&[("EXPIRED a 90", ":1"), ("SET a 9 NX", "+OK")]).apply(&map);
        assert!(gone.is_some());
    }
}
