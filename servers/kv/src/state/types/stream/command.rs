//! Parses the commands about the entries of streams into a `StreamChange` for the log, or a
//! `StreamRead`. Those about consumer groups are parsed in [`group_command`].
//!
//! Each row of `COMMANDS` gives a command's name, arity, category, access, key positions, options,
//! parser and summary. The arity includes the name, and a negative one is a minimum. The command
//! table checks it, and then calls the parser with the arguments after the name (`Words`).

use super::{GroupRead, Id, Keep, Stream, StreamChange, Trim, group_command};
use crate::state::command::table::{Specification, commands};
use crate::state::command::{Block, Command, CommandError, Parsed, Read, Words, Write, is, keys};
use crate::state::types::Registered;
use resp::decode::Args;

/// The most entries that approximate trimming (`~`) removes at once, unless `LIMIT` is given.
const ROUGH_LIMIT: u64 = 10_000;

const INVALID_ID: CommandError =
    CommandError::Other("Invalid stream ID specified as stream command argument");

pub(crate) const COMMANDS: &[Specification] = commands! {
    "xadd" -5 Stream Write First "NOMKSTREAM MAXLEN MINID LIMIT" add, "Appends an entry to a stream.";
    "xreadgroup" -7 Stream Write Streams "COUNT BLOCK NOACK" read_group, "Hands entries to one consumer of a group.";
    "xack" -4 Stream Write First "" group_command::acknowledge, "Says that a consumer is done with entries.";
    "xread" -4 Stream ReadOnly Streams "COUNT BLOCK" follow, "Returns the entries behind an id, or waits for some.";
    "xlen" 2 Stream ReadOnly First "" size, "Counts the entries.";
    "xrange" -4 Stream ReadOnly First "COUNT" range, "Returns the entries between two ids, oldest first.";
    "xrevrange" -4 Stream ReadOnly First "COUNT" reversed, "Returns the entries between two ids, newest first.";
    "xtrim" -4 Stream Write First "MAXLEN MINID LIMIT" trim, "Removes the oldest entries.";
    "xdel" -3 Stream Write First "" delete, "Removes entries.";
    "xsetid" -3 Stream Write First "ENTRIESADDED MAXDELETEDID" set_id, "Sets the id that the next entry has to exceed.";
    "xgroup" -2 Stream Write Second "CREATE SETID DESTROY CREATECONSUMER DELCONSUMER" group_command::manage, "Creates and removes groups and consumers.";
    "xpending" -3 Stream ReadOnly First "IDLE" group_command::pending, "Returns what was handed out and not acknowledged.";
    "xclaim" -6 Stream Write First "IDLE TIME RETRYCOUNT FORCE JUSTID LASTID" group_command::claim, "Hands pending entries to another consumer.";
    "xautoclaim" -6 Stream Write First "COUNT JUSTID" group_command::claim_next, "Hands the next idle entries to another consumer.";
    "xinfo" -2 Stream ReadOnly Second "STREAM GROUPS CONSUMERS" group_command::info, "Describes a stream, its groups or their consumers.";
};

/// A read of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamRead<'a> {
    /// `XLEN`.
    Size,
    /// `XRANGE`.
    Range(Span),
    /// `XREVRANGE`.
    Reversed(Span),
    /// `XPENDING` with nothing but a group.
    PendingSummary(&'a [u8]),
    /// `XPENDING` with a range.
    Pending {
        /// The group.
        group: &'a [u8],
        /// The range of ids, and the most entries to return.
        span: Span,
        /// The minimum time since delivery, in milliseconds.
        idle_min: u64,
        /// If given, only this consumer's entries are returned.
        consumer: Option<&'a [u8]>,
    },
    /// `XINFO STREAM`.
    Info,
    /// `XINFO STREAM … FULL`, with the maximum number of items in each list.
    FullInfo(u64),
    /// `XINFO GROUPS`.
    Groups,
    /// `XINFO CONSUMERS` of a group.
    Consumers(&'a [u8]),
}

/// An inclusive range of ids, and a limit on the entries to return from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The least id.
    pub start: Id,
    /// The greatest id.
    pub end: Id,
    /// The most entries to return.
    pub count: u64,
}

