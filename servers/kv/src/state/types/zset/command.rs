//! Parses the sorted set commands. Arguments are checked in the same order as in Redis, so that a
//! request with several mistakes gets the same error.
//!
//! Each row of `COMMANDS` gives a command's name, arity, category, access, key positions, options,
//! parser and summary. The arity includes the name, and a negative one is a minimum. The command
//! table checks it, and then calls the parser with the arguments after the name (`Words`).

use super::answer::Shown;
use super::combine::{Aggregate, Combination};
use super::interval::{Cut, Interval, Selection};
use super::operation::{Rule, Shape};
use super::{End, Score, SortedSet, SortedSetChange as Change, SortedSetRead as Read, sort};
use crate::state::command::table::{Specification, commands};
use crate::state::command::{CommandError, Parsed, Scan, Words, is, signed};
use crate::state::operation::Strings;
use crate::state::types::Registered;
use crate::state::types::set::Operator;

pub(crate) const COMMANDS: &[Specification] = commands! {
    "zadd" -4 SortedSet Write First "NX XX GT LT CH INCR" add, "Gives members scores.";
    "zincrby" 4 SortedSet Write First "" increment, "Adds to the score of a member.";
    "zrem" -3 SortedSet Write First "" remove, "Removes members.";
    "zcard" 2 SortedSet ReadOnly First "" size, "Counts the members.";
    "zscore" 3 SortedSet ReadOnly First "" score, "Returns the score of a member.";
    "zmscore" -3 SortedSet ReadOnly First "" scores, "Returns the scores of members.";
    "zrank" 3 SortedSet ReadOnly First "" rank_ascending, "Counts the members before one.";
    "zrevrank" 3 SortedSet ReadOnly First "" rank_descending, "Counts the members after one.";
    "zcount" 4 SortedSet ReadOnly First "" count_by_score, "Counts the members between two scores.";
    "zlexcount" 4 SortedSet ReadOnly First "" count_by_name, "Counts the members between two names.";
    "zrange" -4 SortedSet ReadOnly First "BYSCORE BYLEX REV LIMIT WITHSCORES" range_by_options, "Returns a range of members.";
    "zrevrange" -4 SortedSet ReadOnly First "WITHSCORES" reversed_by_rank, "Is ZRANGE REV.";
    "zrangebyscore" -4 SortedSet ReadOnly First "LIMIT WITHSCORES" range_by_score, "Is ZRANGE BYSCORE.";
    "zrevrangebyscore" -4 SortedSet ReadOnly First "LIMIT WITHSCORES" reversed_by_score, "Is ZRANGE BYSCORE REV.";
    "zrangebylex" -4 SortedSet ReadOnly First "LIMIT" range_by_name, "Is ZRANGE BYLEX.";
    "zrevrangebylex" -4 SortedSet ReadOnly First "LIMIT" reversed_by_name, "Is ZRANGE BYLEX REV.";
    "zrangestore" -5 SortedSet Write FirstTwo "BYSCORE BYLEX REV LIMIT" store_range, "Stores a range of members.";
    "zremrangebyrank" 4 SortedSet Write First "" remove_by_rank, "Removes the members between two ranks.";
    "zremrangebyscore" 4 SortedSet Write First "" remove_by_score, "Removes the members between two scores.";
    "zremrangebylex" 4 SortedSet Write First "" remove_by_name, "Removes the members between two names.";
    "zpopmin" -2 SortedSet Write First "" pop_min, "Takes the members with the lowest scores.";
    "zpopmax" -2 SortedSet Write First "" pop_max, "Takes the members with the highest scores.";
    "bzpopmin" -3 SortedSet Write AllButLast "" pop_min_or_wait, "Takes the lowest member, or waits for one.";
    "bzpopmax" -3 SortedSet Write AllButLast "" pop_max_or_wait, "Takes the highest member, or waits for one.";
    "zmpop" -4 SortedSet Write Counted "MIN MAX COUNT" pop_many::<false>, "Takes members from the first key that has any.";
    "bzmpop" -5 SortedSet Write Counted "MIN MAX COUNT" pop_many::<true>, "Takes members from the first key that has any, or waits.";
    "zunion" -3 SortedSet ReadOnly Counted "WEIGHTS AGGREGATE WITHSCORES" union, "Returns a union.";
    "zinter" -3 SortedSet ReadOnly Counted "WEIGHTS AGGREGATE WITHSCORES" intersection, "Returns an intersection.";
    "zdiff" -3 SortedSet ReadOnly Counted "WITHSCORES" difference, "Returns a difference.";
    "zunionstore" -4 SortedSet Write Counted "WEIGHTS AGGREGATE" store_union, "Stores a union.";
    "zinterstore" -4 SortedSet Write Counted "WEIGHTS AGGREGATE" store_intersection, "Stores an intersection.";
    "zdiffstore" -4 SortedSet Write Counted "" store_difference, "Stores a difference.";
    "zintercard" -3 SortedSet ReadOnly Counted "LIMIT" count_common, "Counts the members of an intersection.";
    "zrandmember" -2 SortedSet ReadOnly First "WITHSCORES" sample, "Returns random members.";
    "zscan" -3 SortedSet ReadOnly First "MATCH COUNT" scan, "Returns some members, and where to go on.";
    "sort" -2 Generic Write Counted "ASC DESC ALPHA LIMIT BY GET STORE" sort::parse::<true>, "Sorts a list, a set or a sorted set.";
    "sort_ro" -2 Generic ReadOnly First "ASC DESC ALPHA LIMIT BY GET" sort::parse::<false>, "Is SORT without STORE.";
};

