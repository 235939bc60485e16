//! Commands about keys.

use resp::decode::Args;

use super::table::KEY_LEN_MAX;
use super::{Command, CommandError, Gather, Task, Words};
use crate::now;
use crate::operation::{ExpireOnly, Only, Operation, Stay, Unit, number};
use crate::record::Millis;

type Parsed<'a> = Result<Command<'a>, CommandError>;

/// Expiry beyond this, in milliseconds since 1970, is refused: the year 10889.
const EXPIRES_AT_MAX: i64 = 1 << 48;

fn checked(key: &[u8]) -> Result<&[u8], CommandError> {
    match key.len() {
        0..=KEY_LEN_MAX => Ok(key),
        _ => Err(CommandError::KeyLength),
    }
}

fn one<'a>(args: Args<'a>, operation: Operation<'a>) -> Parsed<'a> {
    Ok(Command::One(Task {
        operation,
        key: checked(args.at(1).unwrap_or_default())?,
        words: Words::All(args),
    }))
}

fn each<'a>(
    args: Args<'a>,
    gather: Gather,
    word: &'static [u8],
    operation: Operation<'a>,
) -> Parsed<'a> {
    let tasks = args.iter().skip(1).map(|key| {
        Ok(Task {
            operation,
            key: checked(key)?,
            words: Words::One([word, key]),
        })
    });
    Ok(Command::Many(gather, tasks.collect::<Result<_, _>>()?))
}

pub(super) fn get(args: Args<'_>) -> Parsed<'_> {
    one(args, Operation::Get)
}

pub(super) fn get_many(args: Args<'_>) -> Parsed<'_> {
    each(args, Gather::Array, b"GET", Operation::Get)
}

pub(super) fn delete(args: Args<'_>) -> Parsed<'_> {
    match args.len() {
        2 => one(args, Operation::Delete),
        _ => each(args, Gather::Sum, b"DEL", Operation::Delete),
    }
}

pub(super) fn exists(args: Args<'_>) -> Parsed<'_> {
    match args.len() {
        2 => one(args, Operation::Exists),
        _ => each(args, Gather::Sum, b"EXISTS", Operation::Exists),
    }
}

pub(super) fn set(args: Args<'_>) -> Parsed<'_> {
    let mut stay = Stay::Forever;
    let mut only = Only::Always;
    let mut words = args.iter().skip(3);
    while let Some(word) = words.next() {
        let word = word.to_ascii_uppercase();
        match (word.as_slice(), stay, only) {
            (b"NX", _, Only::Always) => only = Only::IfAbsent,
            (b"XX", _, Only::Always) => only = Only::IfPresent,
            (b"KEEPTTL", Stay::Forever, _) => stay = Stay::AsBefore,
            (b"EX", Stay::Forever, _) => stay = until(words.next(), 1000, "set")?,
            (b"PX", Stay::Forever, _) => stay = until(words.next(), 1, "set")?,
            _ => return Err(CommandError::Syntax),
        }
    }
    let value = args.at(2).unwrap_or_default();
    one(args, Operation::Set { value, stay, only })
}

pub(super) fn set_many(args: Args<'_>) -> Parsed<'_> {
    let mut tasks = Vec::with_capacity(args.len() / 2);
    let mut words = args.iter().skip(1);
    while let Some(key) = words.next() {
        let value = words.next().ok_or(CommandError::Arity("mset"))?;
        tasks.push(Task {
            operation: Operation::Set {
                value,
                stay: Stay::Forever,
                only: Only::Always,
            },
            key: checked(key)?,
            words: Words::Pair([b"SET", key, value]),
        });
    }
    Ok(Command::Many(Gather::Ok, tasks))
}

pub(super) fn set_seconds(args: Args<'_>) -> Parsed<'_> {
    set_for(args, 1000, "setex")
}

pub(super) fn set_millis(args: Args<'_>) -> Parsed<'_> {
    set_for(args, 1, "psetex")
}

fn set_for<'a>(args: Args<'a>, unit: i64, name: &'static str) -> Parsed<'a> {
    let stay = until(args.at(2), unit, name)?;
    let operation = Operation::Set {
        value: args.at(3).unwrap_or_default(),
        stay,
        only: Only::Always,
    };
    one(args, operation)
}

/// So long from now, which must be in the future.
fn until(word: Option<&[u8]>, unit: i64, name: &'static str) -> Result<Stay, CommandError> {
    let span = number(word.ok_or(CommandError::Syntax)?).ok_or(CommandError::NotAnInteger)?;
    match span {
        1.. => Ok(Stay::Until(moment(span, unit, name)?)),
        _ => Err(CommandError::ExpireTime(name)),
    }
}

/// So long from now, or ago.
fn moment(span: i64, unit: i64, name: &'static str) -> Result<Millis, CommandError> {
    let span = span.checked_mul(unit).filter(|span| *span < EXPIRES_AT_MAX);
    let span = span.ok_or(CommandError::ExpireTime(name))?;
    Ok(now().saturating_add_signed(span))
}

pub(super) fn expire_seconds(args: Args<'_>) -> Parsed<'_> {
    expire(args, 1000, "expire")
}

pub(super) fn expire_millis(args: Args<'_>) -> Parsed<'_> {
    expire(args, 1, "pexpire")
}

fn expire<'a>(args: Args<'a>, unit: i64, name: &'static str) -> Parsed<'a> {
    let span = number(args.at(2).unwrap_or_default()).ok_or(CommandError::NotAnInteger)?;
    let at = moment(span, unit, name)?;
    let mut only = ExpireOnly::default();
    for word in args.iter().skip(3) {
        match word.to_ascii_uppercase().as_slice() {
            b"NX" => only.if_persistent = true,
            b"XX" => only.if_expiring = true,
            b"GT" => only.if_later = true,
            b"LT" => only.if_earlier = true,
            _ => return Err(CommandError::expire_option(word)),
        }
    }
    if only.if_persistent && (only.if_expiring || only.if_later || only.if_earlier) {
        return Err(CommandError::ExpireOptions("NX and XX, GT or LT"));
    }
    if only.if_later && only.if_earlier {
        return Err(CommandError::ExpireOptions("GT and LT"));
    }
    match only == ExpireOnly::default() {
        true => one(args, Operation::ExpireAt(at)),
        false => one(args, Operation::ExpireAtIf(at, only)),
    }
}

pub(super) fn persist(args: Args<'_>) -> Parsed<'_> {
    one(args, Operation::Persist)
}

pub(super) fn lifetime_seconds(args: Args<'_>) -> Parsed<'_> {
    one(args, Operation::Lifetime(Unit::Seconds))
}

pub(super) fn lifetime_millis(args: Args<'_>) -> Parsed<'_> {
    one(args, Operation::Lifetime(Unit::Millis))
}

pub(super) fn increment(args: Args<'_>) -> Parsed<'_> {
    one(args, Operation::Add(1))
}

pub(super) fn decrement(args: Args<'_>) -> Parsed<'_> {
    one(args, Operation::Add(-1))
}

pub(super) fn increment_by(args: Args<'_>) -> Parsed<'_> {
    let step = number(args.at(2).unwrap_or_default()).ok_or(CommandError::NotAnInteger)?;
    one(args, Operation::Add(step))
}
