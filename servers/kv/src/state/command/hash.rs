//! Commands about hashes.

use super::{Args, Command, CommandError, Read, Words, Write, is, keys};
use crate::state::operation::{HashChange, decimal};

type Parsed<'a> = Result<Command<'a>, CommandError>;

/// A question about one hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashRead<'a> {
    /// `HGET`.
    Get(&'a [u8]),
    /// `HMGET`.
    GetMany(Args<'a>),
    /// `HEXISTS`.
    Exists(&'a [u8]),
    /// `HSTRLEN`.
    Length(&'a [u8]),
    /// `HLEN`.
    Size,
    /// `HKEYS`, `HVALS`, `HGETALL`.
    All(Shown),
    /// `HRANDFIELD` without a count.
    Any,
    /// `HRANDFIELD` with a count. If that is negative, a field may be drawn twice.
    Sample(i64, Shown),
    /// `HSCAN`.
    Scan {
        /// Where to go on; 0 at first.
        cursor: u64,
        /// `COUNT`.
        count: u64,
        /// `MATCH`.
        pattern: Option<&'a [u8]>,
        /// `NOVALUES`.
        shown: Shown,
    },
}

/// What a reply shows of each field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shown {
    /// Its name.
    Field,
    /// Its value.
    Value,
    /// Its name and its value.
    Both,
}

fn write<'a>(key: &'a [u8], change: HashChange<'a>) -> Parsed<'a> {
    Ok(Command::Write(Write::Hash(key, change)))
}

fn read<'a>(key: &'a [u8], read: HashRead<'a>) -> Parsed<'a> {
    Ok(Command::Read(Read::Hash(key, read)))
}

pub(super) fn set(mut words: Words<'_>) -> Parsed<'_> {
    let (key, pairs, is_counted) = (words.word()?, keys::pairs(words, "hset")?, true);
    write(key, HashChange::Set { pairs, is_counted })
}

pub(super) fn set_many(mut words: Words<'_>) -> Parsed<'_> {
    let (key, pairs, is_counted) = (words.word()?, keys::pairs(words, "hmset")?, false);
    write(key, HashChange::Set { pairs, is_counted })
}

pub(super) fn set_new(mut words: Words<'_>) -> Parsed<'_> {
    let (key, field, value) = (words.word()?, words.word()?, words.word()?);
    write(key, HashChange::SetNew { field, value })
}

pub(super) fn delete(mut words: Words<'_>) -> Parsed<'_> {
    let (key, fields) = (words.word()?, words.rest().into());
    write(key, HashChange::Delete { fields })
}

pub(super) fn add(mut words: Words<'_>) -> Parsed<'_> {
    let (key, field, by) = (words.word()?, words.word()?, words.integer()?);
    write(key, HashChange::Add { field, by })
}

pub(super) fn add_decimal(mut words: Words<'_>) -> Parsed<'_> {
    let (key, field, by) = (words.word()?, words.word()?, words.word()?);
    match decimal(by).map(f64::is_finite) {
        Some(true) => write(key, HashChange::AddDecimal { field, by }),
        Some(false) => Err(CommandError::Other("value is NaN or Infinity")),
        None => Err(CommandError::Other("value is not a valid float")),
    }
}

pub(super) fn get(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::Get(words.word()?))
}

pub(super) fn get_many(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::GetMany(words.rest()))
}

pub(super) fn exists(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::Exists(words.word()?))
}

pub(super) fn length(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::Length(words.word()?))
}

pub(super) fn size(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::Size)
}

pub(super) fn fields(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::All(Shown::Field))
}

pub(super) fn values(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::All(Shown::Value))
}

pub(super) fn all(mut words: Words<'_>) -> Parsed<'_> {
    read(words.word()?, HashRead::All(Shown::Both))
}

pub(super) fn sample(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    if words.rest().is_empty() {
        return read(key, HashRead::Any);
    }
    let count = words.integer()?;
    let shown = match words.next() {
        None => Shown::Field,
        Some(word) if is(word, "WITHVALUES") => Shown::Both,
        Some(_) => return Err(CommandError::Syntax),
    };
    words.end()?;
    read(key, HashRead::Sample(count, shown))
}

pub(super) fn scan(mut words: Words<'_>) -> Parsed<'_> {
    let (key, cursor) = (words.word()?, keys::cursor(&mut words)?);
    let (mut count, mut pattern, mut shown) = (keys::SCAN_COUNT, None, Shown::Both);
    while let Some(option) = words.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"COUNT" => count = keys::scan_count(&mut words)?,
            b"MATCH" => pattern = Some(words.word()?),
            b"NOVALUES" => shown = Shown::Field,
            _ => return Err(CommandError::Syntax),
        }
    }
    read(
        key,
        HashRead::Scan {
            cursor,
            count,
            pattern,
            shown,
        },
    )
}
