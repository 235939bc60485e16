//! What a change to a sorted set costs. These numbers are part of the log's format.
//!
//! A member that is added pays for its removal in the same entry too. So a removal counts only the
//! members that were there before, and stays cheap in a transaction on a large set. Earlier changes
//! may move any member into a range, so its bytes are taken to be those of the longest members.

use core::iter::once;

use super::interval::Interval;
use super::size::Size;
use super::{Score, SortedSet, SortedSetChange};
use crate::base::budget::ITEM;
use crate::state::answer::limited;
use crate::state::store::{DELETED_MAX, Estimate, ITEM_BYTES_MIN, VALUE_BYTES_MAX, total_len};

/// The steps for finding both ends of a range.
pub(super) const SEARCH: usize = 4 * ITEM;
/// The most footprint of a member besides its bytes.
const MEMBER_BYTES: usize = 120;

pub(super) fn add<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], change: SortedSetChange<'a>) {
    match change {
        SortedSetChange::Add { pairs, .. } => {
            let (len, bytes) = (pairs.len() / 2, total_len(pairs));
            insert(estimate, key, Size { len, bytes });
            if estimate.added.is_some() {
                let common = estimate.held(key).and_then(SortedSet::common_score);
                let differs = pairs.pairs().any(|(text, _)| Score::parse(text) != common);
                estimate.note(key, |added| added.mixes_scores |= differs);
            }
        }
        SortedSetChange::Increment { pair, .. } => {
            let bytes = pair.1.len();
            insert(estimate, key, Size { len: 1, bytes });
            estimate.note(key, |added| added.mixes_scores = true);
        }
        SortedSetChange::Remove { members } => estimate.spend(members.len() * ITEM),
        SortedSetChange::RemoveRange { interval } => {
            let [inside, outside] =
                split(estimate, key, interval).map(|len| longest(estimate, key, len));
            let removing = inside.plus(inherited(estimate, key)).removal_steps();
            let rebuilding = outside.plus(added(estimate, key)).insertion_steps();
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
            let result = held.plus(added(estimate, source));
            store(estimate, key, (SEARCH, result));
        }
        SortedSetChange::StoreCombined { combination } => {
            let bounds = combination.bounds(|key| whole(estimate, key));
            store(estimate, key, bounds);
        }
        SortedSetChange::StoreSorted { destination, sort } => {
            let bounds = sort.bounds(whole(estimate, key));
            store(estimate, destination, bounds);
        }
    }
}

/// Pays for the reply too, so that a pop is refused before its members could be lost.
fn pop<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], count: u64) -> usize {
    // All pops of the entry together take at most the longest members, each once.
    let most = |len: usize| longest(estimate, key, len).plus(inherited(estimate, key).at_most(len));
    let (taken, paid) = estimate.added(key).popped_members;
    let taken = taken.saturating_add(limited(count, usize::MAX));
    let size = most(taken);
    let steps = size.steps().saturating_add(size.len.saturating_mul(ITEM));
    estimate.spend_on_key(steps.saturating_sub(paid).saturating_add(key.len()));
    estimate.note(key, |added| added.popped_members = (taken, steps));
    size.len
}

pub(super) fn insert<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], size: Size) {
    let bytes = size.bytes + size.len * (MEMBER_BYTES - ITEM_BYTES_MIN);
    estimate.spend(size.insertion_steps());
    estimate.grow_collection(key, bytes, size.len);
}

fn store<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], (steps, result): (usize, Size)) {
    estimate.spend_on_key(steps.saturating_add(result.insertion_steps()));
    estimate.cost.copies += 1;
    let overhead = result.len.saturating_mul(MEMBER_BYTES);
    let bytes = overhead.saturating_add(result.bytes);
    estimate.grow(key, bytes);
    // The result replaces what the key held.
    estimate.note(key, |added| {
        added.prepaid = 0;
        added.bytes = added.bytes.max(bytes);
        added.unread = added.unread.max(result.len);
        added.longest = added.longest.max(bytes.min(VALUE_BYTES_MAX));
    });
}

/// The most members inside an interval and outside it, besides those that earlier changes added.
fn split(estimate: &Estimate<'_>, key: &[u8], interval: Interval<'_>) -> [usize; 2] {
    let Some(set) = estimate.held::<SortedSet>(key) else {
        return [0, 0];
    };
    let (len, inside) = (set.len(), interval.ranks(set).len());
    let is_mixed = || set.common_score().is_none() || estimate.added(key).mixes_scores;
    match interval {
        _ if !estimate.is_transaction => [inside, len - inside],
        // This one grows when the set shrinks.
        Interval::Ranks { first, last } if first < 0 && last >= 0 => {
            [limited(first.unsigned_abs(), len), len - inside]
        }
        Interval::Between { min, max } if (min.is_name() || max.is_name()) && is_mixed() => {
            [len, len]
        }
        Interval::Ranks { .. } | Interval::Between { .. } => [inside, len - inside],
    }
}

/// The size of the `len` longest members that a key has before the entry.
fn longest(estimate: &Estimate<'_>, key: &[u8], len: usize) -> Size {
    let set = estimate.held::<SortedSet>(key);
    set.map(|set| set.lengths.longest(len)).unwrap_or_default()
}

/// What the earlier changes may have added to a key.
fn added(estimate: &Estimate<'_>, key: &[u8]) -> Size {
    let added = estimate.added(key);
    Size {
        len: added.unread,
        bytes: added.bytes,
    }
}

/// What a key may have got from `RENAME` or `COPY`, which pay for no removal.
fn inherited(estimate: &Estimate<'_>, key: &[u8]) -> Size {
    added(estimate, key).times(estimate.added(key).is_rewritten.into())
}

fn whole(estimate: &Estimate<'_>, key: &[u8]) -> Size {
    Size::of(estimate.store.held(key, estimate.now)).plus(added(estimate, key))
}
