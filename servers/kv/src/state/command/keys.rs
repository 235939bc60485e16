//! Parses the commands about strings and keys, including the options of `SET` and `EXPIRE`, and the
//! older commands that those options replaced.
//!
//! The command table (`table`) maps each command to its parser. It checks the number of arguments,
//! and passes `Words`, a cursor over the arguments after the command's name.

use crate::state::answer::{SCAN_MAX, limited};
use crate::state::operation::{
    Answer, Change, Comparison, Condition, ExpireCondition, Expiry, Strings,
};

use super::{Command, CommandError, Parsed, Read, When, Words, Write, is, unsigned, untimed};

/// The longest relative expiry. Added to a Unix time below 2^43 milliseconds (the year 2248), it
/// still fits an `i64`.
const MILLIS_MAX: i64 = i64::MAX - (1 << 43);

/// The default `COUNT` of a scan: the number of keys or fields to visit.
const SCAN_COUNT: usize = 10;

/// The unit in which a client gives a time, counted from now or from 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Seconds from now.
    Seconds,
    /// Milliseconds from now.
    Millis,
    /// Seconds since 1970.
    UnixSeconds,
    /// Milliseconds since 1970.
    UnixMillis,
}

impl Unit {
    /// The time that an amount of this unit stands for, or `None` if it is too far away.
    fn when(self, amount: i64) -> Option<When> {
        let from_now = |millis| (millis <= MILLIS_MAX).then_some(When::In(millis));
        match self {
            Self::Seconds => from_now(amount.checked_mul(1000)?),
            Self::Millis => from_now(amount),
            Self::UnixSeconds => amount.checked_mul(1000).map(When::At),
            Self::UnixMillis => Some(When::At(amount)),
        }
    }
}

/// Parses `SET key value` and its options.
pub(super) fn set(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let value = words.word()?;
    let mut condition = None;
    let mut expiry = None;
    let mut answer = Answer::Status;

    while let Some(option) = words.option() {
        match option.as_slice() {
            b"NX" => choose(&mut condition, "NX", Condition::IfAbsent)?,
            b"XX" => choose(&mut condition, "XX", Condition::IfPresent)?,
            b"IFEQ" => {
                let value = Comparison::Equal(words.word()?);
                choose(&mut condition, "IFEQ", Condition::If(value))?;
            }
            b"IFNE" => {
                let value = Comparison::Different(words.word()?);
                choose(&mut condition, "IFNE", Condition::If(value))?;
            }
            b"GET" => answer = Answer::Previous,
            b"KEEPTTL" => choose(&mut expiry, "KEEPTTL", Expiry::Keep)?,
            _ => parse_expiry(&option, &mut words, &mut expiry, "set")?,
        }
    }
    Ok(Command::Write(Write::Set {
        key,
        value,
        condition: chosen(condition),
        expiry: chosen(expiry),
        answer,
    }))
}

