//! Applies committed changes to lists, on every replica.
//!
//! A change to one key runs inside `Store::edit`, and returns an `Outcome` for the client and an
//! `Effect`, which tells the store whether to notify watchers and whether to remove the key. A
//! *rank* is a position from the left, starting at 0.

use super::{End, List, ListChange, cost};
use crate::state::answer::{limit_or_all, limited};
use crate::state::operation::Strings;
use crate::state::store::{Audience, Effect, Estimate, Outcome, Store, WrongType, count};
use crate::state::types::{CollectionChange, Context};

impl<'a> CollectionChange<'a> for ListChange<'a> {
    fn event(&self) -> &'static str {
        match *self {
            Self::Push { end, .. } | Self::Move { onto: end, .. } => end.push_event(),
            Self::Pop { end, .. } | Self::PopFirst { end, .. } => end.pop_event(),
            Self::Set { .. } => "lset",
            Self::Insert { .. } => "linsert",
            Self::Remove { .. } => "lrem",
            Self::Trim { .. } => "ltrim",
        }
    }

    fn only_deletes(&self) -> bool {
        matches!(
            self,
            Self::Pop { .. } | Self::PopFirst { .. } | Self::Remove { .. } | Self::Trim { .. }
        )
    }

    fn other_keys(&self, visit: &mut dyn FnMut(&'a [u8])) {
        match *self {
            Self::PopFirst { others, .. } => others.iter().for_each(visit),
            Self::Move { to, .. } => visit(to),
            _ => {}
        }
    }

    fn estimate(&self, estimate: &mut Estimate<'a>, key: &'a [u8]) {
        cost::add(estimate, key, *self);
    }

    fn apply(
        &self,
        store: &mut Store,
        key: &[u8],
        Context { audience, .. }: Context,
    ) -> Result<Outcome, WrongType> {
        let mut edit =
            |change: &dyn Fn(&mut List) -> (Outcome, Effect)| Ok(store.edit(key, change));
        match *self {
            Self::Push {
                end,
                creates,
                items,
            } => edit(&|list| {
                if creates || list.len() > 0 {
                    list.push(end, items)
                } else {
                    (count(0), Effect::None)
                }
            }),
            Self::Pop { end, count } => edit(&|list| list.pop(end, count, audience)),
            Self::Set { index, item } => edit(&|list| list.replace(index, item)),
            Self::Insert { side, pivot, item } => {
                edit(&|list| list.insert_beside(side, pivot, item))
            }
            Self::Remove { count, item } => edit(&|list| list.remove_equal(count, item)),
            Self::Trim { first, last } => edit(&|list| list.trim(first, last)),
            Self::Move { to, from, onto } => move_item(store, (key, from), (to, onto)),
            Self::PopFirst { others, end, count } => {
                // No key holds an empty list, so the first list that exists has an item.
                for key in [key].into_iter().chain(others.iter()) {
                    if store.get::<List>(key, store.clock())?.is_some() {
                        let popped = store.edit::<List>(key, |list| list.pop(end, count, audience));
                        return Ok(Outcome::Array(vec![Outcome::Shared(key.into()), popped]));
                    }
                }
                Ok(Outcome::NullArray)
            }
        }
    }

    fn demand(&self) -> Option<(Strings<'a>, u64)> {
        match *self {
            Self::PopFirst { others, count, .. } => Some((others, count.unwrap_or(1))),
            Self::Move { .. } => Some((Strings::EMPTY, 1)),
            _ => None,
        }
    }

    fn drop_other_sources(&mut self) {
        if let Self::PopFirst { others, .. } = self {
            *others = Strings::EMPTY;
        }
    }
}

