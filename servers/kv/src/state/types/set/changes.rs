//! The changes to a set: their layout in the log, how replicas apply them, and their cost.
//!
//! A change to one key runs inside `Store::edit`, and returns an `Outcome` for the client and an
//! `Effect`, which tells the store whether to notify watchers and whether to remove the key.
//!
//! The cost is estimated before the change is applied. Work is counted in the *steps* of the
//! request [budget](crate::base::budget): one step is one byte of a reply, or work that takes about
//! as long.

use super::algebra::operands;
use super::{OVERHEAD, Operator, Set, Size};
use crate::base::budget::ITEM;
use crate::state::answer::limited;
use crate::state::operation::{Strings, layout};
use crate::state::store::member::Hashed;
use crate::state::store::{Effect, Estimate, Outcome, Store, WrongType, count, total_len};
use crate::state::types::{CollectionChange, Context};

/// A change to a set. A missing key counts as an empty set, and an empty set is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetChange<'a> {
    /// `SADD`.
    Add {
        /// The members to add.
        members: Strings<'a>,
    },
    /// `SREM`.
    Remove {
        /// The members to remove.
        members: Strings<'a>,
    },
    /// `SPOP`.
    Pop {
        /// A random number that is chosen once and logged, so that all replicas pop the same
        /// members.
        seed: u64,
        /// The most members to pop. If it is given, the reply is a set.
        count: Option<u64>,
    },
    /// `SMOVE`.
    Move {
        /// The key of the destination.
        to: &'a [u8],
        /// The member to move.
        member: &'a [u8],
    },
    /// `SUNIONSTORE`, `SINTERSTORE`, `SDIFFSTORE`.
    Store {
        /// How the sources are combined.
        operator: Operator,
        /// The keys of the sources.
        sources: Strings<'a>,
    },
}

// The encoding: the number of each variant, and the order of its fields. It must never change.
layout!(enum SetChange<'a> {
    1 Add { members }
    2 Remove { members }
    3 Pop { seed, count }
    4 Move { to, member }
    5 Store { operator, sources }
});

impl<'a> CollectionChange<'a> for SetChange<'a> {
    fn event(&self) -> &'static str {
        match self {
            Self::Add { .. } => "sadd",
            Self::Remove { .. } | Self::Move { .. } => "srem",
            Self::Pop { .. } => "spop",
            Self::Store { operator, .. } => match operator {
                Operator::Union => "sunionstore",
                Operator::Intersection => "sinterstore",
                Operator::Difference => "sdiffstore",
            },
        }
    }

    fn only_deletes(&self) -> bool {
        matches!(self, Self::Remove { .. } | Self::Pop { .. })
    }

    fn other_keys(&self, visit: &mut dyn FnMut(&'a [u8])) {
        match *self {
            Self::Move { to, .. } => visit(to),
            Self::Store { sources, .. } => sources.iter().for_each(visit),
            Self::Add { .. } | Self::Remove { .. } | Self::Pop { .. } => {}
        }
    }

    /// Replicas must agree on which log entries exceed the budget, so these numbers are part of the
    /// log's format.
    fn estimate(&self, estimate: &mut Estimate<'a>, key: &'a [u8]) {
        // An upper bound on a set's size, including the members that earlier changes of the entry
        // added.
        let size = |key| {
            let held = estimate.held(key).map(Set::size).unwrap_or_default();
            held.plus(Size::added(estimate, key))
        };

        match *self {
            Self::Add { members } => {
                estimate.spend(members.len() * ITEM);
                estimate.grow_collection(key, total_len(members), members.len());
            }
            Self::Remove { members } => estimate.spend(members.len() * ITEM),
            Self::Pop { count, .. } => {
                // `popped` has a count for each end of a list. A set has no ends, so `popped[0]`
                // counts all earlier pops of the entry. Each member is charged at the average size.
                let Size { len, bytes } = size(key);
                let taken = limited(
                    count.unwrap_or(1),
                    len.saturating_sub(estimate.added(key).popped[0]),
                );
                estimate.note(key, |added| added.popped[0] += taken);
                estimate.spend_on_key(taken.saturating_mul(ITEM + bytes / len.max(1)));
            }
            Self::Move { to, member } => {
                estimate.spend(2 * ITEM);
                estimate.move_item(to, member.len(), OVERHEAD);
            }
            Self::Store { operator, sources } => {
                let sizes = sources.iter().map(size);
                let (steps, result) = operator.bounds(sizes, sources.len(), Size::lookup_steps);
                estimate.spend(sources.len() * ITEM);
                estimate.spend_on_key(steps.saturating_add(result.lookup_steps()));
                estimate.cost.copies += 1;
                estimate.grow(key, result.bytes);

                // The result replaces the key's value, so earlier pops no longer count.
                estimate.note(key, |added| {
                    added.popped = [0; 2];
                    added.bytes = added.bytes.max(result.bytes);
                    added.items = added.items.max(result.len);
                });
            }
        }
    }

    /// For `Store`, `key` is the destination.
    fn apply(&self, store: &mut Store, key: &[u8], _: Context) -> Result<Outcome, WrongType> {
        Ok(match *self {
            Self::Add { members } => add(store, key, members),
            Self::Remove { members } => remove(store, key, members),
            Self::Pop { seed, count } => store.edit::<Set>(key, |set| {
                let taken = limited(count.unwrap_or(1), set.len());
                let mut drawn = (0..taken)
                    .filter_map(|_| set.draw(seed))
                    .map(Outcome::Shared);
                let outcome = match count {
                    None => drawn.next().unwrap_or(Outcome::Value(None)),
                    Some(_) => Outcome::Set(drawn.collect()),
                };
                (outcome, Effect::of_removal(taken, set.len()))
            }),
            Self::Move { to, member } => {
                let Some(source) = store.get::<Set>(key, store.clock())? else {
                    return Ok(count(0));
                };
                // Fail before anything changes if the destination has another type.
                store.get::<Set>(to, store.clock())?;

                let is_member = source.contains(member);
                let members = &[member][..];
                if is_member && key != to {
                    remove(store, key, members.into());
                    store.set_event("sadd");
                    add(store, to, members.into());
                }
                count(is_member.into())
            }
            Self::Store { operator, sources } => {
                let mut result = Set::default();
                for member in operator.combine(&operands(store, sources, store.clock())?) {
                    result.insert(member.clone());
                }

                store.put_collection(key, result.len(), result)
            }
        })
    }
}

/// Applies `SADD`. The outcome is the number of new members.
fn add(store: &mut Store, key: &[u8], members: Strings<'_>) -> Outcome {
    store.edit::<Set>(key, |set| {
        let new = members
            .iter()
            .filter(|member| set.insert(Hashed::new(*member)))
            .count();
        (count(new), Effect::changed_if(new > 0))
    })
}

/// Applies `SREM`. The outcome is the number of members removed.
fn remove(store: &mut Store, key: &[u8], members: Strings<'_>) -> Outcome {
    store.edit::<Set>(key, |set| {
        let removed = members
            .iter()
            .filter_map(|member| set.remove(member))
            .count();
        (count(removed), Effect::of_removal(removed, set.len()))
    })
}
