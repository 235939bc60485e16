//! Parses the commands about the consumer groups of a stream, and `XINFO`.
//!
//! The table in [`command`] lists these parsers, and checks the number of arguments before it calls
//! one with the arguments after the name (`Words`). A parser returns a `GroupChange` for the log,
//! or a `StreamRead`.

use super::command::{self, Span, StreamRead, any_id, at_least_zero, id, or_all};
use super::{Claim, Delivered, GroupChange, Id, Position, Stream, StreamChange};
use crate::base::timestamp::Timestamp;
use crate::state::command::{CommandError, Parsed, Words, help_or_unknown, integer, is};
use crate::state::types::Registered;

/// The default `COUNT` of `XAUTOCLAIM`.
const CLAIM_COUNT: u64 = 100;
/// The default `COUNT` of `XINFO STREAM … FULL`, which limits each list in the reply.
const INFO_COUNT: u64 = 10;

/// Builds the parsed command for a change to an existing group.
fn change<'a>(key: &'a [u8], group: &'a [u8], change: GroupChange<'a>) -> Parsed<'a> {
    Stream::write(key, StreamChange::Group { group, change })
}

/// `XGROUP` with its subcommands.
pub(super) fn manage(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let name = word.to_ascii_uppercase();

    // Check the subcommand and its number of arguments first, so that the rest can rely on both.
    match (name.as_slice(), words.len()) {
        (b"CREATE" | b"SETID", 3..) | (b"DESTROY", 2) | (b"CREATECONSUMER" | b"DELCONSUMER", 3) => {
        }
        (b"HELP", 1..)
        | (b"CREATE" | b"SETID" | b"DESTROY" | b"CREATECONSUMER" | b"DELCONSUMER", _) => {
            return Err(CommandError::arity_of("xgroup", word));
        }
        _ => return help_or_unknown("XGROUP", word),
    }

    let [key, group] = words.array()?;
    // Only `DESTROY` has no third argument.
    let Some(third) = words.next() else {
        return change(key, group, GroupChange::Destroy);
    };
    match name.as_slice() {
        b"CREATECONSUMER" => {
            return change(key, group, GroupChange::CreateConsumer { consumer: third });
        }
        b"DELCONSUMER" => {
            return change(key, group, GroupChange::DeleteConsumer { consumer: third });
        }
        _ => {}
    }

    // That leaves `CREATE` and `SETID`, whose third argument is an id.
    let is_create = name == b"CREATE";
    let mut read = None;
    let mut creates = false;
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"MKSTREAM" if is_create => creates = true,
            b"ENTRIESREAD" if !words.is_empty() => read = entries_read(&mut words)?,
            _ => return Err(CommandError::suboption("XGROUP", word)),
        }
    }

    // `$` stands for the stream's last id, which is known only when the change is applied.
    let last = match third {
        b"$" => None,
        word if is_create => Some(id(word)?),
        word => Some(any_id(word)?),
    };
    let position = Position { last, read };
    if is_create {
        let create = StreamChange::CreateGroup {
            group,
            position,
            creates,
        };
        Stream::write(key, create)
    } else {
        change(key, group, GroupChange::Move { position })
    }
}

/// Parses the argument of `ENTRIESREAD`, where -1 means unknown.
fn entries_read(words: &mut Words<'_>) -> Result<Option<u64>, CommandError> {
    match words.integer()? {
        ..-1 => Err("value for ENTRIESREAD must be positive or -1".into()),
        read => Ok(read.try_into().ok()),
    }
}

