//! Applies committed changes to sorted sets, on every replica.
//!
//! A change to one key runs inside `Store::edit`, and returns an `Outcome` for the client and an
//! `Effect`, which tells the store whether to notify watchers and whether to remove the key.

use core::iter::once;

use resp::encode::Encoder;

use super::answer::{Shown, encode_nested, encode_pair, encode_range};
use super::interval::{Cut, Interval};
use super::members::Pair;
use super::operation::{Rule, Shape};
use super::{End, Score, SortedSet, SortedSetChange, cost};
use crate::state::operation::Strings;
use crate::state::store::member::Member;
use crate::state::store::{Audience, Effect, Estimate, Outcome, Store, WrongType, count};
use crate::state::types::set::Operator;
use crate::state::types::{CollectionChange, Context};

/// The members that a pop removed from a sorted set, kept for its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Popped {
    /// The key that was popped from. `Member` serves here as a cheap byte string.
    key: Member,
    pairs: Vec<(Score, Member)>,
    /// The form of the reply.
    shape: Shape,
}

impl Popped {
    /// Writes the reply, in the shape that the command calls for.
    pub fn encode(&self, encoder: &mut Encoder<'_>) {
        let len = self.pairs.len();
        let pairs = self.pairs.iter().map(|(score, member)| (*score, &**member));
        match self.shape {
            Shape::Pair => encoder.array(2 * len),
            Shape::Pairs => return encode_range(len, pairs, Shown::Both, encoder),
            Shape::KeyAndPair => {
                encoder.array(1 + 2 * len);
                encoder.bulk(&self.key);
            }
            Shape::KeyAndPairs => {
                encoder.array(2);
                encoder.bulk(&self.key);
                return encode_nested(len, pairs, encoder);
            }
        }
        pairs.for_each(|pair| encode_pair(pair, encoder));
    }
}

