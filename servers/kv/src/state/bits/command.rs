//! Parses the bitmap and HyperLogLog commands.
//!
//! Each row of `COMMANDS` has a command's name, arity (negative for a minimum), group, access, key
//! positions, options, parser and summary; see `command::table`. The table checks the arity, and
//! then calls the parser with `Words`, a cursor over the arguments after the name.

use super::{BitChange, BitRead, Operator, Span, field};
use crate::state::command::table::{Specification, commands};
use crate::state::command::{
    Command, CommandError, Parsed, Read, Words, integer, is, signed, untimed,
};
use crate::state::operation::Change;

pub(crate) const COMMANDS: &[Specification] = commands! {
    "setbit" 4 Bitmap Write First "" set, "Sets or clears a bit, and returns what it was.";
    "getbit" 3 Bitmap ReadOnly First "" get_bit, "Returns a bit.";
    "bitcount" -2 Bitmap ReadOnly First "BYTE BIT" count, "Counts the bits that are set.";
    "bitpos" -3 Bitmap ReadOnly First "BYTE BIT" find, "Finds the first bit that is set or clear.";
    "bitop" -4 Bitmap Write AllButFirst "AND OR XOR NOT" combine, "Combines strings bit by bit, and stores the result.";
    "bitfield" -2 Bitmap Write First "GET SET INCRBY OVERFLOW" fields::<true>, "Reads and changes whole numbers of any width in a string.";
    "bitfield_ro" -2 Bitmap ReadOnly First "GET" fields::<false>, "Reads whole numbers of any width in a string.";
    "pfadd" -2 HyperLogLog Write First "" observe, "Counts elements in a HyperLogLog.";
    "pfcount" -2 HyperLogLog ReadOnly All "" count_distinct, "Estimates how many distinct elements HyperLogLogs have counted.";
    "pfmerge" -2 HyperLogLog Write All "" merge, "Adds to a HyperLogLog what others have counted.";
};

fn read<'a>(key: &'a [u8], read: BitRead<'a>) -> Parsed<'a> {
    Ok(Command::Read(Read::Bits(key, read)))
}

fn write<'a>(key: &'a [u8], change: BitChange<'a>) -> Parsed<'a> {
    untimed(Change::Bits(key, change))
}

/// Parses an offset in units of `width` bits, and returns it in bits.
pub(super) fn offset(word: &[u8], width: i64) -> Result<u32, CommandError> {
    let offset = integer(word).and_then(|index| index.checked_mul(width)?.try_into().ok());
    offset.ok_or(CommandError::Other(
        "bit offset is not an integer or out of range",
    ))
}

/// Parses `[start [end [BYTE | BIT]]]`.
fn span(mut words: Words<'_>) -> Result<Span, CommandError> {
    let first = words.next().map_or(Ok(0), signed)?;
    let last = words.next().map(signed).transpose()?;
    // The bits for each position. The default is `BYTE`.
    let unit = match words.next() {
        Some(word) if is(word, "BIT") => 1,
        Some(word) if !is(word, "BYTE") => return Err(CommandError::Syntax),
        _ => 8,
    };
    words.end().map(|()| Span { first, last, unit })
}

/// Parses `SETBIT key offset value`.
fn set(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let offset = offset(words.word()?, 1)?;
    match words.word()? {
        bit @ (b"0" | b"1") => write(
            key,
            BitChange::Set {
                offset,
                bit: bit == b"1",
            },
        ),
        _ => Err("bit is not an integer or out of range".into()),
    }
}

/// Parses `BITCOUNT key [start end [BYTE | BIT]]`.
fn count(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    // Unlike `BITPOS`, `BITCOUNT` does not accept a start without an end.
    if words.len() == 1 {
        return Err(CommandError::Syntax);
    }
    read(key, BitRead::Count(span(words)?))
}

/// Parses `BITPOS key bit [start [end [BYTE | BIT]]]`.
fn find(mut words: Words<'_>) -> Parsed<'_> {
    match (words.word()?, words.integer()?) {
        (key, bit @ 0..=1) => read(key, BitRead::Find(bit == 1, span(words)?)),
        _ => Err("The bit argument must be 1 or 0.".into()),
    }
}

/// Parses `BITOP operator destination source…`.
fn combine(mut words: Words<'_>) -> Parsed<'_> {
    let [name, key] = words.array()?;
    let sources = words.rest().into();
    let operator = match name.to_ascii_uppercase().as_slice() {
        b"AND" => Operator::And,
        b"OR" => Operator::Or,
        b"XOR" => Operator::Xor,
        b"NOT" if words.len() == 1 => Operator::Not,
        b"NOT" => {
            return Err("BITOP NOT must be called with a single source key.".into());
        }
        _ => return Err(CommandError::Syntax),
    };
    write(key, BitChange::Combine { operator, sources })
}

/// Parses `BITFIELD`, or `BITFIELD_RO` if `MAY_WRITE` is false. A request with only `GET`
/// subcommands is a read, and does not enter the log.
fn fields<const MAY_WRITE: bool>(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let words = words.rest().into();
    let is_read_only = !field::parse(words)?.iter().any(field::Field::writes);
    if is_read_only {
        read(key, BitRead::Fields(words))
    } else if MAY_WRITE {
        write(key, BitChange::Fields { words })
    } else {
        Err("BITFIELD_RO only supports the GET subcommand".into())
    }
}

/// Parses `PFADD key element…`.
fn observe(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let elements = words.rest().into();
    write(key, BitChange::Observe { elements })
}

/// Parses `PFMERGE destination source…`.
fn merge(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let sources = words.rest().into();
    write(key, BitChange::Merge { sources })
}

fn get_bit(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let offset = offset(words.word()?, 1)?;
    read(key, BitRead::Get(offset))
}

fn count_distinct(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let other_keys = words.rest();
    read(key, BitRead::Distinct(other_keys))
}
