//! The three CRDTs that a record can hold, and how a peer's state is joined with the stored one.
//!
//! Besides merging, a join detects two faults: that this node has lost changes of its own, and that
//! a node has used one dot for two different changes.
//!
//! The CRDTs come from `replication-core`. The node calls [`join`] for each record from a peer, and
//! [`apply`] for each delta of a set. Clients' operations are in [`value`](crate::value). The
//! [crate documentation](crate#terms) defines record, slot, dot, floor and residue.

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
    /// The value that clients see.
    pub(crate) fn value(&self) -> i128 {
        self.all.value() - self.deleted.value()
    }
}

/// The operations that the three CRDTs have in common.
pub(crate) trait State<'a>: Clone + Default + Serialize + Deserialize<'a> {
    /// The kind of record that holds this CRDT.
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
        // Both joins must run, so this is `|` and not `||`.
        self.all.join(&other.all) | self.deleted.join(&other.deleted)
    }

    fn lacks(&self, slot: Member, other: &Self) -> bool {
        self.all.has_lost_changes(slot, &other.all)
    }

    fn raise(&mut self, me: Member, floor: Floor) -> Result<(), ChangeError> {
        // Only an unused slot starts at the floor. A slot is unused if an empty state lacks none of
        // its changes. Raising the increments and the decrements of both counters alike leaves the
        // value unchanged.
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
#[derive(Debug)]
pub enum Joined {
    /// The states were merged normally.
    Plain,
    /// Data loss: the peer has changes that this node made and no longer has. Nothing was joined.
    Amnesia,
    /// The node with this slot has used a dot twice. A plain join would drop both values, so this
    /// node has written them again, which is a change of its own.
    Rescued(Member),
}

/// Joins a peer's record, `theirs`, with the record of the same kind in `held`, which are the
/// records that node `me` has of the key. Appends the result to `out` if it is new.
pub fn join<'a>(
    (me, floor): (Member, Floor),
    held: &Held<'a>,
    theirs: Record<'a>,
    out: &mut Vec<u8>,
) -> Result<Joined, Damaged> {
    // Not inlined: a set takes 100 KiB of stack, which strings need not pay for.
    #[inline(never)]
    fn join_as<'a, S: State<'a>>(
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
        // them. Each lacks a change of the other only if a dot was reused. Counters have no dots.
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
        Kind::Text => join_as::<SmallText<'_>>(node, held, theirs, out)
            .or_else(|_| join_as::<Text<'_>>(node, held, theirs, out)),
        Kind::Counter => join_as::<Tally>(node, held, theirs, out),
        Kind::Set => join_as::<Set<'_>>(node, held, theirs, out),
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
    fn merge_as<'a, S: State<'a>>(
        [one, other]: [Record<'a>; 2],
        out: &mut Vec<u8>,
    ) -> Result<bool, Damaged> {
        let mut state = S::read(Some(one))?;
        let is_new = state.merge(&S::read(Some(other))?);
        state.put(one.key, out);
        Ok(is_new)
    }

    match one.kind {
        Kind::Text => merge_as::<Text<'_>>([one, other], out),
        Kind::Counter => merge_as::<Tally>([one, other], out),
        Kind::Set => merge_as::<Set<'_>>([one, other], out),
    }
}

/// Applies a delta to the set in `held`, and appends the result to `out` if it is new. Returns
/// `true` if the set now contains the change. Returns `false`, and appends nothing, if the delta
/// does not fit, so that the whole state is needed.
#[inline(never)]
pub fn apply<'a>(held: &Held<'a>, delta: SetDelta<'a>, out: &mut Vec<u8>) -> Result<bool, Damaged> {
    let steps = postcard::from_bytes(delta.delta).map_err(|_| Damaged)?;
    let mut set = Set::read(held[Kind::Set as usize - 1])?;
    // The context is the set of dots that the state has seen.
    let before = set.context();
    match set.apply(&steps) {
        // The set already has this change.
        Ok(false) => Ok(true),
        Ok(true) if set.context() != before => {
            set.put(delta.key, out);
            Ok(true)
        }
        // Either the delta cannot be applied, or it changed the set without a new dot. Every change
        // takes a dot, so the sender has then reused one.
        Ok(true) | Err(_) => Ok(false),
    }
}