impl<'a> CollectionChange<'a> for SortedSetChange<'a> {
    fn event(&self) -> &'static str {
        match self {
            Self::Add { .. } => "zadd",
            Self::Increment { .. } => "zincr",
            Self::Remove { .. } => "zrem",
            Self::RemoveRange { interval } => match interval {
                Interval::Ranks { .. } => "zremrangebyrank",
                Interval::Between {
                    min: Cut::Score { .. },
                    ..
                } => "zremrangebyscore",
                Interval::Between { .. } => "zremrangebylex",
            },
            Self::Pop {
                from: End::Front, ..
            } => "zpopmin",
            Self::Pop {
                from: End::Back, ..
            } => "zpopmax",
            Self::StoreRange { .. } => "zrangestore",
            Self::StoreCombined { combination } => match combination.operator {
                Operator::Union => "zunionstore",
                Operator::Intersection => "zinterstore",
                Operator::Difference => "zdiffstore",
            },
            Self::StoreSorted { .. } => "sortstore",
        }
    }

    fn only_deletes(&self) -> bool {
        matches!(
            self,
            Self::Remove { .. } | Self::RemoveRange { .. } | Self::Pop { .. }
        )
    }

    fn other_keys(&self, visit: &mut dyn FnMut(&'a [u8])) {
        match *self {
            Self::Add { .. }
            | Self::Increment { .. }
            | Self::Remove { .. }
            | Self::RemoveRange { .. } => {}
            Self::Pop { others, .. } => others.iter().for_each(visit),
            Self::StoreRange { source, .. } => visit(source),
            Self::StoreCombined { combination } => combination.keys.iter().for_each(visit),
            Self::StoreSorted { destination, .. } => visit(destination),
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
        let now = store.clock();
        Ok(match *self {
            Self::Add {
                pairs,
                rule,
                counts_changes,
            } => {
                let pairs = pairs
                    .pairs()
                    .filter_map(|(text, member)| Some((Score::parse(text)?, member)));
                add(store, key, pairs, rule, counts_changes)
            }
            Self::Increment { pair, rule } => store.edit(key, |set| increment(set, pair, rule)),
            Self::Remove { members } => store.edit(key, |set: &mut SortedSet| {
                let removed = members.iter().filter(|member| set.remove(member)).count();
                (count(removed), Effect::of_removal(removed, set.len()))
            }),
            Self::RemoveRange { interval } => {
                let outcome = store.edit(key, |set| {
                    let ranks = interval.ranks(set);
                    set.detach_range(ranks.clone());
                    let effect = Effect::of_removal(ranks.len(), set.len());
                    (count(ranks.len()), effect)
                });
                // The members of a long range are still in the index, and are freed later.
                store.note_untidy(key);
                outcome
            }
            Self::Pop {
                others,
                from,
                count,
                shape,
            } => {
                // Pop from the first key that exists. If it has another type, `edit` reports that.
                let mut keys = once(key).chain(others.iter());
                match (keys.find(|key| store.contains(key, now)), shape) {
                    (Some(key), _) => store.edit(key, |set| {
                        let (pairs, effect) = pop(set, from, count, audience);
                        let key = key.into();
                        let popped = Popped { key, pairs, shape };
                        (Outcome::Popped(Box::new(popped)), effect)
                    }),
                    (None, Shape::Pair | Shape::Pairs) => Outcome::Array(Vec::new()),
                    (None, Shape::KeyAndPair | Shape::KeyAndPairs) => Outcome::NullArray,
                }
            }
            Self::StoreRange { source, selection } => {
                let source = store.get::<SortedSet>(source, now)?;
                let set = source.map(|set| set.range(selection.ranks(set)).collect());
                let set: SortedSet = set.unwrap_or_default();
                store.put_collection(key, set.len(), set)
            }
            Self::StoreCombined { combination } => {
                let set = SortedSet::from_iter(combination.open(store, now)?.pairs());
                store.put_collection(key, set.len(), set)
            }
            Self::StoreSorted { destination, sort } => sort.store(store, key, destination)?,
        })
    }

    fn demand(&self) -> Option<(Strings<'a>, u64)> {
        match *self {
            Self::Pop { others, count, .. } => Some((others, count)),
            _ => None,
        }
    }

    fn drop_other_sources(&mut self) {
        if let Self::Pop { others, .. } = self {
            *others = Strings::EMPTY;
        }
    }
}

/// Applies `ZADD` or `GEOADD`. The outcome is the number of new members, plus the number of changed
/// scores if `counts_changes` is set.
pub(super) fn add<'a>(
    store: &mut Store,
    key: &[u8],
    pairs: impl Iterator<Item = Pair<'a>>,
    rule: Rule,
    counts_changes: bool,
) -> Outcome {
    store.edit(key, |set: &mut SortedSet| {
        let before = set.len();
        let mut changed = 0;
        for (score, member) in pairs {
            // Without conditions, the lookup of the old score can be skipped.
            if rule == Rule::ALWAYS || rule.allows(set.score(member), score) {
                changed += usize::from(set.insert((score, member)));
            }
        }

        let new = set.len() - before;
        let outcome = count(if counts_changes { changed } else { new });
        (outcome, Effect::changed_if(changed > 0))
    })
}

/// Adds `by` to a member's score. A missing member starts at 0.
fn increment(set: &mut SortedSet, (by, member): Pair<'_>, rule: Rule) -> (Outcome, Effect) {
    let current = set.score(member);
    match Score::new(current.map_or(0.0, Score::value) + by.value()) {
        Some(sum) if rule.allows(current, sum) => {
            set.insert((sum, member));
            (
                Outcome::Score(sum),
                Effect::changed_if(current != Some(sum)),
            )
        }
        // The sum of opposite infinities is an error, unless `NX` rules out the update anyway.
        None if rule.may_raise || rule.may_lower => {
            Outcome::failure("ERR resulting score is not a number (NaN)")
        }
        _ => (Outcome::Refused, Effect::None),
    }
}

/// Removes up to `count` members from one end. Returns them, and the effect on the key. The list is
/// left empty if no client of this node waits for the reply.
fn pop(
    set: &mut SortedSet,
    from: End,
    count: u64,
    audience: Audience,
) -> (Vec<(Score, Member)>, Effect) {
    let ranks = from.part(0..set.len(), 0, count);
    let pairs = match audience {
        Audience::Client => from.walk(set.shared(ranks.clone())).collect(),
        Audience::Nobody => Vec::new(),
    };
    set.remove_range(ranks.clone());
    (pairs, Effect::of_removal(ranks.len(), set.len()))
}
