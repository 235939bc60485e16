//! The keys that a change affects, and the events that subscribers get for it.

use super::{Change, Strings, ValueChange};

impl<'a> Change<'a> {
    /// Shows each key that it looks at or changes. [`Change::Clear`] names none.
    pub fn keys(&self, show: &mut dyn FnMut(&'a [u8])) {
        self.own_keys().for_each(&mut *show);
        if let Change::Typed(_, _, change) = self {
            change.other_keys(show);
        }
        if let Change::Transaction(transaction) = self {
            transaction.watched().for_each(|(key, _)| show(key));
            transaction.changes().for_each(|change| change.keys(show));
        }
    }

    /// The keys that it names itself, without those in a typed change or in a transaction.
    pub(super) fn own_keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let none = Strings::from(&[][..]);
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
            | Change::Part(_)
            | Change::Shard(_)
            | Change::Publish { .. }
            | Change::Address { .. }
            | Change::Vote { .. }
            | Change::Forget { .. } => (None, none, 1),
            #[cfg(feature = "trial")]
            Change::Trial => (None, none, 1),
        };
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

    /// What Redis calls it in the notifications of the keys that it changes; empty if it changes none by itself.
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
            Change::Typed(_, _, change) => change.event(),
            Change::Bits(_, change) => change.event(),
            Change::Places(..) => "zadd",
            Change::Restore(..) => "restore",
            Change::ReadGroup(..)
            | Change::Clear
            | Change::EnforceBudget
            | Change::RaiseBounds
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
