//! Parses the commands about strings and keys, including the options of `SET` and `EXPIRE`, and the
//! older commands that those options replaced.
//!
//! The command table (`table`) maps each command to its parser. It checks the number of arguments,
//! and passes `Words`, a cursor over the arguments after the command's name.

use crate::state::operation::{Answer, Comparison, Condition, ExpireCondition, Strings};

use super::{Command, CommandError, Parsed, Read, SetExpiry, When, Words, Write, is, unsigned};

/// The longest relative expiry. Added to a Unix time below 2^43 milliseconds (the year 2248), it
/// still fits an `i64`.
const MILLIS_MAX: i64 = i64::MAX - (1 << 43);

/// The default `COUNT` of a scan: the number of keys or fields to visit.
pub(crate) const SCAN_COUNT: u64 = 10;

/// The unit in which a client gives a time.
#[derive(Clone, Copy)]
enum Unit {
    Seconds,
    Millis,
}

impl Unit {
    /// Converts an amount of this unit to milliseconds, or returns `None` on overflow.
    fn millis(self, amount: i64) -> Option<i64> {
        match self {
            Self::Seconds => amount.checked_mul(1000),
            Self::Millis => Some(amount),
        }
    }
}

/// Whether a client counts time from now or from 1970.
#[derive(Clone, Copy)]
enum Origin {
    Now,
    Epoch,
}

impl Origin {
    const fn millis_max(self) -> i64 {
        match self {
            Self::Now => MILLIS_MAX,
            Self::Epoch => i64::MAX,
        }
    }

    fn when(self, millis: i64) -> When {
        match self {
            Self::Now => When::In(millis),
            Self::Epoch => When::At(millis),
        }
    }
}

/// Builds an unconditional `SET` that replies `OK`.
fn plain_set<'a>(key: &'a [u8], value: &'a [u8], expiry: SetExpiry) -> Command<'a> {
    Command::Write(Write::Set {
        key,
        value,
        condition: Condition::Always,
        expiry,
        answer: Answer::Status,
    })
}

/// Parses `SET key value` and its options.
pub(super) fn set(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let value = words.word()?;
    let mut condition = None;
    let mut expiry = None;
    let mut answer = Answer::Status;

    while let Some(option) = words.next() {
        let option = option.to_ascii_uppercase();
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
            b"KEEPTTL" => choose(&mut expiry, "KEEPTTL", SetExpiry::Keep)?,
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
    expiry: &mut Choice<SetExpiry>,
    command: &'static str,
) -> Result<(), CommandError> {
    let (name, unit, origin) = match option {
        b"EX" => ("EX", Unit::Seconds, Origin::Now),
        b"PX" => ("PX", Unit::Millis, Origin::Now),
        b"EXAT" => ("EXAT", Unit::Seconds, Origin::Epoch),
        b"PXAT" => ("PXAT", Unit::Millis, Origin::Epoch),
        _ => return Err(CommandError::Syntax),
    };
    let parsed = parse_expiry_amount(words, unit, origin, command)?;
    choose(expiry, name, parsed)
}

/// Parses the amount of an expiry, which must be positive. `name` is the command's name, for the
/// error.
fn parse_expiry_amount(
    words: &mut Words<'_>,
    unit: Unit,
    origin: Origin,
    name: &'static str,
) -> Result<SetExpiry, CommandError> {
    let amount = words.integer()?;
    let millis = unit.millis(amount);
    let millis = millis.filter(|millis| (1..=origin.millis_max()).contains(millis));
    let millis = millis.ok_or_else(|| CommandError::expire_time(name))?;
    Ok(SetExpiry::At(origin.when(millis)))
}

/// Parses `SETNX`.
pub(super) fn set_if_absent(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(Write::Set {
        key: words.word()?,
        value: words.word()?,
        condition: Condition::IfAbsent,
        expiry: SetExpiry::Never,
        answer: Answer::Count,
    }))
}

