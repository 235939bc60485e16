//! What is replicated: one change to the map, as the bytes of one log entry.
//!
//! Replicating the client's command itself would be simpler, but `SET k v EX 10` means something else on
//! a replica that applies it a second later, and every replica would parse text again. An [`Operation`] is
//! what the leader made of a command: relative times are absolute, options are bits, and a stamp says
//! when the leader accepted it. Applying it needs no clock and no randomness, so it does the same everywhere.
//!
//! # Encoding
//!
//! One byte for the kind, eight for the stamp (milliseconds, little-endian), then by kind:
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
//! | 10 | `Vote` | node (8 bytes), whether it is to have one (1) |
//! | 11 | `Transaction` | see [`Transaction`] |
//! | 12 | `Set` if a value compares | comparison, then as kind 1 |
//! | 13 | `DeleteIf` | comparison, key to the end |
//! | 14 | `Expire` with `XX` and `LT` | as kind 5 |
//! | 15 | `SetManyNew` | as kind 2 |
//! | 16 | `Append` | key with its length, value to the end |
//! | 64, 65 | `Publish`, to a sharded channel | channel with its length, message to the end |
//!
//! A comparison is 0 for equal or 1 for different, and the value with its length.
//!
//! Counts and lengths are LEB128 of at most 5 bytes in their shortest form. Every operation has exactly
//! one encoding, and decoding is total: any bytes are an operation or a typed error. A kind is never used
//! again for something else, and whatever is new gets a kind of its own, which begins a [`Version`].

mod keys;
mod options;
mod strings;
mod transaction;

use core::error::Error;
use core::fmt;

use crate::timestamp::Timestamp;
use crate::version::Version;

pub use options::{Answer, Comparison, Condition, ExpireCondition, Expiry};
use options::{decode_set, expire_condition, expire_flags, set_flags};
pub use strings::Strings;
pub use transaction::{Draft, TimePlace, Transaction};

/// One change and when the leader accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation<'a> {
    /// The leader's clock when it accepted the command.
    pub stamp: Timestamp,
    /// What to do.
    pub change: Change<'a>,
}

/// What an operation does to the map or to the list of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Gives a key a value.
    Set {
        /// The key.
        key: &'a [u8],
        /// Its new value.
        value: &'a [u8],
        /// Whether to do it at all.
        condition: Condition<'a>,
        /// When the key goes away.
        expiry: Expiry,
        /// What the client wants to hear.
        answer: Answer,
    },
    /// Gives several keys values: key, value, key, value. A last key without a value is ignored.
    SetMany(Strings<'a>),
    /// The same, unless one of the keys has a value.
    SetManyNew(Strings<'a>),
    /// Adds to the end of what a key holds.
    Append {
        /// The key.
        key: &'a [u8],
        /// What to add.
        value: &'a [u8],
    },
    /// Removes keys.
    Delete(Strings<'a>),
    /// Removes a key if what it holds compares like that.
    DeleteIf {
        /// The key.
        key: &'a [u8],
        /// With what to compare it.
        comparison: Comparison<'a>,
    },
    /// Adds to the whole number a key holds; a missing key counts as 0.
    Add {
        /// The key.
        key: &'a [u8],
        /// What to add.
        by: i64,
    },
    /// Makes a key go away at a time; at once if that is not later than the stamp.
    Expire {
        /// The key.
        key: &'a [u8],
        /// When it goes away.
        at: Timestamp,
        /// Whether to do it at all.
        condition: ExpireCondition,
    },
    /// Makes a key stay.
    Persist {
        /// The key.
        key: &'a [u8],
    },
    /// Removes every key.
    Clear,
    /// Hands a message to the subscribers of a channel, on every node.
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
    /// Says whether a node whose address is known gets a vote once it has caught up.
    Vote {
        /// The node's id.
        node: u64,
        /// Whether it does.
        is_wanted: bool,
    },
    /// Forgets where a removed node listened.
    Forget {
        /// The node's id.
        node: u64,
    },
    /// Changes that take place together, or not at all.
    Transaction(Transaction<'a>),
    /// Does nothing. It stands for whatever a later release brings.
    #[cfg(feature = "trial")]
    Trial,
}

/// Why bytes are no operation: an entry of a newer release, or damage that no checksum caught.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The bytes end too early.
    Truncated,
    /// No operation has this kind.
    Kind(u8),
    /// No option has these bits.
    Flags(u8),
    /// A length or count is not in its shortest form or exceeds 32 bits.
    Length,
    /// Something follows the operation.
    Trailing,
    /// An address is not UTF-8.
    Address,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated => formatter.write_str("the operation ends too early"),
            Self::Kind(kind) => write!(formatter, "operation of unknown kind {kind}"),
            Self::Flags(flags) => write!(formatter, "operation with unknown options {flags:#010b}"),
            Self::Length => formatter.write_str("malformed length in an operation"),
            Self::Trailing => formatter.write_str("bytes after the end of an operation"),
            Self::Address => formatter.write_str("an address in an operation is not UTF-8"),
        }
    }
}

