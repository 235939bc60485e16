//! Zone- and rack-aware replica placement: preference lists, with fallbacks for hinted handoff.
//!
//! Machines fail together: a rack loses its switch, or a zone its power. Using the next few nodes
//! of a placement as replicas eventually puts all copies of some key in one rack. Skipping nodes
//! that are down is no better, because every brief failure then moves data away and back.
//!
//! So a key's *preference list* `[DeCandia07 §4.3]` ignores which nodes are up. A [`Placement`]
//! ranks the nodes for each key, and these candidates are its *offers*. Each next replica is the
//! first offer in the zone with the fewest replicas so far, and within it in the rack with the
//! fewest. That is the widest possible spread: no other choice has fewer pairs in one zone or, with
//! as few of those, fewer pairs in one rack.
//!
//! A node that is down stays in the list, and a fallback node stands in for it `[DeCandia07 §4.6]`.
//! The result says which node each fallback replaces, so that it can store a hint and hand the data
//! back. The other nodes of the list are unaffected.
//!
//! # Bounds
//!
//! The only memory is the caller's slice, with one entry per replica. While there are enough zones,
//! each replica takes a few offers. Beyond that, and for each fallback, it takes a scan of all
//! nodes and at most one pass over the offers. [`Zones`] counts the zones once, which saves that
//! scan until the racks or the nodes of a zone run out too.
//!
//! Examining a node looks up its failure domains, and those of each node already chosen. A ring
//! finds its `n` equal nodes among about `n * ln(n)` points, but `Maglev` scans its table for them,
//! and `Partitions` does so once per node.
//!
//! # Limits
//!
//! All zones count equally, so each node of a small zone gets more copies than a node of a large
//! one. How many replicas must respond is up to your quorum.

mod zones;

use core::fmt;

use crate::{Key, Placement};

pub use zones::Zones;

/// The number of offers to try before scanning all nodes to see whether any can still qualify.
const OFFERS_BEFORE_SCAN: usize = 16;

/// The candidate replicas of a key, with their failure domains.
///
/// `place` returns a node's failure domains, largest first, such as `[zone, rack]`. Racks in
/// different zones may have the same number. Use `|_| []` if there are no failure domains. It must
/// always return the same result for a node.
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
    domains_of: F,
    /// No more zones than this exist.
    zone_count_max: usize,
}

/// There are fewer zones than replicas. Request at most `zones` replicas, add zones, or use
/// [`Candidates::preferred`], which reuses zones.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooFewZones {
    /// The number of replicas requested.
    pub replicas: usize,
    /// The number of zones, or of nodes if there are no failure domains.
    pub zones: usize,
}