/// The arguments of `XREAD`, which returns the entries after an id in each of several streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follow<'a> {
    /// The most entries to return from each stream.
    pub count: u64,
    /// The keys of the streams.
    pub keys: Args<'a>,
    /// For each stream an id, `$` for entries added from now on, or `+` for the newest entry.
    pub ids: Args<'a>,
}

/// Parses an id, `MILLIS-SEQUENCE` or `MILLIS` alone.
pub(super) fn id(word: &[u8]) -> Result<Id, CommandError> {
    Id::parse(word).ok_or(INVALID_ID)
}

/// Parses an id, or `-` or `+` for the least or the greatest one.
pub(super) fn any_id(word: &[u8]) -> Result<Id, CommandError> {
    match word {
        b"-" => Ok(Id::ZERO),
        b"+" => Ok(Id::MAX),
        word => id(word),
    }
}

/// Returns the remaining words, after checking that all are ids.
pub(super) fn ids(words: Words<'_>) -> Result<Args<'_>, CommandError> {
    words
        .rest()
        .iter()
        .try_for_each(|word| id(word).map(drop))?;
    Ok(words.rest())
}

/// Parses the lower bound of a range. A leading `(` makes it exclusive.
pub(super) fn start(word: &[u8]) -> Result<Id, CommandError> {
    let invalid = CommandError::Other("invalid start ID for the interval");
    match word.strip_prefix(b"(") {
        Some(word) => id(word)?.next().ok_or(invalid),
        None => any_id(word),
    }
}

/// Parses the upper bound of a range. An id without a sequence covers its whole millisecond.
pub(super) fn end(word: &[u8]) -> Result<Id, CommandError> {
    let with_sequence = |id: Id| {
        if word.contains(&b'-') {
            id
        } else {
            Id::new(id.millis, u64::MAX)
        }
    };
    let invalid = CommandError::Other("invalid end ID for the interval");
    match word.strip_prefix(b"(") {
        Some(word) => with_sequence(id(word)?).previous().ok_or(invalid),
        None => any_id(word).map(with_sequence),
    }
}

/// The next word as a number; a negative one counts as 0.
pub(super) fn at_least_zero(words: &mut Words<'_>) -> Result<u64, CommandError> {
    Ok(words.integer()?.try_into().unwrap_or(0))
}

/// The next word as a number. Fails with `error` if it is negative.
fn not_negative(words: &mut Words<'_>, error: &'static str) -> Result<u64, CommandError> {
    let number = words.integer()?;
    number.try_into().map_err(|_| CommandError::Other(error))
}

/// Converts a count of 0, which means no limit, to the largest count.
pub(super) fn or_all(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}

/// The trimming options of `XADD` or `XTRIM` that have been parsed so far.
#[derive(Default)]
struct TrimOptions {
    /// `MAXLEN` or `MINID`.
    keep: Option<Keep>,
    /// Whether `~` was given.
    is_approximate: bool,
    /// `LIMIT`: the most entries to remove, where 0 means no limit.
    limit: Option<u64>,
}

impl TrimOptions {
    /// Consumes the arguments of `option` if it is a trimming option, and returns whether it is.
    fn take(&mut self, option: &[u8], words: &mut Words<'_>) -> Result<bool, CommandError> {
        if is(option, "LIMIT") {
            self.limit = Some(not_negative(words, "The LIMIT argument must be >= 0.")?);
            return Ok(true);
        }
        if !is(option, "MAXLEN") && !is(option, "MINID") {
            return Ok(false);
        }
        if self.keep.is_some() {
            let text = "syntax error, MAXLEN and MINID options at the same time are not compatible";
            return Err(text.into());
        }

        // `~` or `=` counts as a modifier only if another word follows it.
        if let Some(sign @ (b"~" | b"=")) = words.rest().at(0).filter(|_| words.len() > 1) {
            self.is_approximate = sign == b"~";
            words.next();
        }
        self.keep = Some(if is(option, "MINID") {
            let id = id(words.word()?)?;
            Keep::From { id }
        } else {
            let len = not_negative(words, "The MAXLEN argument must be >= 0.")?;
            Keep::Newest { len }
        });
        Ok(true)
    }

    /// Checks that the options fit together. Returns `None` if no trimming was asked for.
    fn end(self) -> Result<Option<Trim>, CommandError> {
        let text = match (self.keep, self.limit) {
            (None, Some(1..)) => {
                "syntax error, LIMIT cannot be used without specifying a trimming strategy"
            }
            (_, Some(_)) if !self.is_approximate => {
                "syntax error, LIMIT cannot be used without the special ~ option"
            }
            (keep, limit) => {
                let roughly = self
                    .is_approximate
                    .then(|| limit.map_or(ROUGH_LIMIT, or_all));
                return Ok(keep.map(|keep| Trim { keep, roughly }));
            }
        };
        Err(text.into())
    }
}

/// `XADD key [NOMKSTREAM] [trimming options] id field value...`.
fn add(mut words: Words<'_>) -> Parsed<'_> {
    let arity = || CommandError::arity("xadd");
    let key = words.word()?;
    let mut trimming = TrimOptions::default();
    let mut creates = true;

    // The first word that is not an option is the id.
    let word = loop {
        match words.next().ok_or_else(arity)? {
            word if is(word, "NOMKSTREAM") => creates = false,
            word if !trimming.take(word, &mut words)? => break word,
            _ => {}
        }
    };
    // `*` leaves the whole id to the server, and `MILLIS-*` only the sequence.
    let (millis, sequence) = match word.strip_suffix(b"-*") {
        None if word == b"*" => (None, None),
        None => id(word).map(|id| (Some(id.millis), Some(id.sequence)))?,
        Some(millis) if millis.contains(&b'-') => return Err(INVALID_ID),
        Some(millis) => (Some(id(millis)?.millis), None),
    };

    let trim = trimming.end()?;
    let pairs = keys::pairs(words, "xadd")?;
    if pairs.is_empty() {
        return Err(arity());
    }
    if (millis, sequence) == (Some(0), Some(0)) {
        return Err("The ID specified in XADD must be greater than 0-0".into());
    }

    let change = StreamChange::Add {
        millis,
        sequence,
        pairs,
        trim,
        creates,
    };
    Stream::write(key, change)
}

/// `XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT count]`.
fn trim(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let mut trimming = TrimOptions::default();
    while let Some(option) = words.next() {
        if !trimming.take(option, &mut words)? {
            return Err(CommandError::Syntax);
        }
    }
    let trim = trimming.end()?.ok_or(CommandError::Syntax)?;
    Stream::write(key, StreamChange::Trim { trim })
}

fn delete(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let ids = ids(words)?.into();
    Stream::write(key, StreamChange::Delete { ids })
}

/// `XSETID key id [ENTRIESADDED count] [MAXDELETEDID id]`.
fn set_id(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let last = id(words.word()?)?;
    let mut added = None;
    let mut deleted = Id::ZERO;
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"ENTRIESADDED" => {
                added = Some(not_negative(&mut words, "entries_added must be positive")?)
            }
            b"MAXDELETEDID" => deleted = id(words.word()?)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    if last < deleted {
        let text = "The ID specified in XSETID is smaller than the provided max_deleted_entry_id";
        return Err(text.into());
    }

    let change = StreamChange::SetId {
        last,
        added,
        deleted,
    };
    Stream::write(key, change)
}

fn range(mut words: Words<'_>) -> Parsed<'_> {
    let [key, lower, upper] = words.array()?;
    Stream::read(key, StreamRead::Range(span(lower, upper, words)?))
}

/// `XREVRANGE`, which names the upper bound first.
fn reversed(mut words: Words<'_>) -> Parsed<'_> {
    let [key, upper, lower] = words.array()?;
    Stream::read(key, StreamRead::Reversed(span(lower, upper, words)?))
}

/// Parses the bounds of `XRANGE` or `XREVRANGE`, and the optional `COUNT` in `words`.
fn span(lower: &[u8], upper: &[u8], mut words: Words<'_>) -> Result<Span, CommandError> {
    let start = start(lower)?;
    let end = end(upper)?;
    let mut count = u64::MAX;
    while words.flag("COUNT")? {
        count = at_least_zero(&mut words)?;
    }
    Ok(Span { start, end, count })
}

/// The arguments of `XREAD` or `XREADGROUP`.
struct ReadOptions<'a> {
    follow: Follow<'a>,
    block: Option<Block>,
    /// `GROUP`: the name of the group, and that of the consumer.
    member: Option<(&'a [u8], &'a [u8])>,
    /// Whether delivered entries stay pending until they are acknowledged. False with `NOACK`.
    is_tracked: bool,
}

/// Parses the options of both commands; the caller rejects those that do not apply. `unbalanced` is
/// the error for unequal numbers of keys and ids.
fn read_options<'a>(
    mut words: Words<'a>,
    unbalanced: &'static str,
) -> Result<ReadOptions<'a>, CommandError> {
    let mut count = u64::MAX;
    let mut block = None;
    let mut member = None;
    let mut is_tracked = true;
    loop {
        match words.word()?.to_ascii_uppercase().as_slice() {
            b"COUNT" => count = or_all(at_least_zero(&mut words)?),
            b"BLOCK" => block = Some(words.timeout_millis()?),
            b"GROUP" => member = Some((words.word()?, words.word()?)),
            b"NOACK" => is_tracked = false,
            b"STREAMS" if !words.is_empty() => break,
            _ => return Err(CommandError::Syntax),
        }
    }

    // After `STREAMS` come all keys, and then all ids.
    let rest = words.rest();
    if rest.len() % 2 == 1 {
        return Err(unbalanced.into());
    }
    let keys = rest.first(rest.len() / 2);
    let ids = rest.skip(rest.len() / 2);
    let follow = Follow { count, keys, ids };
    Ok(ReadOptions {
        follow,
        block,
        member,
        is_tracked,
    })
}

/// `XREAD`.
fn follow(words: Words<'_>) -> Parsed<'_> {
    let unbalanced = "Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified.";
    let options = read_options(words, unbalanced)?;
    let follow = options.follow;

    if options.member.is_some() {
        return Err(
            "The GROUP option is only supported by XREADGROUP. You called XREAD instead.".into(),
        );
    }
    if !options.is_tracked {
        return Err(
            "The NOACK option is only supported by XREADGROUP. You called XREAD instead.".into(),
        );
    }

    follow.ids.iter().try_for_each(|word| match word {
        b"$" | b"+" => Ok(()),
        b">" => Err("The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.".into()),
        word => id(word).map(drop),
    })?;
    Ok(Command::Read(Read::Follow(follow, options.block)))
}

/// `XREADGROUP`. It is a write, because the group records its deliveries.
fn read_group(words: Words<'_>) -> Parsed<'_> {
    let unbalanced = "Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified.";
    let options = read_options(words, unbalanced)?;
    let follow = options.follow;

    let (group, consumer) = options
        .member
        .ok_or("Missing GROUP option for XREADGROUP")?;
    follow.ids.iter().try_for_each(|word| match word {
        b">" => Ok(()),
        [sign @ (b'$' | b'+')] => Err(meaningless_start(char::from(*sign))),
        word => id(word).map(drop),
    })?;

    let read = GroupRead {
        group,
        consumer,
        count: follow.count,
        is_tracked: options.is_tracked,
        keys: follow.keys.into(),
        ids: follow.ids.into(),
    };
    Ok(Command::Write(Write::ReadGroup(read, options.block)))
}

/// The error for `XREADGROUP` with the id `$` or `+`, which only `XREAD` takes.
fn meaningless_start(sign: char) -> CommandError {
    CommandError::Quoting(format!(
        "The {sign} ID is meaningless in the context of XREADGROUP: you want to read the history of \
         this consumer by specifying a proper ID, or use the > ID to get new messages. The {sign} ID would \
         just return an empty result set."
    ))
}

fn size(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Stream::read(key, StreamRead::Size)
}
