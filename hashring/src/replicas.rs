//! Zone- and rack-aware replica placement: preference lists, with fallbacks for hinted handoff.
//!
//! # The problem
//!
//! Data that must survive the loss of a node has to be on several, and machines fail together: a rack loses its switch, a
//! zone its power. Taking the next few nodes that the placement names puts all copies into one rack sooner or later. Leaving
//! out the nodes that are down is no better: every short failure then moves data about, and moves it back.
//!
//! # The idea
//!
//! The *preference list* of a key `[DeCandia07 §4.3]` is made without a look at who is up. From the offers of a
//! [`Placement`] the next node taken is always the first in the least crowded zone, and there in the least crowded rack.
//! That is the widest spread: no other choice of as many nodes has fewer pairs in one zone nor, among those with as few,
//! fewer pairs in one rack.
//!
//! A node that is down stays in the list, and another one acts for it `[DeCandia07 §4.6]`. Who acts for whom is told, so that
//! whoever acts can keep a hint and hand the data back. The other nodes of the list notice nothing.
//!
//! # Bounds
//!
//! Memory: the caller's slice, an entry for each replica. Time: a few offers for each replica while there are zones enough;
//! beyond that, and for each stand-in, a look at every node and at most one pass over the offers. Each node looked at costs a
//! call of `place` for it and for each node chosen before.
//!
//! # What it does not do
//!
//! Zones count alike, however many nodes they have: the few nodes of a small zone get more copies each than those of a
//! large one. How many replicas must answer is a question for a quorum.

use core::fmt;

use crate::{Key, Placement};

/// How many offers are looked at before all nodes are asked whether it is worth while to look further.
const AHEAD: usize = 16;

/// The nodes that could serve a key, and where they are.
///
/// `place` tells where a node is: the numbers of the parts that fail together, the largest first, such as `[zone, rack]`.
/// Racks of different zones may have the same number. Where all nodes are alike it is `|_| []`. It must give the same
/// answer whenever it is asked.
///
/// ```
/// use hashring::{Key, Placement, basis, replicas::Candidates};
/// # struct Nodes;
/// # impl Placement for Nodes {
/// #     type Node = u16;
/// #     type Basis = basis::Members;
/// #     fn owner(&self, _: Key) -> u16 { 11 }
/// #     fn nodes(&self) -> impl Iterator<Item = u16> { [11, 12, 21, 22, 31].into_iter() }
/// # }
/// # let placement = Nodes;
///
/// // Here the nodes 11 and 12 are in zone 1, 21 and 22 in zone 2, and 31 in zone 3.
/// let candidates = Candidates::new(&placement, Key::of(b"user:42"), |node| [u32::from(node / 10)]);
/// let mut slots = [0; 3];
/// let preferred = candidates.preferred(&mut slots);
/// assert_eq!(preferred, [11, 21, 31]);
///
/// // Node 21 is down. Its neighbour takes the write, with a hint that it belongs to 21.
/// let mut acting = [None; 3];
/// candidates.acting(preferred, |node| node != 21, &mut acting);
/// assert_eq!(acting, [Some(11), Some(22), Some(31)]);
/// ```
#[doc(alias = "preference list")]
#[derive(Clone, Copy, Debug)]
pub struct Candidates<'a, P, F> {
    placement: &'a P,
    key: Key,
    place: F,
}

/// There are not as many zones as replicas. The caller asked for too many, or the cluster is too small for what it must
/// survive: ask for `zones`, or take [`Candidates::preferred`], which uses zones again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooFewZones {
    /// How many replicas were asked for.
    pub replicas: usize,
    /// How many zones there are; how many nodes, if they have no places.
    pub zones: usize,
}

