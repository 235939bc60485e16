//! Parses the set commands into a `SetChange` for the log, or a `SetRead`.
//!
//! Each row of `COMMANDS` gives a command's name, arity, category, access, key positions, options,
//! parser and summary. The arity includes the name, and a negative one is a minimum. The command
//! table checks it, and then calls the parser with the arguments after the name (`Words`).

use super::Operator::{self, Difference, Intersection, Union};
use super::{Set, SetChange, SetRead};
use crate::base::random;
use crate::state::answer::limited;
use crate::state::command::table::{Specification, commands};
use crate::state::command::{CommandError, Parsed, Scan, Words};
use crate::state::types::Registered;

pub(crate) const COMMANDS: &[Specification] = commands! {
    "sadd" -3 Set Write First "" add, "Adds members.";
    "srem" -3 Set Write First "" remove, "Removes members.";
    "spop" -2 Set Write First "" pop, "Removes and returns random members.";
    "smove" 4 Set Write FirstTwo "" move_member, "Moves a member to another set.";
    "scard" 2 Set ReadOnly First "" size, "Counts the members.";
    "smembers" 2 Set ReadOnly First "" members, "Returns all members.";
    "sismember" 3 Set ReadOnly First "" has, "Returns whether there is such a member.";
    "smismember" -3 Set ReadOnly First "" has_each, "Returns for each member whether it is there.";
    "srandmember" -2 Set ReadOnly First "" sample, "Returns random members.";
    "sscan" -3 Set ReadOnly First "MATCH COUNT" scan, "Returns some members, and where to go on.";
    "sunion" -2 Set ReadOnly All "" union, "Returns the union of sets.";
    "sinter" -2 Set ReadOnly All "" intersection, "Returns the intersection of sets.";
    "sdiff" -2 Set ReadOnly All "" difference, "Returns the members that only the first set has.";
    "sintercard" -3 Set ReadOnly Counted "LIMIT" count_common, "Counts the intersection of sets.";
    "sunionstore" -3 Set Write All "" store_union, "Stores the union of sets.";
    "sinterstore" -3 Set Write All "" store_intersection, "Stores the intersection of sets.";
    "sdiffstore" -3 Set Write All "" store_difference, "Stores the members that only the first set has.";
};

fn add(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.rest().into();
    Set::write(key, SetChange::Add { members })
}

fn remove(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.rest().into();
    Set::write(key, SetChange::Remove { members })
}

/// `SPOP key [count]`.
fn pop(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let count = words.pop_count()?;
    // The seed goes into the log, so that all replicas pop the same members.
    let seed = random::seed();
    Set::write(key, SetChange::Pop { seed, count })
}

/// `SMOVE source destination member`.
fn move_member(mut words: Words<'_>) -> Parsed<'_> {
    let [key, to, member] = words.array()?;
    Set::write(key, SetChange::Move { to, member })
}

/// `SRANDMEMBER key [count]`.
fn sample(mut words: Words<'_>) -> Parsed<'_> {
    const RANGE: &str =
        "value is out of range, value must between -9223372036854775807 and 9223372036854775807";
    let key = words.word()?;
    match words.len() {
        0 => Set::read(key, SetRead::Sample(None)),
        1 => match words.integer()? {
            i64::MIN => Err(RANGE.into()),
            count => Set::read(key, SetRead::Sample(Some(count))),
        },
        _ => Err(CommandError::Syntax),
    }
}

fn scan(mut words: Words<'_>) -> Parsed<'_> {
    Set::read(words.word()?, SetRead::Scan(Scan::parse(words, None)?))
}

fn union(words: Words<'_>) -> Parsed<'_> {
    combine(words, Union)
}

fn intersection(words: Words<'_>) -> Parsed<'_> {
    combine(words, Intersection)
}

fn difference(words: Words<'_>) -> Parsed<'_> {
    combine(words, Difference)
}

/// `SUNION`, `SINTER` and `SDIFF`.
fn combine(mut words: Words<'_>, operator: Operator) -> Parsed<'_> {
    // The operands include the first key.
    let keys = words.rest();
    Set::read(words.word()?, SetRead::Combine(operator, keys))
}

/// `SINTERCARD numkeys key... [LIMIT limit]`.
fn count_common(mut words: Words<'_>) -> Parsed<'_> {
    let count = words.at_least(1, "numkeys should be greater than 0")?;
    let count = limited(count, usize::MAX);
    let keys = words.take(count);
    // The request must have as many keys as it announces.
    let key = keys.at(0).filter(|_| keys.len() == count);
    let key = key.ok_or(CommandError::TOO_MANY_KEYS)?;

    Set::read(key, SetRead::CountCommon(keys, words.count_limit()?))
}

fn store_union(words: Words<'_>) -> Parsed<'_> {
    store(words, Union)
}

fn store_intersection(words: Words<'_>) -> Parsed<'_> {
    store(words, Intersection)
}

fn store_difference(words: Words<'_>) -> Parsed<'_> {
    store(words, Difference)
}

/// `SUNIONSTORE`, `SINTERSTORE` and `SDIFFSTORE`. The first key is the destination.
fn store(mut words: Words<'_>, operator: Operator) -> Parsed<'_> {
    let key = words.word()?;
    let sources = words.rest().into();
    Set::write(key, SetChange::Store { operator, sources })
}

fn size(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Set::read(key, SetRead::Size)
}

fn members(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    Set::read(key, SetRead::All)
}

fn has(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let member = words.word()?;
    Set::read(key, SetRead::Has(member))
}

fn has_each(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let members = words.rest();
    Set::read(key, SetRead::HasEach(members))
}