pub(super) type Checked<T> = Result<T, CommandError>;

/// Whether the ends of a range are ranks, scores or member names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Name,
}

/// Fails with the message `error` if `is_wrong` holds.
pub(super) fn refuse_if(is_wrong: bool, error: &'static str) -> Checked<()> {
    (!is_wrong).ok_or(CommandError::Other(error))
}

pub(super) fn float(word: &[u8]) -> Checked<Score> {
    Score::parse(word).ok_or(CommandError::Other("value is not a valid float"))
}

/// Consumes the leading words that are among `names`, and returns which names were given.
pub(super) fn flags<const N: usize>(words: &mut Words<'_>, names: [&str; N]) -> [bool; N] {
    let mut given = [false; N];
    while let Some(word) = words.rest().at(0)
        && let Some(option) = names.iter().position(|name| is(word, name))
    {
        given[option] = true;
        words.next();
    }
    given
}

/// `ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member...`.
fn add(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let names = ["NX", "XX", "GT", "LT", "CH", "INCR"];
    let [nx, xx, gt, lt, counts_changes, increments] = flags(&mut words, names);
    let pairs = Strings::from(words.rest());
    if pairs.is_empty() || pairs.len() % 2 == 1 {
        return Err(CommandError::Syntax);
    }

    refuse_if(
        nx && xx,
        "XX and NX options at the same time are not compatible",
    )?;
    refuse_if(
        (nx && (gt || lt)) || (gt && lt),
        "GT, LT, and/or NX options at the same time are not compatible",
    )?;
    let rule = Rule {
        may_add: !xx,
        may_raise: !nx && !lt,
        may_lower: !nx && !gt,
    };

    if increments {
        refuse_if(
            pairs.len() > 2,
            "INCR option supports a single increment-element pair",
        )?;
        let pair = (float(words.word()?)?, words.word()?);
        return SortedSet::write(key, Change::Increment { pair, rule });
    }

    // The log stores the scores as text, so they are only validated here.
    for (score, _) in pairs.pairs() {
        float(score)?;
    }
    let change = Change::Add {
        pairs,
        rule,
        counts_changes,
    };
    SortedSet::write(key, change)
}

fn increment(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let rule = Rule::ALWAYS;
    let pair = (float(words.word()?)?, words.word()?);
    SortedSet::write(key, Change::Increment { pair, rule })
}

fn remove(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.rest().into();
    SortedSet::write(key, Change::Remove { members })
}