impl Error for DecodeError {}

const SET: u8 = 1;
const SET_MANY: u8 = 2;
const DELETE: u8 = 3;
const ADD: u8 = 4;
const EXPIRE: u8 = 5;
const PERSIST: u8 = 6;
const CLEAR: u8 = 7;
const ADDRESS: u8 = 8;
const FORGET: u8 = 9;
const VOTE: u8 = 10;
const TRANSACTION: u8 = 11;
const SET_IF: u8 = 12;
const DELETE_IF: u8 = 13;
const EXPIRE_BOTH: u8 = 14;
const SET_MANY_NEW: u8 = 15;
const APPEND: u8 = 16;
const PUBLISH: u8 = 64;
const PUBLISH_SHARDED: u8 = 65;
#[cfg(feature = "trial")]
const TRIAL: u8 = 0xff;

impl<'a> Operation<'a> {
    /// Appends the encoding. It is longer than the strings in it by at most 28 bytes, plus 5 per string.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.change.kind());
        push_time(out, self.stamp);
        self.change.encode(out);
    }

    /// Reads an operation that takes all of `bytes`.
    ///
    /// # Errors
    /// The bytes are no operation; see [`DecodeError`].
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut rest = bytes;
        let kind = take_byte(&mut rest)?;
        let stamp = take_time(&mut rest)?;
        let change = Change::decode(kind, rest)?;
        Ok(Self { stamp, change })
    }
}

impl<'a> Change<'a> {
    /// Appends what follows its kind. Returns where the time stands at which a key goes away, if there is one.
    fn encode(&self, out: &mut Vec<u8>) -> Option<usize> {
        let mut place = None;
        match *self {
            Change::Set {
                key,
                value,
                condition,
                expiry,
                answer,
            } => {
                if let Condition::If(comparison) = condition {
                    comparison.encode(out);
                }
                out.push(set_flags(condition, expiry, answer));
                if let Expiry::At(at) = expiry {
                    place = Some(out.len());
                    push_time(out, at);
                }
                strings::push(out, key);
                out.extend_from_slice(value);
            }
            Change::SetMany(strings) | Change::SetManyNew(strings) | Change::Delete(strings) => {
                strings.encode(out);
            }
            Change::Append { key, value } => {
                strings::push(out, key);
                out.extend_from_slice(value);
            }
            Change::DeleteIf { key, comparison } => {
                comparison.encode(out);
                out.extend_from_slice(key);
            }
            Change::Add { key, by } => {
                out.extend_from_slice(&by.to_le_bytes());
                out.extend_from_slice(key);
            }
            Change::Expire { key, at, condition } => {
                out.push(expire_flags(condition));
                place = Some(out.len());
                push_time(out, at);
                out.extend_from_slice(key);
            }
            Change::Persist { key } => out.extend_from_slice(key),
            Change::Clear => {}
            Change::Publish {
                channel, message, ..
            } => {
                strings::push(out, channel);
                out.extend_from_slice(message);
            }
            Change::Address { node, peer, client } => {
                out.extend_from_slice(&node.to_le_bytes());
                strings::push(out, peer.as_bytes());
                out.extend_from_slice(client.as_bytes());
            }
            Change::Vote { node, is_wanted } => {
                out.extend_from_slice(&node.to_le_bytes());
                out.push(u8::from(is_wanted));
            }
            Change::Forget { node } => out.extend_from_slice(&node.to_le_bytes()),
            Change::Transaction(transaction) => transaction.encode(out),
            #[cfg(feature = "trial")]
            Change::Trial => {}
        }
        place
    }

