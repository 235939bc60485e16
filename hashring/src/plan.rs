//! Rebalancing plans: the key ranges that move when nodes join or leave, and between which nodes.
//!
//! # The problem
//!
//! A sharded database gets one more node. The new ring says at once who should have each key; the data is still where the old
//! ring put it. Somebody has to find out what to copy, and wants to know beforehand how much that is, and whether it could
//! have been less.
//!
//! Asking both rings about every key works, but reads every key, on every node, and cannot tell anything before it is done.
//!
//! # The idea
//!
//! Both placements divide the same positions into pieces, so it is enough to ask once in each piece of either. [`Plan`] walks
//! along both at a time. What comes out is exact: the moves are all the positions that change their owner, and no others, and
//! the same list on every machine.
//!
//! What it must cost at least follows from how much each node has before and after: a node that ends up with more has to be
//! sent the difference, however clever the placement. [`Plan::least`] is the sum of that. A placement that moves more than
//! this moves data between nodes that need not take part.
//!
//! # Replicas
//!
//! With [`copies`](Plan::copies) each key is on the first `K` different nodes that the placement offers. A move then passes on
//! one of `K` places, and `from` is the node that gives its place up, not just anyone with a copy. That matters where writes
//! need only a majority: of a write that reached two of three nodes, one copy may be the one that goes. Were it replaced by a
//! copy of the node that missed the write, a later majority could miss it too `[DeCandia07 §4.5]`.
//!
//! If `from` is dead there is no such choice. [`Plan::sources`] names the others who have the data; what one of them missed
//! has to be fetched from the rest.
//!
//! # Bounds
//!
//! No memory but the plan itself. One pass asks each placement for an owner and for the end of a piece at most twice in each piece
//! of either. `least` makes a pass for every 16 nodes.
//!
//! # What it does not do
//!
//! It does not move anything: [`migration`](crate::migration) does that while clients go on. Placements that are not [`Ranged`],
//! such as rendezvous, have no ranges to tell; there every key must be asked for.

mod change;
mod chosen;
mod holders;
mod positions;

use core::iter;

use crate::{Key, Ranged};
use change::Change;

pub use chosen::Chosen;
pub use holders::Holders;
pub use positions::{Positions, Share};

/// How many nodes [`Plan::least`] accounts for in one pass.
const BATCH: usize = 16;

/// One node takes over the keys of a range from another.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Move<I> {
    /// Which keys: those with these positions.
    pub positions: Positions,
    /// Who has them, and is the right one to copy from.
    pub from: I,
    /// Who will have them.
    pub to: I,
}

/// The way from one placement to another of the same nodes, or of others. They need not be of the same kind.
///
/// ```
/// use core::num::NonZeroU16;
/// use hashring::{plan::Plan, ring::{Point, Ring, slots}};
///
/// const POINTS: NonZeroU16 = NonZeroU16::new(64).unwrap();
/// let memory = [Point::new(0, 0_u8); slots(4 * 64)];
/// let old = Ring::new(memory, POINTS, [1, 2, 3])?;
/// let mut new = old.clone();
/// new.insert(4)?;
///
/// let plan = Plan::new(&old, &new);
/// for moving in plan.moves() {
///     println!("{:?}: {} to {}", moving.positions, moving.from, moving.to);
///     assert_eq!(moving.to, 4);
/// }
/// println!("{} of the data moves, at least {} has to", plan.moved(), plan.least());
/// assert_eq!(plan.moved(), plan.least());
/// println!("that is {} of 5 million keys", plan.moved().of(5_000_000));
/// # Ok::<(), hashring::Refused<u8>>(())
/// ```
#[doc(alias = "rebalance")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Plan<Old, New, const K: usize = 1> {
    pub(crate) old: Old,
    pub(crate) new: New,
}

impl<Old, New> Plan<Old, New> {
    /// The way from `old` to `new`, either of them owned or lent.
    #[inline]
    #[must_use]
    pub const fn new(old: Old, new: New) -> Self {
        Self { old, new }
    }

    /// The same for data that is kept `K` times, on the first `K` different nodes that the placements offer. [`Chosen`] lets
    /// you say which.
    #[inline]
    #[must_use]
    pub fn copies<const K: usize>(self) -> Plan<Old, New, K> {
        let Self { old, new } = self;
        Plan { old, new }
    }
}

