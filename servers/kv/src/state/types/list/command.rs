//! Parses the list commands into a `ListChange` for the log, or a `ListRead`.
//!
//! Each row of `COMMANDS` gives a command's name, arity, category, access, key positions, options,
//! parser and summary. The arity includes the name, and a negative one is a minimum. The command
//! table checks it, and then calls the parser with the arguments after the name (`Words`).

use super::{End, List, ListChange, ListRead, Search};
use crate::state::command::table::{Specification, commands};
use crate::state::command::{CommandError, Parsed, Words};
use crate::state::types::Registered;
use End::{Back, Front};

pub(crate) const COMMANDS: &[Specification] = commands! {
    "lpush" -3 List Write First "" push_front, "Adds items at the left.";
    "rpush" -3 List Write First "" push_back, "Adds items at the right.";
    "lpushx" -3 List Write First "" push_front_existing, "Adds items at the left of a list that exists.";
    "rpushx" -3 List Write First "" push_back_existing, "Adds items at the right of a list that exists.";
    "lpop" -2 List Write First "" pop_front, "Removes and returns items at the left.";
    "rpop" -2 List Write First "" pop_back, "Removes and returns items at the right.";
    "blpop" -3 List Write AllButLast "" pop_front_waiting, "Pops an item at the left, or waits for one.";
    "brpop" -3 List Write AllButLast "" pop_back_waiting, "Pops an item at the right, or waits for one.";
    "lmpop" -4 List Write Counted "LEFT RIGHT COUNT" pop_many::<false>, "Pops items from the first list that has some.";
    "blmpop" -5 List Write Counted "LEFT RIGHT COUNT" pop_many::<true>, "Pops items from the first list that has some, or waits.";
    "lmove" 5 List Write FirstTwo "LEFT RIGHT" move_between_ends, "Moves an item to another list.";
    "blmove" 6 List Write FirstTwo "LEFT RIGHT" move_between_ends, "Moves an item to another list, or waits for one.";
    "rpoplpush" 3 List Write FirstTwo "" move_back_to_front, "Moves the last item to the left of another list.";
    "brpoplpush" 4 List Write FirstTwo "" move_back_to_front, "Moves the last item to another list, or waits for one.";
    "llen" 2 List ReadOnly First "" size, "Counts the items.";
    "lindex" 3 List ReadOnly First "" get, "Returns the item at an index.";
    "lrange" 4 List ReadOnly First "" range, "Returns the items between two indexes.";
    "lpos" -3 List ReadOnly First "RANK COUNT MAXLEN" search, "Returns the indexes of an item.";
    "lset" 4 List Write First "" set, "Replaces the item at an index.";
    "linsert" 5 List Write First "BEFORE AFTER" insert, "Adds an item beside another one.";
    "lrem" 4 List Write First "" remove, "Removes the items that are equal to one.";
    "ltrim" 4 List Write First "" trim, "Keeps only the items between two indexes.";
};

/// The keywords for the left and the right end.
const ENDS: &[(&str, End)] = &[("LEFT", Front), ("RIGHT", Back)];
const RANK_ZERO: &str = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
    or use negative to start from the end of the list";

