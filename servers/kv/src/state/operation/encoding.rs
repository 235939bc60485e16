//! Encodes a [`Change`] as the body of a log entry, and decodes it again.
//!
//! `Operation::encode` and `Operation::decode` handle the header: the *kind* (opcode) and the
//! timestamp. A transaction nests its changes in the same encoding, without timestamps. The
//! [parent module](super) has the layout of each kind. `put` and `take` are the encoder and the
//! decoder of the [`Layout`] trait.

use core::mem;

use super::options::{decode_set, set_flags};
use super::{
    Change, Comparison, Condition, DecodeError, ExpireCondition, Expiry, Layout, Transaction, text,
};
use crate::base::version::Version;
use crate::state::types::TypedChange;

// The kinds: the first byte of an encoded operation. The parent module has their layouts.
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
pub(super) const TRANSACTION: u8 = 11;
const SET_IF: u8 = 12;
const DELETE_IF: u8 = 13;
/// `Expire` with both `XX` and `LT`.
const EXPIRE_BOTH: u8 = 14;
const SET_MANY_NEW: u8 = 15;
const APPEND: u8 = 16;
const TAKE: u8 = 17;
const GET_AND_EXPIRE: u8 = 18;
// Kinds 19 and 20 are those of hashes and streams, which `state::types` assigns.
const READ_GROUP: u8 = 21;
const VALUE: u8 = 22;
const ENFORCE_BUDGET: u8 = 23;
/// The first of the kinds that are reserved for lists, sets and sorted sets, which `state::types`
/// assigns.
const TYPES_FIRST: u8 = 24;
const TYPES_LAST: u8 = 31;
const RAISE_BOUNDS: u8 = 32;
pub(super) const PART: u8 = 33;
const BITS: u8 = 34;
const PLACES: u8 = 35;
const RESTORE: u8 = 36;
/// The last of the kinds that are reserved for [`Version::SEVENTH`].
const SEVENTH_LAST: u8 = 63;
const PUBLISH: u8 = 64;
const PUBLISH_SHARDED: u8 = 65;
const EXACT_SUMS: u8 = 66;
pub(super) const SHARD: u8 = 254;
#[cfg(feature = "trial")]
const TRIAL: u8 = 0xff;

/// The version that introduced a kind.
pub(super) const fn version(kind: u8) -> Version {
    match kind {
        #[cfg(feature = "trial")]
        TRIAL => Version::TRIAL,
        TRANSACTION..=APPEND => Version::SECOND,
        TAKE..=READ_GROUP => Version::THIRD,
        PUBLISH | PUBLISH_SHARDED => Version::THIRD,
        VALUE | ENFORCE_BUDGET => Version::FOURTH,
        TYPES_FIRST..=TYPES_LAST => Version::FIFTH,
        SHARD => Version::SIXTH,
        RAISE_BOUNDS..=SEVENTH_LAST => Version::SEVENTH,
        EXACT_SUMS => Version::EIGHTH,
        _ => Version::FIRST,
    }
}

