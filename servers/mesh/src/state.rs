//! The three CRDTs that a record can hold, and how a peer's state is joined with the stored one.
//!
//! Besides merging, a join detects two faults: that this node has lost changes of its own, and that
//! a node has used one dot for two different changes.

use replication_core::Member;
use replication_core::crdt::{AddWins, ChangeError, Counter, Crdt, DetectLoss, ManyValues};
use serde::{Deserialize, Serialize};

use crate::frame::{Bytes, Damaged, Kind, Presence, Record, SetDelta};
use crate::roster::NODES_MAX;
use crate::slots::{self, Floor};
use crate::value::Held;

/// How many members of one set each node can have added.
pub const QUOTA: usize = 256;

/// A string: a multi-value register, which keeps concurrent writes as siblings.
pub(crate) type Text<'a, const NODES: usize = NODES_MAX> = ManyValues<Bytes<'a>, NODES>;
/// A string that only the first four ids have written. It has the same encoding as `Text`, and is
/// much quicker to build.
pub(crate) type SmallText<'a> = Text<'a, 4>;
/// A set in which an addition wins over a concurrent removal.
pub(crate) type Set<'a> = AddWins<Bytes<'a>, NODES_MAX, QUOTA>;

/// A counter that can be deleted. Changes that the deletion had not seen still count.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// All increments and decrements.
    pub(crate) all: Counter<NODES_MAX>,
    /// The part of `all` that deletions have seen.
    pub(crate) deleted: Counter<NODES_MAX>,
}

impl Tally {
    pub(crate) fn value(&self) -> i128 {
        self.all.value() - self.deleted.value()
    }
}

/// The operations that the three CRDTs have in common.
pub(crate) trait State<'a>: Clone + Default + Serialize + Deserialize<'a> {
    const KIND: Kind;

    /// Whether clients see a value, as opposed to a tombstone.
    fn is_live(&self) -> bool;
    /// Joins `other` into this state, and returns whether that changed it.
    fn merge(&mut self, other: &Self) -> bool;
    /// Whether `other` has changes of `slot` that this state lacks. See
    /// [`DetectLoss::has_lost_changes`].
    fn lacks(&self, slot: Member, other: &Self) -> bool;
    /// Makes the next change of `me` take a number above the floor.
    fn raise(&mut self, me: Member, floor: Floor) -> Result<(), ChangeError>;

    /// Decodes a record. Without a record, the state is empty.
    fn read(record: Option<Record<'a>>) -> Result<Self, Damaged> {
        record.map_or_else(
            || Ok(Self::default()),
            |record| postcard::from_bytes(record.state).map_err(|_| Damaged),
        )
    }

    /// Decodes the stored record of this kind.
    fn of(held: &Held<'a>) -> Self {
        Self::read(held[Self::KIND as usize - 1]).expect("checked when it was stored")
    }

    /// Appends this state to `out`, as the record of `key`.
    fn put(&self, key: &[u8], out: &mut Vec<u8>) {
        let presence = if self.is_live() {
            Presence::Live
        } else {
            Presence::Tombstone
        };
        Record::write(out, (Self::KIND, presence), key, self);
    }
}

impl<'a, const NODES: usize> State<'a> for Text<'a, NODES> {
    const KIND: Kind = Kind::Text;

    fn is_live(&self) -> bool {
        self.values().next().is_some()
    }

    fn merge(&mut self, other: &Self) -> bool {
        self.join(other)
    }

    fn lacks(&self, slot: Member, other: &Self) -> bool {
        self.has_lost_changes(slot, other)
    }

    /// Every change of a string replaces the node's earlier value, so its slot can always be
    /// raised.
    fn raise(&mut self, me: Member, floor: Floor) -> Result<(), ChangeError> {
        if floor.dots > 0 {
            self.join(&slots::seen_up_to(me, floor.dots)?);
        }
        Ok(())
    }
}

impl State<'_> for Tally {
    const KIND: Kind = Kind::Counter;

    fn is_live(&self) -> bool {
        self.all != self.deleted
    }

    fn merge(&mut self, other: &Self) -> bool {
        self.all.join(&other.all) | self.deleted.join(&other.deleted)
    }

    fn lacks(&self, slot: Member, other: &Self) -> bool {
        self.all.has_lost_changes(slot, &other.all)
    }

    fn raise(&mut self, me: Member, floor: Floor) -> Result<(), ChangeError> {
        // Only an unused slot starts at the floor. Raising the increments and the decrements of
        // both counters alike leaves the value unchanged.
        if floor.totals > 0 && !Self::default().lacks(me, self) {
            let amount = i64::try_from(floor.totals).map_err(|_| ChangeError::Overflow)?;
            for counter in [&mut self.all, &mut self.deleted] {
                counter.add(me, amount)?;
                counter.add(me, -amount)?;
            }
        }
        Ok(())
    }
}