fn rank_ascending(words: Words<'_>) -> Parsed<'_> {
    rank(words, End::Front)
}

fn rank_descending(words: Words<'_>) -> Parsed<'_> {
    rank(words, End::Back)
}

fn rank(mut words: Words<'_>, from: End) -> Parsed<'_> {
    SortedSet::read(words.word()?, Read::Rank(words.word()?, from))
}

fn count_by_score(words: Words<'_>) -> Parsed<'_> {
    count(words, By::Score)
}

fn count_by_name(words: Words<'_>) -> Parsed<'_> {
    count(words, By::Name)
}

/// `ZCOUNT` and `ZLEXCOUNT`.
fn count(mut words: Words<'_>, by: By) -> Parsed<'_> {
    let key = words.word()?;
    let interval = interval(by, words.word()?, words.word()?)?;
    SortedSet::read(key, Read::Count(interval))
}

fn remove_by_rank(words: Words<'_>) -> Parsed<'_> {
    remove_range(words, By::Rank)
}

fn remove_by_score(words: Words<'_>) -> Parsed<'_> {
    remove_range(words, By::Score)
}

fn remove_by_name(words: Words<'_>) -> Parsed<'_> {
    remove_range(words, By::Name)
}

fn remove_range(mut words: Words<'_>, by: By) -> Parsed<'_> {
    let key = words.word()?;
    let interval = interval(by, words.word()?, words.word()?)?;
    SortedSet::write(key, Change::RemoveRange { interval })
}

/// Parses the two ends of a range.
fn interval<'a>(by: By, min: &'a [u8], max: &'a [u8]) -> Checked<Interval<'a>> {
    if by == By::Rank {
        return Ok(Interval::Ranks {
            first: signed(min)?,
            last: signed(max)?,
        });
    }
    let min = cut(by, min, End::Front)?;
    let max = cut(by, max, End::Back)?;
    Ok(Interval::Between { min, max })
}

/// Parses one `end` of a range of scores or names. A leading `(` makes it exclusive.
fn cut(by: By, word: &[u8], end: End) -> Checked<Cut<'_>> {
    // An exclusive minimum and an inclusive maximum both cut after the members that they name.
    let is_behind = word.starts_with(b"(") == (end == End::Front);
    match (by, word) {
        (By::Score, [b'(', number @ ..] | number) => Score::parse_leniently(number)
            .map(|score| Cut::Score { score, is_behind })
            .ok_or(CommandError::Other("min or max is not a float")),
        (_, b"-") => Ok(Cut::Start),
        (_, b"+") => Ok(Cut::End),
        (_, [b'(' | b'[', name @ ..]) => Ok(Cut::Name { name, is_behind }),
        _ => Err("min or max not valid string range item".into()),
    }
}

fn range_by_options(words: Words<'_>) -> Parsed<'_> {
    range(words, None)
}

fn reversed_by_rank(words: Words<'_>) -> Parsed<'_> {
    range(words, Some((By::Rank, End::Back)))
}

fn range_by_score(words: Words<'_>) -> Parsed<'_> {
    range(words, Some((By::Score, End::Front)))
}

fn reversed_by_score(words: Words<'_>) -> Parsed<'_> {
    range(words, Some((By::Score, End::Back)))
}

fn range_by_name(words: Words<'_>) -> Parsed<'_> {
    range(words, Some((By::Name, End::Front)))
}

fn reversed_by_name(words: Words<'_>) -> Parsed<'_> {
    range(words, Some((By::Name, End::Back)))
}

/// `ZRANGE` and its older forms. Their names imply the kind of range and its direction, which are
/// passed as `fixed`.
fn range(mut words: Words<'_>, fixed: Option<(By, End)>) -> Parsed<'_> {
    let key = words.word()?;
    let (selection, shown) = selection(words, fixed, Shown::Both)?;
    SortedSet::read(key, Read::Range(selection, shown))
}

fn store_range(mut words: Words<'_>) -> Parsed<'_> {
    let [key, source] = words.array()?;
    let (selection, _) = selection(words, None, Shown::Member)?;
    SortedSet::write(key, Change::StoreRange { source, selection })
}

/// Parses a range and its options. `WITHSCORES` is accepted only if `allowed` is `Shown::Both`.
fn selection(
    mut words: Words<'_>,
    fixed: Option<(By, End)>,
    allowed: Shown,
) -> Checked<(Selection<'_>, Shown)> {
    let [start, stop] = words.array()?;

    let (mut by, mut from) = fixed.unzip();
    let mut shown = Shown::Member;
    // The offset and the count of `LIMIT`. A count of -1 means no limit.
    let mut limit = [0, -1];
    while let Some(option) = words.option() {
        match option.as_slice() {
            b"WITHSCORES" if allowed == Shown::Both => shown = Shown::Both,
            b"LIMIT" if words.len() >= 2 => limit = [words.integer()?, words.integer()?],
            b"REV" if from.is_none() => from = Some(End::Back),
            b"BYSCORE" if by.is_none() => by = Some(By::Score),
            b"BYLEX" if by.is_none() => by = Some(By::Name),
            _ => return Err(CommandError::Syntax),
        }
    }

    let by = by.unwrap_or(By::Rank);
    let from = from.unwrap_or(End::Front);
    if by == By::Rank {
        refuse_if(
            limit[1] != -1,
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        )?;
        // A range of ranks tolerates `LIMIT` with a count of -1, and ignores its offset.
        limit[0] = 0;
    }
    refuse_if(
        by == By::Name && shown == Shown::Both,
        "syntax error, WITHSCORES not supported in combination with BYLEX",
    )?;

    // A reversed range names its upper end first.
    let mut interval = match from {
        End::Front => interval(by, start, stop)?,
        End::Back => interval(by, stop, start)?,
    };
    if let (End::Back, Interval::Ranks { first, last }) = (from, &mut interval) {
        // Rank `n` from the top is rank `-n - 1` from the bottom, which is `!n`.
        *first = !*first;
        *last = !*last;
    }

    // A negative offset skips everything, and a negative count takes everything.
    let [offset, count] = limit.map(i64::cast_unsigned);
    let selection = Selection {
        interval,
        from,
        offset,
        count,
    };
    Ok((selection, shown))
}

fn pop_min(words: Words<'_>) -> Parsed<'_> {
    pop(words, End::Front)
}

fn pop_max(words: Words<'_>) -> Parsed<'_> {
    pop(words, End::Back)
}

/// `ZPOPMIN` and `ZPOPMAX`: a key, and an optional count.
fn pop(mut words: Words<'_>, from: End) -> Parsed<'_> {
    let key = words.word()?;
    // These commands have a single key, so the list of other keys is empty.
    let others = words.take(0).into();
    let (count, shape) = match words.pop_count()? {
        None => (1, Shape::Pair),
        Some(count) => (count, Shape::Pairs),
    };

    let change = Change::Pop {
        others,
        from,
        count,
        shape,
    };
    SortedSet::write(key, change)
}

fn pop_min_or_wait(words: Words<'_>) -> Parsed<'_> {
    pop_or_wait(words, End::Front)
}

fn pop_max_or_wait(words: Words<'_>) -> Parsed<'_> {
    pop_or_wait(words, End::Back)
}

/// `BZPOPMIN` and `BZPOPMAX`: keys, and then a timeout.
fn pop_or_wait(mut words: Words<'_>, from: End) -> Parsed<'_> {
    let key = words.word()?;
    let others = words.take(words.len().saturating_sub(1)).into();
    let change = Change::Pop {
        others,
        from,
        count: 1,
        shape: Shape::KeyAndPair,
    };
    SortedSet::blocking(key, change, words.timeout()?)
}

/// `ZMPOP`, or, with `WAITS`, `BZMPOP`.
fn pop_many<const WAITS: bool>(mut words: Words<'_>) -> Parsed<'_> {
    // The timeout comes first, but an error in the other arguments takes precedence.
    let timeout = WAITS.then(|| words.timeout());
    let (key, others, from, count) =
        words.counted_pop(&[("MIN", End::Front), ("MAX", End::Back)])?;
    let change = Change::Pop {
        others,
        from,
        count,
        shape: Shape::KeyAndPairs,
    };
    match timeout {
        None => SortedSet::write(key, change),
        Some(timeout) => SortedSet::blocking(key, change, timeout?),
    }
}

fn union(words: Words<'_>) -> Parsed<'_> {
    combine(words, Operator::Union, "zunion")
}

fn intersection(words: Words<'_>) -> Parsed<'_> {
    combine(words, Operator::Intersection, "zinter")
}

fn difference(words: Words<'_>) -> Parsed<'_> {
    combine(words, Operator::Difference, "zdiff")
}

/// `ZUNION`, `ZINTER` and `ZDIFF`. `name` is the command's name, for errors.
fn combine<'a>(mut words: Words<'a>, operator: Operator, name: &str) -> Parsed<'a> {
    let (key, mut combination) = operands(&mut words, operator, name)?;
    let mut shown = Shown::Member;
    while let Some(option) = words.next() {
        if is(option, "WITHSCORES") {
            shown = Shown::Both;
        } else {
            score_option(option, &mut words, &mut combination)?;
        }
    }
    SortedSet::read(key, Read::Combine(combination, shown))
}

fn store_union(words: Words<'_>) -> Parsed<'_> {
    store(words, Operator::Union, "zunionstore")
}

fn store_intersection(words: Words<'_>) -> Parsed<'_> {
    store(words, Operator::Intersection, "zinterstore")
}

fn store_difference(words: Words<'_>) -> Parsed<'_> {
    store(words, Operator::Difference, "zdiffstore")
}

/// `ZUNIONSTORE`, `ZINTERSTORE` and `ZDIFFSTORE`. The first key is the destination.
fn store<'a>(mut words: Words<'a>, operator: Operator, name: &str) -> Parsed<'a> {
    let key = words.word()?;
    let (_, mut combination) = operands(&mut words, operator, name)?;
    while let Some(option) = words.next() {
        score_option(option, &mut words, &mut combination)?;
    }
    SortedSet::write(key, Change::StoreCombined { combination })
}

/// `ZINTERCARD`.
fn count_common(mut words: Words<'_>) -> Parsed<'_> {
    let (key, combination) = operands(&mut words, Operator::Intersection, "zintercard")?;
    SortedSet::read(key, Read::CountCommon(combination, words.count_limit()?))
}

/// Parses a number of keys, and then the keys. Returns the first key, and their combination with
/// the default options.
fn operands<'a>(
    words: &mut Words<'a>,
    operator: Operator,
    name: &str,
) -> Checked<(&'a [u8], Combination<'a>)> {
    let count @ 1.. = usize::try_from(words.integer()?).unwrap_or(0) else {
        return Err(CommandError::Quoting(format!(
            "at least 1 input key is needed for '{name}' command"
        )));
    };
    let keys = words.take(count);
    let first = keys.at(0).filter(|_| keys.len() == count);

    let combination = Combination {
        operator,
        keys: keys.into(),
        weights: words.take(0).into(),
        aggregate: Aggregate::Sum,
    };
    Ok((first.ok_or(CommandError::Syntax)?, combination))
}

/// Parses the arguments of `WEIGHTS` or `AGGREGATE` into `combination`. A difference accepts
/// neither.
fn score_option<'a>(
    option: &[u8],
    words: &mut Words<'a>,
    combination: &mut Combination<'a>,
) -> Checked<()> {
    match option.to_ascii_uppercase().as_slice() {
        _ if combination.operator == Operator::Difference => Err(CommandError::Syntax),
        b"WEIGHTS" if words.len() >= combination.keys.len() => {
            combination.weights = words.take(combination.keys.len()).into();
            let is_wrong = combination.weights.iter().any(|word| float(word).is_err());
            refuse_if(is_wrong, "weight value is not a float")
        }
        b"AGGREGATE" => {
            combination.aggregate = words.one_of(&[
                ("SUM", Aggregate::Sum),
                ("MIN", Aggregate::Min),
                ("MAX", Aggregate::Max),
            ])?;
            Ok(())
        }
        _ => Err(CommandError::Syntax),
    }
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`.
fn sample(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    if words.is_empty() {
        return SortedSet::read(key, Read::Any);
    }

    let count = words.integer()?;
    // With scores the reply has twice as many items, so the count may be only half as large.
    let (shown, count_max) = if words.flag("WITHSCORES")? {
        (Shown::Both, i64::MAX / 2)
    } else {
        (Shown::Member, i64::MAX)
    };
    words.end()?;
    refuse_if(
        !(-count_max..=count_max).contains(&count),
        "value is out of range",
    )?;
    SortedSet::read(key, Read::Sample(count, shown))
}

fn scan(mut words: Words<'_>) -> Parsed<'_> {
    SortedSet::read(words.word()?, Read::Scan(Scan::parse(words, None)?))
}

fn size(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    SortedSet::read(key, Read::Size)
}

fn score(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let member = words.word()?;
    SortedSet::read(key, Read::Score(member))
}

fn scores(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.rest();
    SortedSet::read(key, Read::Scores(members))
}