impl<'a> Change<'a> {
    /// The opcode of this change in the log.
    pub(super) const fn kind(&self) -> u8 {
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
            Change::Take { .. } => TAKE,
            Change::GetAndExpire { .. } => GET_AND_EXPIRE,
            Change::Typed(_, _, change) => change.kind(),
            Change::ReadGroup(..) => READ_GROUP,
            Change::Value(..) => VALUE,
            Change::Bits(..) => BITS,
            Change::Places(..) => PLACES,
            Change::Restore(..) => RESTORE,
            Change::EnforceBudget => ENFORCE_BUDGET,
            Change::RaiseBounds => RAISE_BOUNDS,
            Change::ExactSums => EXACT_SUMS,
            Change::Part(_) => PART,
            Change::Shard(_) => SHARD,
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

    /// Appends the change without its kind. If the change contains a time, returns that time's
    /// offset in `out`: a queued transaction (`Draft`) learns its times only at `EXEC`, and
    /// overwrites them then.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Option<usize> {
        let mut time_offset = None;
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
                    time_offset = Some(out.len());
                    at.put(out);
                }
                key.put(out);
                out.extend_from_slice(value);
            }
            Change::SetMany(strings) | Change::SetManyNew(strings) | Change::Delete(strings) => {
                strings.put(out)
            }
            Change::Append { key, value } => {
                key.put(out);
                out.extend_from_slice(value);
            }
            Change::DeleteIf { key, comparison } => {
                comparison.encode(out);
                out.extend_from_slice(key);
            }
            Change::Add { key, by } => {
                by.put(out);
                out.extend_from_slice(key);
            }
            Change::Expire { key, at, condition } => {
                condition.put(out);
                time_offset = Some(out.len());
                at.put(out);
                out.extend_from_slice(key);
            }
            Change::Persist { key } | Change::Take { key } => out.extend_from_slice(key),
            Change::GetAndExpire { key, at } => {
                // The time follows the byte that says whether there is one.
                time_offset = at.map(|_| out.len() + 1);
                at.put(out);
                out.extend_from_slice(key);
            }
            Change::Typed(key, now, change) => {
                if change.is_timed() {
                    time_offset = Some(out.len());
                    now.put(out);
                }
                key.put(out);
                change.put(out);
            }
            Change::ReadGroup(now, read) => {
                time_offset = Some(out.len());
                (now, read).put(out);
            }
            Change::Value(key, change) => (key, change).put(out),
            Change::Bits(key, change) => (key, change).put(out),
            Change::Places(key, places) => (key, places).put(out),
            Change::Restore(key, at, dump) => {
                time_offset = at.map(|_| out.len() + 1);
                (at, (key, dump)).put(out);
            }
            Change::Shard(change) => change.put(out),
            Change::Part(part) => part.put(out),
            Change::Clear | Change::EnforceBudget | Change::RaiseBounds | Change::ExactSums => {}
            Change::Publish {
                channel, message, ..
            } => {
                channel.put(out);
                out.extend_from_slice(message);
            }
            Change::Address { node, peer, client } => {
                node.put(out);
                peer.as_bytes().put(out);
                out.extend_from_slice(client.as_bytes());
            }
            Change::Vote { node, is_wanted } => (node, is_wanted).put(out),
            Change::Forget { node } => node.put(out),
            Change::Transaction(transaction) => transaction.encode(out),
            #[cfg(feature = "trial")]
            Change::Trial => {}
        }
        time_offset
    }

    /// Decodes a change of this kind, which must fill all of `bytes`.
    pub(super) fn decode(kind: u8, mut bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let rest = &mut bytes;
        // Each field consumes the front of `rest`, so the order of the fields below is the order of
        // the format. `mem::take` consumes all remaining bytes.
        let change = match kind {
            SET => decode_set(None, rest)?,
            SET_IF => decode_set(Some(Comparison::decode(rest)?), rest)?,
            SET_MANY => Change::SetMany(Layout::take(rest)?),
            SET_MANY_NEW => Change::SetManyNew(Layout::take(rest)?),
            APPEND => Change::Append {
                key: Layout::take(rest)?,
                value: mem::take(rest),
            },
            DELETE_IF => Change::DeleteIf {
                comparison: Comparison::decode(rest)?,
                key: mem::take(rest),
            },
            DELETE => Change::Delete(Layout::take(rest)?),
            ADD => Change::Add {
                by: Layout::take(rest)?,
                key: mem::take(rest),
            },
            EXPIRE | EXPIRE_BOTH => Change::Expire {
                condition: expire_condition(kind, Layout::take(rest)?)?,
                at: Layout::take(rest)?,
                key: mem::take(rest),
            },
            PERSIST => Change::Persist {
                key: mem::take(rest),
            },
            TAKE => Change::Take {
                key: mem::take(rest),
            },
            GET_AND_EXPIRE => Change::GetAndExpire {
                at: Layout::take(rest)?,
                key: mem::take(rest),
            },
            READ_GROUP => Change::ReadGroup(Layout::take(rest)?, Layout::take(rest)?),
            VALUE => Change::Value(Layout::take(rest)?, Layout::take(rest)?),
            BITS => Change::Bits(Layout::take(rest)?, Layout::take(rest)?),
            PLACES => Change::Places(Layout::take(rest)?, Layout::take(rest)?),
            RESTORE => {
                let (at, (key, dump)) = Layout::take(rest)?;
                Change::Restore(key, at, dump)
            }
            ENFORCE_BUDGET => Change::EnforceBudget,
            RAISE_BOUNDS => Change::RaiseBounds,
            EXACT_SUMS => Change::ExactSums,
            PART => Change::Part(Layout::take(rest)?),
            SHARD => Change::Shard(Layout::take(rest)?),
            CLEAR => Change::Clear,
            PUBLISH | PUBLISH_SHARDED => Change::Publish {
                channel: Layout::take(rest)?,
                message: mem::take(rest),
                is_sharded: kind == PUBLISH_SHARDED,
            },
            ADDRESS => Change::Address {
                node: Layout::take(rest)?,
                peer: text(Layout::take(rest)?)?,
                client: text(mem::take(rest))?,
            },
            VOTE => Change::Vote {
                node: Layout::take(rest)?,
                is_wanted: Layout::take(rest)?,
            },
            FORGET => Change::Forget {
                node: Layout::take(rest)?,
            },
            TRANSACTION => Change::Transaction(Transaction::decode(rest)?),
            #[cfg(feature = "trial")]
            TRIAL => Change::Trial,
            other => {
                // The collection types decode their own kinds, and reject unknown ones.
                let (now, key, change) = TypedChange::take(other, rest)?;
                Change::Typed(key, now, change)
            }
        };

        if !rest.is_empty() {
            return Err(DecodeError::Trailing);
        }
        Ok(change)
    }
}

/// Decodes the condition of an `Expire`. Version 1 of the log lacks `IfExpiringEarlier`, so that
/// condition has its own kind, `EXPIRE_BOTH`, which allows no other condition.
fn expire_condition(kind: u8, flags: u8) -> Result<ExpireCondition, DecodeError> {
    let condition = ExpireCondition::take(&mut [flags].as_slice())?;
    let expected_kind = match condition {
        ExpireCondition::IfExpiringEarlier => EXPIRE_BOTH,
        _ => EXPIRE,
    };
    if kind == expected_kind {
        Ok(condition)
    } else {
        Err(DecodeError::Flags(flags))
    }
}