/// `XACK key group id...`.
pub(super) fn acknowledge(mut words: Words<'_>) -> Parsed<'_> {
    let [key, group] = words.array()?;
    let ids = command::ids(words)?.into();
    change(key, group, GroupChange::Acknowledge { ids })
}

/// The next word as a number, or `None` if it is negative. Fails with `error` if it is not an
/// integer.
fn number(words: &mut Words<'_>, error: &'static str) -> Result<Option<u64>, CommandError> {
    let number = integer(words.word()?).ok_or(error)?;
    Ok(number.try_into().ok())
}

/// Parses the consumer and the minimum idle time. Fails with `error` if the time is not an integer.
fn claimant<'a>(words: &mut Words<'a>, error: &'static str) -> Result<Claim<'a>, CommandError> {
    Ok(Claim {
        consumer: words.word()?,
        idle_min: number(words, error)?.unwrap_or(0),
        is_id_only: false,
    })
}

/// `XCLAIM key group consumer min-idle-time id... [options]`.
pub(super) fn claim(mut words: Words<'_>) -> Parsed<'_> {
    const NOW: Delivered = Delivered::Ago { millis: 0 };
    let [key, group] = words.array()?;
    let mut claim = claimant(&mut words, "Invalid min-idle-time argument for XCLAIM")?;

    // The ids end at the first word that is not an id, where the options begin.
    let rest = words.rest();
    let ids = words.take(rest.iter().map_while(Id::parse).count());

    let mut delivered = NOW;
    let mut count = None;
    let mut is_forced = false;
    let mut last = Id::ZERO;
    while let Some(option) = words.next() {
        let has_more = !words.is_empty();
        match option.to_ascii_uppercase().as_slice() {
            b"FORCE" => is_forced = true,
            b"JUSTID" => claim.is_id_only = true,
            b"IDLE" if has_more => {
                let millis = number(&mut words, "Invalid IDLE option argument for XCLAIM")?;
                delivered = millis.map_or(NOW, |millis| Delivered::Ago { millis });
            }
            b"TIME" if has_more => {
                let time = number(&mut words, "Invalid TIME option argument for XCLAIM")?;
                delivered = time
                    .map(Timestamp)
                    .map_or(NOW, |time| Delivered::At { time });
            }
            b"RETRYCOUNT" if has_more => {
                count = number(&mut words, "Invalid RETRYCOUNT option argument for XCLAIM")?
            }
            b"LASTID" if has_more => last = id(words.word()?)?,
            _ => return Err(CommandError::option("Unrecognized XCLAIM option", option)),
        }
    }

    let ids = ids.into();
    change(
        key,
        group,
        GroupChange::Claim {
            claim,
            ids,
            delivered,
            count,
            is_forced,
            last,
        },
    )
}

/// `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`.
pub(super) fn claim_next(mut words: Words<'_>) -> Parsed<'_> {
    const NO_COUNT: &str = "COUNT must be > 0";
    /// The largest `COUNT` that Redis accepts.
    const COUNT_MAX: u64 = i64::MAX as u64 / 16;

    let [key, group] = words.array()?;
    let mut claim = claimant(&mut words, "Invalid min-idle-time argument for XAUTOCLAIM")?;

    let start = command::start(words.word()?)?;
    let mut count = CLAIM_COUNT;
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"JUSTID" => claim.is_id_only = true,
            b"COUNT" => {
                let wanted =
                    number(&mut words, NO_COUNT)?.filter(|wanted| (1..=COUNT_MAX).contains(wanted));
                count = wanted.ok_or(NO_COUNT)?;
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    change(
        key,
        group,
        GroupChange::ClaimNext {
            claim,
            start,
            count,
        },
    )
}

/// `XPENDING key group [[IDLE millis] start end count [consumer]]`.
pub(super) fn pending(mut words: Words<'_>) -> Parsed<'_> {
    let [key, group] = words.array()?;
    let Some(mut lower) = words.next() else {
        return Stream::read(key, StreamRead::PendingSummary(group));
    };

    let mut idle_min = 0;
    if is(lower, "IDLE") {
        idle_min = at_least_zero(&mut words)?;
        lower = words.word()?;
    }
    let upper = words.word()?;
    let count = at_least_zero(&mut words)?;
    let consumer = words.next();
    words.end()?;

    let start = command::start(lower)?;
    let end = command::end(upper)?;
    let span = Span { start, end, count };
    let read = StreamRead::Pending {
        group,
        span,
        idle_min,
        consumer,
    };
    Stream::read(key, read)
}

/// `XINFO` with its subcommands.
pub(super) fn info(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    match (word.to_ascii_uppercase().as_slice(), words.len()) {
        (b"GROUPS", 1) => Stream::read(words.word()?, StreamRead::Groups),
        (b"CONSUMERS", 2) => Stream::read(words.word()?, StreamRead::Consumers(words.word()?)),
        (b"STREAM", 1) => Stream::read(words.word()?, StreamRead::Info),
        (b"STREAM", 2..) => {
            let key = words.word()?;
            let is_full = is(words.word()?, "FULL");
            let count = match words.next() {
                None if is_full => INFO_COUNT,
                Some(option) if is_full && is(option, "COUNT") && words.len() == 1 => {
                    // A negative count means the default, and 0 means no limit.
                    words.integer()?.try_into().map_or(INFO_COUNT, or_all)
                }
                _ => return Err(CommandError::suboption("XINFO", word)),
            };
            Stream::read(key, StreamRead::FullInfo(count))
        }
        (b"HELP", 1..) | (b"GROUPS" | b"CONSUMERS" | b"STREAM", _) => {
            Err(CommandError::arity_of("xinfo", word))
        }
        _ => help_or_unknown("XINFO", word),
    }
}
