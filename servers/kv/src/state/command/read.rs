//! Commands that look into the map.

use super::{Args, Aspect, Block};
use crate::state::bits::BitRead;
use crate::state::types::TypedRead;
use crate::state::types::stream::Follow;

/// A command that looks into the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read<'a> {
    /// `GET`.
    Get(&'a [u8]),
    /// `MGET`.
    GetMany(Args<'a>),
    /// `EXISTS`, `TOUCH`: how many of the keys there are, those named twice counted twice.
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
    /// A question about a bitmap or a HyperLogLog, given by its first key.
    Bits(&'a [u8], BitRead<'a>),
    /// `TTL`.
    LifetimeSeconds(&'a [u8]),
    /// `PTTL`.
    LifetimeMillis(&'a [u8]),
    /// `EXPIRETIME`.
    ExpirySeconds(&'a [u8]),
    /// `PEXPIRETIME`.
    ExpiryMillis(&'a [u8]),
    /// `DBSIZE`.
    Size,
    /// `RANDOMKEY`.
    RandomKey,
    /// `KEYS`.
    Keys {
        /// What they look like.
        pattern: &'a [u8],
    },
    /// `SCAN`.
    Scan {
        /// Where to go on; 0 at first.
        cursor: u64,
        /// `COUNT`.
        count: u64,
        /// `MATCH`.
        pattern: Option<&'a [u8]>,
        /// `TYPE`.
        type_name: Option<&'a [u8]>,
    },
    /// A question about a collection, given by its first key.
    Typed(&'a [u8], TypedRead<'a>),
    /// `XREAD`. In a transaction or a script it does not wait.
    Follow(Follow<'a>, Option<Block>),
}

impl<'a> Read<'a> {
    /// Shows each key that it names.
    pub fn keys(&self, show: &mut dyn FnMut(&'a [u8])) {
        match *self {
            Self::GetMany(keys) | Self::Exists(keys) => keys.iter().for_each(show),
            Self::Follow(follow, _) => follow.keys.iter().for_each(show),
            Self::Bits(key, BitRead::Distinct(others)) => {
                show(key);
                others.iter().for_each(show);
            }
            Self::Typed(key, read) => {
                show(key);
                read.other_keys(show);
            }
            _ => self.first_key().into_iter().for_each(show),
        }
    }

    /// The first key, whose slot `MOVED` names.
    pub fn first_key(&self) -> Option<&'a [u8]> {
        match *self {
            Self::Get(key) | Self::Length(key) | Self::Type(key) | Self::Range(key, ..) => {
                Some(key)
            }
            Self::LifetimeSeconds(key) | Self::LifetimeMillis(key) => Some(key),
            Self::ExpirySeconds(key) | Self::ExpiryMillis(key) => Some(key),
            Self::Typed(key, _) | Self::Bits(key, _) | Self::Inspect(key, _) => Some(key),
            Self::Dump(key) => Some(key),
            Self::Follow(follow, _) => follow.keys.at(0),
            Self::Size | Self::RandomKey | Self::Keys { .. } | Self::Scan { .. } => None,
            Self::GetMany(keys) | Self::Exists(keys) => keys.at(0),
        }
    }
}
