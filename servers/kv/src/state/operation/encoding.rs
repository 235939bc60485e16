//! Encodes a [`Change`] as the body of a log entry, and decodes it again.
//!
//! `Operation::encode` and `Operation::decode` handle the header: the *kind* (opcode) and the
//! timestamp. A transaction nests its changes in the same encoding, without timestamps. The
//! [parent module](super) has the layout of each kind. `put` and `take` are the encoder and the
//! decoder of the [`Layout`] trait.

#[cfg(feature = "trial")]
use super::TRIAL;
use super::options::{decode_set, expire_condition, expire_flags, set_flags};
use super::{
    ADD, ADDRESS, APPEND, BITS, CLEAR, DELETE, DELETE_IF, ENFORCE_BUDGET, EXPIRE, EXPIRE_BOTH,
    FORGET, GET_AND_EXPIRE, PART, PERSIST, PLACES, PUBLISH, PUBLISH_SHARDED, RAISE_BOUNDS,
    READ_GROUP, RESTORE, SET, SET_IF, SET_MANY, SET_MANY_NEW, SHARD, TAKE, TRANSACTION, VALUE,
    VOTE,
};
use super::{Change, Comparison, Condition, DecodeError, Expiry, Layout, Strings, Transaction};
use super::{push_time, strings, take_array, take_byte, take_time};
use crate::state::types::TypedChange;

impl<'a> Change<'a> {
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
                time_offset = Some(out.len());
                push_time(out, at);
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
            Change::Clear | Change::EnforceBudget | Change::RaiseBounds => {}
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
        time_offset
    }

    /// Decodes a change of this kind, which must fill all of `rest`.
    pub(super) fn decode(kind: u8, mut rest: &'a [u8]) -> Result<Self, DecodeError> {
        // Each field consumes the front of `rest`, so the order of the fields below is the order of
        // the format. `core::mem::take` consumes all remaining bytes.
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
            TAKE => Change::Take {
                key: core::mem::take(&mut rest),
            },
            GET_AND_EXPIRE => Change::GetAndExpire {
                at: Layout::take(&mut rest)?,
                key: core::mem::take(&mut rest),
            },
            READ_GROUP => Change::ReadGroup(Layout::take(&mut rest)?, Layout::take(&mut rest)?),
            VALUE => Change::Value(Layout::take(&mut rest)?, Layout::take(&mut rest)?),
            BITS => Change::Bits(Layout::take(&mut rest)?, Layout::take(&mut rest)?),
            PLACES => Change::Places(Layout::take(&mut rest)?, Layout::take(&mut rest)?),
            RESTORE => {
                let (at, (key, dump)) = Layout::take(&mut rest)?;
                Change::Restore(key, at, dump)
            }
            ENFORCE_BUDGET => Change::EnforceBudget,
            RAISE_BOUNDS => Change::RaiseBounds,
            PART => Change::Part(Layout::take(&mut rest)?),
            SHARD => Change::Shard(Layout::take(&mut rest)?),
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
                is_wanted: Layout::take(&mut rest)?,
            },
            FORGET => Change::Forget {
                node: u64::from_le_bytes(take_array(&mut rest)?),
            },
            TRANSACTION => Change::Transaction(Transaction::decode(&mut rest)?),
            #[cfg(feature = "trial")]
            TRIAL => Change::Trial,
            other => {
                // The collection types decode their own kinds, and reject unknown ones.
                let (now, key, change) = TypedChange::take(other, &mut rest)?;
                Change::Typed(key, now, change)
            }
        };

        if !rest.is_empty() {
            return Err(DecodeError::Trailing);
        }
        Ok(change)
    }
}

/// Decodes the address of a node, which must be UTF-8.
fn text(bytes: &[u8]) -> Result<&str, DecodeError> {
    core::str::from_utf8(bytes).map_err(|_| DecodeError::Address)
}
