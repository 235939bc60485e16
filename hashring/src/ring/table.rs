//! An ordered hash table of a ring's points (virtual nodes), with lookups in expected constant
//! time. Both `Ring` and the ketama rings store their points in it.
//!
//! In a sorted array, each step of a binary search waits for memory, and each change moves half of
//! the points. Positions are uniformly distributed, so a point's slot can instead be computed from
//! its position. This is a hash table with an order-preserving hash function `[Amble74]`.
//!
//! The first `homes` slots divide the positions evenly, and the slot that a position falls into is
//! its *home*. A point is stored in its home, or in the first slot after it that the smaller points
//! leave free. An unused slot, a *gap*, holds a copy of the next point, so all slots are sorted. A
//! lookup starts at the position's home and takes the first slot that is not smaller, which is
//! usually in the same cache line. An insertion or removal shifts points only as far as the next
//! gap.
//!
//! The last point is followed by at least one sentinel, with the first point's node at the maximum
//! position. That closes the ring.
//!
//! Skewed positions can fill the end of the table. Then `homes` is reduced, if necessary to 0,
//! which gives a sorted array without gaps. So the points fit whenever there is one more slot than
//! points, and no lookup takes more than a constant number of steps plus one binary search.

use core::hash::{Hash, Hasher};
use core::mem::replace;

use super::census::Census;
use super::sort::sort;
use super::{Point, Refused};

/// The number of slots from the home on that are compared at once, without branches.
const WINDOW: usize = 4;

/// The number of slots that a galloping search covers first, if the window was not enough. The span
/// then grows by factors of four.
const GALLOP_START: usize = 32;

/// The points, stored in the slots of `M`. There is always at least one.
#[derive(Clone)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Table<I, M> {
    slots: M,
    /// The number of home slots, which is less than the number of slots.
    homes: u32,
    /// The number of points.
    len: usize,
    /// One past the slot of the last point. It is less than the number of slots, except in a table
    /// from `sorted`.
    end: usize,
    /// The node of the first point.
    first: I,
    /// `new` counts the nodes. After `sorted`, `insert` and `remove`, the caller does.
    pub(crate) census: Census,
}

