//! Estimates the cost of a log entry before any of it is applied: its work, and its memory.
//!
//! Work is counted in the *steps* of the request [budget](crate::base::budget): one step is one
//! byte of a reply, or work that takes about as long. A value's *footprint* is its size as
//! `--max-memory` counts it.
//!
//! An entry is atomic, so it cannot be stopped half way. Instead its cost is estimated from the
//! values of its keys, and from the data that its earlier changes may add to them. The leader
//! estimates the entry before it enters the log. Entries in flight may still enlarge the keys, so
//! every replica estimates it again when it applies the entry, and all reach the same verdict.
//!
//! An entry full of ordinary commands on short values fits the budget. Freeing memory is not
//! counted: each byte is freed only once, and a delete must not be refused.
//!
//! **These numbers are part of the log's format**, and change only with a new version. A new kind
//! of change needs an arm in `Estimate::add` or in `CollectionChange::estimate`, which subjects it
//! to the budget and to `--max-memory`.

use std::collections::HashMap;

use super::changes::end_of;
use super::footprint::{Footprint, KEY_OVERHEAD};
use super::{PIECE_BYTES_MAX, Store, VALUE_BYTES_MAX, string_bytes_max};
use crate::base::budget::{ITEM, STEPS_MAX, scan};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::bits::BitChange;
use crate::state::operation::{
    Answer, Change, Operation, ShardChange, Strings, ValueChange, decimal,
};
use crate::state::types::Registered;

/// The footprint that is assumed for an item besides its bytes.
pub(crate) const ITEM_BYTES_MIN: usize = 64;
/// The steps for printing a sum that may have hundreds of digits.
const LONG_DECIMAL: usize = 64 * ITEM;
/// The steps for replacing the table.
const CLEAR: usize = 1024 * ITEM;
/// The steps for decoding one byte of a slot that arrives from another shard.
const DECODE: usize = 16;
/// The minimum steps of a copy. This bounds the number of copies in flight of a key whose own write
/// is still in flight.
const COPY: usize = 64 * ITEM;

/// The estimated cost of a log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Its work and its reply, in [steps](crate::base::budget). Counting stops beyond the budget.
    pub steps: usize,
    /// About how many bytes it adds to the map; 0 if it stores no new data.
    pub growth: usize,
    /// The bytes that it adds without storing new data: longer key names, new consumers, and the
    /// destination key of a moved item. The memory quota gives these more room than `growth`.
    pub bookkeeping: usize,
    /// The bytes that it gives to other keys, by renaming or copying.
    pub moved: usize,
    /// How many keys it copies.
    pub copies: usize,
    /// The number of its charges that depend on the size of a key's value. Only those can rise if
    /// other changes are applied first.
    pub variable_parts: usize,
    /// The length of the longest name of a stream consumer that it may create.
    pub consumer_len: usize,
    /// Whether it adds decimal numbers, whose sum is exact only from [`Version::EIGHTH`] on.
    pub adds_decimals: bool,
    /// The largest size that it needs under a limit that [`Version::SEVENTH`] raises: the length of
    /// a string, or the size of a deletion. Sizes are scaled so that the old limit is
    /// [`VALUE_BYTES_MAX`]. `None` if no such limit applies.
    reach: Option<usize>,
}

impl Cost {
    /// Whether the entry may have another result from [`Version::SEVENTH`] on, if its keys grow by
    /// `growth` bytes before it is applied.
    pub fn needs_raised_bounds(&self, growth: usize) -> bool {
        let is_beyond = |reach: usize| reach.saturating_add(growth) > VALUE_BYTES_MAX;
        self.reach
            .is_some_and(|reach| is_beyond(reach) || self.steps > STEPS_MAX)
    }
}

/// Upper bounds on the effects that the earlier changes of a log entry may have on one key.
///
/// An estimate does not modify the store, so the later changes of a transaction see the earlier
/// ones only through these notes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Added {
    /// The length of the longest string that the key may have been given.
    string_len: usize,
    /// The length that the string was padded to, and `Estimate::non_padding_changes` at that time.
    padded: (usize, usize),
    /// The most bytes that were added to the collection.
    pub(crate) bytes: usize,
    /// Whether the stored value is no longer a guide: it may have been replaced, hold a number of
    /// any size, or be a list with any of its items at an end.
    pub(crate) is_rewritten: bool,
    /// The length of the longest item that the list held before the entry, once it is measured.
    pub(crate) longest_held: Option<usize>,
    /// Whether members of the sorted set may have been given different scores.
    pub(crate) mixes_scores: bool,
    /// The most members that were popped from the sorted set, and the steps charged for them.
    pub(crate) popped_members: (usize, usize),
    /// The length of the longest item that was added.
    pub(crate) longest: usize,
    /// The most items that were added, or that became readable for a consumer group.
    pub(crate) items: usize,
    /// The most stream entries that became pending (delivered, but not acknowledged).
    pub(crate) pending: usize,
    /// The number of items that were popped at the left and at the right end of the list.
    pub(crate) popped: [usize; 2],
    /// The bytes that pops were charged for items which could not be inspected in advance.
    pub(crate) prepaid: usize,
}

