//! What each kind of operation does to one key, or to some.

use super::{Outcome, Store, VALUE_BYTES_MAX};
use crate::operation::{Answer, Condition, ExpireCondition, Expiry, Strings, integer};
use crate::timestamp::Timestamp;

impl Store {
    pub(super) fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        condition: Condition<'_>,
        expiry: Expiry,
        answer: Answer,
    ) -> Outcome {
        let plain = (Condition::Always, Expiry::Never, Answer::Status);
        if (condition, expiry, answer) == plain {
            self.put(key, value, None);
            return Outcome::Done;
        }
        let previous = self.live(key, self.clock);
        let met = match condition {
            Condition::Always => true,
            Condition::IfAbsent => previous.is_none(),
            Condition::IfPresent => previous.is_some(),
            Condition::If(comparison) => comparison.is_met(previous.map(|entry| entry.value())),
        };
        let outcome = match answer {
            Answer::Status if met => Outcome::Done,
            Answer::Status => Outcome::Refused,
            Answer::Previous => Outcome::Value(previous.map(|entry| entry.value().into())),
            Answer::Count => Outcome::Integer(i64::from(met)),
        };
        let is_timed = matches!(expiry, Expiry::At(_));
        let expiry = match expiry {
            Expiry::Never => None,
            Expiry::Keep => previous.and_then(|entry| entry.expiry()),
            Expiry::At(at) => Some(at),
        };
        if met {
            self.put(key, value, expiry);
        }
        if met && is_timed {
            self.tell(key, "expire");
        }
        outcome
    }

    pub(super) fn delete(&mut self, keys: Strings<'_>) -> Outcome {
        let deleted = keys.iter().filter(|key| self.remove(key)).count();
        count(deleted)
    }

    pub(super) fn add(&mut self, key: &[u8], by: i64) -> Outcome {
        let (value, expiry) = match self.live(key, self.clock) {
            None => (Some(0), None),
            Some(entry) => (integer(entry.value()), entry.expiry()),
        };
        let Some(value) = value else {
            return Outcome::NotAnInteger;
        };
        let Some(sum) = value.checked_add(by) else {
            return Outcome::Overflow;
        };
        self.put(key, sum.to_string().as_bytes(), expiry);
        Outcome::Integer(sum)
    }

    pub(super) fn append(&mut self, key: &[u8], value: &[u8]) -> Outcome {
        let (before, expiry) = match self.live(key, self.clock) {
            None => (&[][..], None),
            Some(entry) => (entry.value(), entry.expiry()),
        };
        if before.len() + value.len() > VALUE_BYTES_MAX {
            return Outcome::TooLong;
        }
        let value = [before, value].concat();
        self.put(key, &value, expiry);
        count(value.len())
    }

    pub(super) fn expire(
        &mut self,
        key: &[u8],
        at: Timestamp,
        condition: ExpireCondition,
    ) -> Outcome {
        let Some(entry) = self.live(key, self.clock) else {
            return Outcome::Integer(0);
        };
        // A key that stays for ever counts as one that goes away at the end of time.
        let met = match condition {
            ExpireCondition::Always => true,
            ExpireCondition::IfPersistent => entry.expiry().is_none(),
            ExpireCondition::IfExpiring => entry.expiry().is_some(),
            ExpireCondition::IfLater => entry.expiry().is_some_and(|expiry| at > expiry),
            ExpireCondition::IfEarlier => entry.expiry().is_none_or(|expiry| at < expiry),
            ExpireCondition::IfExpiringEarlier => entry.expiry().is_some_and(|expiry| at < expiry),
        };
        if met && at <= self.clock {
            self.remove(key);
        } else if met {
            self.change_expiry(key, Some(at));
        }
        Outcome::Integer(i64::from(met))
    }

    pub(super) fn persist(&mut self, key: &[u8]) -> Outcome {
        let expiring = self.live(key, self.clock);
        let met = expiring.is_some_and(|entry| entry.expiry().is_some());
        if met {
            self.change_expiry(key, None);
        }
        Outcome::Integer(i64::from(met))
    }
}

pub(super) fn count(count: usize) -> Outcome {
    Outcome::Integer(i64::try_from(count).unwrap_or(i64::MAX))
}