fn push_front(words: Words<'_>) -> Parsed<'_> {
    push::<true>(words, Front)
}

fn push_back(words: Words<'_>) -> Parsed<'_> {
    push::<true>(words, Back)
}

fn push_front_existing(words: Words<'_>) -> Parsed<'_> {
    push::<false>(words, Front)
}

fn push_back_existing(words: Words<'_>) -> Parsed<'_> {
    push::<false>(words, Back)
}

/// `LPUSH` and `RPUSH`, or, without `CREATES`, `LPUSHX` and `RPUSHX`.
fn push<const CREATES: bool>(mut words: Words<'_>, end: End) -> Parsed<'_> {
    let key = words.word()?;
    let change = ListChange::Push {
        end,
        creates: CREATES,
        items: words.rest().into(),
    };
    List::write(key, change)
}

fn pop_front(words: Words<'_>) -> Parsed<'_> {
    pop(words, Front)
}

fn pop_back(words: Words<'_>) -> Parsed<'_> {
    pop(words, Back)
}

/// `LPOP` and `RPOP`: a key, and an optional count.
fn pop(mut words: Words<'_>, end: End) -> Parsed<'_> {
    if words.len() > 2 {
        // The error names the command, which has the same name as its event.
        return Err(CommandError::arity(end.pop_event()));
    }
    let key = words.word()?;
    let count = words.pop_count()?;
    List::write(key, ListChange::Pop { end, count })
}

fn pop_front_waiting(words: Words<'_>) -> Parsed<'_> {
    pop_waiting(words, Front)
}

fn pop_back_waiting(words: Words<'_>) -> Parsed<'_> {
    pop_waiting(words, Back)
}

/// `BLPOP` and `BRPOP`: keys, and then a timeout.
fn pop_waiting(mut words: Words<'_>, end: End) -> Parsed<'_> {
    let key = words.word()?;
    let others = words.take(words.len().saturating_sub(1)).into();
    let change = ListChange::PopFirst {
        others,
        end,
        count: None,
    };
    List::blocking(key, change, words.timeout()?)
}

/// `LMPOP`, or, with `WAITS`, `BLMPOP`.
fn pop_many<const WAITS: bool>(mut words: Words<'_>) -> Parsed<'_> {
    // The timeout comes first, but an error in the other arguments takes precedence.
    let timeout = WAITS.then(|| words.timeout());
    let (key, others, end, count) = words.counted_pop(ENDS)?;
    let change = ListChange::PopFirst {
        others,
        end,
        count: Some(count),
    };
    match timeout {
        None => List::write(key, change),
        Some(timeout) => List::blocking(key, change, timeout?),
    }
}

fn move_between_ends(words: Words<'_>) -> Parsed<'_> {
    move_item(words, None)
}

fn move_back_to_front(words: Words<'_>) -> Parsed<'_> {
    move_item(words, Some((Back, Front)))
}

/// `LMOVE`, `RPOPLPUSH` and their blocking forms. `ends` is given if the command's name implies the
/// ends of the source and the destination.
fn move_item(mut words: Words<'_>, ends: Option<(End, End)>) -> Parsed<'_> {
    let [key, to] = words.array()?;
    let (from, onto) = match ends {
        Some(ends) => ends,
        None => (words.one_of(ENDS)?, words.one_of(ENDS)?),
    };
    let change = ListChange::Move { to, from, onto };

    // The arity has been checked, so only the blocking forms have a word left: the timeout.
    if words.is_empty() {
        List::write(key, change)
    } else {
        List::blocking(key, change, words.timeout()?)
    }
}

fn range(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let first = words.integer()?;
    let last = words.integer()?;
    List::read(key, ListRead::Range(first, last))
}

/// `LPOS key item [RANK rank] [COUNT count] [MAXLEN len]`.
fn search(mut words: Words<'_>) -> Parsed<'_> {
    let [key, item] = words.array()?;
    let mut search = Search {
        item,
        rank: 1,
        count: None,
        len_max: 0,
    };

    while let Some(option) = words.option() {
        match option.as_slice() {
            b"RANK" => search.rank = words.integer()?,
            b"COUNT" => search.count = Some(words.at_least(0, "COUNT can't be negative")?),
            b"MAXLEN" => search.len_max = words.at_least(0, "MAXLEN can't be negative")?,
            _ => return Err(CommandError::Syntax),
        }
        if search.rank == 0 {
            return Err(RANK_ZERO.into());
        }
    }

    List::read(key, ListRead::Search(search))
}

fn set(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let index = words.integer()?;
    let item = words.word()?;
    List::write(key, ListChange::Set { index, item })
}

/// `LINSERT key BEFORE|AFTER pivot item`.
fn insert(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let side = words.one_of(&[("BEFORE", Front), ("AFTER", Back)])?;
    let [pivot, item] = words.array()?;
    List::write(key, ListChange::Insert { side, pivot, item })
}

/// `LREM key count item`.
fn remove(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let count = words.integer()?;
    let item = words.word()?;
    List::write(key, ListChange::Remove { count, item })
}

fn trim(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let first = words.integer()?;
    let last = words.integer()?;
    List::write(key, ListChange::Trim { first, last })
}

fn size(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    List::read(key, ListRead::Size)
}

fn get(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let index = words.integer()?;
    List::read(key, ListRead::Get(index))
}
