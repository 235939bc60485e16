//! A set of hash slots, written as `0-99,200`.
//!
//! As in Redis Cluster, each key hashes to one of 16,384 slots. The `kv cluster` commands use this
//! text form on the command line, in `SHARD` commands, and in the reply to `SHARD STATUS`.

use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;

use hashring::interop::redis::SLOTS;

/// A set of hash slots, stored as ascending ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotSet(Vec<RangeInclusive<u16>>);

impl SlotSet {
    /// Sorts the ranges, and merges those that overlap or touch.
    fn merged(mut ranges: Vec<RangeInclusive<u16>>) -> Self {
        ranges.sort_unstable_by_key(|range| *range.start());
        // `dedup_by` passes the later element first, and removes it if the closure returns true.
        ranges.dedup_by(|next, range| {
            let touches = *next.start() <= range.end().saturating_add(1);
            if touches {
                *range = *range.start()..=*range.end().max(next.end());
            }
            touches
        });
        Self(ranges)
    }

    /// The slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> {
        self.0.iter().cloned().flatten()
    }

    /// The number of slots.
    pub fn len(&self) -> usize {
        self.0.iter().map(ExactSizeIterator::len).sum()
    }

    /// Whether the set has no slots.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the slot is in the set.
    pub fn contains(&self, slot: u16) -> bool {
        let index = self.0.partition_point(|range| *range.end() < slot);
        self.0.get(index).is_some_and(|range| range.contains(&slot))
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        Self::merged(slots.into_iter().map(|slot| slot..=slot).collect())
    }
}

impl FromStr for SlotSet {
    type Err = &'static str;

    /// The text must name at least one slot.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            let first = first.trim().parse().ok()?;
            let last = last.trim().parse().ok()?;
            (first <= last && last < SLOTS).then_some(first..=last)
        };
        let ranges: Option<_> = text.split(',').map(range).collect();
        ranges
            .map(Self::merged)
            .ok_or("it has to be slots or ascending ranges from 0 to 16383, such as 0-99,200")
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.0.iter().map(|range| match range.len() {
            1 => range.start().to_string(),
            _ => format!("{}-{}", range.start(), range.end()),
        });
        formatter.write_str(&Vec::from_iter(ranges).join(","))
    }
}

#[test]
fn ranges_are_merged_and_anything_else_is_refused() {
    let slots: SlotSet = "16383, 5-9,0-4,6-7,11".parse().unwrap();
    assert_eq!(
        (slots.to_string().as_str(), slots.len()),
        ("0-9,11,16383", 12)
    );
    assert_eq!(
        slots,
        (0..SLOTS).filter(|slot| slots.contains(*slot)).collect()
    );
    for text in ["", "1,", "-1", "2-1", "16384", "1-2-3", "all"] {
        assert!(text.parse::<SlotSet>().is_err(), "{text}");
    }
}
