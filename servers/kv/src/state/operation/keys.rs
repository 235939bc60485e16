//! The keys that a [`Change`] affects, and the name of its keyspace notification.
//!
//! A shard uses the keys to check that it owns their hash slot, and scripts use them to find the
//! values that a change depends on. The store passes the event name to subscribers whenever the
//! change modifies a key.

use super::{Change, Strings, ValueChange};

impl<'a> Change<'a> {
    /// Calls `visit` with each key that the change reads or writes. [`Change::Clear`] names none.
    pub fn keys(&self, visit: &mut dyn FnMut(&'a [u8])) {
        self.own_keys().for_each(&mut *visit);
        if let Change::Typed(_, _, change) = self {
            change.inner().other_keys(visit);
        }
        if let Change::Transaction(transaction) = self {
            transaction.watched().for_each(|(key, _)| visit(key));
            transaction.changes().for_each(|change| change.keys(visit));
        }
    }

    /// The keys that the change names directly. This leaves out the keys inside a transaction, and
    /// all but the first key of a change to a collection.
    pub(crate) fn own_keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let none = Strings::EMPTY;
        // A change names a single key, a list of keys, or both. A step of 2 skips the values in a
        // list of alternating keys and values.
        let (key, strings, step) = match *self {
            Change::Set { key, .. }
            | Change::Append { key, .. }
            | Change::DeleteIf { key, .. }
            | Change::Add { key, .. }
            | Change::Expire { key, .. }
            | Change::Persist { key }
            | Change::Take { key }
            | Change::GetAndExpire { key, .. }
            | Change::Value(key, _)
            | Change::Places(key, _)
            | Change::Restore(key, ..)
            | Change::Typed(key, ..) => (Some(key), none, 1),
            Change::Bits(key, change) => (Some(key), change.sources(), 1),
            Change::ReadGroup(_, read) => (None, read.keys, 1),
            Change::Delete(keys) => (None, keys, 1),
            Change::SetMany(pairs) | Change::SetManyNew(pairs) => (None, pairs, 2),
            Change::Transaction(_)
            | Change::Clear
            | Change::EnforceBudget
            | Change::RaiseBounds
            | Change::ExactSums
            | Change::Part(_)
            | Change::Shard(_)
            | Change::Publish { .. }
            | Change::Address { .. }
            | Change::Vote { .. }
            | Change::Forget { .. } => (None, none, 1),
            #[cfg(feature = "trial")]
            Change::Trial => (None, none, 1),
        };

        // `RENAME` and `COPY` also name a destination.
        let target = match *self {
            Change::Value(_, ValueChange::Rename { to, .. } | ValueChange::Copy { to, .. }) => {
                Some(to)
            }
            _ => None,
        };
        key.into_iter()
            .chain(target)
            .chain(strings.iter().step_by(step))
    }

    /// The event name in Redis's keyspace notifications. It is empty if the change modifies no key
    /// by itself.
    pub fn event(&self) -> &'static str {
        match self {
            Change::Set { .. } | Change::SetMany(_) | Change::SetManyNew(_) => "set",
            Change::Append { .. } => "append",
            Change::Delete(_) | Change::DeleteIf { .. } | Change::Take { .. } => "del",
            Change::Add { .. } => "incrby",
            Change::Expire { .. } | Change::GetAndExpire { at: Some(_), .. } => "expire",
            Change::Persist { .. } | Change::GetAndExpire { at: None, .. } => "persist",
            Change::Value(_, change) => match change {
                ValueChange::AddDecimal { .. } => "incrbyfloat",
                ValueChange::Overwrite { .. } => "setrange",
                ValueChange::Rename { .. } => "rename_to",
                ValueChange::Copy { .. } => "copy_to",
            },
            Change::Typed(_, _, change) => change.inner().event(),
            Change::Bits(_, change) => change.event(),
            Change::Places(..) => "zadd",
            Change::Restore(..) => "restore",
            Change::ReadGroup(..)
            | Change::Clear
            | Change::EnforceBudget
            | Change::RaiseBounds
            | Change::ExactSums
            | Change::Part(_)
            | Change::Shard(_)
            | Change::Transaction(_)
            | Change::Publish { .. }
            | Change::Address { .. }
            | Change::Vote { .. }
            | Change::Forget { .. } => "",
            #[cfg(feature = "trial")]
            Change::Trial => "",
        }
    }
}
