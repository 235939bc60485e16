//! Estimates the cost of a change to a list. Replicas must agree on which log entries exceed the
//! budget, so these numbers are part of the log's format.
//!
//! The estimate sees each list as it is before the log entry. Earlier changes of the same
//! transaction are known only by the bounds that they noted (`Estimate::added`).
//!
//! Work is counted in the *steps* of the request [budget](crate::base::budget): one step is one
//! byte of a reply, or work that takes about as long.

use super::{End, List, ListChange, OVERHEAD};
use crate::base::budget::{ITEM, STEPS_MAX, VISIT};
use crate::state::answer::{limit_or_all, limited};
use crate::state::store::{DELETED_MAX, Estimate, VALUE_BYTES_MAX, total_len};

/// The steps for passing over an item in a search, which mostly compares only lengths.
const PASS: usize = VISIT / 8;
/// The number of bytes compared in one step.
const COMPARED_PER_STEP: usize = 16;
/// A pop that cannot inspect its items is charged as if they had the greatest possible length. If
/// that would take more steps than this, the list's longest item is measured instead. The
/// measurement may take at most as many steps.
const GUESS_MAX: usize = STEPS_MAX / 4;
/// The most steps that `LREM` pays for its search, from version 7 on. So an entry can search a few
/// lists of any length, but not many.
const SEARCH_MAX: usize = STEPS_MAX / 4;

/// Adds the work and the memory of one change to the list at `key`.
pub(super) fn add<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], change: ListChange<'a>) {
    estimate.spend(ITEM);
    match change {
        ListChange::Push { items, .. } => {
            estimate.spend(items.len() * ITEM);
            estimate.grow_collection(key, total_len(items), items.len());
        }
        ListChange::Pop { end, count } => _ = pop(estimate, key, end, count),
        ListChange::PopFirst { others, end, count } => {
            for key in [key].into_iter().chain(others.iter()) {
                pop(estimate, key, end, count);
                // In a transaction, an earlier change may have emptied the list.
                if !estimate.is_transaction && estimate.held::<List>(key).is_some() {
                    break;
                }
            }
        }
        ListChange::Move { to, from, .. } => {
            let len = pop(estimate, key, from, None);
            estimate.move_item(to, len, OVERHEAD);
        }
        ListChange::Set { item, .. } => estimate.grow_collection(key, item.len(), 1),
        ListChange::Insert { pivot, item, .. } => {
            search(estimate, key, pivot, 1, usize::MAX);
            estimate.grow_collection(key, item.len(), 1);
        }
        ListChange::Remove { count, item } => {
            // From version 7 of the log on, the search and the removal each have a cap.
            let steps_max = estimate.deletion(key, usize::MAX, SEARCH_MAX);
            let found = search(estimate, key, item, count, steps_max);
            let steps = estimate.deletion(key, found.saturating_mul(ITEM), DELETED_MAX * ITEM);
            estimate.spend(steps);
            // After this, or a trim, any item may be at an end of the list for a later pop.
            estimate.note(key, |added| added.is_rewritten = true);
        }
        ListChange::Trim { .. } => estimate.note(key, |added| added.is_rewritten = true),
    }
}

/// The steps for comparing `item` with `sought`. Bytes are compared only if the lengths are equal.
pub(super) fn compare_steps(item: &[u8], sought: &[u8]) -> usize {
    PASS + usize::from(item.len() == sought.len()) * item.len() / COMPARED_PER_STEP
}

/// Pays for a search for `sought`, and stops charging at about `steps_max` steps. `count` gives the
/// direction and the number of matches, as in `LREM`. Returns an upper bound on the matches.
fn search(
    estimate: &mut Estimate<'_>,
    key: &[u8],
    sought: &[u8],
    count: i64,
    steps_max: usize,
) -> usize {
    let steps_limit = estimate.cost.steps.saturating_add(steps_max);
    let list = estimate.held::<List>(key);
    let added = estimate.added(key);
    let max = limit_or_all(count.unsigned_abs());

    // Items that earlier changes added cannot be inspected, so assume that all are compared.
    let compared = added.items.saturating_mul(sought.len()).min(added.bytes);
    estimate.spend_on_key(added.items * PASS + compared / COMPARED_PER_STEP);

    // The number of matches at which the search stops. An earlier change may have removed the first
    // matches, and then the search goes further.
    let enough = if estimate.is_untouched(key) {
        max
    } else {
        usize::MAX
    };

    let mut found = 0;
    let items = list
        .into_iter()
        .flat_map(|list| list.walk(End::by_sign(count), 0));
    for (_, item) in items {
        estimate.spend(compare_steps(item, sought));
        found += usize::from(**item == *sought);
        // The rest of the list goes uninspected, so assume the most matches.
        if estimate.cost.steps >= steps_limit {
            return max;
        }
        if found == enough || estimate.is_exceeded() {
            break;
        }
    }

    // Any of the added items may match too.
    max.min(found + added.items)
}

/// Pays for a pop and for its reply, so that a pop whose reply would be too large is refused before
/// its items are lost. Returns an estimate of the bytes of those items.
fn pop<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], end: End, count: Option<u64>) -> usize {
    let list = estimate.held(key);
    let added = estimate.added(key);
    let taken = limited(count.unwrap_or(1), list.map_or(0, List::len) + added.items);
    estimate.spend_on_key(key.len() + (1 + taken).saturating_mul(2 * VISIT));
    if estimate.is_exceeded() {
        return 0;
    }

    // Measure the existing items at this end, skipping those that earlier pops took.
    let items = list
        .into_iter()
        .flat_map(|list| list.walk(end, added.popped[end as usize]));
    let measured: usize = items.take(taken).map(|(_, item)| item.len()).sum();

    // The pop may instead take items that cannot be inspected: those that earlier changes added, or
    // any item if the list was rewritten. Assume the longest, but pay for each byte only once.
    let (longest, bytes) = if added.is_rewritten {
        (
            longest_held(estimate, key, taken).max(added.longest.min(VALUE_BYTES_MAX)),
            estimate.footprint(key),
        )
    } else {
        (added.longest, added.bytes)
    };
    let unseen = taken
        .saturating_mul(longest)
        .min(bytes.saturating_sub(added.prepaid));
    estimate.spend(measured + unseen);

    estimate.note(key, |added| {
        added.popped[end as usize] += taken;
        added.prepaid += unseen;
    });
    measured.max(unseen)
}

/// An upper bound on the length of any item that the list held before the entry. The list is walked
/// at most once, and only if assuming the largest possible items would cost too much.
fn longest_held<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], taken: usize) -> usize {
    let list = estimate.held::<List>(key);
    let added = estimate.added(key);
    if let Some(longest) = added.longest_held {
        return longest;
    }

    // Assume the largest possible items if that is cheap enough, or if the list is too long to
    // walk.
    let guess = taken
        .saturating_mul(VALUE_BYTES_MAX)
        .saturating_add(added.prepaid);
    let walk_steps = list.map_or(0, List::len) * PASS;
    if guess.min(estimate.footprint(key)) <= GUESS_MAX || walk_steps > GUESS_MAX {
        return VALUE_BYTES_MAX;
    }

    estimate.spend(walk_steps);
    let lengths = list.into_iter().flat_map(List::iter).map(<[u8]>::len);
    let longest = lengths.max().unwrap_or(0);
    estimate.note(key, |added| added.longest_held = Some(longest));
    longest
}
