//! The options of the `Set` and `Expire` changes: conditions, expiry, and the form of the reply.
//!
//! The command parsers build them from options such as `NX` and `KEEPTTL`, and the store evaluates
//! them when it applies the change. The functions at the end pack them into the flag byte of the
//! log entry. The [parent module](super) has the layout of the whole entry.

use super::{Change, DecodeError, EXPIRE_BOTH, strings, take_byte, take_time};
use crate::base::timestamp::Timestamp;

/// The condition under which a `Set` writes its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition<'a> {
    /// No condition.
    #[default]
    Always,
    /// Only if the key has no value (`NX`).
    IfAbsent,
    /// Only if the key has a value (`XX`).
    IfPresent,
    /// Only if the key's value satisfies the comparison (`IFEQ`, `IFNE`).
    If(Comparison<'a>),
}

/// A test of a key's current value against a given value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison<'a> {
    /// The key must hold this value.
    Equal(&'a [u8]),
    /// The key must not hold this value. A missing key passes the test.
    Different(&'a [u8]),
}

impl<'a> Comparison<'a> {
    /// Whether a key's value passes the test. `current` is `None` for a missing key.
    pub fn is_met(&self, current: Option<&[u8]>) -> bool {
        match *self {
            Self::Equal(value) => current == Some(value),
            Self::Different(value) => current != Some(value),
        }
    }

    /// Appends one byte, 0 for `Equal` or 1 for `Different`, and then the length-prefixed value.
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
    /// The key does not expire.
    #[default]
    Never,
    /// The key keeps its current expiry (`KEEPTTL`).
    Keep,
    /// The key expires at this time.
    At(Timestamp),
}

/// The reply that the client of a `Set` expects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Answer {
    /// `OK`, or null if the condition failed.
    #[default]
    Status,
    /// The previous value (`SET … GET`).
    Previous,
    /// 1 or 0 (`SETNX`).
    Count,
}

/// The condition under which an `Expire` sets the expiry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpireCondition {
    /// No condition.
    #[default]
    Always,
    /// Only if the key has no expiry (`NX`).
    IfPersistent,
    /// Only if the key has an expiry (`XX`).
    IfExpiring,
    /// Only if the new expiry is later than the current one (`GT`).
    IfLater,
    /// Only if the new expiry is earlier than the current one, or the key has none (`LT`).
    IfEarlier,
    /// Only if the key has an expiry, and the new one is earlier (`XX` and `LT`).
    IfExpiringEarlier,
}

impl<'a> Change<'a> {
    /// Adds a comparison to a decoded `Set`. Fails if the `Set` already has a condition.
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
    /// The condition's bits in the flags of a `Set`. A comparison is encoded separately.
    const fn bits(&self) -> u8 {
        match self {
            Condition::Always | Condition::If(_) => 0,
            Condition::IfAbsent => 1,
            Condition::IfPresent => 2,
        }
    }
}

/// Decodes a `Set` that begins with its flag byte and fills all of `rest`. [`set_flags`] describes
/// the bits.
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

/// Packs the flag byte of a `Set`. Bits 0 and 1 are the condition, bits 2 and 3 the form of the
/// reply, and bits 4 and 5 the expiry.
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

/// The byte that encodes the condition of an `Expire`.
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

/// The inverse of [`expire_flags`]. Version 1 of the log lacks `IfExpiringEarlier`, so that
/// condition has its own kind (opcode), `EXPIRE_BOTH`, which allows no other condition.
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
