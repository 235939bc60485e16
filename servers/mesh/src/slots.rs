//! Works on the per-node slots of a record, so that a node can drop the record and still never use
//! a dot twice.
//!
//! A node numbers its changes of a key. When it drops the record, it forgets that number, while a
//! peer may still remember it and would take a new change for an old one. So each node stores one
//! [`Floor`] above the numbers of all records that it has dropped, and numbers new changes from
//! there.
//!
//! Starting at the floor declares all lower numbers of the key to be deleted. That is true after a
//! tombstone, and harmless for a string, whose next write replaces them anyway. It is wrong for a
//! live set or counter, so a node that hands one over keeps its own slot as a *residue*.
//!
//! This module reads the states in their serialized form, which `replication-core` keeps fixed.

use replication_core::Member;
use replication_core::crdt::ChangeError;
use serde::{Deserialize, Serialize};

use crate::frame::{Bytes, Damaged, Kind, Presence, Record};
use crate::roster::NODES_MAX;
use crate::state::{self, QUOTA, Set, State, Tally, Text};

/// The highest floor for counters. It leaves every counter room for the whole range of `i64`.
pub const TOTALS_FLOOR_MAX: u64 = 1 << 62;
/// One deleted counter may raise the floor by this much, so that a few huge ones cannot use it up.
const TOTALS_STEP_MAX: u64 = 1 << 40;

/// For each slot of a string or set: the latest number seen, and the numbered values.
type Dots<'a> = Vec<(u64, Vec<(u64, Bytes<'a>)>)>;
/// The increments and decrements of a counter, and then the deleted part of each. Each vector has
/// one total per slot.
type Totals = [Vec<u64>; 4];

/// An upper bound on the numbers that this node has used in records that it has dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Floor {
    /// The floor for strings and sets.
    pub dots: u64,
    /// The floor for counters. It covers all slots and spreads to all nodes, so that they agree on
    /// [`admits`](Self::admits).
    pub totals: u64,
}

impl Floor {
    /// Whether this tombstone may be dropped without raising the floor too far in one step.
    pub fn admits(self, record: Record<'_>) -> bool {
        let limit = TOTALS_FLOOR_MAX.min(self.totals + TOTALS_STEP_MAX);
        record.kind != Kind::Counter || largest_total(record) <= limit
    }

    /// Whether the floor can rise above this tombstone at all.
    pub fn can_cover(self, record: Record<'_>) -> bool {
        record.kind != Kind::Counter || largest_total(record) <= TOTALS_FLOOR_MAX
    }

    /// Raises the floor above a tombstone or a string that node `me` is about to drop.
    pub fn cover(&mut self, me: Member, record: Record<'_>) {
        match record.kind {
            Kind::Counter => self.totals = self.totals.max(largest_total(record)),
            Kind::Text | Kind::Set => {
                let seen = dots(record).get(me.index()).map_or(0, |slot| slot.0);
                self.dots = self.dots.max(seen);
            }
        }
    }
}

/// An empty string or set that has seen the changes of `me` up to `number`.
pub(crate) fn seen_up_to<'a, S: State<'a>>(me: Member, number: u64) -> Result<S, ChangeError> {
    // Build the serialized form of that state, and decode it.
    let mut slots = [(0, [0_u8; 0].as_slice()); NODES_MAX];
    slots[me.index()].0 = number;
    let mut buffer = [0; 64];
    postcard::to_slice(&slots[..=me.index()], &mut buffer).expect("it is short");

    // Decoding from a stream keeps the state from borrowing the buffer. It has no values that would
    // need to.
    let read = postcard::from_io((std::io::Cursor::new(buffer), &mut []));
    read.map(|(state, _)| state)
        .map_err(|_| ChangeError::NoPlace)
}

