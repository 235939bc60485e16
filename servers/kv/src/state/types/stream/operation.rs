//! The changes to a stream and to its consumer groups, and their layout in the log. The command
//! parsers build them, and `changes` applies them on every replica.
//!
//! Reading as a member of a group is a change too: the group records which entries it delivered to
//! which consumer. They stay *pending* until they are acknowledged. So a new leader neither forgets
//! a delivery nor repeats it.

use core::fmt;

use crate::base::timestamp::Timestamp;
use crate::state::operation::{Strings, layout};

/// The id of an entry in a stream, `MILLIS-SEQUENCE`. Ids grow from entry to entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    /// When the entry was added, unless its client chose another number.
    pub millis: u64,
    /// Tells apart the entries of one millisecond.
    pub sequence: u64,
}

impl Id {
    /// Less than the id of every entry.
    pub const ZERO: Self = Self::new(0, 0);
    /// The greatest id.
    pub const MAX: Self = Self::new(u64::MAX, u64::MAX);

    /// The id with these two numbers.
    pub const fn new(millis: u64, sequence: u64) -> Self {
        Self { millis, sequence }
    }

    /// Parses `MILLIS-SEQUENCE`, or `MILLIS` alone with the sequence 0.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = core::str::from_utf8(text).ok()?;
        let (millis, sequence) = text.split_once('-').unwrap_or((text, "0"));
        Some(Self::new(millis.parse().ok()?, sequence.parse().ok()?))
    }

    /// The next greater id, or `None` for the greatest.
    pub fn next(self) -> Option<Self> {
        self.number().checked_add(1).map(Self::from_number)
    }

    /// The next smaller id, or `None` for zero.
    pub fn previous(self) -> Option<Self> {
        self.number().checked_sub(1).map(Self::from_number)
    }

    /// The id as one integer with the same order.
    fn number(self) -> u128 {
        u128::from(self.millis) << 64 | u128::from(self.sequence)
    }

    fn from_number(number: u128) -> Self {
        Self::new((number >> 64) as u64, number as u64)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.millis, self.sequence)
    }
}

/// A change to one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamChange<'a> {
    /// Appends an entry (`XADD`).
    Add {
        /// The first part of the id. The default is the time of the change.
        millis: Option<u64>,
        /// The second part of the id. The default is the next free number.
        sequence: Option<u64>,
        /// Fields and their values, alternating.
        pairs: Strings<'a>,
        /// How to trim the stream afterwards.
        trim: Option<Trim>,
        /// Whether a missing stream is created.
        creates: bool,
    },
    /// Removes the oldest entries (`XTRIM`).
    Trim {
        /// Which entries to remove.
        trim: Trim,
    },
    /// Removes entries (`XDEL`).
    Delete {
        /// Their ids, as text.
        ids: Strings<'a>,
    },
    /// Sets a stream's metadata (`XSETID`).
    SetId {
        /// The id that the next entry's id must exceed.
        last: Id,
        /// The number of entries that were ever added.
        added: Option<u64>,
        /// The greatest id that was deleted; zero changes nothing.
        deleted: Id,
    },
    /// Creates a group (`XGROUP CREATE`).
    CreateGroup {
        /// Its name.
        group: &'a [u8],
        /// Where the group begins to read.
        position: Position,
        /// Whether a missing stream is created.
        creates: bool,
    },
    /// Changes a group that exists.
    Group {
        /// Its name.
        group: &'a [u8],
        /// The change to the group.
        change: GroupChange<'a>,
    },
}

