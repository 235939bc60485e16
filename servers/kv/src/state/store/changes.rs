//! Applies the changes to strings, and those to keys of any type: deletion, renaming and expiry.
//!
//! `Store::change` dispatches to these methods for each committed change. They decide whether a key
//! has expired by the store's replicated clock, so every replica gets the same outcome. `audience`
//! says whether a client of this node waits for the reply; if not, no value is copied for it.

use super::entry::Entry;
use super::{Audience, Outcome, Store, WrongType};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::operation::{
    Answer, Comparison, Condition, Decimal, ExpireCondition, Expiry, ValueChange, decimal_sum,
    integer,
};

/// The longest key or item of a collection, and the longest string before [`Version::SEVENTH`].
/// It never changes, as all replicas have to agree on it.
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;

/// The longest string from [`Version::SEVENTH`] on.
pub const STRING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The longest string in a log of this version.
pub(super) fn string_bytes_max(version: Version) -> usize {
    if version >= Version::SEVENTH {
        STRING_BYTES_MAX
    } else {
        VALUE_BYTES_MAX
    }
}

impl Store {
    /// Applies `SET` and its variants. `answer` selects the form of the reply.
    pub(super) fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        condition: Condition<'_>,
        expiry: Expiry,
        answer: Answer,
        audience: Audience,
    ) -> Outcome {
        // Fast path: a plain `SET` does not depend on the previous value.
        let plain = (Condition::Always, Expiry::Never, Answer::Status);
        if (condition, expiry, answer) == plain {
            self.put(key, value, None);
            return Outcome::Done;
        }

        // `SET` overwrites a value of any type, unless it has to return or compare that value.
        let previous = self.live(key, self.clock);
        let current = previous.and_then(|entry| entry.value().string());
        let reads_previous = answer == Answer::Previous || matches!(condition, Condition::If(_));
        if reads_previous && previous.is_some() && current.is_none() {
            return Outcome::WrongType;
        }

        let is_met = match condition {
            Condition::Always => true,
            Condition::IfAbsent => previous.is_none(),
            Condition::IfPresent => previous.is_some(),
            Condition::If(comparison) => comparison.is_met(current),
        };
        let outcome = match answer {
            Answer::Status if is_met => Outcome::Done,
            Answer::Status => Outcome::Refused,
            Answer::Previous => previous_value(current, audience),
            Answer::Count => count(is_met.into()),
        };

        let sets_expiry = matches!(expiry, Expiry::At(_));
        let expiry = match expiry {
            Expiry::Never => None,
            Expiry::Keep => previous.and_then(|entry| entry.expiry()),
            Expiry::At(at) => Some(at),
        };

        if is_met {
            self.put(key, value, expiry);
        }
        if is_met && sets_expiry {
            self.notify_subscribers(key, "expire");
        }
        outcome
    }

    /// Deletes a key if its string satisfies `comparison`. The outcome is 1 if it did, or else 0.
    pub(super) fn delete_if(&mut self, key: &[u8], comparison: Comparison<'_>) -> Outcome {
        let Ok(current) = self.string(key, self.clock) else {
            return Outcome::WrongType;
        };
        count(usize::from(comparison.is_met(current) && self.remove(key)))
    }

    /// Removes a key that holds a string, and returns the string.
    pub(super) fn get_and_delete(&mut self, key: &[u8], audience: Audience) -> Outcome {
        let Ok(current) = self.string(key, self.clock) else {
            return Outcome::WrongType;
        };
        let outcome = previous_value(current, audience);
        // A key that has expired is left to the sweep.
        if current.is_some() {
            self.remove(key);
        }
        outcome
    }

    /// Returns a key's string, and sets its expiry to `at`. `None` makes the key persistent, and a
    /// time that has been reached deletes it.
    pub(super) fn get_and_expire(
        &mut self,
        key: &[u8],
        at: Option<Timestamp>,
        audience: Audience,
    ) -> Outcome {
        let Ok(current) = self.string(key, self.clock) else {
            return Outcome::WrongType;
        };
        let outcome = previous_value(current, audience);
        match at {
            Some(at) => self.expire(key, at, ExpireCondition::Always),
            None => self.persist(key),
        };
        outcome
    }

    /// A key's string and its expiry. A missing key counts as the string `absent`, without an
    /// expiry.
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

    /// Applies `INCRBY` and its variants. The key keeps its expiry.
    pub(super) fn add(&mut self, key: &[u8], by: i64) -> Outcome {
        let Ok((current, expiry)) = self.string_or(key, b"0") else {
            return Outcome::WrongType;
        };
        let Some(value) = integer(current) else {
            return Outcome::NotAnInteger;
        };
        let Some(sum) = value.checked_add(by) else {
            return Outcome::Overflow;
        };

        self.put(key, sum.to_string().as_bytes(), expiry);
        Outcome::Integer(sum)
    }

    /// Applies `APPEND`. The outcome is the string's new length.
    pub(super) fn append(&mut self, key: &[u8], value: &[u8]) -> Outcome {
        match self.string_or(key, b"") {
            Ok((before, _)) => self.write_at(key, before.len() as u64, value),
            Err(WrongType) => Outcome::WrongType,
        }
    }

    /// Writes `part` into a string at `offset`, and returns the string's new length. The caller has
    /// checked the key's type.
    fn write_at(&mut self, key: &[u8], offset: u64, part: &[u8]) -> Outcome {
        let Some(end) = end_of(offset, part, self.version) else {
            // A write that fits the latest limit raises the log's version, if it can. So the current
            // limit is worth naming only to such a write.
            let fits_latest = end_of(offset, part, Version::LATEST).is_some();
            let version = if fits_latest {
                self.version
            } else {
                Version::LATEST
            };
            return Outcome::TooLong(string_bytes_max(version));
        };

        let mut len = 0;
        self.edit_string(key, end, |bytes| {
            bytes[end - part.len()..end].copy_from_slice(part);
            len = bytes.len();
            true
        });
        count(len)
    }

    /// Pads a string with zeros to at least `len` bytes, and lets `edit` change it in place. `edit`
    /// returns whether it changed anything. The key must be missing or hold a string.
    pub(crate) fn edit_string(
        &mut self,
        key: &[u8],
        len: usize,
        edit: impl FnOnce(&mut [u8]) -> bool,
    ) {
        let old_len = self.value(key, self.clock).map(<[u8]>::len);
        if old_len.is_none() {
            self.put(key, b"", None);
        }

        // Padding counts as a change, even if `edit` makes none. `None` is less than any length.
        let mut is_changed = old_len < Some(len);
        self.entries.change(key, |entry| {
            is_changed |= entry.padded(len).is_some_and(edit)
        });

        // If the key is new, `put` has already notified watchers and subscribers.
        if is_changed && old_len.is_some() {
            self.touch(key);
        }
    }

    /// Applies `INCRBYFLOAT`, `SETRANGE`, `RENAME` or `COPY`.
    pub(super) fn change_value(&mut self, key: &[u8], change: ValueChange<'_>) -> Outcome {
        let exists = |key| self.contains(key, self.clock);
        match change {
            ValueChange::AddDecimal { by } => self.add_decimal(key, by),
            ValueChange::Overwrite { offset, part } => self.overwrite(key, offset, part),
            ValueChange::Rename { .. } if !exists(key) => Outcome::Failed("ERR no such key".into()),
            ValueChange::Copy { to, .. } if to == key => {
                Outcome::Failed("ERR source and destination objects are the same".into())
            }
            ValueChange::Rename { to, replaces } | ValueChange::Copy { to, replaces }
                if !replaces && exists(to) =>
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

                // `RENAME` replies with `OK`, and `RENAMENX` with a count.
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

    /// Stores the value and the expiry of `entry` under `key`, replacing any previous entry.
    pub(super) fn put_entry(&mut self, key: &[u8], entry: Entry) {
        // The old entry may have expired without having been swept yet.
        let replaced = self.remove_entry(key);
        if replaced.is_some_and(|old| !old.is_live(self.clock)) {
            self.notify_subscribers(key, "expired");
        }

        self.insert_entry(entry.renamed(key));
        self.note_untidy(key);
        self.touch(key);
    }

    /// Applies `INCRBYFLOAT`. The key keeps its expiry.
    fn add_decimal(&mut self, key: &[u8], by: &[u8]) -> Outcome {
        let Ok((current, expiry)) = self.string_or(key, b"0") else {
            return Outcome::WrongType;
        };
        let Some((current, by)) = Decimal::parse(current).zip(Decimal::parse(by)) else {
            return Outcome::Failed("ERR value is not a valid float".into());
        };
        let Some(sum) = decimal_sum(current, by, self.version) else {
            return Outcome::Failed("ERR increment would produce NaN or Infinity".into());
        };

        self.put(key, sum.as_bytes(), expiry);
        Outcome::Value(Some(sum.into_bytes().into()))
    }

    /// Applies `SETRANGE`. The outcome is the string's new length.
    fn overwrite(&mut self, key: &[u8], offset: u64, part: &[u8]) -> Outcome {
        match self.string_or(key, b"") {
            // An empty `SETRANGE` neither creates nor pads the string.
            Ok((before, _)) if part.is_empty() => count(before.len()),
            Ok(_) => self.write_at(key, offset, part),
            Err(WrongType) => Outcome::WrongType,
        }
    }

    /// Applies `EXPIRE` and its variants. The outcome is 1 if the key exists and meets `condition`,
    /// or else 0. A time that has been reached deletes the key.
    pub(super) fn expire(
        &mut self,
        key: &[u8],
        at: Timestamp,
        condition: ExpireCondition,
    ) -> Outcome {
        let Some(entry) = self.live(key, self.clock) else {
            return Outcome::Integer(0);
        };

        // A key without an expiry compares as if it expired infinitely late.
        let is_met = match condition {
            ExpireCondition::Always => true,
            ExpireCondition::IfPersistent => entry.expiry().is_none(),
            ExpireCondition::IfExpiring => entry.expiry().is_some(),
            ExpireCondition::IfLater => entry.expiry().is_some_and(|expiry| at > expiry),
            ExpireCondition::IfEarlier => entry.expiry().is_none_or(|expiry| at < expiry),
            ExpireCondition::IfExpiringEarlier => entry.expiry().is_some_and(|expiry| at < expiry),
        };

        if is_met && at <= self.clock {
            self.remove_entry(key);
            self.touch_as(key, "expired");
        } else if is_met {
            self.change_expiry(key, Some(at));
        }
        count(is_met.into())
    }

    /// Applies `PERSIST`. The outcome is 1 if the key had an expiry, or else 0.
    pub(super) fn persist(&mut self, key: &[u8]) -> Outcome {
        let entry = self.live(key, self.clock);
        let is_met = entry.is_some_and(|entry| entry.expiry().is_some());
        if is_met {
            self.change_expiry(key, None);
        }
        count(is_met.into())
    }
}

/// Converts a count to an integer outcome.
pub(crate) fn count(count: usize) -> Outcome {
    Outcome::Integer(i64::try_from(count).unwrap_or(i64::MAX))
}

/// The offset at which `part` ends when it is written at `offset`. `None` if that exceeds the
/// longest string of `version`.
pub(super) fn end_of(offset: u64, part: &[u8], version: Version) -> Option<usize> {
    let end = usize::try_from(offset).ok()?.checked_add(part.len())?;
    (end <= string_bytes_max(version)).then_some(end)
}

/// The outcome that returns a key's previous string. The string is copied only if a client waits
/// for it.
fn previous_value(current: Option<&[u8]>, audience: Audience) -> Outcome {
    match audience {
        Audience::Client => Outcome::Value(current.map(Box::from)),
        Audience::Nobody => Outcome::Done,
    }
}
