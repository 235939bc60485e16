//! Parses `INCRBYFLOAT`, `GETRANGE`, `SETRANGE`, `RENAME`, `RENAMENX`, `COPY`, `DUMP` and
//! `RESTORE`.
//!
//! The command table checks a request's arity, and then calls the parser with `Words`, a cursor
//! over the arguments after the command's name. Most of these commands become a `ValueChange`,
//! which every replica applies to the key's current value.

use super::{Command, CommandError, Parsed, Read, When, Words, Write, untimed};
use crate::state::operation::{Change, ValueChange};
use crate::state::store::Dump;

fn change<'a>(key: &'a [u8], change: ValueChange<'a>) -> Parsed<'a> {
    untimed(Change::Value(key, change))
}

/// Parses `INCRBYFLOAT key increment`. The increment stays text until the write is applied.
pub(super) fn add_decimal(mut words: Words<'_>) -> Parsed<'_> {
    let [key, by] = words.array()?;
    change(key, ValueChange::AddDecimal { by })
}

/// Parses `GETRANGE key start end`.
pub(super) fn range(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let first = words.integer()?;
    let last = words.integer()?;
    Ok(Command::Read(Read::Range(key, first, last)))
}

/// Parses `SETRANGE key offset value`.
pub(super) fn overwrite(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let offset = words.integer()?;
    let part = words.word()?;
    let offset = u64::try_from(offset).map_err(|_| "offset is out of range")?;
    change(key, ValueChange::Overwrite { offset, part })
}

/// Parses `RENAME key destination`, or `RENAMENX` if `REPLACES` is false.
pub(super) fn rename<const REPLACES: bool>(mut words: Words<'_>) -> Parsed<'_> {
    let [key, to] = words.array()?;
    change(
        key,
        ValueChange::Rename {
            to,
            replaces: REPLACES,
        },
    )
}

/// Parses `COPY key destination [DB 0] [REPLACE]`.
pub(super) fn copy(mut words: Words<'_>) -> Parsed<'_> {
    const ONE_DATABASE: &str = "Copying to another database is not allowed in cluster mode";
    let [key, to] = words.array()?;
    let mut replaces = false;
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"REPLACE" => replaces = true,
            b"DB" if words.integer()? == 0 => {}
            b"DB" => return Err(ONE_DATABASE.into()),
            _ => return Err(CommandError::Syntax),
        }
    }
    change(key, ValueChange::Copy { to, replaces })
}

/// Parses `RESTORE key ttl payload` and its options. The TTL is in milliseconds, and is a Unix time
/// with `ABSTTL`.
pub(super) fn restore(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let millis = words.integer()?;
    let payload = words.word()?;
    let mut when = When::In(millis);
    let mut replaces = false;
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"REPLACE" => replaces = true,
            b"ABSTTL" => when = When::At(millis),
            // These options concern eviction, which kv does not have.
            b"IDLETIME" | b"FREQ" => _ = words.unsigned()?,
            _ => return Err(CommandError::Syntax),
        }
    }
    if millis < 0 {
        return Err("Invalid TTL value, must be >= 0".into());
    }

    // A TTL of 0 means no expiry.
    let at = (millis > 0).then_some(when);
    let dump = Dump { payload, replaces };
    Ok(Command::Write(Write::Restore(key, at, dump)))
}

pub(super) fn dump(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Dump(key)))
}