/// A change to one consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupChange<'a> {
    /// Sets how far the group has read (`XGROUP SETID`).
    Move {
        /// The new position.
        position: Position,
    },
    /// Removes the group (`XGROUP DESTROY`).
    Destroy,
    /// Adds a consumer (`XGROUP CREATECONSUMER`).
    CreateConsumer {
        /// Its name.
        consumer: &'a [u8],
    },
    /// Removes a consumer and its pending entries (`XGROUP DELCONSUMER`).
    DeleteConsumer {
        /// Its name.
        consumer: &'a [u8],
    },
    /// Acknowledges entries, which then are no longer pending (`XACK`).
    Acknowledge {
        /// Their ids, as text.
        ids: Strings<'a>,
    },
    /// Transfers the given pending entries to a consumer (`XCLAIM`).
    Claim {
        /// The claiming consumer, and its conditions.
        claim: Claim<'a>,
        /// The ids of the entries to claim, as text.
        ids: Strings<'a>,
        /// The delivery time that the entries get.
        delivered: Delivered,
        /// The delivery count that the entries get (`RETRYCOUNT`).
        count: Option<u64>,
        /// Whether entries that are not pending are claimed too (`FORCE`).
        is_forced: bool,
        /// The group's last delivered id is raised to at least this (`LASTID`).
        last: Id,
    },
    /// Transfers the next pending entries that have been idle for long enough (`XAUTOCLAIM`).
    ClaimNext {
        /// The claiming consumer, and its conditions.
        claim: Claim<'a>,
        /// The id at which the scan starts.
        start: Id,
        /// The most entries to claim.
        count: u64,
    },
}

/// Which of the oldest entries are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The entries that stay.
    pub keep: Keep,
    /// `Some` for approximate trimming (`~`), which removes entries in blocks of a hundred. The
    /// value is the most entries to remove at once (`LIMIT`).
    pub roughly: Option<u64>,
}

/// The entries that stay when a stream is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// The newest entries (`MAXLEN`).
    Newest {
        /// The number of entries to keep.
        len: u64,
    },
    /// The entries from an id on (`MINID`).
    From {
        /// The least id to keep.
        id: Id,
    },
}

/// How far a group has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The last id that counts as read. `None` stands for the stream's last id (`$`).
    pub last: Option<Id>,
    /// The number of entries ever added up to that id, if it is known (`ENTRIESREAD`).
    pub read: Option<u64>,
}

/// The arguments that `XCLAIM` and `XAUTOCLAIM` share: the consumer that takes over pending
/// entries, and its conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim<'a> {
    /// The consumer's name.
    pub consumer: &'a [u8],
    /// Claims only entries that have been idle for at least this many milliseconds.
    pub idle_min: u64,
    /// Whether the reply has only the ids, in which case the claim does not count as a delivery
    /// (`JUSTID`).
    pub is_id_only: bool,
}

/// When a claimed entry counts as delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// Some time before the change (`IDLE`).
    Ago {
        /// How long before, in milliseconds.
        millis: u64,
    },
    /// At a point in time (`TIME`).
    At {
        /// The time of the delivery.
        time: Timestamp,
    },
}

/// A read from one or more streams by a consumer of a group (`XREADGROUP`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupRead<'a> {
    /// The group.
    pub group: &'a [u8],
    /// The consumer.
    pub consumer: &'a [u8],
    /// The most entries to deliver from each stream.
    pub count: u64,
    /// Whether delivered entries stay pending until they are acknowledged. False with `NOACK`.
    pub is_tracked: bool,
    /// The keys of the streams.
    pub keys: Strings<'a>,
    /// For each stream, `>` for new entries, or an id to reread the consumer's own pending entries
    /// after it.
    pub ids: Strings<'a>,
}

// The `layout!` lists define the encoding: the number of each variant, and the order of the fields.
// They must never change, because existing logs have to stay readable.
layout!(struct Id { millis, sequence });
layout!(struct Trim { keep, roughly });
layout!(struct Position { last, read });
layout!(struct Claim<'a> { consumer, idle_min, is_id_only });
layout!(struct GroupRead<'a> { group, consumer, count, is_tracked, keys, ids });
layout!(enum Keep {
    1 Newest { len }
    2 From { id }
});
layout!(enum Delivered {
    1 Ago { millis }
    2 At { time }
});
layout!(enum StreamChange<'a> {
    1 Add { millis, sequence, pairs, trim, creates }
    2 Trim { trim }
    3 Delete { ids }
    4 SetId { last, added, deleted }
    5 CreateGroup { group, position, creates }
    6 Group { group, change }
});
layout!(enum GroupChange<'a> {
    1 Move { position }
    2 Destroy {}
    3 CreateConsumer { consumer }
    4 DeleteConsumer { consumer }
    5 Acknowledge { ids }
    6 Claim { claim, ids, delivered, count, is_forced, last }
    7 ClaimNext { claim, start, count }
});
