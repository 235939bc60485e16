//! The replicated operation: one change to the map, encoded as one log entry.
//!
//! Replicating the client's command would be simpler, but `SET k v EX 10` means something else on a
//! replica that applies it a second later, and every replica would have to parse it again. The
//! leader therefore turns a command into an [`Operation`]: relative times become absolute, options
//! become bits, and a timestamp (the *stamp*) records when it was accepted. Applying it needs no
//! clock and no randomness, so [`Store::apply`](super::store::Store::apply) is deterministic.
//!
//! # Encoding
//!
//! One byte for the *kind* (the opcode), eight for the stamp (milliseconds, little-endian), and
//! then the fields of the kind. A field that runs "to the end" takes all remaining bytes.
//!
//! | kind | change | layout |
//! |---|---|---|
//! | 1 | `Set` | flags, time if the flags say so, key length, key, value to the end |
//! | 2 | `SetMany` | count of strings, then each with its length: key, value, key, value |
//! | 3 | `Delete` | count of keys, then each with its length |
//! | 4 | `Add` | amount (8 bytes, signed), key to the end |
//! | 5 | `Expire` | condition, time (8 bytes), key to the end |
//! | 6 | `Persist` | key to the end |
//! | 7 | `Clear` | nothing |
//! | 8 | `Address` | node (8 bytes), peer address with its length, client address to the end |
//! | 9 | `Forget` | node (8 bytes) |
//! | 10 | `Vote` | node (8 bytes), whether it should be a voter (1 byte) |
//! | 11 | `Transaction` | see [`Transaction`] |
//! | 12 | `Set` with `IFEQ` or `IFNE` | comparison, then as kind 1 |
//! | 13 | `DeleteIf` | comparison, key to the end |
//! | 14 | `Expire` with `XX` and `LT` | as kind 5 |
//! | 15 | `SetManyNew` | as kind 2 |
//! | 16 | `Append` | key with its length, value to the end |
//! | 17 | `Take` | key to the end |
//! | 18 | `GetAndExpire` | whether the key expires (1 byte), its expiry if so (8), key to the end |
//! | 19 | `Typed`, a hash | key with its length, a [`HashChange`](super::types::hash::HashChange) |
//! | 20 | `Typed`, a stream | time (8 bytes), key with its length, a [`StreamChange`](super::types::stream::StreamChange) |
//! | 21 | `ReadGroup` | time (8 bytes), a [`GroupRead`] |
//! | 22 | `Value` | key with its length, a [`ValueChange`] |
//! | 23 | `EnforceBudget` | nothing |
//! | 24 to 26 | `Typed`, a list, set or sorted set | key with its length, a [`TypedChange`] |
//! | 32 | `RaiseBounds` | nothing |
//! | 33 | `Part` | a [`Part`] |
//! | 34 | `Bits` | key with its length, a [`BitChange`] |
//! | 35 | `Places` | key with its length, [`Places`] |
//! | 36 | `Restore` | expiry as in kind 18, key with its length, a [`Dump`] |
//! | 64, 65 | `Publish`, to a sharded channel | channel with its length, message to the end |
//! | 66 | `ExactSums` | nothing |
//! | 254 | `Shard` | a [`ShardChange`] |
//!
//! A comparison is one byte, 0 for equal or 1 for different, and then the value with its length.
//!
//! Counts and lengths are LEB128 of at most 5 bytes, in their shortest form. Every operation has
//! exactly one encoding, and decoding is total: any bytes give an operation or a typed error. A
//! kind is never reused. A new change gets a new kind, which begins a new [`Version`].

mod encoding;
mod error;
mod keys;
mod layout;
mod number;
mod options;
mod part;
mod shard;
mod strings;
mod transaction;
mod value;

use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::bits::BitChange;
use crate::state::store::Dump;
use crate::state::types::TypedChange;
use crate::state::types::stream::GroupRead;
use crate::state::types::zset::Places;

use encoding::{TRANSACTION, version};
pub use error::DecodeError;
pub(crate) use layout::{Layout, layout, text};
pub(crate) use number::{Decimal, decimal_sum};
pub use number::{decimal, integer};
pub use options::{Answer, Comparison, Condition, ExpireCondition, Expiry};
pub use part::Part;
pub use shard::{Plan, ShardChange};
pub use strings::Strings;
pub use transaction::{Draft, TimePlace, Transaction};
pub use value::ValueChange;

/// One change, and the time at which the leader accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation<'a> {
    /// The leader's clock when it accepted the command.
    pub stamp: Timestamp,
    /// The change to apply.
    pub change: Change<'a>,
}