fn dots(record: Record<'_>) -> Dots<'_> {
    postcard::from_bytes(record.state).expect("checked when it was joined")
}

fn totals(record: Record<'_>) -> Totals {
    postcard::from_bytes(record.state).expect("checked when it was joined")
}

fn largest_total(record: Record<'_>) -> u64 {
    totals(record).into_iter().flatten().max().unwrap_or(0)
}

/// Appends the record that has these slots, in the canonical encoding that all nodes compare.
fn put(kind: Kind, key: &[u8], slots: &impl Serialize, out: &mut Vec<u8>) -> Result<(), Damaged> {
    let mut frame = Vec::new();
    Record::write(&mut frame, (kind, Presence::Live), key, slots);
    let record = Record::read(&frame)?;
    // Merging the record with itself encodes it canonically, and sets its presence.
    state::merge(record, record, out).map(drop)
}

/// Appends the residue of a record that node `me` has handed over, if it needs one.
pub fn residue(me: Member, record: Record<'_>, out: &mut Vec<u8>) {
    /// Clears all slots but that of `me`, and removes all if that one is unused. Returns whether it
    /// is used.
    fn keep_own_slot<T: Default + PartialEq>(slots: &mut Vec<T>, me: Member) -> bool {
        let is_used = slots
            .get(me.index())
            .is_some_and(|slot| *slot != T::default());
        slots.truncate(if is_used { me.index() + 1 } else { 0 });
        let others = slots.iter_mut().take(me.index());
        others.for_each(|slot| *slot = T::default());
        is_used
    }

    let head = (record.kind, Presence::Residue);
    match record.kind {
        // The floor is enough for a string.
        Kind::Text => {}
        Kind::Set => {
            let mut slots = dots(record);
            if keep_own_slot(&mut slots, me) {
                Record::write(out, head, record.key, &slots);
            }
        }
        Kind::Counter => {
            let mut slots = totals(record);
            if slots
                .each_mut()
                .map(|totals| keep_own_slot(totals, me))
                .contains(&true)
            {
                Record::write(out, head, record.key, &slots);
            }
        }
    }
}

/// Joins two strings or sets that have different values under one dot, and keeps those values.
///
/// Members of a set are added again by `me`, as far as its quota allows. Of two strings, the
/// greater gets the next dot of its slot, and the other a dot of `me` unless `me` has a sibling.
#[inline(never)]
pub(crate) fn rescue<'a>(
    (me, floor): (Member, Floor),
    own: Record<'a>,
    theirs: Record<'a>,
    out: &mut Vec<u8>,
) -> Result<(), Damaged> {
    // Each pair is two different values with the same dot. A plain join drops both.
    let mut pairs = Vec::new();
    for (slot, (own, theirs)) in dots(own).iter().zip(&dots(theirs)).enumerate() {
        for (number, value) in &own.1 {
            let other = theirs
                .1
                .iter()
                .find(|entry| entry.0 == *number && entry.1 != *value);
            pairs.extend(other.map(|other| (slot, [*value, other.1])));
        }
    }

    let mut joined = Vec::new();
    state::merge(own, theirs, &mut joined)?;
    let joined = Record::read(&joined)?;

    if own.kind == Kind::Set {
        let mut set = Set::read(Some(joined))?;
        set.raise(me, floor).map_err(|_| Damaged)?;
        let mut members = pairs.iter().flat_map(|pair| &pair.1);
        let _: Result<(), ChangeError> = members.try_for_each(|member| set.insert(me, member));
        set.put(own.key, out);
        return Ok(());
    }

    let mut slots = dots(joined);
    slots.resize(NODES_MAX, Default::default());
    for (slot, mut values) in pairs {
        // Sorting makes all nodes choose the same value for the original slot.
        values.sort_by_key(|value| value.0);
        for (slot, value, least) in [(slot, values[1], 0), (me.index(), values[0], floor.dots)] {
            let (seen, entries) = &mut slots[slot];
            if entries.is_empty() {
                *seen = least.max(*seen).checked_add(1).ok_or(Damaged)?;
                entries.push((*seen, value));
            }
        }
    }
    put(Kind::Text, own.key, &slots, out)
}

/// Writes the value of a record without its history, into the first slots of `into`. Returns the
/// number of slots that it needs: one for each sibling, for each [`QUOTA`] members, and for each
/// `u64::MAX` of a count.
#[inline(never)]
pub fn rewrite(record: Record<'_>, into: &[Member], out: &mut Vec<u8>) -> Result<usize, Damaged> {
    let (values, per_slot): (Vec<Bytes<'_>>, _) = match record.kind {
        Kind::Text => {
            let text: Text<'_> = State::read(Some(record))?;
            (text.values().copied().collect(), 1)
        }
        Kind::Set => (Set::read(Some(record))?.iter().copied().collect(), QUOTA),
        Kind::Counter => return rewrite_counter(record, into, out),
    };

    let mut slots: Dots<'_> = vec![Default::default(); NODES_MAX];
    for (slot, values) in into.iter().zip(values.chunks(per_slot)) {
        let entries = (1..).zip(values.iter().copied());
        slots[slot.index()] = (values.len() as u64, entries.collect());
    }
    put(record.kind, record.key, &slots, out)?;
    Ok(values.len().div_ceil(per_slot))
}

fn rewrite_counter(
    record: Record<'_>,
    into: &[Member],
    out: &mut Vec<u8>,
) -> Result<usize, Damaged> {
    let value = Tally::read(Some(record))?.value();
    let mut slots: Totals = core::array::from_fn(|_| vec![0; NODES_MAX]);
    let mut rest = value.unsigned_abs();
    for slot in into {
        let part = u64::try_from(rest).unwrap_or(u64::MAX);
        // Index 0 holds the increments, and index 1 the decrements.
        slots[usize::from(value < 0)][slot.index()] = part;
        rest -= u128::from(part);
    }

    // A counter at zero exists, unlike one that was never changed, so it gets two changes that
    // cancel out.
    if let (0, Some(slot)) = (value, into.first()) {
        slots[0][slot.index()] = 1;
        slots[1][slot.index()] = 1;
    }
    put(Kind::Counter, record.key, &slots, out)?;
    Ok(value.unsigned_abs().div_ceil(u64::MAX.into()) as usize)
}
