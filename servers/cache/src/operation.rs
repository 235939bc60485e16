//! Operations on one key, as pure functions of the key's current value and expiry.
//!
//! [`command`](crate::command) parses a request into an [`Operation`]. The node that executes it
//! calls [`Operation::apply`], sends the [`Outcome`] to the client, and stores and replicates the
//! [`Change`], if there is one.

use core::str;

use crate::record::{Bytes, Millis};

/// The error for an argument or a value that is no integer.
pub const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// What to do with one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation<'a> {
    /// Read the value.
    Get,
    /// Return whether there is a value.
    Exists,
    /// Return the value's time to live, as `TTL` and `PTTL` do.
    Lifetime(Unit),
    /// Write a value.
    Set {
        /// The value.
        value: &'a [u8],
        /// Its expiry.
        expiry: Expiry,
        /// The condition for writing it.
        condition: Condition,
    },
    /// Remove the value.
    Delete,
    /// Set the value's expiry to this time, if the condition holds.
    ExpireAt(Millis, ExpireCondition),
    /// Remove the value's expiry.
    Persist,
    /// Add to the value, which must be an integer.
    Add(i64),
}

/// The unit of a time to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// In seconds, rounded.
    Seconds,
    /// In milliseconds.
    Millis,
}

/// When a value expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// No expiry: it stays until it is evicted.
    Never,
    /// It expires at this time.
    At(Millis),
    /// It keeps the expiry of the previous value.
    Keep,
}

/// The condition under which a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Unconditionally.
    Always,
    /// If there is no value.
    IfAbsent,
    /// If there is a value.
    IfPresent,
}

/// The conditions for changing a value's expiry. A value without one counts as expiring infinitely
/// late.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpireCondition {
    /// Only if the value has no expiry (`NX`).
    pub if_persistent: bool,
    /// Only if the value has an expiry (`XX`).
    pub if_expiring: bool,
    /// Only if the new expiry is later (`GT`).
    pub if_later: bool,
    /// Only if the new expiry is earlier (`LT`).
    pub if_earlier: bool,
}

impl ExpireCondition {
    /// Whether the expiry may change from `before` to `at`.
    fn allows(self, before: Option<Millis>, at: Millis) -> bool {
        match before {
            None => !self.if_expiring && !self.if_later,
            Some(before) => {
                !self.if_persistent
                    && (!self.if_later || at > before)
                    && (!self.if_earlier || at < before)
            }
        }
    }
}

/// The result of an operation, for a client or another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Success, without a value.
    Ok,
    /// There is no value, or the condition of a write did not hold.
    Null,
    /// A value.
    Value(Bytes),
    /// A number.
    Integer(i64),
    /// An error: its code and message.
    Error(Box<str>),
    /// A list of outcomes. It is used only between nodes.
    Array(Vec<Outcome>),
}

impl Outcome {
    /// The items of an array. Any other outcome has none.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) => items,
            _ => &[],
        }
    }
}

/// The effect of an operation on its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The key gets this value and expiry.
    Value(Bytes, Option<Millis>),
    /// The key is deleted.
    Deleted,
}

/// A key's current value and expiry, or `None` if it has no value.
pub type Held<'a> = Option<(&'a Bytes, Option<Millis>)>;

impl Operation<'_> {
    /// Whether the operation is a blind write: neither its effect nor its reply depends on the
    /// current value.
    pub fn is_blind(&self) -> bool {
        let Self::Set {
            expiry, condition, ..
        } = self
        else {
            return false;
        };
        *condition == Condition::Always && *expiry != Expiry::Keep
    }

    /// Whether the operation never changes its key.
    pub fn is_read(&self) -> bool {
        matches!(self, Self::Get | Self::Exists | Self::Lifetime(_))
    }

    /// Whether the operation is idempotent, including its reply. Such an operation can be retried
    /// at another node if its answer is lost.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Get | Self::Exists | Self::Lifetime(_) => true,
            Self::ExpireAt(_, condition) => *condition == ExpireCondition::default(),
            Self::Set { condition, .. } => *condition != Condition::IfAbsent,
            Self::Delete | Self::Persist | Self::Add(_) => false,
        }
    }

    /// Applies the operation to a key's current value and expiry, `held`. Returns the reply, and
    /// the change that the caller must make to the key, if any.
    pub fn apply(&self, held: Held<'_>, now: Millis) -> (Outcome, Option<Change>) {
        match *self {
            Self::Get => (
                held.map_or(Outcome::Null, |(value, _)| Outcome::Value(value.clone())),
                None,
            ),
            Self::Exists => (Outcome::Integer(held.is_some().into()), None),
            Self::Lifetime(unit) => (Outcome::Integer(lifetime(held, unit, now)), None),
            Self::Set {
                value,
                expiry,
                condition,
            } => set(held, value, expiry, condition),
            Self::Add(step) => add(held, step),
            // Write a tombstone even if there is no value: another node may hold one that this node
            // has lost.
            Self::Delete => (
                Outcome::Integer(held.is_some().into()),
                Some(Change::Deleted),
            ),
            Self::ExpireAt(at, condition) => match held {
                None => (Outcome::Integer(0), None),
                Some((_, before)) if !condition.allows(before, at) => (Outcome::Integer(0), None),
                Some(_) if at <= now => (Outcome::Integer(1), Some(Change::Deleted)),
                Some((value, _)) => (
                    Outcome::Integer(1),
                    Some(Change::Value(value.clone(), Some(at))),
                ),
            },
            Self::Persist => match held {
                Some((value, Some(_))) => (
                    Outcome::Integer(1),
                    Some(Change::Value(value.clone(), None)),
                ),
                _ => (Outcome::Integer(0), None),
            },
        }
    }
}