/// What an operation does to the map or to the list of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Sets a key's string.
    Set {
        /// The key.
        key: &'a [u8],
        /// Its new value.
        value: &'a [u8],
        /// The condition under which the change is made.
        condition: Condition<'a>,
        /// The key's new expiry.
        expiry: Expiry,
        /// The form of the reply.
        answer: Answer,
    },
    /// Sets several keys, given as alternating keys and values. A last key without a value is
    /// ignored.
    SetMany(Strings<'a>),
    /// Like `SetMany`, but does nothing if any of the keys exists.
    SetManyNew(Strings<'a>),
    /// Appends to a key's string.
    Append {
        /// The key.
        key: &'a [u8],
        /// The bytes to append.
        value: &'a [u8],
    },
    /// Removes keys.
    Delete(Strings<'a>),
    /// Removes a key if its value satisfies a comparison.
    DeleteIf {
        /// The key.
        key: &'a [u8],
        /// The comparison that the value must satisfy.
        comparison: Comparison<'a>,
    },
    /// Adds to the integer that a key holds. A missing key counts as 0.
    Add {
        /// The key.
        key: &'a [u8],
        /// The amount to add.
        by: i64,
    },
    /// Sets a key's expiry. The key expires at once if that is not later than the stamp.
    Expire {
        /// The key.
        key: &'a [u8],
        /// The time at which it expires.
        at: Timestamp,
        /// The condition under which the change is made.
        condition: ExpireCondition,
    },
    /// Removes a key's expiry.
    Persist {
        /// The key.
        key: &'a [u8],
    },
    /// Removes a key that holds a string, and returns the string.
    Take {
        /// The key.
        key: &'a [u8],
    },
    /// Sets or removes the expiry of a key that holds a string, and returns the string.
    GetAndExpire {
        /// The key.
        key: &'a [u8],
        /// The new expiry. `None` removes the expiry.
        at: Option<Timestamp>,
    },
    /// Changes a collection: the first key, a time, and the change. For a stream, the time is the
    /// leader's clock, from which entry ids and delivery times are derived. For other types it is
    /// zero.
    Typed(&'a [u8], Timestamp, TypedChange<'a>),
    /// Delivers stream entries to a consumer of a group, at the given time.
    ReadGroup(Timestamp, GroupRead<'a>),
    /// Edits the string of a key, or renames or copies the key.
    Value(&'a [u8], ValueChange<'a>),
    /// Changes the string of a key as a bitmap or a HyperLogLog.
    Bits(&'a [u8], BitChange<'a>),
    /// Adds geographic locations to a sorted set.
    Places(&'a [u8], Places<'a>),
    /// Sets a key to a value from `DUMP`, with an optional expiry.
    Restore(&'a [u8], Option<Timestamp>, Dump<'a>),
    /// Changes no key. It raises the log to [`Version::FOURTH`], from which every entry is checked
    /// against the work [budget](crate::base::budget).
    EnforceBudget,
    /// Changes no key. It raises the log to [`Version::SEVENTH`], which allows longer strings and
    /// larger deletions.
    RaiseBounds,
    /// Changes no key. It raises the log to [`Version::EIGHTH`], from which decimal numbers are
    /// added exactly.
    ExactSums,
    /// A part of an operation that is too long for one entry.
    Part(Part<'a>),
    /// Removes every key.
    Clear,
    /// Delivers a message to the subscribers of a channel, on every node.
    Publish {
        /// The channel.
        channel: &'a [u8],
        /// The message.
        message: &'a [u8],
        /// Whether the channel is one of `SSUBSCRIBE`.
        is_sharded: bool,
    },
    /// Records where a node listens, for its peers and for `MOVED`.
    Address {
        /// The node's id.
        node: u64,
        /// Where it listens for other nodes.
        peer: &'a str,
        /// Where it listens for clients.
        client: &'a str,
    },
    /// Sets whether a node with a known address becomes a voter once it has caught up.
    Vote {
        /// The node's id.
        node: u64,
        /// `true` for a voter, `false` for a learner.
        is_wanted: bool,
    },
    /// Deletes the address of a removed node.
    Forget {
        /// The node's id.
        node: u64,
    },
    /// Changes that are applied together, or not at all.
    Transaction(Transaction<'a>),
    /// Changes this group's sharding state.
    Shard(ShardChange<'a>),
    /// Does nothing. In tests of upgrades, it represents an operation of a later release.
    #[cfg(feature = "trial")]
    Trial,
}

impl<'a> Operation<'a> {
    /// Appends the encoded operation to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.change.kind());
        self.stamp.put(out);
        self.change.encode(out);
    }

    /// Decodes an operation, which must fill all of `bytes`.
    ///
    /// # Errors
    /// The bytes are not a valid operation; see [`DecodeError`].
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut rest = bytes;
        let kind = u8::take(&mut rest)?;
        let stamp = Timestamp::take(&mut rest)?;
        let change = Change::decode(kind, rest)?;
        Ok(Self { stamp, change })
    }
}

impl Change<'_> {
    /// The version that a node must support to decode this change.
    pub fn version(&self) -> Version {
        match self {
            Change::Transaction(transaction) => transaction.version(),
            other => version(other.kind()),
        }
    }
}

/// The version that a node must support to decode an encoded operation.
pub fn version_of(operation: &[u8]) -> Version {
    match operation.first() {
        None => Version::FIRST,
        // A transaction needs the latest version among its changes.
        Some(&TRANSACTION) => Operation::decode(operation)
            .map_or(Version::LATEST, |operation| operation.change.version()),
        Some(kind) => version(*kind),
    }
}

/// Returns the first key of each change in an encoded operation, for prefetching. An operation that
/// cannot be decoded yields none.
pub fn first_keys_of(operation: &[u8]) -> impl Iterator<Item = &[u8]> {
    let operation = Operation::decode(operation).ok();
    let change = operation.map(|operation| operation.change);
    let nested = change.and_then(|change| match change {
        Change::Transaction(transaction) => Some(transaction.changes()),
        _ => None,
    });
    let all = change.into_iter().chain(nested.into_iter().flatten());
    all.filter_map(|change| change.own_keys().next())
}

#[cfg(test)]
mod tests;