    /// Reads a change of this kind that takes all of `rest`.
    fn decode(kind: u8, mut rest: &'a [u8]) -> Result<Self, DecodeError> {
        let change = match kind {
            SET => decode_set(&mut rest)?,
            SET_IF => {
                let comparison = Comparison::decode(&mut rest)?;
                decode_set(&mut rest)?.only_if(comparison)?
            }
            SET_MANY => Change::SetMany(Strings::decode(&mut rest)?),
            SET_MANY_NEW => Change::SetManyNew(Strings::decode(&mut rest)?),
            APPEND => Change::Append {
                key: strings::take(&mut rest)?,
                value: core::mem::take(&mut rest),
            },
            DELETE_IF => Change::DeleteIf {
                comparison: Comparison::decode(&mut rest)?,
                key: core::mem::take(&mut rest),
            },
            DELETE => Change::Delete(Strings::decode(&mut rest)?),
            ADD => Change::Add {
                by: i64::from_le_bytes(take_array(&mut rest)?),
                key: core::mem::take(&mut rest),
            },
            EXPIRE | EXPIRE_BOTH => Change::Expire {
                condition: expire_condition(kind, take_byte(&mut rest)?)?,
                at: take_time(&mut rest)?,
                key: core::mem::take(&mut rest),
            },
            PERSIST => Change::Persist {
                key: core::mem::take(&mut rest),
            },
            CLEAR => Change::Clear,
            PUBLISH | PUBLISH_SHARDED => Change::Publish {
                channel: strings::take(&mut rest)?,
                message: core::mem::take(&mut rest),
                is_sharded: kind == PUBLISH_SHARDED,
            },
            ADDRESS => Change::Address {
                node: u64::from_le_bytes(take_array(&mut rest)?),
                peer: text(strings::take(&mut rest)?)?,
                client: text(core::mem::take(&mut rest))?,
            },
            VOTE => Change::Vote {
                node: u64::from_le_bytes(take_array(&mut rest)?),
                is_wanted: match take_byte(&mut rest)? {
                    0 => false,
                    1 => true,
                    unknown => return Err(DecodeError::Flags(unknown)),
                },
            },
            FORGET => Change::Forget {
                node: u64::from_le_bytes(take_array(&mut rest)?),
            },
            TRANSACTION => Change::Transaction(Transaction::decode(&mut rest)?),
            #[cfg(feature = "trial")]
            TRIAL => Change::Trial,
            unknown => return Err(DecodeError::Kind(unknown)),
        };
        if !rest.is_empty() {
            return Err(DecodeError::Trailing);
        }
        Ok(change)
    }

    /// Who can read it.
    pub fn version(&self) -> Version {
        match self {
            Change::Transaction(transaction) => transaction.version(),
            other => version(other.kind()),
        }
    }

