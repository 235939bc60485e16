//! The changes to a list, and their layout in the log.
//!
//! The parsers in `command` build a [`ListChange`], the log entry adds the first key, and `changes`
//! applies it on every replica.

use super::End;
use crate::state::operation::{Strings, layout};

impl End {
    /// The end at which a search begins: the right one if its count or rank is negative.
    pub(super) fn by_sign(number: i64) -> Self {
        if number < 0 { Self::Back } else { Self::Front }
    }

    /// The name of a push at this end in keyspace notifications.
    pub(super) fn push_event(self) -> &'static str {
        match self {
            Self::Front => "lpush",
            Self::Back => "rpush",
        }
    }

    /// The name of a pop at this end in keyspace notifications.
    pub(super) fn pop_event(self) -> &'static str {
        match self {
            Self::Front => "lpop",
            Self::Back => "rpop",
        }
    }
}

/// A change to a list. A missing key counts as an empty list, and an empty list is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListChange<'a> {
    /// `LPUSH`, `RPUSH`, `LPUSHX`, `RPUSHX`.
    Push {
        /// The end to push onto.
        end: End,
        /// Whether a missing list is created.
        creates: bool,
        /// The items, which are pushed one after the other.
        items: Strings<'a>,
    },
    /// `LPOP`, `RPOP`.
    Pop {
        /// The end to pop from.
        end: End,
        /// The most items to pop. If it is given, the reply is an array.
        count: Option<u64>,
    },
    /// Pops from the first list that exists, and replies with its key too (`BLPOP`, `BRPOP`,
    /// `LMPOP`, `BLMPOP`).
    PopFirst {
        /// The keys after the first.
        others: Strings<'a>,
        /// The end to pop from.
        end: End,
        /// The most items to pop. If it is given, the reply has them in an array.
        count: Option<u64>,
    },
    /// `LMOVE`, `RPOPLPUSH`, and their blocking forms.
    Move {
        /// The destination, which may be the source.
        to: &'a [u8],
        /// The end of the source to pop from.
        from: End,
        /// The end of the destination to push onto.
        onto: End,
    },
    /// `LSET`.
    Set {
        /// The index to replace, counted from the right if negative.
        index: i64,
        /// The new item.
        item: &'a [u8],
    },
    /// `LINSERT`.
    Insert {
        /// The side of the pivot on which to insert.
        side: End,
        /// The item to insert next to. Its leftmost occurrence counts.
        pivot: &'a [u8],
        /// The new item.
        item: &'a [u8],
    },
    /// `LREM`.
    Remove {
        /// The most items to remove: from the right if negative, and all matches if 0.
        count: i64,
        /// The item whose occurrences are removed.
        item: &'a [u8],
    },
    /// `LTRIM`.
    Trim {
        /// The first index that stays.
        first: i64,
        /// The last index that stays.
        last: i64,
    },
}

// The `layout!` lists define the encoding: the number of each variant, and the order of the fields.
// They must never change, because existing logs have to stay readable.

layout!(enum ListChange<'a> {
    1 Push { end, creates, items }
    2 Pop { end, count }
    3 PopFirst { others, end, count }
    4 Move { to, from, onto }
    5 Set { index, item }
    6 Insert { side, pivot, item }
    7 Remove { count, item }
    8 Trim { first, last }
});