impl<I: Copy + Ord, M: AsRef<[Point<I>]>> Table<I, M> {
    /// Wraps slots that hold strictly increasing points without gaps, or returns `None`.
    pub(crate) fn sorted(slots: M) -> Option<Self> {
        let points = slots.as_ref();
        let first = points.first()?.node;
        if !points.is_sorted_by(|point, next| point < next) {
            return None;
        }

        // Use the largest number of homes for which no point is before its home. Each point gives
        // an upper bound on that number, from its slot and its position.
        let homes = (1..).zip(points).map(|(slots_used, point)| {
            let beyond = u64::from(point.position) + 1;
            (slots_used << 32) / beyond
        });
        let homes = homes.fold(points.len() as u64, u64::min);
        Some(Self {
            homes: u32::try_from(homes).unwrap_or(u32::MAX),
            len: points.len(),
            end: points.len(),
            first,
            census: Census::default(),
            slots,
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The maximum number of points.
    pub(crate) fn len_max(&self) -> usize {
        self.slots.as_ref().len().saturating_sub(1)
    }

    /// The node of the first point at or after `position`, wrapping around.
    #[inline]
    pub(crate) fn node(&self, position: u32) -> I {
        self.node_at(self.find(position))
    }

    /// The node in this slot. After the last point, that is the node of the first one.
    #[inline]
    pub(super) fn node_at(&self, slot: usize) -> I {
        match self.slots.as_ref().get(slot) {
            Some(slot) => slot.node,
            None => self.first,
        }
    }

    /// The first slot, from the home of `position` on, whose position is not smaller.
    #[inline]
    pub(crate) fn find(&self, position: u32) -> usize {
        let home = home(position, self.homes);
        let Some(slots) = self.slots.as_ref().get(home..) else {
            return home;
        };

        // The slots are sorted, so the number of smaller ones is the offset of the successor.
        if let Some(window) = slots.first_chunk::<WINDOW>() {
            let before: usize = window
                .iter()
                .map(|slot| usize::from(slot.position < position))
                .sum();
            if before < WINDOW {
                return home + before;
            }
        }
        home + count_before(slots, |slot| slot.position < position)
    }

    /// The position of the first point at or after `position`, if there is one.
    pub(crate) fn next_position(&self, position: u32) -> Option<u32> {
        let target = self.find(position);
        self.used_slots().get(target).map(|point| point.position)
    }

    pub(crate) fn contains(&self, point: Point<I>) -> bool {
        self.used_slots().get(self.slot_for(point)) == Some(&point)
    }

    /// Whether more than one point is at `position`.
    pub(super) fn is_shared(&self, position: u32) -> bool {
        // Such points have one home, so no gap separates them.
        let second = self.used_slots().get(self.find(position) + 1);
        second.is_some_and(|point| point.position == position)
    }

    /// All points in order.
    pub(crate) fn points(&self) -> impl Iterator<Item = Point<I>> {
        without_gaps(self.used_slots(), None)
    }

    /// All points, clockwise from the first one at or after `position`.
    pub(crate) fn points_from(&self, position: u32) -> impl Iterator<Item = Point<I>> {
        let used_slots = self.used_slots();
        let (before, after) = used_slots
            .split_at_checked(self.find(position))
            .unwrap_or((used_slots, &[]));
        without_gaps(after, None).chain(without_gaps(before, after.first()))
    }

    /// The sentinel that follows the last point.
    pub(super) fn sentinel(&self) -> Point<I> {
        Point::new(u32::MAX, self.first)
    }

    /// The slots up to the last point.
    pub(super) fn used_slots(&self) -> &[Point<I>] {
        let slots = self.slots.as_ref();
        slots.get(..self.end).unwrap_or(slots)
    }

    /// The slot where `point` is or belongs: the first from its home on that is not smaller.
    fn slot_for(&self, point: Point<I>) -> usize {
        let home = home(point.position, self.homes);
        match self.used_slots().get(home..) {
            Some(slots) => home + count_before(slots, |slot| *slot < point),
            None => home,
        }
    }
}

impl<I: Copy + Ord, M: AsRef<[Point<I>]> + AsMut<[Point<I>]>> Table<I, M> {
    /// Builds a table from points that are grouped by node. Duplicate points are stored once. If
    /// there are any, the second result is the node of one of them.
    pub(crate) fn new(
        mut slots: M,
        points: impl Iterator<Item = Point<I>>,
    ) -> Result<(Self, Option<I>), Refused<I>> {
        let memory = slots.as_mut();
        let slot_count = memory.len();

        // Collect the points at the end of the memory, where `spread` expects them. Those that do
        // not fit are still counted, so that the error can say how many slots are needed.
        let mut free = memory.iter_mut().rev();
        let mut len = 0_usize;
        for point in points {
            len = len.checked_add(1).ok_or(Refused::Overweight)?;
            if let Some(slot) = free.next() {
                *slot = point;
            }
        }
        let needed = len.checked_add(1).ok_or(Refused::Overweight)?;
        if slot_count < needed {
            return Err(Refused::NoRoom { needed });
        }

        let sorted = memory.get_mut(slot_count - len..).unwrap_or_default();
        let census = Census::of(sorted);
        sort(sorted);
        let Some(&Point { node: first, .. }) = sorted.first() else {
            return Err(Refused::NoNodes);
        };

        // A duplicate looks like a gap, so `first_gap` finds it and `compact` removes it.
        let duplicate =
            first_gap(sorted).and_then(|target| sorted.get(target).map(|point| point.node));
        let mut table = Self {
            slots,
            homes: 0,
            len,
            end: slot_count,
            first,
            census,
        };
        if duplicate.is_some() {
            table.compact(slot_count - len);
        }
        table.spread(homes_max(slot_count));
        Ok((table, duplicate))
    }

    /// Inserts a point. Returns `false` and changes nothing if it exists or does not fit.
    pub(crate) fn insert(&mut self, point: Point<I>) -> bool {
        if self.len >= self.len_max() {
            return false;
        }
        loop {
            let target = self.slot_for(point);
            if self.used_slots().get(target) == Some(&point) {
                return false;
            }
            if self.insert_at(point, target) {
                break;
            }
            // The points reach the end of the table, so use fewer homes. With 0 homes there are no
            // gaps.
            let Some(homes) = fewer_homes(self.homes) else {
                return false;
            };
            self.compact(0);
            self.spread(homes);
        }
        self.len += 1;
        true
    }

    /// Removes a point. Returns `false` and changes nothing if it does not exist or is the last
    /// one.
    pub(crate) fn remove(&mut self, point: Point<I>) -> bool {
        let target = self.slot_for(point);
        if self.len <= 1 || self.used_slots().get(target) != Some(&point) {
            return false;
        }
        let homes = self.homes;
        let end = self.end;
        let sentinel = self.sentinel();
        let slots = self.slots.as_mut();

        // Shift the following points back by one slot, until one is already at its home. A gap also
        // ends the shift, because the point that it copies has its home further on.
        // `freed` is the slot to fill next, and `next` the point or sentinel that goes there.
        let mut freed = target;
        let mut next = sentinel;
        for index in target + 1..end {
            next = slots.get(index).copied().unwrap_or(sentinel);
            if home(next.position, homes) >= index {
                break;
            }
            write(slots, freed, next);
            freed = index;
            next = sentinel;
        }
        write(slots, freed, next);

        // The gaps before the removed point held copies of it, and must now copy its successor.
        let successor = slots.get(target).copied().unwrap_or(sentinel);
        let first_copy = replace_back(slots, target, successor, |_, slot| *slot == point);

        // The last used slot was freed. If it held the removed point, the gaps before it have
        // become sentinels too.
        if freed + 1 == end {
            self.end = if freed == target { first_copy } else { freed };
        }
        self.len -= 1;
        self.update_sentinels();
        self.restore_homes();
        true
    }

    /// Restores the homes that `insert` gave up, once half of the slots are free again.
    fn restore_homes(&mut self) {
        let slot_count = self.slots.as_ref().len();
        let homes = homes_max(slot_count);
        if self.len == slot_count / 2 && self.homes < homes {
            self.compact(0);
            self.spread(homes);
        }
    }

    /// Inserts a new point at the slot `target`. Returns `false` and changes nothing if that would
    /// use the last slot.
    fn insert_at(&mut self, point: Point<I>, target: usize) -> bool {
        let end = self.end;
        // The first free slot from `target` on: a gap, or else a slot after the last point.
        let gap = match self.used_slots().get(target..) {
            Some(slots) => first_gap(slots).map_or(end, |gap| target + gap),
            None => target,
        };
        let slots = self.slots.as_mut();
        // The last slot must remain a sentinel.
        if gap + 1 >= slots.len() {
            return false;
        }

        // Put the point into `target`, and shift the following points up into the free slot.
        let mut moving = point;
        for slot in slots.get_mut(target..=gap).unwrap_or_default() {
            moving = replace(slot, moving);
        }

        // The gaps before the new point must now copy it, and so must any sentinels before it.
        replace_back(slots, target, point, |index, slot| {
            index >= end || *slot > point
        });
        self.end = end.max(gap + 1);
        self.update_sentinels();
        true
    }

    /// Compacts the points from the slot `from` on towards the end of the table, dropping the gaps.
    /// The table is not usable again until `spread` has run.
    fn compact(&mut self, from: usize) {
        let slots = self.slots.as_mut();
        let mut free = slots.len();
        let mut after = None;
        for index in (from..self.end).rev() {
            let point = slots.get(index).copied();
            // A slot that equals the one after it is a gap.
            if let Some(point) = point.filter(|_| point != after) {
                free -= 1;
                write(slots, free, point);
            }
            after = point;
        }
        self.len = slots.len() - free;
    }

    /// Distributes the compacted points to their slots, with `homes` homes, or fewer if they do not
    /// fit.
    fn spread(&mut self, homes: u32) {
        let slots = self.slots.as_mut();
        let compacted_start = slots.len().saturating_sub(self.len);
        let sorted = slots.get(compacted_start..).unwrap_or_default();
        self.homes = homes;
        while slots_used(sorted, self.homes) >= slots.len() {
            let Some(homes) = fewer_homes(self.homes) else {
                break;
            };
            self.homes = homes;
        }

        // Every point moves towards the start, because the last one does, so none is overwritten
        // before it is read.
        let mut end = 0;
        for index in compacted_start..slots.len() {
            let Some(&point) = slots.get(index) else {
                break;
            };
            let target = end.max(home(point.position, self.homes));
            // The slots that the point skips become gaps, which hold copies of it.
            slots.get_mut(end..=target).unwrap_or_default().fill(point);
            end = target + 1;
        }
        self.end = end;

        if let Some(point) = slots.first() {
            self.first = point.node;
        }
        let sentinel = self.sentinel();
        let slots = self.slots.as_mut();
        slots.get_mut(end..).unwrap_or_default().fill(sentinel);
    }

    /// Rewrites the sentinels if the first point's node has changed.
    fn update_sentinels(&mut self) {
        let slots = self.slots.as_mut();
        if let Some(&Point { node, .. }) = slots.first()
            && node != self.first
        {
            self.first = node;
            let sentinel = self.sentinel();
            let slots = self.slots.as_mut();
            slots.get_mut(self.end..).unwrap_or_default().fill(sentinel);
        }
    }
}

impl<I: Copy + Ord, M: AsRef<[Point<I>]>> PartialEq for Table<I, M> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.points().eq(other.points())
    }
}

impl<I: Copy + Ord, M: AsRef<[Point<I>]>> Eq for Table<I, M> {}

impl<I: Copy + Ord + Hash, M: AsRef<[Point<I>]>> Hash for Table<I, M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        self.points().for_each(|point| point.hash(state));
    }
}