    /// The first key that it is about.
    pub fn first_key(&self) -> Option<&'a [u8]> {
        match *self {
            Change::Set { key, .. }
            | Change::Append { key, .. }
            | Change::DeleteIf { key, .. }
            | Change::Add { key, .. }
            | Change::Expire { key, .. }
            | Change::Persist { key } => Some(key),
            Change::SetMany(keys) | Change::SetManyNew(keys) | Change::Delete(keys) => {
                keys.iter().next()
            }
            _ => None,
        }
    }

    const fn kind(&self) -> u8 {
        match self {
            Change::Set {
                condition: Condition::If(_),
                ..
            } => SET_IF,
            Change::Set { .. } => SET,
            Change::SetMany(_) => SET_MANY,
            Change::SetManyNew(_) => SET_MANY_NEW,
            Change::Append { .. } => APPEND,
            Change::Delete(_) => DELETE,
            Change::DeleteIf { .. } => DELETE_IF,
            Change::Add { .. } => ADD,
            Change::Expire {
                condition: ExpireCondition::IfExpiringEarlier,
                ..
            } => EXPIRE_BOTH,
            Change::Expire { .. } => EXPIRE,
            Change::Persist { .. } => PERSIST,
            Change::Clear => CLEAR,
            Change::Publish { is_sharded, .. } if *is_sharded => PUBLISH_SHARDED,
            Change::Publish { .. } => PUBLISH,
            Change::Address { .. } => ADDRESS,
            Change::Vote { .. } => VOTE,
            Change::Forget { .. } => FORGET,
            Change::Transaction(_) => TRANSACTION,
            #[cfg(feature = "trial")]
            Change::Trial => TRIAL,
        }
    }
}

/// A whole number as Redis reads it: no sign but a minus, no leading zeros, no blanks.
pub fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let plain = match digits {
        [b'0'] => text.len() == 1,
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    let text = plain.then(|| core::str::from_utf8(text).ok()).flatten()?;
    text.parse().ok()
}

/// Who can read an encoded operation.
pub fn version_of(operation: &[u8]) -> Version {
    match operation.first() {
        None => Version::FIRST,
        // What is in it counts too.
        Some(&TRANSACTION) => Operation::decode(operation)
            .map_or(Version::LATEST, |operation| operation.change.version()),
        Some(kind) => version(*kind),
    }
}

/// The first key of each change in an encoded operation.
pub fn first_keys_of(operation: &[u8]) -> impl Iterator<Item = &[u8]> {
    let operation = Operation::decode(operation).ok();
    let change = operation.map(|operation| operation.change);
    let several = change.and_then(|change| match change {
        Change::Transaction(transaction) => Some(transaction.changes()),
        _ => None,
    });
    let all = change.into_iter().chain(several.into_iter().flatten());
    all.filter_map(|change| change.first_key())
}

const fn version(kind: u8) -> Version {
    match kind {
        #[cfg(feature = "trial")]
        TRIAL => Version::TRIAL,
        TRANSACTION..=APPEND => Version::SECOND,
        PUBLISH | PUBLISH_SHARDED => Version::THIRD,
        _ => Version::FIRST,
    }
}

fn push_time(out: &mut Vec<u8>, time: Timestamp) {
    out.extend_from_slice(&time.0.to_le_bytes());
}

fn take_time(rest: &mut &[u8]) -> Result<Timestamp, DecodeError> {
    take_array(rest).map(|bytes| Timestamp(u64::from_le_bytes(bytes)))
}

fn take_byte(rest: &mut &[u8]) -> Result<u8, DecodeError> {
    take_array(rest).map(|[byte]| byte)
}

fn take_array<const LEN: usize>(rest: &mut &[u8]) -> Result<[u8; LEN], DecodeError> {
    let (bytes, tail) = rest.split_first_chunk().ok_or(DecodeError::Truncated)?;
    *rest = tail;
    Ok(*bytes)
}

fn text(bytes: &[u8]) -> Result<&str, DecodeError> {
    core::str::from_utf8(bytes).map_err(|_| DecodeError::Address)
}

#[cfg(test)]
mod tests;