/// Accumulates the cost of an entry, change by change, without modifying the store.
pub(crate) struct Estimate<'a> {
    pub(crate) store: &'a Store,
    /// The operation's timestamp. Keys that have expired by then count as missing.
    pub(crate) now: Timestamp,
    /// The log's version once the entry is in it.
    pub(crate) version: Version,
    /// The total so far.
    pub(crate) cost: Cost,
    pub(crate) is_transaction: bool,
    /// The number of changes so far that were not writes of bits, and so may have shortened a
    /// string.
    non_padding_changes: usize,
    /// The effects of the earlier changes, by key. `None` in the first pass of `Store::cost`, which
    /// suffices if no change depends on an earlier one.
    pub(crate) added: Option<HashMap<&'a [u8], Added>>,
}

impl Store {
    /// The cost of an operation if it is applied next. Estimating it is bounded by the budget too.
    pub fn cost(&self, operation: &Operation<'_>) -> Cost {
        let version = operation.change.version();
        let estimate = |added| {
            let mut estimate = Estimate {
                store: self,
                now: operation.stamp,
                version: version.max(self.version),
                cost: Cost::default(),
                is_transaction: matches!(operation.change, Change::Transaction(_)),
                non_padding_changes: 0,
                added,
            };
            estimate.add(&operation.change);
            estimate.cost
        };

        // The first pass does not track the effects of earlier changes. Most entries need no more.
        let cost = estimate(None);

        // The number of size-dependent charges that no earlier change can affect: those for the
        // watched keys of a transaction, or the first charge of a single change. Any further charge
        // calls for a second pass.
        let independent = match operation.change {
            Change::Transaction(transaction) => transaction.watched().count(),
            _ => 1,
        };

        // The first pass charges each pop for the same item, which may be a long one. So an entry
        // that may pop can fit the budget in the second pass, even if it did not in the first.
        let may_fit = || cost.steps <= STEPS_MAX || version >= Version::FIFTH;
        if cost.variable_parts > independent && may_fit() {
            estimate(Some(HashMap::new()))
        } else {
            cost
        }
    }

    /// The steps for taking the [fingerprint](Self::fingerprint) of a key.
    pub fn fingerprint_steps(&self, key: &[u8], now: Timestamp) -> usize {
        scan(self.value(key, now).map_or(0, <[u8]>::len))
    }
}

impl<'a> Estimate<'a> {
    /// Adds the cost of one change, or of all changes of a transaction.
    fn add(&mut self, change: &Change<'a>) {
        match *change {
            Change::Set {
                key, value, answer, ..
            } => {
                if answer == Answer::Previous {
                    self.return_string(key);
                }
                self.put_string(key, value.len(), value.len());
            }
            Change::SetMany(pairs) | Change::SetManyNew(pairs) => pairs
                .pairs()
                .for_each(|(key, value)| self.put_string(key, value.len(), value.len())),
            Change::Append { key, value } => {
                let len = self.string_len(key);
                self.spend_on_key(scan(len));
                self.reach(len + value.len());
                self.put_string(key, len + value.len(), value.len());
            }
            Change::Add { key, .. } => self.grow(key, 0),
            Change::Expire { key, .. } | Change::Persist { key } => self.move_string(key),
            Change::Take { key } | Change::GetAndExpire { key, .. } => self.return_string(key),
            Change::Value(key, change) => self.add_value_change(key, change),
            Change::Bits(key, change) => change.estimate(self, key),
            Change::Places(key, places) => places.estimate(self, key),
            Change::Restore(key, _, dump) => dump.estimate(self, key),
            Change::Typed(key, _, change) => change.inner().estimate(self, key),
            Change::ReadGroup(_, read) => self.read_group(&read),
            Change::Clear => self.spend(CLEAR),
            Change::Shard(ShardChange::Piece { bytes, .. }) => {
                self.cost.growth += bytes.len();
                self.spend(CLEAR + bytes.len().min(PIECE_BYTES_MAX) * DECODE);
            }
            // Any other shard operation may iterate over all slots.
            Change::Shard(_) => self.spend(CLEAR),
            Change::Transaction(transaction) => {
                for (key, _) in transaction.watched() {
                    self.spend_on_key(self.store.fingerprint_steps(key, self.now));
                }

                for change in transaction.changes() {
                    if self.is_exceeded() {
                        break;
                    }
                    self.add(&change);
                    let is_padding = matches!(
                        change,
                        Change::Bits(_, BitChange::Set { .. } | BitChange::Fields { .. })
                    );
                    self.non_padding_changes += usize::from(!is_padding);
                }
            }
            Change::Delete(_)
            | Change::DeleteIf { .. }
            | Change::EnforceBudget
            | Change::RaiseBounds
            | Change::ExactSums
            | Change::Part(_)
            | Change::Publish { .. }
            | Change::Address { .. }
            | Change::Vote { .. }
            | Change::Forget { .. } => {}
            #[cfg(feature = "trial")]
            Change::Trial => {}
        }
    }