impl<Old: Ranged, New: Ranged<Node = Old::Node>, const K: usize> Plan<Old, New, K> {
    /// What to copy, in order of position. Neighbouring ranges with the same owners, before and after, are one.
    ///
    /// With several copies up to `K` moves have the same positions. Nobody may drop anything of them before all are done.
    pub fn moves(&self) -> impl Iterator<Item = Move<Old::Node>> {
        self.changes()
            .flat_map(|change| (0..K).map_while(move |index| change.moved(index)))
    }

    /// What can be deleted once everything has moved, and on which node, in order of position.
    pub fn drops(&self) -> impl Iterator<Item = (Positions, Old::Node)> {
        self.changes().flat_map(|change| {
            (0..K).map_while(move |index| Some((change.positions, change.dropped(index)?)))
        })
    }

    /// Everybody who has what `moving` is about, the best to copy from first. Take the first that is up.
    pub fn sources(&self, moving: Move<Old::Node>) -> impl Iterator<Item = Old::Node> {
        let before = self.old.holders::<K>(Key::at(moving.positions.first));
        let others = before.iter().filter(move |node| *node != moving.from);
        iter::once(moving.from).chain(others)
    }

    /// How much moves.
    #[must_use]
    pub fn moved(&self) -> Share {
        self.moves().fold(Share::default(), |sum, moving| {
            sum.plus(moving.positions.share())
        })
    }

    /// The least that had to move for each node to have as much as it has in the new placement, by whatever way.
    #[must_use]
    pub fn least(&self) -> Share {
        let mut least = Share::default();
        let mut nodes = self.new.nodes().fuse();
        loop {
            // What each node gains and loses.
            let mut accounts = [(); BATCH].map(|()| Some((nodes.next()?, 0_u64, 0_u64)));
            if accounts.iter().all(Option::is_none) {
                return least;
            }
            for change in self.changes() {
                let size = change.positions.share().positions();
                for (node, gained, lost) in accounts.iter_mut().flatten() {
                    match (change.before.contains(*node), change.after.contains(*node)) {
                        (false, true) => *gained += size,
                        (true, false) => *lost += size,
                        (true, true) | (false, false) => {}
                    }
                }
            }
            for (_, gained, lost) in accounts.into_iter().flatten() {
                least = least.plus(Share(gained.saturating_sub(lost)));
            }
        }
    }

    /// The next move at `position` or after it, of the first place that is passed on there.
    pub(crate) fn move_from(&self, position: u32) -> Option<Move<Old::Node>> {
        self.changes_from(position)
            .find_map(|change| change.moved(0))
    }

    /// The move of the place with this index; the owners are the same in all of `positions`.
    pub(crate) fn move_at(&self, positions: Positions, index: usize) -> Option<Move<Old::Node>> {
        let (holders, _) = self.piece(positions.first);
        let (before, after) = holders?;
        let change = Change {
            positions,
            before,
            after,
        };
        change.moved(index)
    }

    fn changes(&self) -> impl Iterator<Item = Change<Old::Node, K>> {
        self.changes_from(0)
    }

    fn changes_from(&self, position: u32) -> impl Iterator<Item = Change<Old::Node, K>> {
        iter::successors(self.change_from(position), |change| {
            self.change_from(change.positions.last.checked_add(1)?)
        })
    }

    /// The next change of owners at `position` or after it.
    fn change_from(&self, position: u32) -> Option<Change<Old::Node, K>> {
        let mut first = position;
        loop {
            let (owners, mut last) = self.piece(first);
            let Some((before, after)) = owners else {
                first = last.checked_add(1)?;
                continue;
            };
            while let Some(next) = last.checked_add(1) {
                let (same, end) = self.piece(next);
                if same != owners {
                    break;
                }
                last = end;
            }
            return Some(Change {
                positions: Positions { first, last },
                before,
                after,
            });
        }
    }

    /// The owners before and after at `position` if they are not the same nodes, and up to where that is so.
    #[expect(clippy::type_complexity, reason = "it is taken apart at once")]
    fn piece(
        &self,
        position: u32,
    ) -> (Option<(Holders<Old::Node, K>, Holders<Old::Node, K>)>, u32) {
        let key = Key::at(position);
        let before = self.old.holders(key);
        let after = self.new.holders(key);
        let end = self
            .old
            .piece_end(position)
            .min(self.new.piece_end(position));
        // A piece that ends before it begins would never let us arrive.
        (
            (!before.are(after)).then_some((before, after)),
            end.max(position),
        )
    }
}
