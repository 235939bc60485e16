//! The generated requests: every command that changes keys, and some that read them.

use proof_kit::Random;

use super::collections::{COLLECTION_REQUESTS, SWAP_FIELD, look};
use super::containers::{LIST_REQUESTS, PUT_BACK, SET_REQUESTS, SORTED_SET_REQUESTS};
use super::model::SWAP;

/// `A`, `B` and `C` are different keys, `V` is a value that nobody has, `W` one that a key may have, `N` a small number, `T` a time
/// that is over soon, in milliseconds, and `L`, `S` and `M` are times far away: in seconds from now, and in seconds and
/// milliseconds since 1970.
pub const REQUESTS: [&str; 63] = [
    "GET A",
    "GET A",
    "GET A",
    "GET A",
    "GET A",
    "GET A",
    "MGET A B C",
    "MGET A B C",
    "MGET A B C",
    "EXISTS A B",
    "STRLEN A",
    "SET A V",
    "SET A V",
    "SET A V",
    "SET A V NX",
    "SET A V XX",
    "SET A V GET",
    "SET A V NX GET",
    "SET A V IFEQ W",
    "SET A V IFNE W",
    "SET A V KEEPTTL",
    "SET A V EX L",
    "SET A V PX T",
    "SET A V NX PX T",
    "SET A V NX PX T",
    "SET A V EXAT S",
    "SET A V PXAT M",
    "SETNX A V",
    "SETEX A L V",
    "PSETEX A T V",
    "GETSET A V",
    "GETDEL A",
    "GETEX A PERSIST",
    "GETEX A PX T",
    "MSET A V B V",
    "MSETNX A V B V",
    "APPEND A N",
    "SETRANGE A 0 N",
    "INCRBYFLOAT A N",
    "RENAME A B",
    "RENAMENX A B",
    "COPY A B REPLACE",
    "INCR A",
    "DECR A",
    "INCRBY A N",
    "DECRBY A N",
    "DEL A",
    "DEL A B",
    "UNLINK A",
    "DELEX A IFEQ W",
    "DELEX A IFNE W",
    "DELIFEQ A W",
    "EXPIRE A L",
    "EXPIRE A L XX",
    "PEXPIRE A T",
    "PEXPIRE A T NX",
    "EXPIREAT A S",
    "PEXPIREAT A M",
    "PERSIST A",
    "EVAL RELEASE 1 A W",
    "EVAL SWAP 1 A V",
    "EVAL SWAP 1 A V",
    "EVAL SWAP 1 A V",
];

/// These keep each string one letter: its two lowest bits are a counter.
const BIT_REQUESTS: [&str; 7] = [
    "GET A",
    "GET A",
    "DEL A",
    "SETBIT A 1 1",
    "BITFIELD A SET u1 1 1 INCRBY u2 6 N",
    "BITFIELD A SET u1 1 1 INCRBY u2 6 N",
    "BITOP OR A B C",
];

