//! Parsers for the commands on keys, such as `GET`, `SET` and `EXPIRE`.
//!
//! The command table in `table` says which command uses which parser, and has already checked the
//! number of arguments. Argument 0 is the command's name. Each parser returns one `Task` for each
//! key, so that each key can be routed to its own node.

use resp::decode::Args;

use super::table::KEY_LEN_MAX;
use super::{Command, CommandError, ForwardArgs, Gather, Parsed, Task, Work, argument};
use crate::now;
use crate::operation::{Condition, ExpireCondition, Expiry, Operation, Unit, number};
use crate::record::Millis;

/// A time to live of this many milliseconds or more, about 8,900 years, is refused.
const TTL_MILLIS_MAX: i64 = 1 << 48;

fn checked_key(key: &[u8]) -> Result<&[u8], CommandError> {
    match key.len() {
        0..=KEY_LEN_MAX => Ok(key),
        _ => Err(CommandError::KeyLength),
    }
}

/// A command whose only key is its first argument.
fn single_key<'a>(args: Args<'a>, operation: Operation<'a>) -> Parsed<'a> {
    Ok(Command::One(Task {
        work: Work::One(operation),
        key: checked_key(argument(args, 1))?,
        forward_args: ForwardArgs::All(args),
    }))
}

/// A command whose arguments are all keys. Each key becomes a task, which is forwarded as the
/// single-key command `name`.
fn multi_key<'a>(
    args: Args<'a>,
    gather: Gather,
    name: &'static [u8],
    operation: Operation<'a>,
) -> Parsed<'a> {
    let tasks = args.iter().skip(1).map(|key| {
        Ok(Task {
            work: Work::One(operation),
            key: checked_key(key)?,
            forward_args: ForwardArgs::One([name, key]),
        })
    });
    Ok(Command::Many(
        gather,
        tasks.collect::<Result<_, CommandError>>()?,
    ))
}

