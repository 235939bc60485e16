//! Access to the values of keys by their type, for the modules in `state::types`.
//!
//! A value is a string or a *collection*: a hash, list, set, sorted set or stream. Reads go through
//! [`Store::held`], which returns the value that a key holds. Changes to a collection go through
//! `Store::edit`, which creates and removes the key as Redis does, and notifies watchers and
//! subscribers.

use super::entry::Entry;
use super::{Outcome, Store, count};
use crate::base::timestamp::Timestamp;
use crate::state::types::{Registered, Value};

/// The key's value is not of the type that the command works on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongType;

/// The effect of a change on a collection. It decides whether watchers and subscribers are
/// notified, and whether the key is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Nothing changed.
    None,
    /// Only a consumer group's record of deliveries changed. Watchers and subscribers are not
    /// notified.
    Quiet,
    /// The collection changed, and watchers and subscribers are notified.
    Changed,
    /// The collection became empty, so the key is removed.
    Emptied,
}

impl<'a> Value<'a> {
    /// Its bytes, if it is a string.
    pub const fn string(self) -> Option<&'a [u8]> {
        match self {
            Self::String(bytes) => Some(bytes),
            _ => None,
        }
    }
}

impl Effect {
    /// The effect of removing `removed` items, after which `left` remain.
    pub(crate) fn of_removal(removed: usize, left: usize) -> Self {
        match (removed, left) {
            (0, _) => Self::None,
            (_, 0) => Self::Emptied,
            _ => Self::Changed,
        }
    }

    pub(crate) fn changed_if(is_changed: bool) -> Self {
        if is_changed {
            Self::Changed
        } else {
            Self::None
        }
    }
}

impl Store {
    /// A key's value at `now`, or at the store's clock if that is later.
    pub fn held(&self, key: &[u8], now: Timestamp) -> Option<Value<'_>> {
        self.live(key, now).map(Entry::value)
    }

    /// The string that a key holds at `now`.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn string(&self, key: &[u8], now: Timestamp) -> Result<Option<&[u8]>, WrongType> {
        let held = self.held(key, now);
        held.map(|held| held.string().ok_or(WrongType)).transpose()
    }

    /// The collection that a key holds at `now`: `Ok(None)` if the key is missing, and an error if
    /// its value is not a `T`.
    pub(crate) fn get<T: Registered>(
        &self,
        key: &[u8],
        now: Timestamp,
    ) -> Result<Option<&T>, WrongType> {
        let held = self.held(key, now);
        held.map(|held| T::of(held).ok_or(WrongType)).transpose()
    }

    /// Replaces a key's value of any type by a collection of `len` items, and clears its expiry. An
    /// empty collection removes the key. The outcome is `len`.
    pub(crate) fn put_collection(
        &mut self,
        key: &[u8],
        len: usize,
        value: impl Registered,
    ) -> Outcome {
        match len {
            0 => _ = self.remove(key),
            _ => self.put_entry(
                key,
                Entry::with_collection(key, value.into_collection(), None),
            ),
        }
        count(len)
    }

    /// Calls `change` on the collection of a key, acts on the `Effect` that it returns, and returns
    /// its outcome. A missing key counts as an empty collection, which is kept only if it is
    /// changed.
    pub(crate) fn edit<T: Registered>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut T) -> (Outcome, Effect),
    ) -> Outcome {
        // An unexpired entry takes `change` out of this option. If the entry has another type,
        // `change` is not called, and the result stays `WrongType`.
        let mut change = Some(change);
        let clock = self.clock;
        let mut result = (Outcome::WrongType, Effect::None);
        self.entries.change(key, |entry| {
            if let Some(change) = change.take_if(|_| entry.is_live(clock))
                && let Some(held) = entry.collection_mut().and_then(T::of_mut)
            {
                result = change(held);
            }
        });

        // No entry took `change`, so the key is missing or has expired.
        if let Some(change) = change {
            let mut new = T::default();
            result = change(&mut new);
            if result.1 != Effect::Changed {
                return result.0;
            }
            // An expired entry may not have been swept yet.
            self.remove(key);
            self.insert_entry(Entry::with_collection(key, new.into_collection(), None));
        }

        let (outcome, effect) = result;
        match effect {
            Effect::None | Effect::Quiet => {}
            Effect::Changed => self.touch(key),
            Effect::Emptied => {
                self.touch(key);
                self.remove(key);
            }
        }
        outcome
    }
}