/// Parses `GETSET`.
pub(super) fn get_and_set(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(Write::Set {
        key: words.word()?,
        value: words.word()?,
        condition: Condition::Always,
        expiry: SetExpiry::Never,
        answer: Answer::Previous,
    }))
}

/// Parses `SETEX`.
pub(super) fn set_seconds(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let expiry = parse_expiry_amount(&mut words, Unit::Seconds, Origin::Now, "setex")?;
    Ok(plain_set(key, words.word()?, expiry))
}

/// Parses `PSETEX`.
pub(super) fn set_millis(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let expiry = parse_expiry_amount(&mut words, Unit::Millis, Origin::Now, "psetex")?;
    Ok(plain_set(key, words.word()?, expiry))
}

/// Parses `MSET`.
pub(super) fn set_many(words: Words<'_>) -> Parsed<'_> {
    pairs(words, "mset").map(|pairs| Command::Write(Write::SetMany(pairs)))
}

/// Parses `MSETNX`.
pub(super) fn set_many_new(words: Words<'_>) -> Parsed<'_> {
    pairs(words, "msetnx").map(|pairs| Command::Write(Write::SetManyNew(pairs)))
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
    Ok(Command::Write(Write::Append { key, value }))
}

/// Parses `GETDEL`.
pub(super) fn take(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(Write::Take(words.word()?)))
}

/// Parses `GETEX`.
pub(super) fn get_and_expire(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let mut expiry = None;
    while let Some(option) = words.next() {
        let option = option.to_ascii_uppercase();
        match option.as_slice() {
            b"PERSIST" => choose(&mut expiry, "PERSIST", SetExpiry::Never)?,
            _ => parse_expiry(&option, &mut words, &mut expiry, "getex")?,
        }
    }

    // Without an option, `GETEX` is a plain read, and does not enter the log.
    let at = match expiry {
        None => return Ok(Command::Read(Read::Get(key))),
        Some((_, SetExpiry::At(at))) => Some(at),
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
    let value = words.next().filter(|_| words.rest().is_empty());
    let value = value.ok_or_else(|| CommandError::arity("delex"))?;
    let comparison = match option.to_ascii_uppercase().as_slice() {
        b"IFEQ" => Comparison::Equal(value),
        b"IFNE" => Comparison::Different(value),
        _ => return Err("Invalid condition. Use IFEQ or IFNE".into()),
    };
    Ok(Command::Write(Write::DeleteIf { key, comparison }))
}

/// Parses `DELIFEQ key value`.
pub(super) fn delete_if_equal(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let comparison = Comparison::Equal(words.word()?);
    Ok(Command::Write(Write::DeleteIf { key, comparison }))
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

fn add(mut words: Words<'_>, by: i64) -> Parsed<'_> {
    let key = words.word()?;
    Ok(Command::Write(Write::Add { key, by }))
}

pub(super) fn increment_by(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let by = words.integer()?;
    Ok(Command::Write(Write::Add { key, by }))
}

pub(super) fn decrement_by(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let by = words.integer()?;
    let by = by.checked_neg().ok_or("decrement would overflow")?;
    Ok(Command::Write(Write::Add { key, by }))
}

pub(super) fn expire_seconds(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::Seconds, Origin::Now, "expire")
}

pub(super) fn expire_millis(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::Millis, Origin::Now, "pexpire")
}

pub(super) fn expire_at_seconds(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::Seconds, Origin::Epoch, "expireat")
}

pub(super) fn expire_at_millis(words: Words<'_>) -> Parsed<'_> {
    expire(words, Unit::Millis, Origin::Epoch, "pexpireat")
}

/// Parses `EXPIRE` and its variants. Unlike in `SET`, the amount may be zero or negative.
fn expire<'a>(mut words: Words<'a>, unit: Unit, origin: Origin, name: &'static str) -> Parsed<'a> {
    let key = words.word()?;
    let amount = words.integer()?;
    let millis = unit
        .millis(amount)
        .filter(|millis| *millis <= origin.millis_max());
    let millis = millis.ok_or_else(|| CommandError::expire_time(name))?;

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
    Ok(Command::Write(Write::Expire {
        key,
        at: origin.when(millis),
        condition,
    }))
}

pub(super) fn persist(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(Write::Persist(words.word()?)))
}

/// Parses `FLUSHALL [ASYNC|SYNC]`. In both modes, the keys are gone when the client gets the reply.
pub(super) fn clear(mut words: Words<'_>) -> Parsed<'_> {
    match words.next() {
        None => {}
        Some(word) if is(word, "ASYNC") || is(word, "SYNC") => {}
        Some(_) => return Err(CommandError::Syntax),
    }
    words.end()?;
    Ok(Command::Write(Write::Clear))
}

pub(super) fn get(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::Get(words.word()?)))
}