/// The home slot of `position`. It is below `homes`, or 0.
#[inline]
fn home(position: u32, homes: u32) -> usize {
    let home = (u64::from(position) * u64::from(homes)) >> 32;
    usize::try_from(home).unwrap_or(usize::MAX)
}

/// The number of homes in a new table. The last eighth of the slots, at least 1 and at most 32, is
/// reserved for points that overflow their homes.
fn homes_max(slot_count: usize) -> u32 {
    let spare = (slot_count / 8).clamp(1, GALLOP_START);
    u32::try_from(slot_count.saturating_sub(spare)).unwrap_or(u32::MAX)
}

/// The next number of homes to try, about a quarter fewer, or `None` if there are already 0.
fn fewer_homes(homes: u32) -> Option<u32> {
    homes.checked_sub(homes / 4 + 1)
}

/// The number of slots that these points take, including gaps.
fn slots_used<I>(sorted: &[Point<I>], homes: u32) -> usize {
    sorted
        .iter()
        .fold(0, |end, point| end.max(home(point.position, homes)) + 1)
}

/// The first gap, which is a slot that equals the next one.
fn first_gap<I: PartialEq>(slots: &[Point<I>]) -> Option<usize> {
    let after = slots.iter().skip(1);
    slots
        .iter()
        .zip(after)
        .position(|(slot, after)| slot == after)
}

