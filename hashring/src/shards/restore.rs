//! Rebuilds a [`Shards`] map from a stored or received list of shards.
//!
//! A *shard* is a range of ordered keys with one owner. The map has no gaps and no overlaps, so
//! each shard of the list must start exactly where the previous one ends. [`NotWhole`] is the error
//! if the list does not form such a map.

use core::fmt;

use heapless::Vec;

use super::{Ownership, Shard, Shards};

/// Why a list of shards is not a valid map.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum NotWhole {
    /// The list is corrupt or out of order. The shard with this index does not start where the
    /// previous one ends, or does not end after it starts. If the index is the list's length, the
    /// last shard has an end, so the highest keys are not covered.
    Gap {
        /// The index, from 0.
        shard: usize,
    },
    /// There are more than `N` boundaries. Use a larger `N`.
    Full,
}

impl<K: Ord, I, const N: usize> Shards<K, I, N> {
    /// Rebuilds the map from the output of [`iter`](Self::iter), for example after a restart or on
    /// another machine.
    ///
    /// # Errors
    ///
    /// [`NotWhole`]: the list does not cover every key once, in order, or does not fit.
    pub fn restore(shards: impl IntoIterator<Item = Shard<K, I>>) -> Result<Self, NotWhole> {
        let mut shards = shards.into_iter();
        let first = shards.next().ok_or(NotWhole::Gap { shard: 0 })?;
        if first.start.is_some() {
            return Err(NotWhole::Gap { shard: 0 });
        }
        let mut restored = Self {
            first: Ownership {
                owner: first.owner,
                generation: first.generation,
            },
            others: Vec::new(),
        };

        // The end of the previous shard, at which the next one must start.
        let mut boundary = first.end;
        for (index, shard) in (1..).zip(shards) {
            let gap = NotWhole::Gap { shard: index };
            let start = boundary.filter(|boundary| shard.start.as_ref() == Some(boundary));
            let start = start.ok_or(gap)?;
            if shard.end.as_ref().is_some_and(|end| *end <= start) {
                return Err(gap);
            }
            boundary = shard.end;
            let ownership = Ownership {
                owner: shard.owner,
                generation: shard.generation,
            };
            let pushed = restored.others.push((start, ownership));
            pushed.map_err(|_| NotWhole::Full)?;
        }

        // The last shard must be unbounded.
        match boundary {
            None => Ok(restored),
            Some(_) => Err(NotWhole::Gap {
                shard: restored.others.len() + 1,
            }),
        }
    }
}

impl fmt::Display for NotWhole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gap { shard } => {
                write!(f, "shard {shard} does not begin where the last one ends")
            }
            Self::Full => f.write_str("there are more shard boundaries than the table can hold"),
        }
    }
}

impl core::error::Error for NotWhole {}
