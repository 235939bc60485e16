//! The options of a change: its condition, its expiry, and the reply that its client wants.

use super::{Change, DecodeError, EXPIRE_BOTH, strings, take_byte, take_time};
use crate::base::timestamp::Timestamp;

/// When a `Set` takes place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition<'a> {
    /// Always.
    #[default]
    Always,
    /// Only if the key has no value (`NX`).
    IfAbsent,
    /// Only if the key has a value (`XX`).
    IfPresent,
    /// Only if its value compares like that (`IFEQ`, `IFNE`).
    If(Comparison<'a>),
}

/// A value, and how another one has to compare with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison<'a> {
    /// It has to be the same.
    Equal(&'a [u8]),
    /// It must not be the same; no value is not the same.
    Different(&'a [u8]),
}

impl<'a> Comparison<'a> {
    /// Whether what a key holds compares like that.
    pub fn is_met(&self, held: Option<&[u8]>) -> bool {
        match *self {
            Self::Equal(value) => held == Some(value),
            Self::Different(value) => held != Some(value),
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let (kind, value) = match *self {
            Self::Equal(value) => (0, value),
            Self::Different(value) => (1, value),
        };
        out.push(kind);
        strings::push(out, value);
    }

    pub(super) fn decode(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
        match (take_byte(rest)?, strings::take(rest)?) {
            (0, value) => Ok(Self::Equal(value)),
            (1, value) => Ok(Self::Different(value)),
            (unknown, _) => Err(DecodeError::Flags(unknown)),
        }
    }
}

/// The expiry of a `Set`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry {
    /// Never.
    #[default]
    Never,
    /// When it would have gone away anyhow (`KEEPTTL`).
    Keep,
    /// At this time.
    At(Timestamp),
}

/// The reply that the client of a `Set` expects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Answer {
    /// `OK`, or null if the condition failed.
    #[default]
    Status,
    /// The value before (`SET … GET`).
    Previous,
    /// 1 or 0 (`SETNX`).
    Count,
}

/// When an `Expire` takes place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpireCondition {
    /// Always.
    #[default]
    Always,
    /// Only if the key would stay for ever (`NX`).
    IfPersistent,
    /// Only if the key goes away some time (`XX`).
    IfExpiring,
    /// Only if that makes it go away later (`GT`).
    IfLater,
    /// Only if that makes it go away earlier (`LT`).
    IfEarlier,
    /// Only if it goes away some time, and that makes it go away earlier (`XX` and `LT`).
    IfExpiringEarlier,
}

impl<'a> Change<'a> {
    /// The same `Set`, if what the key holds compares like that.
    pub(super) fn only_if(mut self, comparison: Comparison<'a>) -> Result<Self, DecodeError> {
        match &mut self {
            Change::Set { condition, .. } if *condition == Condition::Always => {
                *condition = Condition::If(comparison);
                Ok(self)
            }
            Change::Set { condition, .. } => Err(DecodeError::Flags(condition.bits())),
            other => Err(DecodeError::Kind(other.kind())),
        }
    }
}

impl Condition<'_> {
    const fn bits(&self) -> u8 {
        match self {
            Condition::Always | Condition::If(_) => 0,
            Condition::IfAbsent => 1,
            Condition::IfPresent => 2,
        }
    }
}

pub(super) fn decode_set<'a>(rest: &mut &'a [u8]) -> Result<Change<'a>, DecodeError> {
    let flags = take_byte(rest)?;
    let unknown = DecodeError::Flags(flags);
    let condition = match flags & 0b11 {
        0 => Condition::Always,
        1 => Condition::IfAbsent,
        2 => Condition::IfPresent,
        _ => return Err(unknown),
    };
    let answer = match flags >> 2 & 0b11 {
        0 => Answer::Status,
        1 => Answer::Previous,
        2 => Answer::Count,
        _ => return Err(unknown),
    };
    let expiry = match flags >> 4 {
        0 => Expiry::Never,
        1 => Expiry::Keep,
        2 => Expiry::At(take_time(rest)?),
        _ => return Err(unknown),
    };
    Ok(Change::Set {
        key: strings::take(rest)?,
        value: core::mem::take(rest),
        condition,
        expiry,
        answer,
    })
}

/// Condition in bits 0 and 1, answer in 2 and 3, expiry in 4 and 5.
pub(super) const fn set_flags(condition: Condition<'_>, expiry: Expiry, answer: Answer) -> u8 {
    let answer = match answer {
        Answer::Status => 0,
        Answer::Previous => 1,
        Answer::Count => 2,
    };
    let expiry = match expiry {
        Expiry::Never => 0,
        Expiry::Keep => 1,
        Expiry::At(_) => 2,
    };
    condition.bits() | answer << 2 | expiry << 4
}

pub(super) const fn expire_flags(condition: ExpireCondition) -> u8 {
    match condition {
        ExpireCondition::Always => 0,
        ExpireCondition::IfPersistent => 1,
        ExpireCondition::IfExpiring => 2,
        ExpireCondition::IfLater => 3,
        ExpireCondition::IfEarlier => 4,
        ExpireCondition::IfExpiringEarlier => 5,
    }
}

pub(super) const fn expire_condition(kind: u8, flags: u8) -> Result<ExpireCondition, DecodeError> {
    Ok(match flags {
        5 if kind == EXPIRE_BOTH => ExpireCondition::IfExpiringEarlier,
        unknown if kind == EXPIRE_BOTH => return Err(DecodeError::Flags(unknown)),
        0 => ExpireCondition::Always,
        1 => ExpireCondition::IfPersistent,
        2 => ExpireCondition::IfExpiring,
        3 => ExpireCondition::IfLater,
        4 => ExpireCondition::IfEarlier,
        unknown => return Err(DecodeError::Flags(unknown)),
    })
}