pub(super) fn get_many(args: Args<'_>) -> Parsed<'_> {
    let keys = args.iter().skip(1).map(checked_key);
    Ok(Command::GetMany(keys.collect::<Result<_, _>>()?))
}

pub(super) fn delete(args: Args<'_>) -> Parsed<'_> {
    match args.len() {
        2 => single_key(args, Operation::Delete),
        _ => multi_key(args, Gather::Sum, b"DEL", Operation::Delete),
    }
}

pub(super) fn exists(args: Args<'_>) -> Parsed<'_> {
    match args.len() {
        2 => single_key(args, Operation::Exists),
        _ => multi_key(args, Gather::Sum, b"EXISTS", Operation::Exists),
    }
}

/// Parses `SET key value [NX | XX] [EX seconds | PX milliseconds | KEEPTTL]`.
pub(super) fn set(args: Args<'_>) -> Parsed<'_> {
    let mut expiry = Expiry::Never;
    let mut condition = Condition::Always;
    let mut options = args.iter().skip(3);
    while let Some(option) = options.next() {
        let option = option.to_ascii_uppercase();
        // An option is valid only if no other option of its kind came before it.
        match (option.as_slice(), expiry, condition) {
            (b"NX", _, Condition::Always) => condition = Condition::IfAbsent,
            (b"XX", _, Condition::Always) => condition = Condition::IfPresent,
            (b"KEEPTTL", Expiry::Never, _) => expiry = Expiry::Keep,
            (b"EX", Expiry::Never, _) => expiry = parse_expiry(options.next(), 1000, "set")?,
            (b"PX", Expiry::Never, _) => expiry = parse_expiry(options.next(), 1, "set")?,
            _ => return Err(CommandError::Syntax),
        }
    }

    let value = argument(args, 2);
    let operation = Operation::Set {
        value,
        expiry,
        condition,
    };
    single_key(args, operation)
}

/// Parses `MSET`, which becomes one `SET` for each key.
pub(super) fn set_many(args: Args<'_>) -> Parsed<'_> {
    let mut tasks = Vec::with_capacity(args.len() / 2);
    let mut rest = args.iter().skip(1);
    while let Some(key) = rest.next() {
        let value = rest.next().ok_or(CommandError::Arity("mset"))?;
        tasks.push(Task {
            work: Work::One(Operation::Set {
                value,
                expiry: Expiry::Never,
                condition: Condition::Always,
            }),
            key: checked_key(key)?,
            forward_args: ForwardArgs::Pair([b"SET", key, value]),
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

/// Parses `SETEX` or `PSETEX`. `unit` is in milliseconds, and `name` is for error messages.
fn set_for<'a>(args: Args<'a>, unit: i64, name: &'static str) -> Parsed<'a> {
    let expiry = parse_expiry(args.at(2), unit, name)?;
    let operation = Operation::Set {
        value: argument(args, 3),
        expiry,
        condition: Condition::Always,
    };
    single_key(args, operation)
}

/// Parses a time to live, which must be positive, in units of `unit` milliseconds.
fn parse_expiry(arg: Option<&[u8]>, unit: i64, name: &'static str) -> Result<Expiry, CommandError> {
    let span = number(arg.ok_or(CommandError::Syntax)?).ok_or(CommandError::NotAnInteger)?;
    match span {
        1.. => Ok(Expiry::At(time_from_now(span, unit, name)?)),
        _ => Err(CommandError::ExpireTime(name)),
    }
}

/// The time that is `span` units of `unit` milliseconds from now. A negative span is in the past.
fn time_from_now(span: i64, unit: i64, name: &'static str) -> Result<Millis, CommandError> {
    let span = span.checked_mul(unit).filter(|span| *span < TTL_MILLIS_MAX);
    let span = span.ok_or(CommandError::ExpireTime(name))?;
    Ok(now().saturating_add_signed(span))
}

pub(super) fn expire_seconds(args: Args<'_>) -> Parsed<'_> {
    expire(args, 1000, "expire")
}

pub(super) fn expire_millis(args: Args<'_>) -> Parsed<'_> {
    expire(args, 1, "pexpire")
}

/// Parses `EXPIRE` or `PEXPIRE`, with the options `NX`, `XX`, `GT` and `LT`. `unit` is in
/// milliseconds, and `name` is for error messages.
fn expire<'a>(args: Args<'a>, unit: i64, name: &'static str) -> Parsed<'a> {
    let span = number(argument(args, 2)).ok_or(CommandError::NotAnInteger)?;
    let at = time_from_now(span, unit, name)?;

    let mut condition = ExpireCondition::default();
    for option in args.iter().skip(3) {
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => condition.if_persistent = true,
            b"XX" => condition.if_expiring = true,
            b"GT" => condition.if_later = true,
            b"LT" => condition.if_earlier = true,
            _ => return Err(CommandError::expire_option(option)),
        }
    }

    if condition.if_persistent
        && (condition.if_expiring || condition.if_later || condition.if_earlier)
    {
        return Err(CommandError::ExpireOptions("NX and XX, GT or LT"));
    }
    if condition.if_later && condition.if_earlier {
        return Err(CommandError::ExpireOptions("GT and LT"));
    }

    single_key(args, Operation::ExpireAt(at, condition))
}

pub(super) fn increment_by(args: Args<'_>) -> Parsed<'_> {
    let step = number(argument(args, 2)).ok_or(CommandError::NotAnInteger)?;
    single_key(args, Operation::Add(step))
}

pub(super) fn decrement_by(args: Args<'_>) -> Parsed<'_> {
    let step = number(argument(args, 2)).ok_or(CommandError::NotAnInteger)?;
    let step = step.checked_neg().ok_or(CommandError::DecrementOverflow)?;
    single_key(args, Operation::Add(step))
}

pub(super) fn get(args: Args<'_>) -> Parsed<'_> {
    single_key(args, Operation::Get)
}

pub(super) fn persist(args: Args<'_>) -> Parsed<'_> {
    single_key(args, Operation::Persist)
}

pub(super) fn lifetime_seconds(args: Args<'_>) -> Parsed<'_> {
    single_key(args, Operation::Lifetime(Unit::Seconds))
}

pub(super) fn lifetime_millis(args: Args<'_>) -> Parsed<'_> {
    single_key(args, Operation::Lifetime(Unit::Millis))
}

pub(super) fn increment(args: Args<'_>) -> Parsed<'_> {
    single_key(args, Operation::Add(1))
}

pub(super) fn decrement(args: Args<'_>) -> Parsed<'_> {
    single_key(args, Operation::Add(-1))
}
