//! A placement whose zones have been counted.
//!
//! A placement does not know its zones. With three replicas in two zones, only a scan of all nodes
//! shows that there is no third zone, and each key would repeat that scan.

use super::Candidates;
use crate::{Key, Placement};

/// The most zones that are counted. More than these only matter to lists of more replicas.
const COUNTED_MAX: usize = 16;

/// A placement with its failure domains, for looking up the replicas of many keys.
///
/// Its [`Candidates`] give the same results as those of [`Candidates::new`]. With fewer zones than
/// replicas, they do so without a scan of all nodes. The placement may be owned or borrowed, and
/// cannot change meanwhile, so the count stays right.
///
/// ```
/// use hashring::ring::{Point, Ring, slots};
/// use hashring::{Key, replicas::Zones};
///
/// let memory = vec![Point::default(); slots(100 * 160)];
/// let ring = Ring::new(memory, 160.try_into()?, 0..100_u16)?;
/// // Even nodes are in zone 0, and odd ones in zone 1.
/// let zones = Zones::new(&ring, |node| [u32::from(node % 2)]);
///
/// let mut slots = [0; 3];
/// let replicas = zones.candidates(Key::from("user:42")).preferred(&mut slots);
/// assert_ne!(replicas[0] % 2, replicas[1] % 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Zones<P, F> {
    placement: P,
    domains_of: F,
    zone_count_max: usize,
}

impl<P: Placement, F, const LEVELS: usize> Zones<P, F>
where
    F: Fn(P::Node) -> [u32; LEVELS],
{
    /// Counts the zones with one scan of all nodes. `place` is as for [`Candidates`].
    #[must_use]
    pub fn new(placement: P, place: F) -> Self {
        let mut seen = heapless::Vec::<u32, COUNTED_MAX>::new();
        let is_complete = (placement.nodes_with_repeats())
            .filter_map(|node| place(node).first().copied())
            .all(|zone| seen.contains(&zone) || seen.push(zone).is_ok());
        Self {
            placement,
            domains_of: place,
            zone_count_max: if is_complete { seen.len() } else { usize::MAX },
        }
    }

    /// The candidates for `key`.
    #[inline]
    #[must_use]
    pub const fn candidates(&self, key: Key) -> Candidates<'_, P, &F> {
        Candidates {
            placement: &self.placement,
            key,
            domains_of: &self.domains_of,
            zone_count_max: self.zone_count_max,
        }
    }

    /// The placement.
    #[inline]
    #[must_use]
    pub const fn placement(&self) -> &P {
        &self.placement
    }

    /// Returns the placement, so that you can change it.
    #[inline]
    #[must_use]
    pub fn into_placement(self) -> P {
        self.placement
    }
}

/// Omits the closure, which does not implement `Format`.
#[cfg(feature = "defmt")]
impl<P: defmt::Format, F> defmt::Format for Zones<P, F> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Zones {{ placement: {}, .. }}", self.placement);
    }
}
