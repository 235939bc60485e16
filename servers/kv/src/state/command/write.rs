//! Parsed commands that change the map, and their conversion into log entries.
//!
//! The command parsers return a [`Write`]. It still has times as the client gave them, such as "in
//! ten seconds". When the leader accepts the command, [`Write::operation`] makes them absolute and
//! returns the [`Operation`] to replicate. The operation's *stamp* is the leader's time at that
//! moment.
//!
//! A few variants are not client commands: the leader proposes them for its own purposes.

use super::{Block, Command, Parsed};
use crate::base::timestamp::{Now, Timestamp};
use crate::state::operation::{
    Answer, Change, Condition, ExpireCondition, Expiry, Operation, Part, ShardChange, Strings,
    Transaction,
};
use crate::state::store::Dump;
use crate::state::types::TypedChange;
use crate::state::types::stream::{Delivered, GroupChange, GroupRead, StreamChange};

/// A command that changes the map, with times as the client gave them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write<'a> {
    /// `SET`, and the older `SETNX`, `SETEX`, `PSETEX` and `GETSET`.
    Set {
        /// The key.
        key: &'a [u8],
        /// Its new value.
        value: &'a [u8],
        /// `NX`, `XX`, `IFEQ`, `IFNE`.
        condition: Condition<'a>,
        /// `EX`, `PX`, `EXAT`, `PXAT`, `KEEPTTL`.
        expiry: Expiry<When>,
        /// `GET`.
        answer: Answer,
    },
    /// `DEL`, `UNLINK`.
    Delete(Strings<'a>),
    /// `GETEX` with an option.
    GetAndExpire {
        /// The key.
        key: &'a [u8],
        /// The new expiry, or `None` for `PERSIST`.
        at: Option<When>,
    },
    /// `EXPIRE`, `PEXPIRE`, `EXPIREAT`, `PEXPIREAT`.
    Expire {
        /// The key.
        key: &'a [u8],
        /// The time at which the key expires.
        at: When,
        /// `NX`, `XX`, `GT`, `LT`.
        condition: ExpireCondition,
    },
    /// A change to a collection, with its first key.
    Typed(&'a [u8], TypedChange<'a>),
    /// A pop that waits for an item: its first key, the pop, and the timeout. In a transaction or a
    /// script it does not wait.
    Blocking(&'a [u8], TypedChange<'a>, Block),
    /// `XREADGROUP`, with its `BLOCK` timeout. In a transaction or a script it does not wait.
    ReadGroup(GroupRead<'a>, Option<Block>),
    /// `RESTORE`: the key, its expiry, and the serialized value.
    Restore(&'a [u8], Option<When>, Dump<'a>),
    /// Makes every replica check later entries against the work [budget](crate::base::budget). The
    /// leader proposes it before the first entry that could exceed the budget.
    EnforceBudget,
    /// Raises the limits on the length of a string and the size of a deletion to those of version 7
    /// of the log. The leader proposes it before the first entry that may need them.
    RaiseBounds,
    /// Raises the log to version 8, in which decimal numbers are added exactly. The leader proposes
    /// it before the first entry that adds them.
    ExactSums,
    /// A part of a write that is too long for one entry, with the stamp of that write.
    Part(Timestamp, Part<'a>),
    /// A change to this group's sharding state.
    Shard(ShardChange<'a>),
    /// `FLUSHALL`, `FLUSHDB`.
    Clear,
    /// `PUBLISH`, `SPUBLISH`.
    Publish {
        /// The channel.
        channel: &'a [u8],
        /// The message.
        message: &'a [u8],
        /// Whether it is `SPUBLISH`.
        is_sharded: bool,
    },
    /// `EXEC`.
    Transaction(Transaction<'a>),
    /// Any other write. It has no time in it, and so enters the log as it is.
    Untimed(Change<'a>),
}

/// A time as a client gives it, relative or absolute, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Relative to now; in the past if negative.
    In(i64),
    /// Since 1970, by the wall clock.
    At(i64),
    /// Now, left as the wall clock shows it, for the id of a stream entry.
    Date,
}

impl When {
    /// Converts this time to the clock that keys expire by, given the current time `now`.
    pub fn since(self, now: Now) -> Timestamp {
        match self {
            Self::In(millis) => now.time.saturating_add(millis),
            Self::Date => now.wall(),
            Self::At(millis) => {
                // After a jump of the wall clock, the expiry clock is `now.ahead` ahead of it.
                Timestamp::default().saturating_add(millis.saturating_add(now.ahead))
            }
        }
    }
}

/// The time in an `XCLAIM … TIME`, which the client gives by the wall clock.
fn delivery_date<'a>(change: &'a mut TypedChange<'_>) -> Option<&'a mut Timestamp> {
    let TypedChange::Stream(StreamChange::Group { change, .. }) = change else {
        return None;
    };
    match change {
        GroupChange::Claim {
            delivered: Delivered::At { time },
            ..
        } => Some(time),
        _ => None,
    }
}

impl<'a> Write<'a> {
    /// Whether the write can only make the map smaller.
    pub fn only_deletes(&self) -> bool {
        match self {
            Self::Typed(_, change) | Self::Blocking(_, change, _) => change.inner().only_deletes(),
            Self::Delete(_) | Self::Clear => true,
            Self::Untimed(change) => {
                matches!(change, Change::DeleteIf { .. } | Change::Take { .. })
            }
            // A large deletion may have to wait for such an entry, so it counts as a deletion.
            Self::RaiseBounds | Self::ExactSums => true,
            _ => false,
        }
    }

    /// The total length of the string values that the write stores or compares.
    pub fn string_bytes(&self) -> usize {
        self.change(Now::default()).string_bytes()
    }

    /// Converts the times in the payload of a `RESTORE` from the wall clocks to the group's time.
    /// [`operation`](Self::operation) cannot do that, because the new payload needs a `buffer`.
    /// `now` is called only for a `RESTORE`.
    pub fn in_group_time(self, now: impl FnOnce() -> Now, buffer: &'a mut Vec<u8>) -> Self {
        if let Self::Restore(key, at, mut dump) = self
            && let Some(payload) = dump.shifted(now().ahead)
        {
            *buffer = payload;
            dump.payload = buffer;
            return Self::Restore(key, at, dump);
        }
        self
    }

    /// The operation to replicate if the leader accepts the command at `now`.
    pub fn operation(&self, now: Now) -> Operation<'a> {
        let (stamp, change) = match *self {
            // The reads of a transaction are answered as of the stamp of its last part.
            Self::Part(stamp, part) => (stamp, Change::Part(part)),
            _ => (now.time, self.change(now)),
        };
        Operation { stamp, change }
    }

    /// The change to replicate, with relative times made absolute from `now`.
    pub fn change(&self, now: Now) -> Change<'a> {
        match *self {
            Self::Set {
                key,
                value,
                condition,
                expiry,
                answer,
            } => Change::Set {
                key,
                value,
                condition,
                expiry: match expiry {
                    Expiry::Never => Expiry::Never,
                    Expiry::Keep => Expiry::Keep,
                    Expiry::At(when) => Expiry::At(when.since(now)),
                },
                answer,
            },
            Self::Untimed(change) => change,
            Self::Delete(keys) => Change::Delete(keys),
            Self::GetAndExpire { key, at } => {
                let at = at.map(|at| at.since(now));
                Change::GetAndExpire { key, at }
            }
            Self::Expire { key, at, condition } => {
                let at = at.since(now);
                Change::Expire { key, at, condition }
            }
            Self::Typed(key, mut change) | Self::Blocking(key, mut change, _) => {
                if let Some(date) = delivery_date(&mut change) {
                    *date = date.saturating_add(now.ahead);
                }
                let time = self.when().map(|when| when.since(now));
                Change::Typed(key, time.unwrap_or_default(), change)
            }
            Self::ReadGroup(read, _) => Change::ReadGroup(now.time, read),
            Self::Restore(key, at, dump) => Change::Restore(key, at.map(|at| at.since(now)), dump),
            Self::EnforceBudget => Change::EnforceBudget,
            Self::RaiseBounds => Change::RaiseBounds,
            Self::ExactSums => Change::ExactSums,
            Self::Part(_, part) => Change::Part(part),
            Self::Shard(change) => Change::Shard(change),
            Self::Clear => Change::Clear,
            Self::Publish {
                channel,
                message,
                is_sharded,
            } => Change::Publish {
                channel,
                message,
                is_sharded,
            },
            Self::Transaction(transaction) => Change::Transaction(transaction),
        }
    }

    /// Returns the time that the change will contain: the key's expiry if the client gave one, or
    /// the current time for a stream. `None` if the change contains no time.
    pub fn when(&self) -> Option<When> {
        match *self {
            Self::Set {
                expiry: Expiry::At(when),
                ..
            } => Some(when),
            Self::Expire { at, .. } => Some(at),
            Self::GetAndExpire { at, .. } | Self::Restore(_, at, _) => at,
            Self::Typed(_, TypedChange::Stream(StreamChange::Add { .. })) => Some(When::Date),
            Self::Typed(_, change) if change.is_timed() => Some(When::In(0)),
            Self::ReadGroup(..) => Some(When::In(0)),
            _ => None,
        }
    }

    /// Whether the write has a date besides the time of [`when`](Self::when): it is an
    /// `XCLAIM … TIME`, or the `RESTORE` of a stream with consumers.
    pub fn has_delivery_date(&self) -> bool {
        match *self {
            Self::Typed(_, mut change) => delivery_date(&mut change).is_some(),
            Self::Restore(_, _, dump) => dump.has_times(),
            _ => false,
        }
    }

    /// The first key, whose slot a `MOVED` redirection names. A transaction needs none, because one
    /// node serves all slots of a group.
    pub fn first_key(&self) -> Option<&'a [u8]> {
        match *self {
            // The most common write is spared the conversion below.
            Self::Set { key, .. } => Some(key),
            // A change names no key for a message, which is redirected by its channel.
            Self::Publish { channel, .. } => Some(channel),
            _ => self.change(Now::default()).own_keys().next(),
        }
    }
}

/// Builds the parsed command for a change that has no time in it.
pub(crate) fn untimed(change: Change<'_>) -> Parsed<'_> {
    Ok(Command::Write(Write::Untimed(change)))
}
