//! The options of the `Set` and `Expire` changes: conditions, expiry, and the form of the reply.
//!
//! The command parsers build them from options such as `NX` and `KEEPTTL`, and the store evaluates
//! them when it applies the change. The functions at the end pack them into the flag byte of the
//! log entry. The [parent module](super) has the layout of the whole entry.

use super::{Change, DecodeError, Layout, layout};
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
        let (kind, value): (u8, _) = match *self {
            Self::Equal(value) => (0, value),
            Self::Different(value) => (1, value),
        };
        (kind, value).put(out);
    }

    pub(super) fn decode(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
        match (u8::take(rest)?, Layout::take(rest)?) {
            (0, value) => Ok(Self::Equal(value)),
            (1, value) => Ok(Self::Different(value)),
            (unknown, _) => Err(DecodeError::Flags(unknown)),
        }
    }
}

/// The expiry of a `Set`. A parsed command has the `Time` as the client gave it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry<Time = Timestamp> {
    /// The key does not expire.
    #[default]
    Never,
    /// The key keeps its current expiry (`KEEPTTL`).
    Keep,
    /// The key expires at this time.
    At(Time),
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpireCondition {
    /// No condition.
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

// These numbers are in the log, and must never change.
layout!(enum ExpireCondition {
    0 Always {}
    1 IfPersistent {}
    2 IfExpiring {}
    3 IfLater {}
    4 IfEarlier {}
    5 IfExpiringEarlier {}
});

/// Decodes a `Set` that begins with its flag byte and fills all of `rest`. [`set_flags`] describes
/// the bits. `comparison` is the one that came before the flag byte, if any.
pub(super) fn decode_set<'a>(
    comparison: Option<Comparison<'a>>,
    rest: &mut &'a [u8],
) -> Result<Change<'a>, DecodeError> {
    let flags = u8::take(rest)?;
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
        2 => Expiry::At(Layout::take(rest)?),
        _ => return Err(unknown),
    };

    Ok(Change::Set {
        key: Layout::take(rest)?,
        value: core::mem::take(rest),
        condition: match (comparison, condition) {
            (None, _) => condition,
            (Some(comparison), Condition::Always) => Condition::If(comparison),
            // A `Set` cannot have two conditions.
            (Some(_), _) => return Err(DecodeError::Flags(flags & 0b11)),
        },
        expiry,
        answer,
    })
}

/// Packs the flag byte of a `Set`. Bits 0 and 1 are the condition, bits 2 and 3 the form of the
/// reply, and bits 4 and 5 the expiry.
pub(super) const fn set_flags(condition: Condition<'_>, expiry: Expiry, answer: Answer) -> u8 {
    let condition = match condition {
        // A comparison is encoded separately.
        Condition::Always | Condition::If(_) => 0,
        Condition::IfAbsent => 1,
        Condition::IfPresent => 2,
    };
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
    condition | answer << 2 | expiry << 4
}
