//! Estimates the cost of a change to a sorted set. Replicas must agree on which log entries exceed
//! the budget, so these numbers are part of the log's format.
//!
//! Adding a member also pays for removing it again in the same entry. So a removal counts only the
//! members that were there before, and stays cheap in a transaction on a large set. Earlier changes
//! may move any member into a range, so a range is assumed to hold the longest members.
//!
//! Work is counted in the *steps* of the request [budget](crate::base::budget): one step is one
//! byte of a reply, or work that takes about as long. The estimate sees each set as it is before
//! the log entry. Earlier changes of the same transaction are known only by the bounds that they
//! noted (`Estimate::added`).

use core::iter::once;

use super::interval::Interval;
use super::{Score, Size, SortedSet, SortedSetChange};
use crate::base::budget::ITEM;
use crate::state::answer::limited;
use crate::state::store::{DELETED_MAX, Estimate, ITEM_BYTES_MIN, VALUE_BYTES_MAX, total_len};

/// The steps for finding both ends of a range.
pub(super) const SEARCH: usize = 4 * ITEM;
/// The most bytes that a member counts against `--max-memory`, besides its own.
const MEMBER_BYTES: usize = 120;

/// Adds the work and the memory of one change to the sorted set at `key`.
pub(super) fn add<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], change: SortedSetChange<'a>) {
    match change {
        SortedSetChange::Add { pairs, .. } => {
            let len = pairs.len() / 2;
            let bytes = total_len(pairs);
            insert(estimate, key, Size { len, bytes });

            // A later range of names is predictable only while all scores are equal (see `split`).
            // The check is skipped if no notes are kept.
            if estimate.added.is_some() {
                let common = estimate.held(key).and_then(SortedSet::common_score);
                let differs = pairs.pairs().any(|(text, _)| Score::parse(text) != common);
                estimate.note(key, |added| added.mixes_scores |= differs);
            }
        }
        SortedSetChange::Increment { pair, .. } => {
            let (_, member) = pair;
            let bytes = member.len();
            insert(estimate, key, Size { len: 1, bytes });
            estimate.note(key, |added| added.mixes_scores = true);
        }
        SortedSetChange::Remove { members } => estimate.spend(members.len() * ITEM),
        SortedSetChange::RemoveRange { interval } => {
            let [inside, outside] =
                split(estimate, key, interval).map(|len| longest(estimate, key, len));
            // The set either removes the members inside the range, or is rebuilt from those outside
            // it, whichever is cheaper.
            let removing = inside.plus(inherited(estimate, key)).removal_steps();
            let rebuilding = outside.plus(Size::added(estimate, key)).insertion_steps();
            let steps = estimate.deletion(key, removing.min(rebuilding), DELETED_MAX * ITEM);
            estimate.spend_on_key(steps.saturating_add(SEARCH));
        }
        SortedSetChange::Pop { others, count, .. } => {
            for key in once(key).chain(others.iter()) {
                // In a transaction, an earlier change may have emptied the set.
                if pop(estimate, key, count) > 0 && !estimate.is_transaction {
                    break;
                }
            }
        }
        SortedSetChange::StoreRange { source, selection } => {
            let [inside, _] = split(estimate, source, selection.interval);
            let held = longest(estimate, source, limited(selection.count, inside));
            let result = held.plus(Size::added(estimate, source));
            store(estimate, key, (SEARCH, result));
        }
        SortedSetChange::StoreCombined { combination } => {
            let bounds = combination.bounds(|key| total_size(estimate, key));
            store(estimate, key, bounds);
        }
        SortedSetChange::StoreSorted { destination, sort } => {
            let bounds = sort.bounds(total_size(estimate, key));
            store(estimate, destination, bounds);
        }
    }
}

