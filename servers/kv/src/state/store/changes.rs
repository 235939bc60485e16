//! What each kind of operation does to one key, or to some.

use super::{Outcome, Store, VALUE_BYTES_MAX, WrongType};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{
    Answer, Comparison, Condition, ExpireCondition, Expiry, Strings, integer,
};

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
        let held = previous.and_then(|entry| entry.value().string());
        let is_looked_at = answer == Answer::Previous || matches!(condition, Condition::If(_));
        if is_looked_at && previous.is_some() && held.is_none() {
            return Outcome::WrongType;
        }
        let met = match condition {
            Condition::Always => true,
            Condition::IfAbsent => previous.is_none(),
            Condition::IfPresent => previous.is_some(),
            Condition::If(comparison) => comparison.is_met(held),
        };
        let outcome = match answer {
            Answer::Status if met => Outcome::Done,
            Answer::Status => Outcome::Refused,
            Answer::Previous => Outcome::Value(held.map(Box::from)),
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

    pub(super) fn delete_if(&mut self, key: &[u8], comparison: Comparison<'_>) -> Outcome {
        let Ok(held) = self.string(key, self.clock) else {
            return Outcome::WrongType;
        };
        count(usize::from(comparison.is_met(held) && self.remove(key)))
    }

    pub(super) fn get_and_expire(&mut self, key: &[u8], at: Option<Timestamp>) -> Outcome {
        let Ok(held) = self.string(key, self.clock) else {
            return Outcome::WrongType;
        };
        let outcome = Outcome::Value(held.map(Box::from));
        match at {
            Some(at) => self.expire(key, at, ExpireCondition::Always),
            None => self.persist(key),
        };
        outcome
    }

    /// The string that a key holds, and when it goes away; `absent` if there is no such key.
    fn string_or<'a>(
        &'a self,
        key: &[u8],
        absent: &'a [u8],
    ) -> Result<(&'a [u8], Option<Timestamp>), WrongType> {
        match self.live(key, self.clock) {
            None => Ok((absent, None)),
            Some(entry) => Ok((entry.value().string().ok_or(WrongType)?, entry.expiry())),
        }
    }

    pub(super) fn add(&mut self, key: &[u8], by: i64) -> Outcome {
        let Ok((held, expiry)) = self.string_or(key, b"0") else {
            return Outcome::WrongType;
        };
        let Some(value) = integer(held) else {
            return Outcome::NotAnInteger;
        };
        let Some(sum) = value.checked_add(by) else {
            return Outcome::Overflow;
        };
        self.put(key, sum.to_string().as_bytes(), expiry);
        Outcome::Integer(sum)
    }

    pub(super) fn append(&mut self, key: &[u8], value: &[u8]) -> Outcome {
        let Ok((before, expiry)) = self.string_or(key, b"") else {
            return Outcome::WrongType;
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
