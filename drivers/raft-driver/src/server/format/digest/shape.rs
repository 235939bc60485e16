//! Tells whether two programs write their states alike.
//!
//! Two releases of a program may write equal states differently, for example after a field was
//! renamed, or was added with a default that is not empty. Their digests then differ, and prove
//! nothing. A [`Shape`] shows that.
//!
//! A *place* is a position in the state's type, such as "an element of the field `jobs`". A *form*
//! is what was written there, such as "an integer" or "a struct with these fields". A state shows
//! only the places in which it has a value, so two shapes are compared in the places that both
//! have. Unrelated places may get the same number. That can only make equal programs look
//! different, and no member stops then.

use std::collections::BTreeMap;

use node_io::sorted::SortedSet;
use serde::{Deserialize, Serialize};

use super::mix;

/// The most pairs of a place and a form that are recorded. It bounds the memory of a digest, and
/// keeps an encoded shape within about 8 KiB.
const PAIRS_MAX: usize = 1024;
/// The size of the cache of recorded pairs.
const RECENT: usize = 128;

/// For each place of a state, a hash of the set of its forms.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Shape(BTreeMap<u16, u32>);

impl Shape {
    /// Whether the two have the same forms in all places that they share.
    pub(crate) fn matches(&self, other: &Shape) -> bool {
        let mut places = self.0.iter();
        places.all(|(place, forms)| other.0.get(place).is_none_or(|theirs| theirs == forms))
    }
}

/// Collects the shape of a state while it is hashed.
pub(super) struct Recorder {
    pairs: SortedSet<(u16, u32)>,
    /// Pairs that were recorded lately. Nearly every value repeats one, and so skips the set.
    recent: [Option<(u16, u32)>; RECENT],
}

impl Recorder {
    pub(super) const fn new() -> Self {
        Recorder {
            pairs: SortedSet::new(),
            recent: [None; RECENT],
        }
    }

    pub(super) fn record(&mut self, place: u64, form: u64) {
        let hash = mix(place, form);
        let pair = ((place & 0xffff) as u16, (hash >> 32) as u32);
        let slot = self.recent.get_mut((hash & 0xffff) as usize % RECENT);
        let is_recent = slot.is_some_and(|slot| slot.replace(pair) == Some(pair));
        if !is_recent && self.pairs.len() <= PAIRS_MAX {
            self.pairs.insert(pair);
        }
    }

    /// Returns the shape, unless it is too large.
    pub(super) fn finish(self) -> Option<Shape> {
        let mut places = BTreeMap::<u16, u32>::new();
        for (place, form) in &self.pairs {
            let forms = places.entry(*place).or_default();
            *forms = forms.wrapping_add(*form);
        }
        (self.pairs.len() <= PAIRS_MAX).then_some(Shape(places))
    }
}