/// The reply to `TTL` or `PTTL`. As in Redis, it is -2 without a value, and -1 without an expiry.
fn lifetime(held: Held<'_>, unit: Unit, now: Millis) -> i64 {
    match held {
        None => -2,
        Some((_, None)) => -1,
        Some((_, Some(at))) => {
            let left = i64::try_from(at.saturating_sub(now)).unwrap_or(i64::MAX);
            match unit {
                Unit::Seconds => left.saturating_add(500) / 1000,
                Unit::Millis => left,
            }
        }
    }
}

/// Applies `SET`. The reply is null if the condition does not hold.
fn set(
    held: Held<'_>,
    value: &[u8],
    expiry: Expiry,
    condition: Condition,
) -> (Outcome, Option<Change>) {
    match (condition, held) {
        (Condition::IfAbsent, Some(_)) | (Condition::IfPresent, None) => {
            return (Outcome::Null, None);
        }
        _ => {}
    }
    let expires_at = match expiry {
        Expiry::Never => None,
        Expiry::At(at) => Some(at),
        Expiry::Keep => held.and_then(|(_, at)| at),
    };
    (Outcome::Ok, Some(Change::Value(value.into(), expires_at)))
}

/// Applies `INCR`, `DECR` or `INCRBY`. A missing value counts as 0, and the expiry is kept.
fn add(held: Held<'_>, step: i64) -> (Outcome, Option<Change>) {
    let number = match held {
        None => Some(0),
        Some((value, _)) => number(value),
    };
    let Some(number) = number else {
        return (Outcome::Error(NOT_AN_INTEGER.into()), None);
    };
    let Some(sum) = number.checked_add(step) else {
        let text = "ERR increment or decrement would overflow";
        return (Outcome::Error(text.into()), None);
    };

    let value = sum.to_string().into_bytes().into();
    let expires_at = held.and_then(|(_, at)| at);
    (
        Outcome::Integer(sum),
        Some(Change::Value(value, expires_at)),
    )
}

/// Parses an integer as Redis does: no plus sign, spaces or leading zeros.
pub fn number(text: &[u8]) -> Option<i64> {
    let number: i64 = str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text).then_some(number)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn held(value: &str, at: Option<Millis>) -> (Bytes, Option<Millis>) {
        (value.as_bytes().into(), at)
    }

    #[track_caller]
    fn check(operation: Operation<'_>, held: Option<&(Bytes, Option<Millis>)>, outcome: Outcome) {
        let held = held.map(|(value, at)| (value, *at));
        assert_eq!(operation.apply(held, 1000).0, outcome, "{operation:?}");
    }

    #[test]
    fn ttl_replies_match_redis() {
        let seconds = Operation::Lifetime(Unit::Seconds);
        check(seconds, None, Outcome::Integer(-2));
        check(seconds, Some(&held("v", None)), Outcome::Integer(-1));
        check(
            seconds,
            Some(&held("v", Some(10_900))),
            Outcome::Integer(10),
        );
        let millis = Operation::Lifetime(Unit::Millis);
        check(millis, Some(&held("v", Some(1001))), Outcome::Integer(1));
    }

    #[test]
    fn conditional_set_depends_on_the_current_value() {
        let set = |condition| Operation::Set {
            value: b"new",
            expiry: Expiry::Never,
            condition,
        };
        let old = held("old", None);
        check(set(Condition::IfAbsent), Some(&old), Outcome::Null);
        check(set(Condition::IfAbsent), None, Outcome::Ok);
        check(set(Condition::IfPresent), None, Outcome::Null);
        check(set(Condition::IfPresent), Some(&old), Outcome::Ok);
    }

    #[test]
    fn numbers_are_added_to_and_keep_their_lifetime() {
        let nine = held("9", Some(5000));
        let (outcome, change) = Operation::Add(1).apply(Some((&nine.0, nine.1)), 1000);
        assert_eq!(outcome, Outcome::Integer(10));
        let ten = Change::Value(b"10".as_slice().into(), Some(5000));
        assert_eq!(change, Some(ten));
        for text in ["", "+1", " 1", "01", "x", "9223372036854775807"] {
            let (outcome, change) = Operation::Add(1).apply(Some((&held(text, None).0, None)), 0);
            assert_matches!(outcome, Outcome::Error(_), "{text:?}: {outcome:?}");
            assert_eq!(change, None);
        }
    }
}
