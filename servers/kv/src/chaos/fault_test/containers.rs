//! The fault injection test's requests on lists, sets and sorted sets (*containers*), and their
//! reference model.
//!
//! [`requests`](super::requests) fills in the templates. The linearizability check replays each
//! request on the [model](super::model), which passes those on containers to this module. The model
//! covers only the forms in the templates, and returns replies as text. A key's name ends in its
//! type, as in `a:list`.
//!
//! In a template, `A`, `B` and `C` are keys, `V` is a new value, `W` a recent value, `N` a small
//! number, and `E` one of a few members. A template that is listed several times is chosen more
//! often.

use std::collections::BTreeMap;

use super::model::{count, flag};

/// Templates of requests on three lists.
pub const LIST_REQUESTS: &[&str] = &[
    "LRANGE A 0 -1",
    "LRANGE A 0 -1",
    "LRANGE A 0 -1",
    "LRANGE A 0 -1",
    "LPUSH A V",
    "LPUSH A V V",
    "LPUSH A V V",
    "RPUSH A V",
    "RPUSH A V V",
    "RPUSH A V V",
    "LPUSHX A V",
    "RPUSHX A V",
    "LPOP A",
    "RPOP A",
    "BLPOP A B 0.005",
    "BRPOP A 0.005",
    "LMPOP 2 A B LEFT",
    "BLMPOP 0.005 2 A B RIGHT",
    "RPOPLPUSH A B",
    "BRPOPLPUSH A B 0.005",
    "LMOVE A B RIGHT LEFT",
    "BLMOVE A B RIGHT LEFT 0.005",
    "LINSERT A BEFORE W V",
    "LSET A 0 V",
    "LREM A 0 W",
    "LTRIM A 0 2",
    "SORT A STORE B",
];

/// Templates of requests on three sets.
pub const SET_REQUESTS: &[&str] = &[
    "SMEMBERS A",
    "SMEMBERS A",
    "SMEMBERS A",
    "SADD A V",
    "SADD A V E",
    "SADD A E E",
    "SADD A E E",
    "SREM A E",
    "SMOVE A B E",
    "SPOP A 999",
    "EVAL PUT_BACK 1 A",
    "SUNIONSTORE A B C",
    "SINTERSTORE A B C",
    "SDIFFSTORE A B C",
];

/// Templates of requests on three sorted sets.
pub const SORTED_SET_REQUESTS: &[&str] = &[
    "ZRANGE A 0 -1 WITHSCORES",
    "ZRANGE A 0 -1 WITHSCORES",
    "ZRANGE A 0 -1 WITHSCORES",
    "ZRANGE A 0 -1 WITHSCORES",
    "ZADD A N V",
    "ZADD A N V N E",
    "ZADD A N V N E",
    "ZADD A N V N E",
    "ZADD A N V N E N E",
    "ZADD A N V N E N E",
    "ZINCRBY A N E",
    "ZREM A E",
    "ZPOPMIN A",
    "ZPOPMAX A",
    "BZPOPMIN A B 0.005",
    "BZPOPMAX A 0.005",
    "ZMPOP 2 A B MIN",
    "BZMPOP 0.005 2 A B MAX",
    "ZREMRANGEBYRANK A 3 -1",
    "ZREMRANGEBYSCORE A 0 N",
    "ZREMRANGEBYLEX A - +",
    "ZRANGESTORE A B 0 2",
    "ZUNIONSTORE A 2 B C",
    "ZINTERSTORE A 2 B C",
    "ZDIFFSTORE A 2 B C",
];

/// A script that pops a random member and adds it again. A replica that popped a different member
/// than the script saw would lose that member.
pub const PUT_BACK: &str = "local member = redis.call('spop', KEYS[1]) return member and redis.call('sadd', KEYS[1], member) or 0";

/// A score and a member. In lists and sets the score is 0.
type Item = (u64, String);

/// The items of each key, in order. Between requests, no key is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Containers(BTreeMap<String, Vec<Item>>);

/// Whether a word is the key of a list, a set or a sorted set.
pub(super) fn is_container(word: &str) -> bool {
    matches!(word.rsplit_once(':'), Some((_, "list" | "set" | "zset")))
}

impl Containers {
    /// Executes a request and returns the reply as text, or `None` if the request is not on a list,
    /// a set or a sorted set.
    pub(super) fn answer(&mut self, words: &[&str]) -> Option<String> {
        let answer = self
            .list(words)
            .or_else(|| self.set(words))
            .or_else(|| self.pop(words));
        // As in Redis, an empty container does not exist.
        self.0.retain(|_, items| !items.is_empty());
        answer
    }

