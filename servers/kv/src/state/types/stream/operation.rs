//! Changes to a stream and to its consumer groups.
//!
//! Reading as a member of a group is a change too: the group remembers what it has handed out, and to which consumer, until that is
//! acknowledged. So a new leader neither forgets a delivery nor repeats it.

use core::fmt;

use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout, Strings, layout};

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

    /// Reads `MILLIS-SEQUENCE`, or `MILLIS` alone with the sequence 0.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = core::str::from_utf8(text).ok()?;
        let (millis, sequence) = text.split_once('-').unwrap_or((text, "0"));
        Some(Self::new(millis.parse().ok()?, sequence.parse().ok()?))
    }

    /// The least id that is greater.
    pub fn next(self) -> Option<Self> {
        self.number().checked_add(1).map(Self::from_number)
    }

    /// The greatest id that is less.
    pub fn previous(self) -> Option<Self> {
        self.number().checked_sub(1).map(Self::from_number)
    }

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
        /// The first number of its id; without it, the time of the change.
        millis: Option<u64>,
        /// The second one; without it, the next that is free.
        sequence: Option<u64>,
        /// Field, value, field, value.
        pairs: Strings<'a>,
        /// What to remove afterwards.
        trim: Option<Trim>,
        /// Whether a missing stream is created.
        creates: bool,
    },
    /// Removes the oldest entries (`XTRIM`).
    Trim {
        /// How many.
        trim: Trim,
    },
    /// Removes entries (`XDEL`).
    Delete {
        /// Their ids, as text.
        ids: Strings<'a>,
    },
    /// Sets what a stream knows of its past (`XSETID`).
    SetId {
        /// The id that the next one has to exceed.
        last: Id,
        /// How many entries were ever added.
        added: Option<u64>,
        /// The greatest id that was deleted; zero changes nothing.
        deleted: Id,
    },
    /// Creates a group (`XGROUP CREATE`).
    CreateGroup {
        /// Its name.
        group: &'a [u8],
        /// Where it begins to read.
        position: Position,
        /// Whether a missing stream is created.
        creates: bool,
    },
    /// Changes a group that exists.
    Group {
        /// Its name.
        group: &'a [u8],
        /// What to do.
        change: GroupChange<'a>,
    },
}

/// A change to one consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupChange<'a> {
    /// Lets it read on from somewhere else (`XGROUP SETID`).
    Move {
        /// From where.
        position: Position,
    },
    /// Removes it (`XGROUP DESTROY`).
    Destroy,
    /// Adds a consumer (`XGROUP CREATECONSUMER`).
    CreateConsumer {
        /// Its name.
        consumer: &'a [u8],
    },
    /// Removes a consumer and forgets what is pending for it (`XGROUP DELCONSUMER`).
    DeleteConsumer {
        /// Its name.
        consumer: &'a [u8],
    },
    /// Entries are not pending any more (`XACK`).
    Acknowledge {
        /// Their ids, as text.
        ids: Strings<'a>,
    },
    /// Hands these pending entries to another consumer (`XCLAIM`).
    Claim {
        /// To which one, and on what condition.
        claim: Claim<'a>,
        /// Their ids, as text.
        ids: Strings<'a>,
        /// When they count as delivered.
        delivered: Delivered,
        /// How often they count as delivered (`RETRYCOUNT`).
        count: Option<u64>,
        /// Also entries that are not pending (`FORCE`).
        is_forced: bool,
        /// The group has read at least up to here (`LASTID`).
        last: Id,
    },
    /// The same for the next pending entries that meet the condition (`XAUTOCLAIM`).
    ClaimNext {
        /// To which consumer, and on what condition.
        claim: Claim<'a>,
        /// The least id to look at.
        start: Id,
        /// How many at most.
        count: u64,
    },
}

/// Which of the oldest entries are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// What stays.
    pub keep: Keep,
    /// With `~`: entries are trimmed by the hundred, and at most this many at once.
    pub roughly: Option<u64>,
}

/// What stays when a stream is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// The newest entries (`MAXLEN`).
    Newest {
        /// How many.
        len: u64,
    },
    /// The entries from an id on (`MINID`).
    From {
        /// That id.
        id: Id,
    },
}

/// How far a group has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The last id that it has read; without it, the last of the stream (`$`).
    pub last: Option<Id>,
    /// How many entries the stream had got up to there, if that is known (`ENTRIESREAD`).
    pub read: Option<u64>,
}

/// A consumer that takes over pending entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim<'a> {
    /// Its name.
    pub consumer: &'a [u8],
    /// Claims only entries that have been idle for at least this many milliseconds.
    pub idle_min: u64,
    /// It is told the ids alone, which does not count as a delivery (`JUSTID`).
    pub is_id_only: bool,
}

/// When a claimed entry counts as delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// Before the change (`IDLE`).
    Ago {
        /// The amount, in milliseconds.
        millis: u64,
    },
    /// At a point in time (`TIME`).
    At {
        /// That point.
        time: Timestamp,
    },
}

/// A consumer reads from some streams as a member of a group (`XREADGROUP`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupRead<'a> {
    /// The group.
    pub group: &'a [u8],
    /// The consumer.
    pub consumer: &'a [u8],
    /// How many entries of each stream at most.
    pub count: u64,
    /// Whether they are pending until they are acknowledged; not with `NOACK`.
    pub is_tracked: bool,
    /// The streams.
    pub keys: Strings<'a>,
    /// For each, `>` for new entries, or the id behind which the consumer wants its own pending entries again.
    pub ids: Strings<'a>,
}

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