/// The names of an object's keys, which end in their type, and the requests about them.
type Kind = ([&'static str; 3], &'static [&'static str]);

const STRINGS: Kind = (["a", "b", "c"], &REQUESTS);
/// Objects take these in turn.
const KINDS: [Kind; 8] = [
    STRINGS,
    STRINGS,
    (["a:list", "b:list", "c:list"], LIST_REQUESTS),
    (["a:zset", "b:zset", "c:zset"], SORTED_SET_REQUESTS),
    (["hash", "stream", "c"], &COLLECTION_REQUESTS),
    STRINGS,
    (["a:set", "b:set", "c:set"], SET_REQUESTS),
    (["a", "b", "c"], &BIT_REQUESTS),
];

/// Releases a lock as client libraries do.
const RELEASE: &str = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

/// The number of values remembered for use in later requests.
const VALUES: usize = 4;
/// Values lie so far apart, because some are counted up.
const VALUE_STEP: u64 = 100;
const SOON_MILLIS: u64 = 40;

/// A request that was not sent yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wish {
    /// Its words.
    pub words: Vec<String>,
    /// The key's time to live, in milliseconds.
    pub lifetime: Option<u64>,
}

/// The names of an object's keys, and what was drawn for them.
#[derive(Clone, Debug)]
pub struct Names {
    object: u64,
    tag: Option<usize>,
    /// No number is drawn twice.
    drawn: u64,
    values: [u64; VALUES],
}

impl Names {
    /// Those of a new object.
    pub const fn new(object: u64) -> Self {
        Self {
            object,
            tag: None,
            drawn: 0,
            values: [0; VALUES],
        }
    }

    /// Puts all keys into the slot of a hash tag.
    #[must_use]
    pub const fn tagged(mut self, tag: Option<usize>) -> Self {
        self.tag = tag;
        self
    }

    /// The keys.
    pub fn keys(&self) -> [String; 3] {
        let (names, _) = self.kind();
        let tag = self
            .tag
            .map_or_else(String::new, |tag| format!("{{{tag}}}"));
        names.map(|key| format!("{tag}{}:{key}", self.object))
    }

    /// The requests that read the full contents of the keys.
    pub fn looks(&self) -> Vec<Wish> {
        let keys = self.keys();
        let streams = keys.iter().filter(|key| key.ends_with(":stream"));
        let looks = keys
            .iter()
            .map(|key| look(key))
            .chain(streams.map(|key| vec!["XPENDING", key, "g"]));
        let wish = |words: Vec<&str>| Wish {
            words: words.into_iter().map(str::to_owned).collect(),
            lifetime: None,
        };
        looks.map(wish).collect()
    }

    /// Generates a random request.
    pub fn wish(&mut self, chance: &mut Random) -> Wish {
        self.fill(chance.pick(self.kind().1), chance)
    }

    fn kind(&self) -> Kind {
        KINDS[(self.object % KINDS.len() as u64) as usize]
    }

    fn fill(&mut self, line: &str, chance: &mut Random) -> Wish {
        let [hash, stream, _] = self.keys();
        let mut keys = self.keys();
        keys.rotate_left(chance.index(3));
        if chance.chance(500) {
            keys.swap(1, 2);
        }
        let mut lifetime = None;
        let mut word = |word: &str| {
            self.drawn += 1;
            let number = match word {
                "A" => return keys[0].clone(),
                "B" => return keys[1].clone(),
                "C" => return keys[2].clone(),
                "H" => return hash.clone(),
                "Q" => return stream.clone(),
                "F" => return chance.pick(&["x", "y"]).to_owned(),
                "U" => return chance.pick(&["ann", "bob"]).to_owned(),
                "SWAP_FIELD" => return SWAP_FIELD.to_owned(),
                "PUT_BACK" => return PUT_BACK.to_owned(),
                "E" => chance.between(1, 4),
                "RELEASE" => return RELEASE.to_owned(),
                "SWAP" => return SWAP.to_owned(),
                "V" => {
                    let value = self.drawn * VALUE_STEP;
                    self.values.rotate_left(1);
                    self.values[0] = value;
                    value
                }
                "W" => chance.pick(&self.values),
                "N" => chance.between(1, 9),
                "T" => *lifetime.insert(SOON_MILLIS + self.drawn),
                "L" => 100_000 + self.drawn,
                "S" => 4_000_000_000 + self.drawn,
                "M" => 4_000_000_000_000 + self.drawn,
                as_it_is => return as_it_is.to_owned(),
            };
            number.to_string()
        };
        let words = line.split(' ').map(&mut word).collect();
        Wish { words, lifetime }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::command::table::{Access, Group, commands};

    /// `FLUSHALL` is a fault, `FLUSHDB` the same, and `EVALSHA` is `EVAL` for scripts that the node happens to know.
    /// `GEOADD` is `ZADD` with computed scores, and the payload of `RESTORE` is no text.
    const ELSEWHERE: [&str; 8] = [
        "flushall",
        "flushdb",
        "evalsha",
        "raft.noop",
        "raft.trial",
        "raft.upgrade",
        "geoadd",
        "restore",
    ];

    #[test]
    fn every_command_that_changes_keys_is_asked_for() {
        let writes = commands().iter().filter(|row| row.access == Access::Write);
        // HyperLogLogs share their kind of entry with bitmaps, and the model has only text.
        let writes = writes.filter(|row| ![Group::PubSub, Group::HyperLogLog].contains(&row.group));
        for row in writes.filter(|row| !ELSEWHERE.contains(&row.name)) {
            let is_it = |line: &&str| {
                let name = line.split(' ').next();
                name.is_some_and(|name| name.eq_ignore_ascii_case(row.name))
            };
            assert!(
                KINDS.iter().flat_map(|kind| kind.1).any(is_it),
                "{}",
                row.name
            );
        }
    }
}
