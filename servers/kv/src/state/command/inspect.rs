//! Parses the commands that monitoring tools use: `MEMORY USAGE`, `OBJECT` and `SLOWLOG`.
//!
//! The command table calls each parser with `Words`, a cursor over the arguments after the
//! command's name. `MEMORY USAGE` and `OBJECT` are reads, which `Aspect::answer` answers. Reads
//! leave no trace, so the questions about a key's use get an error, as in Redis under an eviction
//! policy that does not track them.

use resp::encode::Encoder;

use super::{Command, CommandError, Parsed, Read, Words, help_or_unknown, integer};
use crate::base::timestamp::Timestamp;
use crate::state::store::{Store, Value};

/// The property of a key that `MEMORY` or `OBJECT` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aspect {
    /// `MEMORY USAGE`.
    Memory,
    /// `OBJECT ENCODING`.
    Encoding,
    /// `OBJECT REFCOUNT`.
    References,
    /// `OBJECT IDLETIME`.
    IdleTime,
    /// `OBJECT FREQ`.
    Frequency,
}

/// A command about the slow log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowLog {
    /// `SLOWLOG GET`: at most this number of the latest entries.
    Get(usize),
    /// `SLOWLOG LEN`.
    Length,
    /// `SLOWLOG RESET`.
    Reset,
    /// `CONFIG SET slowlog-log-slower-than`, in microseconds. A negative value disables the log.
    SetThreshold(i64),
}

impl Aspect {
    /// Encodes this property of `key`, or null if the key is absent at `now`.
    pub(crate) fn answer(
        self,
        store: &Store,
        key: &[u8],
        now: Timestamp,
        encoder: &mut Encoder<'_>,
    ) {
        let Some((value, bytes)) = store.held(key, now).zip(store.memory_of(key, now)) else {
            return encoder.null();
        };
        match self {
            Self::Memory => encoder.count(bytes),
            Self::Encoding => encoder.bulk(encoding(value).as_bytes()),
            Self::References => encoder.count(1),
            Self::IdleTime => encoder.error("ERR kv evicts no keys, idle time not tracked."),
            Self::Frequency => encoder.error(
                "ERR An LFU maxmemory policy is not selected, access frequency not tracked.",
            ),
        }
    }
}

/// The encoding that Redis would report for this string after `SET`, or for a large collection of
/// this type. It does not describe how kv stores the value.
fn encoding(value: Value<'_>) -> &'static str {
    match value {
        // Redis embeds strings of up to 44 bytes in their object header.
        Value::String(bytes) if bytes.len() > 44 => "raw",
        Value::String(bytes) if integer(bytes).is_some() => "int",
        Value::String(_) => "embstr",
        Value::Hash(_) | Value::Set(_) => "hashtable",
        Value::List(_) => "quicklist",
        Value::SortedSet(_) => "skiplist",
        Value::Stream(_) => "stream",
    }
}

pub(super) fn object(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let aspect = match word.to_ascii_uppercase().as_slice() {
        b"ENCODING" => Aspect::Encoding,
        b"REFCOUNT" => Aspect::References,
        b"IDLETIME" => Aspect::IdleTime,
        b"FREQ" => Aspect::Frequency,
        _ => return help_or_unknown("OBJECT", word),
    };
    match (words.next(), words.next()) {
        (Some(key), None) => Ok(Command::Read(Read::Inspect(key, aspect))),
        _ => Err(CommandError::arity_of("object", word)),
    }
}

pub(super) fn memory(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let key = match word.to_ascii_uppercase().as_slice() {
        b"USAGE" => words
            .next()
            .ok_or_else(|| CommandError::arity_of("memory", word))?,
        _ => return help_or_unknown("MEMORY", word),
    };
    // `SAMPLES` is validated and then ignored, because the size is known without sampling.
    while words.flag("SAMPLES")? {
        if words.integer()? < 0 {
            return Err(CommandError::Syntax);
        }
    }
    Ok(Command::Read(Read::Inspect(key, Aspect::Memory)))
}

pub(super) fn slow_log(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    Ok(Command::SlowLog(
        match (word.to_ascii_uppercase().as_slice(), words.len()) {
            // Redis's default count.
            (b"GET", 0) => SlowLog::Get(10),
            (b"GET", 1) => match integer(words.word()?) {
                // A count of -1 asks for all entries.
                Some(count @ -1..) => SlowLog::Get(count.try_into().unwrap_or(usize::MAX)),
                _ => {
                    return Err("count should be greater than or equal to -1".into());
                }
            },
            (b"GET", _) => return Err(CommandError::suboption("SLOWLOG", word)),
            (b"LEN", 0) => SlowLog::Length,
            (b"RESET", 0) => SlowLog::Reset,
            (b"LEN" | b"RESET", _) => return Err(CommandError::arity_of("slowlog", word)),
            _ => return help_or_unknown("SLOWLOG", word),
        },
    ))
}
