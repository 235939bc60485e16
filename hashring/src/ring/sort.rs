//! An in-place radix sort for points, whose positions are uniformly distributed.
//!
//! The standard library's sort has more code than the rest of the ring, and can panic on an
//! inconsistent order. This one distributes the points into 32 buckets by their top five bits, and
//! repeats that within each bucket until few are left. Insertion sort then orders those, and points
//! with equal positions.

use core::mem::swap;

use super::Point;

/// The maximum size of a bucket that is left to insertion sort.
const INSERTION_SORT_MAX: usize = 16;

/// The bits per digit, and the resulting number of buckets.
const DIGIT: u32 = 5;
const BUCKETS: usize = 1 << DIGIT;

/// Sorts the points in at most seven linear passes. Points with equal positions take quadratic
/// time.
pub(super) fn sort<I: Copy + Ord>(points: &mut [Point<I>]) {
    let mut known = 0;
    while known < u32::BITS {
        let unknown = u32::BITS - known;
        let mut many = false;
        let mut rest = &mut *points;
        while let Some(&first) = rest.first() {
            let is_with_first = |point: &&Point<I>| {
                let difference = first.position ^ point.position;
                difference.checked_shr(unknown).unwrap_or(0) == 0
            };
            let len = rest.iter().take_while(is_with_first).count();
            let bucket = rest.split_off_mut(..len).unwrap_or_default();
            if bucket.len() > INSERTION_SORT_MAX {
                distribute(bucket, unknown.saturating_sub(DIGIT));
                many = true;
            }
        }
        if !many {
            break;
        }
        known += DIGIT;
    }
    insertion_sort(points);
}

/// Distributes the points into buckets by the digit of their positions at the bit `shift`.
fn distribute<I: Copy>(points: &mut [Point<I>], shift: u32) {
    let digit = |point: &Point<I>| (point.position >> shift) as usize % BUCKETS;
    let mut lens = [0; BUCKETS];
    for point in points.iter() {
        if let Some(len) = lens.get_mut(digit(point)) {
            *len += 1;
        }
    }
    let mut rest = points;
    // The unfilled rest of each bucket.
    let mut buckets = lens.map(|len| rest.split_off_mut(..len).unwrap_or_default());
    for bucket in 0..BUCKETS {
        while let Some(free) = buckets
            .get_mut(bucket)
            .and_then(|bucket| bucket.split_off_first_mut())
        {
            // Follow the cycle: swap each displaced point into its bucket, until one belongs here.
            let mut moving = *free;
            while let Some(there) = buckets
                .get_mut(digit(&moving))
                .filter(|_| digit(&moving) != bucket)
                .and_then(|bucket| bucket.split_off_first_mut())
            {
                swap(there, &mut moving);
            }
            *free = moving;
        }
    }
}

fn insertion_sort<I: Copy + Ord>(points: &mut [Point<I>]) {
    for sorted_len in 1..points.len() {
        let Some((free, sorted)) = points
            .get_mut(..=sorted_len)
            .and_then(|points| points.split_last_mut())
        else {
            return;
        };
        let point = *free;
        let mut free = free;
        for larger in sorted.iter_mut().rev() {
            if *larger <= point {
                break;
            }
            *free = *larger;
            free = larger;
        }
        *free = point;
    }
}