/// The option that was given from a mutually exclusive set, with its name.
type Choice<T> = Option<(&'static str, T)>;

/// Records one of a set of mutually exclusive options. Repeating the same option is allowed, and
/// the last value counts.
fn choose<T>(choice: &mut Choice<T>, name: &'static str, option: T) -> Result<(), CommandError> {
    match choice.replace((name, option)) {
        Some((other, _)) if other != name => Err(CommandError::Syntax),
        _ => Ok(()),
    }
}

/// Returns the option that was given, or the default if none was.
fn chosen<T: Default>(choice: Choice<T>) -> T {
    choice.map(|(_, option)| option).unwrap_or_default()
}

/// Parses the option `EX`, `PX`, `EXAT` or `PXAT`, and the amount that follows it.
fn parse_expiry(
    option: &[u8],
    words: &mut Words<'_>,
    expiry: &mut Choice<Expiry<When>>,
    command: &str,
) -> Result<(), CommandError> {
    let (name, unit) = match option {
        b"EX" => ("EX", Unit::Seconds),
        b"PX" => ("PX", Unit::Millis),
        b"EXAT" => ("EXAT", Unit::UnixSeconds),
        b"PXAT" => ("PXAT", Unit::UnixMillis),
        _ => return Err(CommandError::Syntax),
    };
    let parsed = parse_expiry_amount(words, unit, command)?;
    choose(expiry, name, parsed)
}

/// Parses the amount of an expiry, which must be positive. `name` is the command's name, for the
/// error.
fn parse_expiry_amount(
    words: &mut Words<'_>,
    unit: Unit,
    name: &str,
) -> Result<Expiry<When>, CommandError> {
    let amount = words.integer()?;
    let when = unit.when(amount).filter(|_| amount > 0);
    when.map(Expiry::At)
        .ok_or_else(|| CommandError::expire_time(name))
}

pub(super) fn set_new(words: Words<'_>) -> Parsed<'_> {
    set_with(words, Condition::IfAbsent, Answer::Count)
}

pub(super) fn swap(words: Words<'_>) -> Parsed<'_> {
    set_with(words, Condition::Always, Answer::Previous)
}

/// Parses `SETNX` or `GETSET`, whose names imply the options of `SET`.
fn set_with<'a>(mut words: Words<'a>, condition: Condition<'a>, answer: Answer) -> Parsed<'a> {
    Ok(Command::Write(Write::Set {
        key: words.word()?,
        value: words.word()?,
        condition,
        expiry: Expiry::Never,
        answer,
    }))
}

pub(super) fn set_seconds(words: Words<'_>) -> Parsed<'_> {
    set_expiring(words, Unit::Seconds, "setex")
}

pub(super) fn set_millis(words: Words<'_>) -> Parsed<'_> {
    set_expiring(words, Unit::Millis, "psetex")
}

/// Parses `SETEX` or `PSETEX`. `name` is the command's name, for the error.
fn set_expiring<'a>(mut words: Words<'a>, unit: Unit, name: &str) -> Parsed<'a> {
    Ok(Command::Write(Write::Set {
        key: words.word()?,
        expiry: parse_expiry_amount(&mut words, unit, name)?,
        value: words.word()?,
        condition: Condition::Always,
        answer: Answer::Status,
    }))
}

/// The remaining arguments, whose number must be even. `name` is the command's name, for the error.
pub(crate) fn pairs<'a>(words: Words<'a>, name: &str) -> Result<Strings<'a>, CommandError> {
    let pairs = words.rest();
    match pairs.len() % 2 {
        0 => Ok(pairs.into()),
        _ => Err(CommandError::arity(name)),
    }
}

pub(super) fn append(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let value = words.word()?;
    untimed(Change::Append { key, value })
}

/// Parses `GETEX`.
pub(super) fn get_and_expire(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let mut expiry = None;
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"PERSIST" => choose(&mut expiry, "PERSIST", Expiry::Never)?,
            _ => parse_expiry(&option, &mut words, &mut expiry, "getex")?,
        }
    }

    // Without an option, `GETEX` is a plain read, and does not enter the log.
    let at = match expiry {
        None => return Ok(Command::Read(Read::Get(key))),
        Some((_, Expiry::At(at))) => Some(at),
        Some(_) => None,
    };
    Ok(Command::Write(Write::GetAndExpire { key, at }))
}

/// Parses `DELEX key [IFEQ value | IFNE value]`.
pub(super) fn delete_if(mut words: Words<'_>) -> Parsed<'_> {
    let keys = words.rest();
    let key = words.word()?;
    // Without a comparison, `DELEX` is a `DEL` of its one key.
    let Some(option) = words.next() else {
        return Ok(Command::Write(Write::Delete(keys.into())));
    };
    let value = words.next().filter(|_| words.is_empty());
    let value = value.ok_or_else(|| CommandError::arity("delex"))?;
    let comparison = match option.to_ascii_uppercase().as_slice() {
        b"IFEQ" => Comparison::Equal(value),
        b"IFNE" => Comparison::Different(value),
        _ => return Err("Invalid condition. Use IFEQ or IFNE".into()),
    };
    untimed(Change::DeleteIf { key, comparison })
}

/// Parses `DELIFEQ key value`.
pub(super) fn delete_if_equal(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let comparison = Comparison::Equal(words.word()?);
    untimed(Change::DeleteIf { key, comparison })
}

pub(super) fn delete(words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(Write::Delete(words.rest().into())))
}

pub(super) fn increment(words: Words<'_>) -> Parsed<'_> {
    add(words, 1)
}

pub(super) fn decrement(words: Words<'_>) -> Parsed<'_> {
    add(words, -1)
}

/// Parses `INCR` or `DECR`.
fn add(mut words: Words<'_>, by: i64) -> Parsed<'_> {
    let key = words.word()?;
    untimed(Change::Add { key, by })
}

pub(super) fn increment_by(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let by = words.integer()?;
    untimed(Change::Add { key, by })
}

pub(super) fn decrement_by(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let by = words.integer()?;
    let by = by.checked_neg().ok_or("decrement would overflow")?;
    untimed(Change::Add { key, by })
}

pub(super) fn expire_seconds(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::Seconds, "expire")
}

pub(super) fn expire_millis(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::Millis, "pexpire")
}

pub(super) fn expire_at_seconds(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::UnixSeconds, "expireat")
}

pub(super) fn expire_at_millis(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::UnixMillis, "pexpireat")
}