/// Applies `LMOVE`. It pushes before it pops, so that a list that is rotated onto itself is never
/// empty, which would remove the key and lose its expiry.
fn move_item(
    store: &mut Store,
    (key, from): (&[u8], End),
    (to, onto): (&[u8], End),
) -> Result<Outcome, WrongType> {
    let source = store.get::<List>(key, store.clock())?;
    let Some((source, (rank, item))) =
        source.and_then(|list| Some((list, list.walk(from, 0).next()?)))
    else {
        return Ok(Outcome::Value(None));
    };

    let item = item.clone();
    // The destination's digest, a running hash of its changes, needs a hash of the item. The item's
    // origin identifies it, so that a long item need not be hashed at every move.
    let identity = source.digest ^ rank as u64;

    // Fail before anything changes if the destination has another type.
    store.get::<List>(to, store.clock())?;
    store.edit::<List>(to, |list| {
        list.insert_with_identity(list.outermost(onto, 0).start, item, identity);
        (Outcome::Done, Effect::Changed)
    });

    // Subscribers are notified of a push on the destination, and then of a pop on the source.
    store.set_event(from.pop_event());
    Ok(store.edit::<List>(key, |list| list.pop(from, None, Audience::Client)))
}

impl List {
    /// Pushes the items one after the other. The outcome is the new length.
    fn push(&mut self, end: End, items: Strings<'_>) -> (Outcome, Effect) {
        for item in items.iter() {
            self.insert(self.outermost(end, 0).start, item);
        }
        (count(self.len()), Effect::changed_if(!items.is_empty()))
    }

    /// Pops one item, or up to `count` items as an array.
    fn pop(&mut self, end: End, count: Option<u64>, audience: Audience) -> (Outcome, Effect) {
        let taken = limited(count.unwrap_or(1), self.len());
        let items = || {
            self.walk(end, 0)
                .map(|(_, item)| Outcome::Shared(item.clone()))
        };
        let outcome = match count {
            // No client of this node waits for the reply, so do not build it.
            _ if audience == Audience::Nobody => Outcome::Done,
            None => items().next().unwrap_or(Outcome::Value(None)),
            Some(_) if self.len() == 0 => Outcome::NullArray,
            Some(_) => Outcome::Array(items().take(taken).collect()),
        };

        self.remove(self.outermost(end, taken));
        (outcome, Effect::of_removal(taken, self.len()))
    }

    /// Applies `LSET`.
    fn replace(&mut self, index: i64, item: &[u8]) -> (Outcome, Effect) {
        match self.ranks(index, index).next() {
            None if self.len() == 0 => Outcome::failure("ERR no such key"),
            None => Outcome::failure("ERR index out of range"),
            Some(rank) => {
                self.remove(rank..rank + 1);
                self.insert(rank, item);
                (Outcome::Done, Effect::Changed)
            }
        }
    }

    /// Applies `LINSERT`. The outcome is the new length.
    fn insert_beside(&mut self, side: End, pivot: &[u8], item: &[u8]) -> (Outcome, Effect) {
        let Some(rank) = self.find(End::Front, pivot).next() else {
            // As in Redis, the reply is -1 if the pivot is missing, and 0 if the key is.
            let reply = if self.len() > 0 { -1 } else { 0 };
            return (Outcome::Integer(reply), Effect::None);
        };
        self.insert(rank + usize::from(side == End::Back), item);
        (count(self.len()), Effect::Changed)
    }

    /// Applies `LREM` with the count `wanted`. The outcome is the number of items removed.
    fn remove_equal(&mut self, wanted: i64, item: &[u8]) -> (Outcome, Effect) {
        let found = self.find(End::by_sign(wanted), item);
        let mut ranks: Vec<usize> = found.take(limit_or_all(wanted.unsigned_abs())).collect();

        // A search from the right finds descending ranks, but `remove_each` needs ascending ones.
        ranks.sort_unstable();
        self.items.remove_each(&ranks);
        // The digest records single removals from right to left, which keeps each rank valid.
        for rank in ranks.iter().rev() {
            self.digest_removal(*rank..rank + 1);
        }
        (
            count(ranks.len()),
            Effect::of_removal(ranks.len(), self.len()),
        )
    }

    /// Applies `LTRIM`. As in Redis, it counts as a change even if all items stay.
    fn trim(&mut self, first: i64, last: i64) -> (Outcome, Effect) {
        let kept = self.ranks(first, last);
        let len = self.len();

        // Remove the tail first, because removing the head would shift its ranks.
        self.remove(kept.end..len);
        self.remove(0..kept.start);
        (Outcome::Done, Effect::of_removal(len, self.len()))
    }
}
