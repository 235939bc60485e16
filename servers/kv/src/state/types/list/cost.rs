//! What a change to a list costs. These numbers are part of the log's format.

use super::changes::removal_max;
use super::{End, List, ListChange, OVERHEAD};
use crate::base::budget::{ITEM, STEPS_MAX, VISIT};
use crate::state::answer::limited;
use crate::state::store::{DELETED_MAX, Estimate, VALUE_BYTES_MAX, total_len};

/// The steps for passing an item in a search, which mostly compares only lengths.
const PASS: usize = VISIT / 8;
/// The number of bytes compared in one step.
const COMPARED_PER_STEP: usize = 16;
/// The most steps that pops pay for items of unknown length, and for measuring a list instead.
const GUESS_MAX: usize = STEPS_MAX / 4;
/// The most steps that `LREM` pays for its search, from version 7 on. So an entry can search a few
/// lists of any length, but not many.
const SEARCH_MAX: usize = STEPS_MAX / 4;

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
            let steps_max = estimate.deletion(key, usize::MAX, SEARCH_MAX);
            let found = search(estimate, key, item, count, steps_max);
            let steps = estimate.deletion(key, found.saturating_mul(ITEM), DELETED_MAX * ITEM);
            estimate.spend(steps);
            estimate.note(key, |added| added.is_rewritten = true);
        }
        ListChange::Trim { .. } => estimate.note(key, |added| added.is_rewritten = true),
    }
}

/// The steps for comparing one item with this one.
pub(super) fn compare_steps(item: &[u8], sought: &[u8]) -> usize {
    PASS + usize::from(item.len() == sought.len()) * item.len() / COMPARED_PER_STEP
}

/// Pays for finding items, as `LREM` counts them, up to about `steps_max`. Returns how many there
/// may be.
fn search(
    estimate: &mut Estimate<'_>,
    key: &[u8],
    sought: &[u8],
    count: i64,
    steps_max: usize,
) -> usize {
    let end = estimate.cost.steps.saturating_add(steps_max);
    let (list, added, max) = (
        estimate.held::<List>(key),
        estimate.added(key),
        removal_max(count),
    );
    let compared = added.unread.saturating_mul(sought.len()).min(added.bytes);
    estimate.spend_on_key(added.unread * PASS + compared / COMPARED_PER_STEP);
    // An earlier change may have removed the first matches, and then the search goes further.
    let enough = if estimate.is_untouched(key) {
        max
    } else {
        usize::MAX
    };
    let mut found = 0;
    for (_, item) in list
        .into_iter()
        .flat_map(|list| list.walk(End::by_sign(count), 0))
    {
        estimate.spend(compare_steps(item, sought));
        found += usize::from(**item == *sought);
        if estimate.cost.steps >= end {
            return max;
        }
        if found == enough || estimate.is_exceeded() {
            break;
        }
    }
    max.min(found + added.unread)
}

/// Pays for the reply, so that a pop is refused before its items could be lost. Returns their bytes.
fn pop<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], end: End, count: Option<u64>) -> usize {
    let (list, added) = (estimate.held(key), estimate.added(key));
    let taken = limited(count.unwrap_or(1), list.map_or(0, List::len) + added.unread);
    estimate.spend_on_key(key.len() + (1 + taken).saturating_mul(2 * VISIT));
    if estimate.is_exceeded() {
        return 0;
    }
    let items = list
        .into_iter()
        .flat_map(|list| list.walk(end, added.popped[end as usize]));
    let held: usize = items.take(taken).map(|(_, item)| item.len()).sum();
    let (longest, bytes) = match added.is_rewritten {
        true => (
            longest_held(estimate, key, taken).max(added.longest.min(VALUE_BYTES_MAX)),
            estimate.footprint(key),
        ),
        false => (added.longest, added.bytes),
    };
    let unseen = taken
        .saturating_mul(longest)
        .min(bytes.saturating_sub(added.prepaid));
    estimate.spend(held + unseen);
    estimate.note(key, |added| {
        added.popped[end as usize] += taken;
        added.prepaid += unseen;
    });
    held.max(unseen)
}

/// A bound on the length of any item. The list is walked once, and only if guessing costs too much.
fn longest_held<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], taken: usize) -> usize {
    let (list, added) = (estimate.held::<List>(key), estimate.added(key));
    if let Some(longest) = added.longest_held {
        return longest;
    }
    let guess = taken
        .saturating_mul(VALUE_BYTES_MAX)
        .saturating_add(added.prepaid);
    let walk = list.map_or(0, List::len) * PASS;
    if guess.min(estimate.footprint(key)) <= GUESS_MAX || walk > GUESS_MAX {
        return VALUE_BYTES_MAX;
    }
    estimate.spend(walk);
    let lengths = list.into_iter().flat_map(List::iter).map(<[u8]>::len);
    let longest = lengths.max().unwrap_or(0);
    estimate.note(key, |added| added.longest_held = Some(longest));
    longest
}
