//! The parsed commands that read the *map*, the replicated key-value state.
//!
//! The command parsers build a [`Read`], the server routes it by its keys, and
//! [`answer::read`](crate::state::answer::read) executes it. A read does not enter the log. Its
//! arguments are borrowed from the connection's buffer.

use super::{Args, Aspect, Block, Scan, Unit};
use crate::state::bits::BitRead;
use crate::state::types::TypedRead;
use crate::state::types::stream::Follow;

/// A command that reads the map. Where a variant other than `Keys` begins with a byte string, that
/// is its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read<'a> {
    /// `GET`.
    Get(&'a [u8]),
    /// `MGET`.
    GetMany(Args<'a>),
    /// `EXISTS`, `TOUCH`: counts the keys that exist. A key that is named twice counts twice.
    Exists(Args<'a>),
    /// `GETRANGE`: the first and the last position, from the end if negative.
    Range(&'a [u8], i64, i64),
    /// `STRLEN`.
    Length(&'a [u8]),
    /// `TYPE`.
    Type(&'a [u8]),
    /// `DUMP`.
    Dump(&'a [u8]),
    /// `MEMORY USAGE`, `OBJECT`.
    Inspect(&'a [u8], Aspect),
    /// A read of a bitmap or a HyperLogLog, with its first key.
    Bits(&'a [u8], BitRead<'a>),
    /// `TTL`, `PTTL`, `EXPIRETIME`, `PEXPIRETIME`.
    Expiry(&'a [u8], Unit),
    /// `DBSIZE`.
    Size,
    /// `RANDOMKEY`.
    RandomKey,
    /// `KEYS`: the glob pattern that keys must match.
    Keys(&'a [u8]),
    /// `SCAN`.
    Scan(Scan<'a>),
    /// A read of a collection, with its first key.
    Typed(&'a [u8], TypedRead<'a>),
    /// `XREAD`, with its `BLOCK` option. In a transaction or a script it does not wait.
    Follow(Follow<'a>, Option<Block>),
}

impl<'a> Read<'a> {
    /// Calls `visit` with each key that the command names.
    pub fn keys(&self, visit: &mut dyn FnMut(&'a [u8])) {
        match *self {
            Self::GetMany(keys) | Self::Exists(keys) => keys.iter().for_each(visit),
            Self::Follow(follow, _) => follow.keys.iter().for_each(visit),
            Self::Bits(key, BitRead::Distinct(others)) => {
                visit(key);
                others.iter().for_each(visit);
            }
            Self::Typed(key, read) => {
                visit(key);
                read.inner().other_keys(visit);
            }
            _ => self.first_key().into_iter().for_each(visit),
        }
    }

    /// The first key, whose slot a `MOVED` redirection names.
    pub fn first_key(&self) -> Option<&'a [u8]> {
        match *self {
            Self::Get(key)
            | Self::Length(key)
            | Self::Type(key)
            | Self::Range(key, ..)
            | Self::Expiry(key, _)
            | Self::Typed(key, _)
            | Self::Bits(key, _)
            | Self::Inspect(key, _)
            | Self::Dump(key) => Some(key),
            Self::Follow(follow, _) => follow.keys.at(0),
            Self::Size | Self::RandomKey | Self::Keys(_) | Self::Scan(_) => None,
            Self::GetMany(keys) | Self::Exists(keys) => keys.at(0),
        }
    }
}