pub(super) fn get_many(words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::GetMany(words.rest())))
}

pub(super) fn exists(words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::Exists(words.rest())))
}

/// Parses `STRLEN`.
pub(super) fn length(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::Length(words.word()?)))
}

/// Parses `TYPE`.
pub(super) fn kind(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::Type(words.word()?)))
}

/// Parses `TTL`.
pub(super) fn lifetime_seconds(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::LifetimeSeconds(words.word()?)))
}

/// Parses `PTTL`.
pub(super) fn lifetime_millis(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::LifetimeMillis(words.word()?)))
}

/// Parses `EXPIRETIME`.
pub(super) fn expiry_seconds(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::ExpirySeconds(words.word()?)))
}

/// Parses `PEXPIRETIME`.
pub(super) fn expiry_millis(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::ExpiryMillis(words.word()?)))
}

/// Parses `DBSIZE`.
pub(super) fn size(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::Size))
}

/// Parses `RANDOMKEY`.
pub(super) fn random(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Read(Read::RandomKey))
}

/// Parses `KEYS`.
pub(super) fn list(mut words: Words<'_>) -> Parsed<'_> {
    let pattern = words.word()?;
    Ok(Command::Read(Read::Keys { pattern }))
}

/// Parses the cursor of `SCAN` or one of its variants.
pub(crate) fn cursor(words: &mut Words<'_>) -> Result<u64, CommandError> {
    unsigned(words.word()?).map_err(|_| "invalid cursor".into())
}

/// Parses the number after `COUNT`, which must be positive.
pub(crate) fn scan_count(words: &mut Words<'_>) -> Result<u64, CommandError> {
    let wanted = u64::try_from(words.integer()?).ok();
    wanted
        .filter(|wanted| *wanted > 0)
        .ok_or(CommandError::Syntax)
}

/// Parses the cursor, `COUNT` and `MATCH` of `SSCAN` or `ZSCAN`, and returns them in that order.
pub(crate) fn member_scan(mut words: Words<'_>) -> Result<(u64, u64, &[u8]), CommandError> {
    let cursor = cursor(&mut words)?;
    let mut count = SCAN_COUNT;
    let mut pattern = &b"*"[..];
    while let Some(option) = words.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"COUNT" => count = scan_count(&mut words)?,
            b"MATCH" => pattern = words.word()?,
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok((cursor, count, pattern))
}

pub(super) fn scan(mut words: Words<'_>) -> Parsed<'_> {
    let cursor = cursor(&mut words)?;
    let mut count = SCAN_COUNT;
    let mut pattern = None;
    let mut type_name = None;
    while let Some(option) = words.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"COUNT" => count = scan_count(&mut words)?,
            b"MATCH" => pattern = Some(words.word()?),
            b"TYPE" => type_name = Some(words.word()?),
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(Command::Read(Read::Scan {
        cursor,
        count,
        pattern,
        type_name,
    }))
}
