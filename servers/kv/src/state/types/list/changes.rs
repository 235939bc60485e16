//! What each change does to a list.

use super::{End, List, ListChange};
use crate::state::answer::limited;
use crate::state::operation::Strings;
use crate::state::store::{Audience, Effect, Outcome, Store, WrongType, count};

pub(super) fn apply(
    store: &mut Store,
    key: &[u8],
    change: &ListChange<'_>,
    audience: Audience,
) -> Result<Outcome, WrongType> {
    let mut edit = |change: &dyn Fn(&mut List) -> (Outcome, Effect)| Ok(store.edit(key, change));
    match *change {
        ListChange::Push {
            end,
            creates,
            items,
        } => edit(&|list| match creates || list.len() > 0 {
            true => list.push(end, items),
            false => (count(0), Effect::None),
        }),
        ListChange::Pop { end, count } => edit(&|list| list.pop(end, count, audience)),
        ListChange::Set { index, item } => edit(&|list| list.replace(index, item)),
        ListChange::Insert { side, pivot, item } => {
            edit(&|list| list.insert_beside(side, pivot, item))
        }
        ListChange::Remove { count, item } => edit(&|list| list.remove_equal(count, item)),
        ListChange::Trim { first, last } => edit(&|list| list.trim(first, last)),
        ListChange::Move { to, from, onto } => move_item(store, (key, from), (to, onto)),
        ListChange::PopFirst { others, end, count } => {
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

/// Pushes before it pops, so that a list that is rotated never vanishes, and keeps its expiry.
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
    // Its origin identifies the item, so that a long one need not be hashed at every move.
    let (item, identity) = (item.clone(), source.digest ^ rank as u64);
    store.get::<List>(to, store.clock())?;
    store.edit::<List>(to, |list| {
        list.insert_known(list.outermost(onto, 0).start, item, identity);
        (Outcome::Done, Effect::Changed)
    });
    store.set_event(from.pop_event());
    Ok(store.edit::<List>(key, |list| list.pop(from, None, Audience::Client)))
}

/// How many items `LREM` removes at most.
pub(super) fn removal_max(count: i64) -> usize {
    match count {
        0 => usize::MAX,
        _ => limited(count.unsigned_abs(), usize::MAX),
    }
}

impl List {
    fn push(&mut self, end: End, items: Strings<'_>) -> (Outcome, Effect) {
        for item in items.iter() {
            self.insert(self.outermost(end, 0).start, item);
        }
        (count(self.len()), Effect::changed_if(!items.is_empty()))
    }

    fn pop(&mut self, end: End, count: Option<u64>, audience: Audience) -> (Outcome, Effect) {
        let taken = limited(count.unwrap_or(1), self.len());
        let items = || {
            self.walk(end, 0)
                .map(|(_, item)| Outcome::Shared(item.clone()))
        };
        let outcome = match count {
            _ if audience == Audience::Nobody => Outcome::Done,
            None => items().next().unwrap_or(Outcome::Value(None)),
            Some(_) if self.len() == 0 => Outcome::NullArray,
            Some(_) => Outcome::Array(items().take(taken).collect()),
        };
        self.remove(self.outermost(end, taken));
        (outcome, Effect::of_removal(taken, self.len()))
    }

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

    fn insert_beside(&mut self, side: End, pivot: &[u8], item: &[u8]) -> (Outcome, Effect) {
        let Some(rank) = self.find(End::Left, pivot).next() else {
            return (Outcome::Integer(-i64::from(self.len() > 0)), Effect::None);
        };
        self.insert(rank + usize::from(side == End::Right), item);
        (count(self.len()), Effect::Changed)
    }

    fn remove_equal(&mut self, wanted: i64, item: &[u8]) -> (Outcome, Effect) {
        let found = self.find(End::by_sign(wanted), item);
        let mut ranks: Vec<usize> = found.take(removal_max(wanted)).collect();
        ranks.sort_unstable();
        self.items.remove_each(&ranks);
        for rank in ranks.iter().rev() {
            self.note_removal(*rank..rank + 1);
        }
        (
            count(ranks.len()),
            Effect::of_removal(ranks.len(), self.len()),
        )
    }

    /// As in Redis, this counts as a change even if all items stay.
    fn trim(&mut self, first: i64, last: i64) -> (Outcome, Effect) {
        let (kept, len) = (self.ranks(first, last), self.len());
        self.remove(kept.end..len);
        self.remove(0..kept.start);
        (Outcome::Done, Effect::of_removal(len, self.len()))
    }
}
