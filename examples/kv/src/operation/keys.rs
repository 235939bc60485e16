//! Which keys a change is about, and what subscribers hear of it.

use super::Change;

impl<'a> Change<'a> {
    /// Shows each key that it looks at or changes. [`Change::Clear`] names none.
    pub fn keys(&self, show: &mut dyn FnMut(&'a [u8])) {
        match *self {
            Change::Set { key, .. }
            | Change::Append { key, .. }
            | Change::DeleteIf { key, .. }
            | Change::Add { key, .. }
            | Change::Expire { key, .. }
            | Change::Persist { key } => show(key),
            Change::SetMany(strings) | Change::SetManyNew(strings) => {
                strings.pairs().for_each(|(key, _)| show(key));
            }
            Change::Delete(keys) => keys.iter().for_each(show),
            Change::Transaction(transaction) => {
                transaction.watched().for_each(|(key, _)| show(key));
                transaction.changes().for_each(|change| change.keys(show));
            }
            Change::Clear
            | Change::Publish { .. }
            | Change::Address { .. }
            | Change::Vote { .. }
            | Change::Forget { .. } => {}
            #[cfg(feature = "trial")]
            Change::Trial => {}
        }
    }

    /// What Redis calls it in the notifications of the keys that it changes; empty if it changes none by itself.
    pub const fn event(&self) -> &'static str {
        match self {
            Change::Set { .. } | Change::SetMany(_) | Change::SetManyNew(_) => "set",
            Change::Append { .. } => "append",
            Change::Delete(_) | Change::DeleteIf { .. } => "del",
            Change::Add { .. } => "incrby",
            Change::Expire { .. } => "expire",
            Change::Persist { .. } => "persist",
            Change::Clear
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