    /// Charges for `INCRBYFLOAT`, `SETRANGE`, `RENAME` or `COPY`.
    fn add_value_change(&mut self, key: &'a [u8], change: ValueChange<'a>) {
        match change {
            ValueChange::AddDecimal { by } => {
                self.add_decimal(key, self.store.value(key, self.now), by)
            }
            ValueChange::Overwrite { offset, part } => {
                let end = end_of(offset, part, self.version).unwrap_or(0);
                if let Some(end) = end_of(offset, part, Version::SEVENTH) {
                    self.reach(end);
                }
                self.move_string(key);
                // An earlier change may have removed the key, so all of it may be new.
                self.spend(end);
                self.put_string(key, end, end);
            }
            ValueChange::Rename { to, .. } => {
                self.cost.bookkeeping += to.len().saturating_sub(key.len());
                self.move_string(key);
                self.inherit(to, key);
            }
            ValueChange::Copy { to, .. } => {
                self.cost.copies += 1;
                self.spend_on_key(COPY.max(self.footprint(key)));
                self.grow(to, self.footprint(key));
                self.inherit(to, key);
            }
        }
    }

    /// Charges for adding the float `by` to `held`, which is a string or a hash field.
    pub(crate) fn add_decimal(&mut self, key: &'a [u8], held: Option<&[u8]>, by: &[u8]) {
        self.cost.adds_decimals = true;
        let held = held.unwrap_or_default();
        let added = self.added(key);
        self.spend_on_key(ITEM + held.len().max(added.longest).max(added.string_len));

        // The sum may be long if an operand is, or if an earlier change may have replaced `held`.
        if added.is_rewritten || added.string_len > 0 || is_long(held) || is_long(by) {
            self.spend(LONG_DECIMAL);
            self.note(key, |added| added.is_rewritten = true);
        }
        self.grow(key, 0);
    }

    /// Records that a change needs this size under a limit that version 7 raises (`Cost::reach`).
    fn reach(&mut self, reach: usize) {
        self.cost.reach = self.cost.reach.max(Some(reach));
    }

    /// The steps for a deletion from a key that would cost `steps` item by item. From
    /// [`Version::SEVENTH`] on, they are capped at `max`.
    pub(crate) fn deletion(&mut self, key: &[u8], steps: usize, max: usize) -> usize {
        // No item costs more than 16 times its footprint.
        self.reach(self.footprint(key) / 16);
        if self.version >= Version::SEVENTH {
            steps.min(max)
        } else {
            steps
        }
    }