/// Parses `EXPIRE` and its variants. Unlike in `SET`, the amount may be zero or negative.
fn expire<'a>(mut words: Words<'a>, unit: Unit, name: &str) -> Parsed<'a> {
    let key = words.word()?;
    let at = unit.when(words.integer()?);
    let at = at.ok_or_else(|| CommandError::expire_time(name))?;

    let [mut nx, mut xx, mut gt, mut lt] = [false; 4];
    while let Some(option) = words.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => nx = true,
            b"XX" => xx = true,
            b"GT" => gt = true,
            b"LT" => lt = true,
            _ => return Err(CommandError::expire_option(option)),
        }
    }

    let condition = match (nx, xx, gt, lt) {
        (true, false, false, false) => ExpireCondition::IfPersistent,
        (true, ..) => {
            return Err("NX and XX, GT or LT options at the same time are not compatible".into());
        }
        (_, _, true, true) => {
            return Err("GT and LT options at the same time are not compatible".into());
        }
        (_, true, false, false) => ExpireCondition::IfExpiring,
        // `GT` implies `XX`: no time is later than that of a key which never expires.
        (_, _, true, _) => ExpireCondition::IfLater,
        (_, true, _, true) => ExpireCondition::IfExpiringEarlier,
        (_, false, _, true) => ExpireCondition::IfEarlier,
        (_, false, false, false) => ExpireCondition::Always,
    };
    Ok(Command::Write(Write::Expire { key, at, condition }))
}

/// Parses `FLUSHALL` or `FLUSHDB`.
pub(super) fn clear(mut words: Words<'_>) -> Parsed<'_> {
    flush_mode(&mut words)?;
    words.end()?;
    Ok(Command::Write(Write::Clear))
}

/// Parses the optional `ASYNC` or `SYNC` of a flush. In both modes, the flush is complete when the
/// client gets the reply.
pub(super) fn flush_mode(words: &mut Words<'_>) -> Result<(), CommandError> {
    match words.next() {
        Some(mode) if !is(mode, "ASYNC") && !is(mode, "SYNC") => Err(CommandError::Syntax),
        _ => Ok(()),
    }
}

pub(super) fn exists(words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::Exists(words.rest())))
}

/// The arguments of `SCAN`, `HSCAN`, `SSCAN` or `ZSCAN`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scan<'a> {
    /// The cursor that the previous call returned, or 0 to begin.
    pub cursor: u64,
    /// `COUNT`: about how many items to visit. It is positive, and capped.
    pub count: usize,
    /// `MATCH`.
    pub pattern: &'a [u8],
    /// `TYPE`, which only `SCAN` takes.
    pub type_name: Option<&'a [u8]>,
    /// `NOVALUES`, which only `HSCAN` takes.
    pub omits_values: bool,
}

impl<'a> Scan<'a> {
    /// Parses the cursor and the options. `extra` is the option that the command takes besides
    /// `COUNT` and `MATCH`.
    pub(crate) fn parse(mut words: Words<'a>, extra: Option<&str>) -> Result<Self, CommandError> {
        let mut scan = Self {
            cursor: unsigned(words.word()?).map_err(|_| "invalid cursor")?,
            count: SCAN_COUNT,
            pattern: b"*",
            type_name: None,
            omits_values: false,
        };
        while let Some(option) = words.option() {
            match option.as_slice() {
                b"COUNT" => match words.integer()? {
                    count @ 1.. => scan.count = limited(count.unsigned_abs(), SCAN_MAX),
                    _ => return Err(CommandError::Syntax),
                },
                b"MATCH" => scan.pattern = words.word()?,
                b"TYPE" if extra == Some("TYPE") => scan.type_name = Some(words.word()?),
                b"NOVALUES" if extra == Some("NOVALUES") => scan.omits_values = true,
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(scan)
    }
}

pub(super) fn get(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Get(key)))
}

pub(super) fn get_many(words: Words<'_>) -> Parsed<'_> {
    let keys = words.rest();
    Ok(Command::Read(Read::GetMany(keys)))
}

pub(super) fn set_many(words: Words<'_>) -> Parsed<'_> {
    let pairs = pairs(words, "mset")?;
    untimed(Change::SetMany(pairs))
}

pub(super) fn persist(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    untimed(Change::Persist { key })
}

pub(super) fn ttl_seconds(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Expiry(key, Unit::Seconds)))
}

pub(super) fn ttl_millis(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Expiry(key, Unit::Millis)))
}

pub(super) fn set_many_new(words: Words<'_>) -> Parsed<'_> {
    let pairs = pairs(words, "msetnx")?;
    untimed(Change::SetManyNew(pairs))
}

pub(super) fn take(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    untimed(Change::Take { key })
}

pub(super) fn length(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Length(key)))
}

pub(super) fn value_type(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Type(key)))
}

pub(super) fn expiry_time_seconds(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Expiry(key, Unit::UnixSeconds)))
}

pub(super) fn expiry_time_millis(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Read(Read::Expiry(key, Unit::UnixMillis)))
}

pub(super) fn count(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::Size))
}

pub(super) fn random(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::RandomKey))
}

pub(super) fn matching(mut words: Words<'_>) -> Parsed<'_> {
    let pattern = words.word()?;
    Ok(Command::Read(Read::Keys(pattern)))
}

pub(super) fn scan(words: Words<'_>) -> Parsed<'_> {
    let scan = Scan::parse(words, Some("TYPE"))?;
    Ok(Command::Read(Read::Scan(scan)))
}
