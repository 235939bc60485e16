//! Parses the hash commands into a `HashChange` for the log, or a `HashRead`.
//!
//! Each row of `COMMANDS` gives a command's name, arity, category, access, key positions, options,
//! parser and summary. The arity includes the name, and a negative one is a minimum. The command
//! table checks it, and then calls the parser with the arguments after the name (`Words`).

use super::{Hash, HashChange};
use crate::state::command::table::{Specification, commands};
use crate::state::command::{Parsed, Scan, Words, keys};
use crate::state::operation::decimal;
use crate::state::types::Registered;
use resp::decode::Args;

pub(crate) const COMMANDS: &[Specification] = commands! {
    "hget" 3 Hash ReadOnly First "" get, "Returns the value of a field.";
    "hset" -4 Hash Write First "" set::<true>, "Gives fields values.";
    "hgetall" 2 Hash ReadOnly First "" get_all, "Returns all fields and their values.";
    "hmget" -3 Hash ReadOnly First "" get_many, "Returns the values of fields.";
    "hmset" -4 Hash Write First "" set::<false>, "Gives fields values.";
    "hsetnx" 4 Hash Write First "" set_new, "Gives a field a value unless it has one.";
    "hdel" -3 Hash Write First "" delete, "Removes fields.";
    "hincrby" 4 Hash Write First "" add, "Adds to the whole number in a field.";
    "hincrbyfloat" 4 Hash Write First "" add_decimal, "Adds to the decimal number in a field.";
    "hexists" 3 Hash ReadOnly First "" exists, "Returns whether there is such a field.";
    "hlen" 2 Hash ReadOnly First "" size, "Counts the fields.";
    "hstrlen" 3 Hash ReadOnly First "" length, "Returns how long the value of a field is.";
    "hkeys" 2 Hash ReadOnly First "" fields, "Returns all fields.";
    "hvals" 2 Hash ReadOnly First "" values, "Returns the values of all fields.";
    "hscan" -3 Hash ReadOnly First "MATCH COUNT NOVALUES" scan, "Returns some fields, and where to go on.";
    "hrandfield" -2 Hash ReadOnly First "WITHVALUES" sample, "Returns fields by chance.";
};

/// A read of one hash. The byte strings are the names of fields.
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
    /// `HRANDFIELD` with a count. If the count is negative, a field may be drawn more than once.
    Sample(i64, Shown),
    /// `HSCAN`.
    Scan(Scan<'a>),
}

/// Which parts of each field a reply contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shown {
    /// The field's name.
    Field,
    /// The field's value.
    Value,
    /// The name and the value.
    Both,
}

/// `HSET`, or, without `IS_COUNTED`, `HMSET`, which differs only in its reply.
fn set<const IS_COUNTED: bool>(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let pairs = keys::pairs(words, if IS_COUNTED { "hset" } else { "hmset" })?;
    Hash::write(
        key,
        HashChange::Set {
            pairs,
            is_counted: IS_COUNTED,
        },
    )
}

/// `HSETNX`.
fn set_new(mut words: Words<'_>) -> Parsed<'_> {
    let [key, field, value] = words.array()?;
    Hash::write(key, HashChange::SetNew { field, value })
}

fn delete(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let fields = words.rest().into();
    Hash::write(key, HashChange::Delete { fields })
}

/// `HINCRBY`.
fn add(mut words: Words<'_>) -> Parsed<'_> {
    let [key, field] = words.array()?;
    let by = words.integer()?;
    Hash::write(key, HashChange::Add { field, by })
}

/// `HINCRBYFLOAT`.
fn add_decimal(mut words: Words<'_>) -> Parsed<'_> {
    let [key, field, by] = words.array()?;

    // The log stores the increment as text, so it is only validated here.
    match decimal(by).map(f64::is_finite) {
        Some(true) => Hash::write(key, HashChange::AddDecimal { field, by }),
        Some(false) => Err("value is NaN or Infinity".into()),
        None => Err("value is not a valid float".into()),
    }
}

/// `HRANDFIELD key [count [WITHVALUES]]`.
fn sample(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    if words.is_empty() {
        return Hash::read(key, HashRead::Any);
    }

    let count = words.integer()?;
    let shown = if words.flag("WITHVALUES")? {
        Shown::Both
    } else {
        Shown::Field
    };
    words.end()?;

    Hash::read(key, HashRead::Sample(count, shown))
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`.
fn scan(mut words: Words<'_>) -> Parsed<'_> {
    Hash::read(
        words.word()?,
        HashRead::Scan(Scan::parse(words, Some("NOVALUES"))?),
    )
}

fn get(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let field = words.word()?;
    Hash::read(key, HashRead::Get(field))
}

fn get_all(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Hash::read(key, HashRead::All(Shown::Both))
}

fn get_many(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let fields = words.rest();
    Hash::read(key, HashRead::GetMany(fields))
}

fn exists(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let field = words.word()?;
    Hash::read(key, HashRead::Exists(field))
}

fn size(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Hash::read(key, HashRead::Size)
}

fn length(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let field = words.word()?;
    Hash::read(key, HashRead::Length(field))
}

fn fields(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Hash::read(key, HashRead::All(Shown::Field))
}

fn values(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Hash::read(key, HashRead::All(Shown::Value))
}