impl<'a> State<'a> for Set<'a> {
    const KIND: Kind = Kind::Set;

    fn is_live(&self) -> bool {
        self.iter().next().is_some()
    }

    fn merge(&mut self, other: &Self) -> bool {
        self.join(other)
    }

    fn lacks(&self, slot: Member, other: &Self) -> bool {
        self.has_lost_changes(slot, other)
    }

    fn raise(&mut self, me: Member, floor: Floor) -> Result<(), ChangeError> {
        // Only an unused slot starts at the floor. Raising a used one would delete the members that
        // `me` has added.
        if floor.dots > 0 && !Self::new().lacks(me, self) {
            self.join(&slots::seen_up_to(me, floor.dots)?);
        }
        Ok(())
    }
}

/// The outcome of joining a peer's record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Joined {
    /// The states were merged normally.
    Plain,
    /// This node has lost changes of its own that the peer has. Nothing was joined.
    Amnesia,
    /// The node with this slot has used a dot twice. A plain join would drop both values, so this
    /// node has written them again, which is a change of its own.
    Rescued(Member),
}

/// Joins a peer's record with the one that node `me` holds, and appends the result to `out` if it
/// is new.
pub fn join<'a>(
    (me, floor): (Member, Floor),
    held: &Held<'a>,
    theirs: Record<'a>,
    out: &mut Vec<u8>,
) -> Result<Joined, Damaged> {
    // Not inlined: a set takes 100 KiB of stack, which strings need not pay for.
    #[inline(never)]
    fn join<'a, S: State<'a>>(
        (me, floor): (Member, Floor),
        held: Option<Record<'a>>,
        record: Record<'a>,
        out: &mut Vec<u8>,
    ) -> Result<Joined, Damaged> {
        let mut own = S::read(held)?;
        let theirs = S::read(Some(record))?;
        if own.lacks(me, &theirs) && still_lacks((me, floor), &own, &theirs) {
            return Ok(Joined::Amnesia);
        }

        // A node numbers its changes in sequence, so only one of two states can have seen more of
        // them. Each lacks a change of the other only if a dot was reused.
        let is_reused = |slot: &Member| own.lacks(*slot, &theirs) && theirs.lacks(*slot, &own);
        if let Some(held) = held.filter(|_| S::KIND != Kind::Counter)
            && let Some(slot) = (0..NODES_MAX).filter_map(Member::new).find(is_reused)
        {
            slots::rescue((me, floor), held, record, out)?;
            return Ok(Joined::Rescued(slot));
        }

        // A residue becomes an ordinary record again, even if the peer had nothing new.
        if own.merge(&theirs) || held.is_some_and(|held| held.presence == Presence::Residue) {
            own.put(record.key, out);
        }
        Ok(Joined::Plain)
    }

    let node = (me, floor);
    let held = held[theirs.kind as usize - 1];
    match theirs.kind {
        // The small type fails to decode a string that a higher id has written.
        Kind::Text => join::<SmallText<'_>>(node, held, theirs, out)
            .or_else(|_| join::<Text<'_>>(node, held, theirs, out)),
        Kind::Counter => join::<Tally>(node, held, theirs, out),
        Kind::Set => join::<Set<'_>>(node, held, theirs, out),
    }
}

/// Whether `own` lacks changes of `me` even when it is raised to the floor. Changes up to the floor
/// were dropped on purpose, and prove no loss.
#[inline(never)]
fn still_lacks<'a, S: State<'a>>((me, floor): (Member, Floor), own: &S, theirs: &S) -> bool {
    let mut raised = own.clone();
    raised.raise(me, floor).is_err() || raised.lacks(me, theirs)
}

/// Appends the join of two records of one key and kind, and returns whether `other` had anything
/// new.
pub fn merge<'a>(one: Record<'a>, other: Record<'a>, out: &mut Vec<u8>) -> Result<bool, Damaged> {
    #[inline(never)]
    fn merge<'a, S: State<'a>>(
        [one, other]: [Record<'a>; 2],
        out: &mut Vec<u8>,
    ) -> Result<bool, Damaged> {
        let mut state = S::read(Some(one))?;
        let is_new = state.merge(&S::read(Some(other))?);
        state.put(one.key, out);
        Ok(is_new)
    }

    match one.kind {
        Kind::Text => merge::<Text<'_>>([one, other], out),
        Kind::Counter => merge::<Tally>([one, other], out),
        Kind::Set => merge::<Set<'_>>([one, other], out),
    }
}

/// Applies a delta to the held set, and appends the result to `out` if it is new. Returns false,
/// and changes nothing, if the whole state is needed instead.
#[inline(never)]
pub fn apply<'a>(held: &Held<'a>, delta: SetDelta<'a>, out: &mut Vec<u8>) -> Result<bool, Damaged> {
    let steps = postcard::from_bytes(delta.delta).map_err(|_| Damaged)?;
    let mut set = Set::read(held[Kind::Set as usize - 1])?;
    let before = set.context();
    match set.apply(&steps) {
        // The set already has this change.
        Ok(false) => Ok(true),
        Ok(true) if set.context() != before => {
            set.put(delta.key, out);
            Ok(true)
        }
        // Every change takes a dot, so a change without a new one has used a dot again.
        Ok(true) | Err(_) => Ok(false),
    }
}