    /// Whether the steps so far exceed the budget, so that estimating can stop.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.cost.steps > STEPS_MAX
    }

    pub(crate) fn spend(&mut self, steps: usize) {
        self.cost.steps = self.cost.steps.saturating_add(steps);
    }

    /// Charges steps that depend on the size of a key's value.
    pub(crate) fn spend_on_key(&mut self, steps: usize) {
        self.cost.variable_parts += 1;
        self.spend(steps);
    }

    /// Charges for moving a key's string in memory, as a new name or expiry may require.
    fn move_string(&mut self, key: &[u8]) {
        self.spend_on_key(scan(self.string_len(key)));
    }

    /// Charges for a reply that contains a key's string.
    fn return_string(&mut self, key: &[u8]) {
        self.spend_on_key(self.string_len(key));
    }

    /// A key's collection before the entry, if it is of type `T`.
    pub(crate) fn held<T: Registered>(&self, key: &[u8]) -> Option<&'a T> {
        self.store.get(key, self.now).ok()?
    }

    /// Whether no effect of an earlier change is recorded for a key.
    pub(crate) fn is_untouched(&self, key: &[u8]) -> bool {
        self.added.iter().all(|added| !added.contains_key(key))
    }

    /// The recorded effects of the earlier changes on a key. All are zero in the first pass.
    pub(crate) fn added(&self, key: &[u8]) -> Added {
        self.added
            .as_ref()
            .and_then(|added| added.get(key).copied())
            .unwrap_or_default()
    }

    /// An upper bound on the length of a key's string after the earlier changes.
    pub(crate) fn string_len(&self, key: &[u8]) -> usize {
        let held = self.store.value(key, self.now).map_or(0, <[u8]>::len);
        held.max(self.added(key).string_len)
    }

    /// An upper bound on the footprint of a key's value after the earlier changes.
    pub(crate) fn footprint(&self, key: &[u8]) -> usize {
        let held = self
            .store
            .held(key, self.now)
            .map_or(0, |value| value.footprint());
        held.saturating_add(self.added(key).bytes)
            .max(self.string_len(key))
    }

    /// Records an effect on a key for the later changes. Does nothing in the first pass.
    pub(crate) fn note(&mut self, key: &'a [u8], note: impl FnOnce(&mut Added)) {
        if let Some(added) = &mut self.added {
            note(added.entry(key).or_default());
        }
    }

    /// Counts `bytes` of new data, and the key itself, since it may be new too.
    pub(crate) fn grow(&mut self, key: &[u8], bytes: usize) {
        self.cost.growth = self
            .cost
            .growth
            .saturating_add(bytes)
            .saturating_add(KEY_OVERHEAD + key.len());
    }

    /// Records that a key may get a string of `len` bytes, of which `new` are new data.
    pub(crate) fn put_string(&mut self, key: &'a [u8], len: usize, new: usize) {
        self.grow(key, new);
        let max = string_bytes_max(self.version);
        self.note(key, |added| {
            added.string_len = added.string_len.max(len).min(max)
        });
    }

    /// Charges for changing a string in place, which is cheap unless it has to grow to `len` bytes.
    pub(crate) fn pad_string(&mut self, key: &'a [u8], len: usize) {
        let (padded, since) = self.added(key).padded;
        let non_padding_changes = self.non_padding_changes;
        let held = self.store.value(key, self.now).map_or(0, <[u8]>::len);

        // The string's known length is a lower bound only if no later change can have shortened it.
        let min_len = match non_padding_changes {
            0 => held.max(padded),
            _ if since == non_padding_changes => padded,
            _ => 0,
        };

        self.spend_on_key(ITEM);
        if min_len < len && len <= string_bytes_max(self.version) {
            self.spend(scan(len));
            self.put_string(key, len, len - min_len);
            self.note(key, |added| added.padded = (len, non_padding_changes));
        }
    }

    /// Counts `items` new items with `len` bytes in total.
    pub(crate) fn grow_collection(&mut self, key: &'a [u8], len: usize, items: usize) {
        self.grow(key, len + items * ITEM_BYTES_MIN);
        self.note_items(key, len, items);
    }

    /// Records that `to` gets an item of another key. That does not count as new data, so workers
    /// can drain a queue even when memory is full.
    pub(crate) fn move_item(&mut self, to: &'a [u8], len: usize, overhead: usize) {
        if !self.store.contains(to, self.now) {
            self.cost.bookkeeping += KEY_OVERHEAD + to.len() + overhead;
        }
        self.cost.moved = self.cost.moved.saturating_add(len);
        self.note_items(to, len, 1);
    }

    /// Records for the later changes that a key gets `items` items with `len` bytes in total.
    fn note_items(&mut self, key: &'a [u8], len: usize, items: usize) {
        let bytes = len + items * ITEM_BYTES_MIN;
        self.note(key, |added| {
            added.bytes = added.bytes.saturating_add(bytes);
            added.items += items;
            added.longest = added.longest.max(len);
        });
    }

    /// Records that `key` may get the value of `from`.
    fn inherit(&mut self, key: &'a [u8], from: &[u8]) {
        let bytes = self.footprint(from);
        let string_len = self.string_len(from);
        self.cost.moved = self.cost.moved.saturating_add(bytes);
        self.replace(key, bytes, string_len);
    }

    /// Records that a key may get a value of any type, with a footprint of `bytes`.
    pub(super) fn replace(&mut self, key: &'a [u8], bytes: usize, string_len: usize) {
        self.note(key, |added| {
            added.string_len = added.string_len.max(string_len);
            added.bytes = added.bytes.max(bytes);
            added.is_rewritten = true;
            added.popped_members = (0, 0);
            added.popped = [0; 2];
            added.prepaid = 0;
            added.longest = added.longest.max(bytes.min(VALUE_BYTES_MAX));
            added.items = added.items.max(bytes / ITEM_BYTES_MIN);
            added.pending = added.pending.max(bytes / ITEM_BYTES_MIN);
        });
    }
}

/// The sum of the lengths of the strings, in bytes.
pub(crate) fn total_len(strings: Strings<'_>) -> usize {
    strings.iter().map(<[u8]>::len).sum()
}

/// Whether `text` is a number of more than 30 digits, or is too long to be parsed cheaply. Printing
/// a sum with such a number costs `LONG_DECIMAL`.
pub(crate) fn is_long(text: &[u8]) -> bool {
    text.len() > 512 || decimal(text).is_some_and(|number| number.abs() > 1e30)
}