impl<'a, P: Placement, F, const LEVELS: usize> Candidates<'a, P, F>
where
    F: Fn(P::Node) -> [u32; LEVELS],
{
    /// The candidates for `key` in `placement`. The function `place` returns a node's failure
    /// domains. If there may be fewer zones than replicas, [`Zones::candidates`] is faster.
    #[inline]
    #[must_use]
    pub const fn new(placement: &'a P, key: Key, place: F) -> Self {
        Self {
            placement,
            key,
            domains_of: place,
            zone_count_max: usize::MAX,
        }
    }

    /// Fills `slots` with the preference list: distinct nodes, spread as widely as possible,
    /// starting with the owner.
    ///
    /// The result is shorter only if there are fewer nodes. A shorter list is a prefix of a longer
    /// one, so changing the number of replicas does not move those that stay.
    #[must_use]
    pub fn preferred<'s>(&self, slots: &'s mut [P::Node]) -> &'s [P::Node] {
        let count = self.choose(slots, [usize::MAX; LEVELS]);
        slots.get(..count).unwrap_or(&[])
    }

    /// As [`preferred`](Self::preferred), but requires each node to be in a different zone, which
    /// is the first failure domain.
    ///
    /// # Errors
    ///
    /// [`TooFewZones`] if there are more `slots` than zones. Their contents are then unspecified.
    pub fn apart<'s>(&self, slots: &'s mut [P::Node]) -> Result<&'s [P::Node], TooFewZones> {
        // A maximum sharing of zero allows one node per zone.
        let zones = self.choose(slots, [0; LEVELS]);
        match slots.len() {
            replicas if replicas == zones => Ok(slots),
            replicas => Err(TooFewZones { replicas, zones }),
        }
    }

    /// Fills `acting` with the node that serves each entry of `preferred`, given which nodes are
    /// up.
    ///
    /// That is the node itself, a fallback, or `None` if no node is left. A fallback should store
    /// its data with a hint, and hand it back when the preferred node returns.
    ///
    /// A fallback is up, is not in `preferred`, and replaces only one node. It is as far from the
    /// other replicas as possible, so it is usually in the zone of the node that it replaces. Nodes
    /// earlier in the list get their fallbacks first.
    ///
    /// If the slices differ in length, the rest of the longer one is ignored.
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
            // Empty the slot, so that its node does not count as a neighbour. Later nodes count
            // even if they are down, so that this fallback does not depend on their state.
            if let Some(slot) = acting.get_mut(index) {
                *slot = None;
            }
            let fallback = self.fallback(preferred, &is_up, acting);
            if let Some(slot) = acting.get_mut(index) {
                *slot = fallback;
            }
        }
    }

    /// Fills the slots with the best-spread offers, and returns the number filled. A node's
    /// [`sharing`](Self::sharing) counts the chosen nodes in each of its failure domains. Filling
    /// stops early if no unused node has a sharing of at most `sharing_max`.
    fn choose(&self, slots: &mut [P::Node], sharing_max: [usize; LEVELS]) -> usize {
        let mut offers = self.placement.offers(self.key);
        // No unused node has a lower sharing than this. A node's sharing only grows as nodes are
        // chosen. So while this minimum is unchanged, skipped offers stay unsuitable and the search
        // can continue where it was.
        let mut minimum = [0; LEVELS];
        for count in 0..slots.len() {
            let Some((chosen, [slot, ..])) = slots.split_at_mut_checked(count) else {
                return count;
            };
            let others = || chosen.iter().copied();
            let is_unused = |node: &P::Node| !chosen.contains(node);
            let fits = |node: &P::Node, minimum| {
                is_unused(node) && self.sharing(*node, others()) <= minimum
            };

            // Skipped offers may qualify once every zone has one more replica.
            let floor = self.sharing_floor(others);
            if floor > minimum {
                if floor > sharing_max {
                    return count;
                }
                minimum = floor;
                offers = self.placement.offers(self.key);
            }

            // Usually one of the next few offers qualifies, which saves a scan of all nodes.
            let mut found = offers
                .by_ref()
                .take(OFFERS_BEFORE_SCAN)
                .find(|node| fits(node, minimum));
            if found.is_none() {
                match self.min_sharing(is_unused, others, minimum) {
                    Some(sharing) if sharing <= sharing_max => {
                        if sharing != minimum {
                            // The minimum has risen, so skipped offers may qualify now.
                            minimum = sharing;
                            offers = self.placement.offers(self.key);
                        }
                    }
                    // Every node is used, or shares too many failure domains.
                    _ => return count,
                }
                found = offers.find(|node| fits(node, minimum));
            }

            match found {
                Some(node) => *slot = node,
                None => return count,
            }
        }
        slots.len()
    }

    /// Returns the first offer that is up, is not yet used for this key, and shares the fewest
    /// failure domains with the other replicas. It is `None` if every node is down or used.
    fn fallback(
        &self,
        preferred: &[P::Node],
        is_up: impl Fn(P::Node) -> bool,
        acting: &[Option<P::Node>],
    ) -> Option<P::Node> {
        let others = || acting.iter().copied().flatten();
        let is_eligible = |node: &P::Node| {
            !preferred.contains(node) && !acting.contains(&Some(*node)) && is_up(*node)
        };
        let minimum = self.min_sharing(is_eligible, others, self.sharing_floor(others))?;
        let mut offers = self.placement.offers(self.key);
        offers.find(|node| is_eligible(node) && self.sharing(*node, others()) == minimum)
    }

    /// The lowest [`sharing`](Self::sharing) with `others` of any eligible node. None is below
    /// `floor`, so the scan ends at a node that reaches it.
    fn min_sharing<O: Iterator<Item = P::Node>>(
        &self,
        is_eligible: impl Fn(&P::Node) -> bool,
        others: impl Fn() -> O,
        floor: [usize; LEVELS],
    ) -> Option<[usize; LEVELS]> {
        let mut minimum = None;
        for node in self.placement.nodes_with_repeats().filter(is_eligible) {
            let sharing = self.sharing(node, others());
            if sharing <= floor {
                return Some(sharing);
            }
            if minimum.is_none_or(|minimum| sharing < minimum) {
                minimum = Some(sharing);
            }
        }
        minimum
    }

    /// A lower bound on every node's [`sharing`](Self::sharing) with `others`. If they cover all
    /// zones, each node shares its zone with at least as many as the emptiest zone has.
    fn sharing_floor<O: Iterator<Item = P::Node>>(
        &self,
        others: impl Fn() -> O,
    ) -> [usize; LEVELS] {
        let mut floor = [0; LEVELS];
        if let Some(fewest) = floor.first_mut()
            && others().count() >= self.zone_count_max
        {
            let zones = || others().filter_map(|node| (self.domains_of)(node).first().copied());
            let is_first = |(at, zone): &(usize, u32)| !zones().take(*at).any(|it| it == *zone);
            if zones().enumerate().filter(is_first).count() >= self.zone_count_max {
                let replicas_in = |zone| zones().filter(|it| *it == zone).count();
                *fewest = zones().map(replicas_in).min().unwrap_or(0);
            }
        }
        floor
    }

    /// How many of `others` share each failure domain with `node`: first its zone, then its rack,
    /// and so on. These arrays compare lexicographically, so zones matter most.
    fn sharing(&self, node: P::Node, others: impl Iterator<Item = P::Node>) -> [usize; LEVELS] {
        let domains = (self.domains_of)(node);
        let mut sharing = [0; LEVELS];
        for other in others {
            let domain_pairs = domains.iter().zip((self.domains_of)(other));
            // Stop at the first difference: racks in different zones may have the same number.
            let shared = domain_pairs.take_while(|(here, there)| *here == there);
            for (count, _) in sharing.iter_mut().zip(shared) {
                *count += 1;
            }
        }
        sharing
    }
}

impl fmt::Display for TooFewZones {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { replicas, zones } = self;
        write!(
            f,
            "{replicas} replicas cannot be placed in distinct zones: there are only {zones}"
        )
    }
}

impl core::error::Error for TooFewZones {}

/// Omits the closure, which does not implement `Format`.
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