impl<'a, P: Placement, F, const LEVELS: usize> Candidates<'a, P, F>
where
    F: Fn(P::Node) -> [u32; LEVELS],
{
    /// The nodes that `placement` offers for `key`, each at its `place`.
    #[inline]
    #[must_use]
    pub const fn new(placement: &'a P, key: Key, place: F) -> Self {
        Self {
            placement,
            key,
            place,
        }
    }

    /// The preference list: as many different nodes as there are `slots`, spread as widely as possible, the owner first.
    /// Fewer only if there are fewer nodes.
    ///
    /// The list for fewer slots is the beginning of the list for more, so the number of replicas can be raised or lowered
    /// without moving those that stay.
    #[must_use]
    pub fn preferred<'s>(&self, slots: &'s mut [P::Node]) -> &'s [P::Node] {
        let taken = self.choose(slots, [usize::MAX; LEVELS]);
        slots.get(..taken).unwrap_or(&[])
    }

    /// The preference list if no two of its nodes are in one zone, which is the first number of their places. It is then the
    /// same as [`preferred`](Self::preferred).
    ///
    /// # Errors
    ///
    /// [`TooFewZones`]: there are more `slots` than zones. What stands in the slots is then of no meaning.
    pub fn apart<'s>(&self, slots: &'s mut [P::Node]) -> Result<&'s [P::Node], TooFewZones> {
        let zones = self.choose(slots, [0; LEVELS]);
        match slots.len() {
            replicas if replicas == zones => Ok(slots),
            replicas => Err(TooFewZones { replicas, zones }),
        }
    }

    /// Who acts for each node of the list `preferred` while only those that `is_up` names can: the node itself, or a
    /// stand-in, or `None` if nobody is left. A stand-in should keep what it takes with a hint whose it is, and hand it back
    /// when that node returns.
    ///
    /// A stand-in is up, is not in the list, and acts for one node only. It is as far from the others as possible, so mostly in
    /// the zone of the node it acts for. Where two nodes are down the first in the list has the first choice.
    ///
    /// Of two slices of different lengths the end of the longer one is left alone.
    pub fn acting(
        &self,
        preferred: &[P::Node],
        is_up: impl Fn(P::Node) -> bool,
        acting: &mut [Option<P::Node>],
    ) {
        for (slot, node) in acting.iter_mut().zip(preferred) {
            *slot = Some(*node);
        }
        for (index, node) in preferred.iter().enumerate().take(acting.len()) {
            if is_up(*node) {
                continue;
            }
            // While its place is empty it crowds nobody. The nodes after it count even if they are down, so that who acts for
            // this one does not depend on them.
            if let Some(slot) = acting.get_mut(index) {
                *slot = None;
            }
            let stand_in = self.stand_in(preferred, &is_up, acting);
            if let Some(slot) = acting.get_mut(index) {
                *slot = stand_in;
            }
        }
    }

    /// Fills the slots for as long as there is a node in no more company than `crowd_limit`. How many it filled.
    fn choose(&self, slots: &mut [P::Node], crowd_limit: [usize; LEVELS]) -> usize {
        let mut offers = self.placement.offers(self.key);
        // The least company that a node can have now. It only grows, and so do those of the nodes passed over: as long as it is
        // the same the search goes on where it was.
        let mut least = [0; LEVELS];
        for count in 0..slots.len() {
            let Some((taken, [slot, ..])) = slots.split_at_mut_checked(count) else {
                return count;
            };
            let others = || taken.iter().copied();
            let is_free = |node: &P::Node| !taken.contains(node);
            let fits =
                |node: &P::Node, least| is_free(node) && self.crowd(*node, others()) <= least;
            let mut found = offers.by_ref().take(AHEAD).find(|node| fits(node, least));
            if found.is_none() {
                match self.least_crowd(is_free, others) {
                    Some(crowd) if crowd <= crowd_limit => {
                        if crowd != least {
                            least = crowd;
                            offers = self.placement.offers(self.key);
                        }
                    }
                    _ => return count,
                }
                found = offers.find(|node| fits(node, least));
            }
            match found {
                Some(node) => *slot = node,
                None => return count,
            }
        }
        slots.len()
    }

    /// The first of the least crowded nodes that are up and have nothing to do with this key yet.
    fn stand_in(
        &self,
        preferred: &[P::Node],
        is_up: impl Fn(P::Node) -> bool,
        acting: &[Option<P::Node>],
    ) -> Option<P::Node> {
        let others = || acting.iter().copied().flatten();
        let is_able = |node: &P::Node| {
            !preferred.contains(node) && !acting.contains(&Some(*node)) && is_up(*node)
        };
        let least = self.least_crowd(is_able, others)?;
        let mut offers = self.placement.offers(self.key);
        offers.find(|node| is_able(node) && self.crowd(*node, others()) == least)
    }

    /// The least company among `others` that any node has for which `is_able` holds.
    fn least_crowd<O: Iterator<Item = P::Node>>(
        &self,
        is_able: impl Fn(&P::Node) -> bool,
        others: impl Fn() -> O,
    ) -> Option<[usize; LEVELS]> {
        let able = self.placement.nodes().filter(is_able);
        able.map(|node| self.crowd(node, others())).min()
    }

    /// How many of `others` are in the same zone as `node`, how many of them in the same rack, and so on.
    fn crowd(&self, node: P::Node, others: impl Iterator<Item = P::Node>) -> [usize; LEVELS] {
        let place = (self.place)(node);
        let mut crowd = [0; LEVELS];
        for other in others {
            let parts = place.iter().zip((self.place)(other));
            let shared = parts.take_while(|(here, there)| *here == there);
            for (count, _) in crowd.iter_mut().zip(shared) {
                *count += 1;
            }
        }
        crowd
    }
}

impl fmt::Display for TooFewZones {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { replicas, zones } = self;
        write!(f, "{replicas} replicas cannot be apart in {zones} zones")
    }
}

impl core::error::Error for TooFewZones {}

/// Leaves the closure out, which has no `Format`.
#[cfg(feature = "defmt")]
impl<'a, P, F> defmt::Format for Candidates<'a, P, F>
where
    &'a P: defmt::Format,
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Candidates {{ placement: {}, key: {}, .. }}",
            self.placement,
            self.key
        );
    }
}