/// Pays for a pop and for its reply, so that a pop whose reply would be too large is refused before
/// its members are lost. Returns a bound on the members that the entry has popped from `key`.
fn pop<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], count: u64) -> usize {
    // A bound on the size of any `len` members. All pops of the entry together take at most the
    // longest members, each once.
    let largest =
        |len: usize| longest(estimate, key, len).plus(inherited(estimate, key).at_most(len));
    let (taken, paid) = estimate.added(key).popped_members;
    let taken = taken.saturating_add(limited(count, usize::MAX));

    let size = largest(taken);
    let steps = size.steps().saturating_add(size.len.saturating_mul(ITEM));
    // `steps` covers all pops so far, so pay only the increase.
    estimate.spend_on_key(steps.saturating_sub(paid).saturating_add(key.len()));
    estimate.note(key, |added| added.popped_members = (taken, steps));
    size.len
}

/// Pays for adding members of this total size.
pub(super) fn insert<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], size: Size) {
    // `grow_collection` adds `ITEM_BYTES_MIN` for each member itself.
    let bytes = size.bytes + size.len * (MEMBER_BYTES - ITEM_BYTES_MIN);
    estimate.spend(size.insertion_steps());
    estimate.grow_collection(key, bytes, size.len);
}

/// Pays `steps` for computing a result of the size `result`, and pays for storing it at `key`.
fn store<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], (steps, result): (usize, Size)) {
    estimate.spend_on_key(steps.saturating_add(result.insertion_steps()));
    estimate.cost.copies += 1;
    let overhead = result.len.saturating_mul(MEMBER_BYTES);
    let bytes = overhead.saturating_add(result.bytes);
    estimate.grow(key, bytes);

    // The result replaces the key's value.
    estimate.note(key, |added| {
        added.prepaid = 0;
        added.bytes = added.bytes.max(bytes);
        added.items = added.items.max(result.len);
        added.longest = added.longest.max(bytes.min(VALUE_BYTES_MAX));
    });
}

/// Returns upper bounds on the number of members inside and outside an interval, in that order.
/// Members that earlier changes added are not counted.
fn split(estimate: &Estimate<'_>, key: &[u8], interval: Interval<'_>) -> [usize; 2] {
    let Some(set) = estimate.held::<SortedSet>(key) else {
        return [0, 0];
    };
    let len = set.len();
    let inside = interval.ranks(set).len();
    let is_mixed = || set.common_score().is_none() || estimate.added(key).mixes_scores;

    match interval {
        // No earlier change can have touched the set, so the numbers are exact.
        _ if !estimate.is_transaction => [inside, len - inside],
        // This range starts relative to the end and stops relative to the start, so it grows when
        // the set shrinks.
        Interval::Ranks { first, last } if first < 0 && last >= 0 => {
            [limited(first.unsigned_abs(), len), len - inside]
        }
        // With different scores the names are out of order, and the range may be anywhere.
        Interval::Between { min, max } if (min.is_name() || max.is_name()) && is_mixed() => {
            [len, len]
        }
        Interval::Ranks { .. } | Interval::Between { .. } => [inside, len - inside],
    }
}

/// A bound on the size of the `len` longest members that a key has before the entry.
fn longest(estimate: &Estimate<'_>, key: &[u8], len: usize) -> Size {
    let set = estimate.held::<SortedSet>(key);
    set.map(|set| set.lengths.longest(len)).unwrap_or_default()
}

/// A bound on the members that a key got from `RENAME` or `COPY`, which do not pay in advance for
/// their removal.
fn inherited(estimate: &Estimate<'_>, key: &[u8]) -> Size {
    // The factor is 1 if the value may have been replaced, and otherwise 0.
    Size::added(estimate, key).times(estimate.added(key).is_rewritten.into())
}

/// A bound on the size of a key's value, including the members that earlier changes added.
fn total_size(estimate: &Estimate<'_>, key: &[u8]) -> Size {
    Size::of(estimate.store.held(key, estimate.now)).plus(Size::added(estimate, key))
}