/// The points in these slots without the gaps. `after` is the slot that follows them.
fn without_gaps<I: Copy + PartialEq>(
    slots: &[Point<I>],
    after: Option<&Point<I>>,
) -> impl Iterator<Item = Point<I>> {
    let followers = slots.iter().skip(1);
    let inner = slots
        .iter()
        .zip(followers)
        .filter(|(slot, after)| slot != after);
    let last = slots.last().filter(|last| Some(*last) != after);
    inner.map(|(slot, _)| slot).chain(last).copied()
}

/// The length of the prefix for which `before` holds, by galloping search.
fn count_before<I>(slots: &[Point<I>], before: impl Fn(&Point<I>) -> bool) -> usize {
    let mut span = GALLOP_START;
    while let Some(slots) = slots.get(..span) {
        if slots.last().is_some_and(|last| !before(last)) {
            return slots.partition_point(before);
        }
        span = span.saturating_mul(4);
    }
    slots.partition_point(before)
}

/// Stores `point` in a slot. Unlike indexing, this cannot panic.
fn write<I>(slots: &mut [Point<I>], index: usize, point: Point<I>) {
    if let Some(slot) = slots.get_mut(index) {
        *slot = point;
    }
}

/// Overwrites the slots before `target` with `point`, going backwards while `is_stale` holds.
/// Returns the first slot overwritten, or `target` if there is none.
fn replace_back<I: Copy>(
    slots: &mut [Point<I>],
    target: usize,
    point: Point<I>,
    is_stale: impl Fn(usize, &Point<I>) -> bool,
) -> usize {
    let mut first = target;
    for (index, slot) in slots.iter_mut().enumerate().take(target).rev() {
        if !is_stale(index, slot) {
            break;
        }
        *slot = point;
        first = index;
    }
    first
}
