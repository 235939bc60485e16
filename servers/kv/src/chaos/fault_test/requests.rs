//! The requests that the fault injection test generates: every command that changes keys, and some
//! that read them.
//!
//! An *object* is a group of three keys whose [history](super::history) is checked as a whole. A
//! request is made from a random template, whose placeholders are filled with an object's keys and
//! with generated numbers. A template that is listed several times is chosen more often.

use proof_kit::Random;

use super::collections::{COLLECTION_REQUESTS, SWAP_FIELD, read_command};
use super::containers::{LIST_REQUESTS, PUT_BACK, SET_REQUESTS, SORTED_SET_REQUESTS};
use super::model::SWAP;

/// Templates of requests on strings.
///
/// - `A`, `B` and `C` are different keys.
/// - `V` is a new value, and `W` a recent one, which a key may have.
/// - `N` is a small number.
/// - `T` is a short TTL in milliseconds.
/// - `L`, `S` and `M` are distant times: in seconds from now, and in seconds and milliseconds
///   since 1970.
/// - `RELEASE` and `SWAP` stand for the scripts of those names.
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

/// Templates of bit commands. They keep each string a single letter, whose two lowest bits are a
/// counter, because the model handles only text.
const BIT_REQUESTS: [&str; 7] = [
    "GET A",
    "GET A",
    "DEL A",
    "SETBIT A 1 1",
    "BITFIELD A SET u1 1 1 INCRBY u2 6 N",
    "BITFIELD A SET u1 1 1 INCRBY u2 6 N",
    "BITOP OR A B C",
];

/// A kind of object: the names of its keys, which end in their type, and its request templates.
type Kind = ([&'static str; 3], &'static [&'static str]);

const STRINGS: Kind = (["a", "b", "c"], &REQUESTS);
/// Successive objects cycle through these kinds.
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

/// A script that releases a lock as client libraries do.
const RELEASE: &str = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

/// The number of values remembered for use in later requests.
const VALUES: usize = 4;
/// The distance between new values. It leaves room for increments, so that values stay distinct.
const VALUE_STEP: u64 = 100;
/// The base of a short TTL. A counter is added, so that each TTL is unique.
const SHORT_TTL_MILLIS: u64 = 40;

/// A generated command that has not been sent yet.
#[derive(Debug)]
pub struct Command {
    /// The command's name and arguments.
    pub words: Vec<String>,
    /// The TTL that it gives its key, in milliseconds, if that is short enough to expire in the
    /// run.
    pub ttl: Option<u64>,
}

/// Generates the key names and the commands of one object.
#[derive(Debug)]
pub struct Names {
    object: u64,
    /// With shards, the hash tag that all the keys begin with.
    tag: Option<usize>,
    /// A counter that makes each generated value and TTL unique.
    counter: u64,
    /// The most recent values, for the placeholder `W`.
    values: [u64; VALUES],
}

impl Names {
    /// The generator for a new object. A `tag` puts all its keys into the slot of that hash tag.
    pub const fn new(object: u64, tag: Option<usize>) -> Self {
        Self {
            object,
            tag,
            counter: 0,
            values: [0; VALUES],
        }
    }

    /// The object's three keys, such as `12:a`, or `{5}12:a` with a hash tag.
    pub fn keys(&self) -> [String; 3] {
        let (names, _) = self.kind();
        let tag = self
            .tag
            .map_or_else(String::new, |tag| format!("{{{tag}}}"));
        names.map(|key| format!("{tag}{}:{key}", self.object))
    }

    /// The commands that read the full contents of the keys, and then delete them.
    pub fn final_commands(&self) -> Vec<Command> {
        let keys = self.keys();
        let streams = keys.iter().filter(|key| key.ends_with(":stream"));
        let reads = keys
            .iter()
            .map(|key| read_command(key))
            .chain(streams.map(|key| vec!["XPENDING", key, "g"]));
        let delete = vec!["DEL", &keys[0], &keys[1], &keys[2]];
        let command = |words: Vec<&str>| Command {
            words: words.into_iter().map(str::to_owned).collect(),
            ttl: None,
        };
        reads.chain([delete]).map(command).collect()
    }

    /// Generates a random command.
    pub fn random_command(&mut self, rng: &mut Random) -> Command {
        let (_, templates) = self.kind();
        self.fill(rng.pick(templates), rng)
    }

    fn kind(&self) -> Kind {
        KINDS[(self.object % KINDS.len() as u64) as usize]
    }

    /// Replaces the placeholders of a template.
    fn fill(&mut self, template: &str, rng: &mut Random) -> Command {
        // `H` and `Q` occur only in the templates of the kind whose keys are a hash and a stream.
        let [hash, stream, _] = self.keys();
        // `A`, `B` and `C` are a random permutation of the keys.
        let mut keys = self.keys();
        keys.rotate_left(rng.index(3));
        if rng.chance(500) {
            keys.swap(1, 2);
        }

        let mut ttl = None;
        let mut substitute = |word: &str| {
            self.counter += 1;
            let number = match word {
                "A" => return keys[0].clone(),
                "B" => return keys[1].clone(),
                "C" => return keys[2].clone(),
                "H" => return hash.clone(),
                "Q" => return stream.clone(),
                "F" => return rng.pick(&["x", "y"]).to_owned(),
                "U" => return rng.pick(&["ann", "bob"]).to_owned(),
                "SWAP_FIELD" => return SWAP_FIELD.to_owned(),
                "PUT_BACK" => return PUT_BACK.to_owned(),
                "E" => rng.between(1, 4),
                "RELEASE" => return RELEASE.to_owned(),
                "SWAP" => return SWAP.to_owned(),
                "V" => {
                    let value = self.counter * VALUE_STEP;
                    self.values.rotate_left(1);
                    self.values[0] = value;
                    value
                }
                "W" => rng.pick(&self.values),
                "N" => rng.between(1, 9),
                "T" => *ttl.insert(SHORT_TTL_MILLIS + self.counter),
                // These times are never reached: over a day from now, and the year 2096.
                "L" => 100_000 + self.counter,
                "S" => 4_000_000_000 + self.counter,
                "M" => 4_000_000_000_000 + self.counter,
                literal => return literal.to_owned(),
            };
            number.to_string()
        };
        let words = template.split(' ').map(&mut substitute).collect();
        Command { words, ttl }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::command::table::{Access, Group, commands};

    /// The writes that have no template.
    ///
    /// `FLUSHALL` is injected as a fault, and `FLUSHDB` is the same command. `EVALSHA` is `EVAL`
    /// for scripts that the node happens to know. `GEOADD` is `ZADD` with computed scores, and the
    /// payload of `RESTORE` is not text.
    const EXEMPT: [&str; 8] = [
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
        for row in writes.filter(|row| !EXEMPT.contains(&row.name)) {
            let uses_command = |template: &&str| {
                let name = template.split(' ').next();
                name.is_some_and(|name| name.eq_ignore_ascii_case(row.name))
            };
            assert!(
                KINDS.iter().flat_map(|kind| kind.1).any(uses_command),
                "{}",
                row.name
            );
        }
    }
}