    /// Deletes a key. Returns whether it existed.
    pub(super) fn remove(&mut self, key: &str) -> bool {
        self.0.remove(key).is_some()
    }

    /// Executes the list commands other than plain pops, and the reads and removals that are alike
    /// for all three types.
    fn list(&mut self, words: &[&str]) -> Option<String> {
        Some(match *words {
            ["LPUSHX" | "RPUSHX" | "LINSERT", key, ..] if self.items(key).is_empty() => count(0),
            [
                name @ ("LPUSH" | "LPUSHX" | "RPUSH" | "RPUSHX"),
                key,
                ref values @ ..,
            ] => {
                let items = self.items(key);
                for value in values {
                    let index = if name.starts_with('L') {
                        0
                    } else {
                        items.len()
                    };
                    items.insert(index, (0, (*value).into()));
                }
                count(items.len())
            }
            [
                "RPOPLPUSH" | "BRPOPLPUSH" | "LMOVE" | "BLMOVE",
                from,
                to,
                ..,
            ] => {
                // All templates move from the back of one list to the front of another.
                let item = self.items(from).pop();
                self.items(to).splice(..0, item.clone());
                item.map_or("null".into(), |(_, value)| value)
            }
            ["LINSERT", key, _, pivot, value] => {
                let items = self.items(key);
                let Some(index) = items.iter().position(|(_, member)| member == pivot) else {
                    return Some(":-1".into());
                };
                items.insert(index, (0, value.into()));
                count(items.len())
            }
            ["LSET", key, ..] if self.items(key).is_empty() => "-ERR no such key".into(),
            ["LSET", key, "0", value] => {
                self.items(key)[0].1 = value.into();
                "+OK".into()
            }
            ["LTRIM", key, "0", "2"] => {
                self.items(key).truncate(3);
                "+OK".into()
            }
            ["SORT", from, "STORE", to] => {
                let mut items = self.items(from).clone();
                items.sort_by_key(|(_, member)| member.parse::<u64>().ok());
                self.store(to, items)
            }
            ["LRANGE" | "SMEMBERS" | "ZRANGE", key, ..] => show(key, self.items(key)),
            ["LREM" | "SREM" | "ZREM", key, .., member] => count(self.take(key, member).len()),
            _ => return None,
        })
    }

    /// Executes the remaining commands on sets and sorted sets, except the pops of sorted sets.
    fn set(&mut self, words: &[&str]) -> Option<String> {
        Some(match *words {
            ["SADD", key, ref members @ ..] => count(
                members
                    .iter()
                    .filter(|member| self.add(key, 0, member))
                    .count(),
            ),
            ["ZADD", key, ref pairs @ ..] => {
                let is_new =
                    |pair: &&[&str; 2]| self.add(key, pair[0].parse().unwrap_or(0), pair[1]);
                count(pairs.as_chunks::<2>().0.iter().filter(is_new).count())
            }
            ["ZINCRBY", key, by, member] => {
                let old_score = self.take(key, member).pop().map_or(0, |(score, _)| score);
                let sum = old_score + by.parse::<u64>().ok()?;
                self.add(key, sum, member);
                sum.to_string()
            }
            ["SMOVE", from, to, member] => {
                let moved = self.take(from, member).pop();
                flag(moved.map(|_| self.add(to, 0, member)).is_some())
            }
            // The model cannot predict a random choice, so the count is chosen to pop all members.
            ["SPOP", key, "999"] => show(key, &core::mem::take(self.items(key))),
            // The script changes nothing, and returns 1 if the set exists.
            ["EVAL", PUT_BACK, "1", key] => flag(self.0.contains_key(key)),
            ["ZREMRANGEBYLEX", key, "-", "+"] => count(self.items(key).drain(..).count()),
            ["ZREMRANGEBYRANK", key, "3", "-1"] => {
                let items = self.items(key);
                count(items.drain(items.len().min(3)..).count())
            }
            ["ZREMRANGEBYSCORE", key, "0", max] => {
                let max: u64 = max.parse().ok()?;
                count(
                    self.items(key)
                        .extract_if(.., |(score, _)| *score <= max)
                        .count(),
                )
            }
            ["ZRANGESTORE", to, from, "0", "2"] => {
                let items = self.items(from).iter().take(3).cloned().collect();
                self.store(to, items)
            }
            [name, to, .., one, other] if name.ends_with("STORE") => {
                let items = self.combine(name, [one, other]);
                self.store(to, items)
            }
            _ => return None,
        })
    }

