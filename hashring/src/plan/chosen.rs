//! Replicas that are placed by a custom rule.
//!
//! By default, a key's replicas (its *holders*) are the first distinct candidates that its
//! placement offers, regardless of zones. [`Chosen`] wraps a placement and lets a function choose
//! them instead, so that a plan or a migration moves data to the right nodes.

use core::fmt;

use super::Holders;
use crate::{Key, Placement, Ranged};

/// A placement whose first `K` owners are chosen by your function, for zone- and rack-aware plans.
///
/// `choose(placement, key, slots)` writes the holders of `key` into `slots`, starting with the
/// owner. All slots initially hold the placement's owner. If there are too few nodes or zones,
/// leave the rest unchanged, which gives fewer copies. The choice must depend only on the
/// placement's results for the key and on fixed data.
///
/// ```
/// use hashring::{Placement, plan::{Chosen, Plan}};
/// # use hashring::{Key, Ranged, basis};
/// # struct Ring;
/// # impl Placement for Ring {
/// #     type Node = u16;
/// #     type Basis = basis::Members;
/// #     fn owner(&self, _: Key) -> u16 { 11 }
/// #     fn nodes(&self) -> impl Iterator<Item = u16> { [11, 12, 21].into_iter() }
/// # }
/// # impl Ranged for Ring {
/// #     fn piece_end(&self, _: u32) -> u32 { u32::MAX }
/// # }
/// # let (old, new) = (Ring, Ring);
///
/// // Put the second copy in another zone. A node's zone is the tens digit of its id.
/// let apart = |ring: &&Ring, key, slots: &mut [u16; 2]| {
///     let [owner, second] = slots;
///     *second = ring.find_offer(key, |node| node / 10 != *owner / 10).unwrap_or(*owner);
/// };
/// let plan = Plan::new(Chosen::new(&old, apart), Chosen::new(&new, apart)).copies::<2>();
/// assert_eq!(plan.moves().count(), 0);
/// ```
#[derive(Clone, Copy)]
pub struct Chosen<P, F, const K: usize> {
    placement: P,
    choose: F,
}

impl<P, F, const K: usize> Chosen<P, F, K>
where
    P: Placement,
    F: Fn(&P, Key, &mut [P::Node; K]),
{
    /// Wraps `placement` with the function `choose`.
    #[inline]
    #[must_use]
    pub const fn new(placement: P, choose: F) -> Self {
        Self { placement, choose }
    }

    /// Runs the function for `key`. Slots that it leaves unchanged repeat the owner.
    fn chosen(&self, key: Key) -> [P::Node; K] {
        let mut slots = [self.placement.owner(key); K];
        (self.choose)(&self.placement, key, &mut slots);
        slots
    }
}

impl<P, F, const K: usize> Placement for Chosen<P, F, K>
where
    P: Placement,
    F: Fn(&P, Key, &mut [P::Node; K]),
{
    type Node = P::Node;
    type Basis = P::Basis;

    fn owner(&self, key: Key) -> P::Node {
        let first = self.chosen(key).first().copied();
        first.unwrap_or_else(|| self.placement.owner(key))
    }

    fn nodes(&self) -> impl Iterator<Item = P::Node> {
        self.placement.nodes()
    }

    fn nodes_with_repeats(&self) -> impl Iterator<Item = P::Node> {
        self.placement.nodes_with_repeats()
    }

    fn offers(&self, key: Key) -> impl Iterator<Item = P::Node> {
        let chosen = self.chosen(key).into_iter();
        chosen.chain(self.placement.offers(key))
    }

    /// The chosen nodes. The placement's own candidates are used only if `COPIES` exceeds `K`.
    fn holders<const COPIES: usize>(&self, key: Key) -> Holders<P::Node, COPIES> {
        let chosen = self.chosen(key);
        let owner = chosen.first().copied();
        let owner = owner.unwrap_or_else(|| self.placement.owner(key));
        Holders::first(owner, || {
            let more = (COPIES > K).then(|| self.placement.offers(key));
            chosen.into_iter().chain(more.into_iter().flatten())
        })
    }
}

impl<P, F, const K: usize> Ranged for Chosen<P, F, K>
where
    P: Ranged,
    F: Fn(&P, Key, &mut [P::Node; K]),
{
    fn piece_end(&self, position: u32) -> u32 {
        self.placement.piece_end(position)
    }
}

impl<P: fmt::Debug, F, const K: usize> fmt::Debug for Chosen<P, F, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chosen")
            .field("placement", &self.placement)
            .finish_non_exhaustive()
    }
}

/// Omits the closure, which does not implement `Format`.
#[cfg(feature = "defmt")]
impl<P, F, const K: usize> defmt::Format for Chosen<P, F, K>
where
    P: defmt::Format,
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Chosen {{ placement: {}, .. }}", self.placement);
    }
}
