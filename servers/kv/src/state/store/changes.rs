//! What each kind of operation does to one key, or to some.

use super::entry::Entry;
use super::{Audience, Outcome, Store, WrongType};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::operation::{
    Answer, Comparison, Condition, ExpireCondition, Expiry, Strings, ValueChange, decimal,
    decimal_sum, integer,
};

/// The longest key or item of a collection, and the longest string before [`Version::SEVENTH`].
/// It never changes, as all replicas have to agree on it.
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;

/// The longest string from [`Version::SEVENTH`] on.
pub const STRING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The longest string in a log of this version.
pub fn string_bytes_max(version: Version) -> usize {
    match version >= Version::SEVENTH {
        true => STRING_BYTES_MAX,
        false => VALUE_BYTES_MAX,
    }
}

impl Store {
    pub(super) fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        condition: Condition<'_>,
        expiry: Expiry,
        answer: Answer,
        audience: Audience,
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
            Answer::Previous => previous_value(held, audience),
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

    pub(super) fn get_and_expire(
        &mut self,
        key: &[u8],
        at: Option<Timestamp>,
        audience: Audience,
    ) -> Outcome {
        let Ok(held) = self.string(key, self.clock) else {
            return Outcome::WrongType;
        };
        let outcome = previous_value(held, audience);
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
        match self.string_or(key, b"") {
            Ok((before, _)) => self.write_at(key, before.len() as u64, value),
            Err(WrongType) => Outcome::WrongType,
        }
    }

    fn write_at(&mut self, key: &[u8], offset: u64, part: &[u8]) -> Outcome {
        let Some(end) = end_of(offset, part, self.version) else {
            return Outcome::TooLong(string_bytes_max(self.version));
        };
        let mut len = 0;
        self.edit_string(key, end, |bytes| {
            bytes[end - part.len()..end].copy_from_slice(part);
            len = bytes.len();
            true
        });
        count(len)
    }

    /// Pads a string with zeros to at least `len` bytes, and lets `edit` change it in place and say
    /// whether it did. The key must be missing or hold a string.
    pub(crate) fn edit_string(
        &mut self,
        key: &[u8],
        len: usize,
        edit: impl FnOnce(&mut [u8]) -> bool,
    ) {
        let held = self.value(key, self.clock).map(<[u8]>::len);
        if held.is_none() {
            self.put(key, b"", None);
        }
        let mut is_changed = held < Some(len);
        self.change_entry(key, |entry| {
            is_changed |= entry.padded(len).is_some_and(edit)
        });
        if is_changed && held.is_some() {
            self.touch(key);
        }
    }

    pub(super) fn change_value(&mut self, key: &[u8], change: ValueChange<'_>) -> Outcome {
        let is_there = |key| self.contains(key, self.clock);
        match change {
            ValueChange::AddDecimal { by } => self.add_decimal(key, by),
            ValueChange::Overwrite { offset, part } => self.overwrite(key, offset, part),
            ValueChange::Rename { .. } if !is_there(key) => {
                Outcome::Failed("ERR no such key".into())
            }
            ValueChange::Copy { to, .. } if to == key => {
                Outcome::Failed("ERR source and destination objects are the same".into())
            }
            ValueChange::Rename { to, replaces } | ValueChange::Copy { to, replaces }
                if !replaces && is_there(to) =>
            {
                count(0)
            }
            ValueChange::Rename { to, replaces } => {
                if to != key
                    && let Some(entry) = self.remove_entry(key)
                {
                    self.touch_as(key, "rename_from");
                    self.put_entry(to, entry);
                }
                if replaces { Outcome::Done } else { count(1) }
            }
            ValueChange::Copy { to, .. } => {
                let Some(entry) = self.live(key, self.clock) else {
                    return count(0);
                };
                self.put_entry(to, entry.clone());
                count(1)
            }
        }
    }

    /// Gives a key the value and the expiry of another key's entry.
    pub(super) fn put_entry(&mut self, key: &[u8], entry: Entry) {
        if self
            .remove_entry(key)
            .is_some_and(|old| !old.is_live(self.clock))
        {
            self.tell(key, "expired");
        }
        self.insert_entry(entry.renamed(key));
        self.note_untidy(key);
        self.touch(key);
    }

    fn add_decimal(&mut self, key: &[u8], by: &[u8]) -> Outcome {
        let Ok((held, expiry)) = self.string_or(key, b"0") else {
            return Outcome::WrongType;
        };
        let Some((held, by)) = decimal(held).zip(decimal(by)) else {
            return Outcome::Failed("ERR value is not a valid float".into());
        };
        let Some(sum) = decimal_sum(held, by) else {
            return Outcome::Failed("ERR increment would produce NaN or Infinity".into());
        };
        self.put(key, sum.as_bytes(), expiry);
        Outcome::Value(Some(sum.into_bytes().into()))
    }

    fn overwrite(&mut self, key: &[u8], offset: u64, part: &[u8]) -> Outcome {
        match self.string_or(key, b"") {
            Ok((before, _)) if part.is_empty() => count(before.len()),
            Ok(_) => self.write_at(key, offset, part),
            Err(WrongType) => Outcome::WrongType,
        }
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

pub(crate) fn count(count: usize) -> Outcome {
    Outcome::Integer(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Where a part of a string ends, unless no string is that long.
pub(super) fn end_of(offset: u64, part: &[u8], version: Version) -> Option<usize> {
    let end = usize::try_from(offset).ok()?.checked_add(part.len())?;
    (end <= string_bytes_max(version)).then_some(end)
}

fn previous_value(held: Option<&[u8]>, audience: Audience) -> Outcome {
    match audience {
        Audience::Client => Outcome::Value(held.map(Box::from)),
        Audience::Nobody => Outcome::Done,
    }
}