    /// Executes the commands that pop one item from either end of a list or a sorted set.
    fn pop(&mut self, words: &[&str]) -> Option<String> {
        let name = *words.first().filter(|name| name.contains("POP"))?;
        // The first key that exists is popped. Without one, a blocking pop times out.
        let Some(key) = words.iter().find(|word| self.0.contains_key(**word)) else {
            return Some(if name.starts_with("ZPOP") { "" } else { "null" }.into());
        };

        // The command's name or one of its arguments says which end is popped.
        let means_back = |word: &&str| {
            ["RPOP", "RIGHT", "MAX"]
                .iter()
                .any(|end| word.ends_with(end))
        };
        let item = if words.iter().any(means_back) {
            self.items(key).pop()?
        } else {
            self.items(key).remove(0)
        };

        // The commands that can take several keys also reply with the key.
        Some(match name {
            "LPOP" | "RPOP" | "ZPOPMIN" | "ZPOPMAX" => show(key, &[item]),
            _ => format!("{key}\n{}", show(key, &[item])),
        })
    }

    /// The union, intersection or difference of two keys, as the command `name` says. Scores are
    /// added.
    fn combine(&mut self, name: &str, keys: [&str; 2]) -> Vec<Item> {
        // Each member's score in the first and in the second key, or `None` where it is absent.
        let mut scores = BTreeMap::<String, [Option<u64>; 2]>::new();
        for (side, key) in keys.into_iter().enumerate() {
            for (score, member) in self.items(key).clone() {
                scores.entry(member).or_default()[side] = Some(score);
            }
        }

        // The first letter of the name only tells sets from sorted sets.
        scores.retain(|_, scores| {
            matches!(
                (&name[1..], scores),
                ("UNIONSTORE", _) | ("INTERSTORE", [Some(_), Some(_)]) | ("DIFFSTORE", [_, None])
            )
        });

        let mut items = Vec::from_iter(
            scores
                .into_iter()
                .map(|(member, scores)| (scores.iter().flatten().sum(), member)),
        );
        items.sort();
        items
    }

    /// The items of a key, which is created if it is missing.
    fn items(&mut self, key: &str) -> &mut Vec<Item> {
        self.0.entry(key.into()).or_default()
    }

    /// Removes and returns all items with this member.
    fn take(&mut self, key: &str, member: &str) -> Vec<Item> {
        self.items(key)
            .extract_if(.., |(_, name)| name.as_str() == member)
            .collect()
    }

    /// Adds a member to a set or a sorted set, or updates its score. Returns whether it is new.
    fn add(&mut self, key: &str, score: u64, member: &str) -> bool {
        let is_new = self.take(key, member).is_empty();
        self.items(key).push((score, member.into()));
        self.items(key).sort();
        is_new
    }

    /// Replaces the items of a key, and returns their number as a reply.
    fn store(&mut self, key: &str, items: Vec<Item>) -> String {
        *self.items(key) = items;
        count(self.items(key).len())
    }
}

/// The text of an array reply with these items. Only sorted sets include scores.
fn show(key: &str, items: &[Item]) -> String {
    let lines = items.iter().map(|(score, member)| {
        if key.ends_with(":zset") {
            format!("{member}\n{score}")
        } else {
            member.clone()
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::chaos::fault_test::verdict::{Verdict, check_history, history_of};

    #[test]
    fn a_job_that_is_lost_repeated_or_out_of_order_is_caught() {
        let start = [
            ("RPUSH a:list 1 2 3", ":3", 0, 1),
            ("BLPOP b:list a:list 0.005", "a:list\n1", 0, 3),
            ("BLMOVE a:list b:list RIGHT LEFT 0.005", "3", 2, 3),
            ("SADD a:set 1 2", ":2", 0, 1),
            ("ZADD a:zset 7 x 5 y 6 z", ":3", 0, 1),
            ("BZPOPMIN a:zset 0.005", "a:zset\ny\n5", 2, 3),
        ];
        for (request, right, planted) in [
            ("LPOP a:list", "2", ["null", "1", "3"]),
            ("LRANGE b:list 0 -1", "3", ["", "3\n3", "2"]),
            ("SMEMBERS a:set", "2\n1", ["1", "1\n2\n2", ""]),
            ("ZPOPMIN a:zset", "z\n6", ["", "y\n5", "x\n7"]),
        ] {
            let verdict = |answer| {
                check_history(
                    &[history_of(&start), history_of(&[(request, answer, 4, 5)])].concat(),
                )
            };
            assert_eq!(verdict(right), Verdict::Linearizable, "{request}");
            for wrong in planted {
                assert_matches!(verdict(wrong), Verdict::Violation(_), "{request}: {wrong}");
            }
        }
    }
}
