//! An in-place radix sort for the points of a ring, whose positions are uniformly distributed.
//!
//! `Table::new` calls it once, when a ring is built. The standard library's sort has more code than
//! the rest of the ring, and can panic on an inconsistent order. This one distributes the points
//! into 32 buckets by their top five bits, and repeats that with the next bits until every bucket
//! is small. A final insertion sort orders the points within the buckets, including those with
//! equal positions.

use core::mem::swap;

use super::Point;

/// The maximum size of a bucket that is left to insertion sort.
const INSERTION_SORT_MAX: usize = 16;

/// The bits per digit, and the resulting number of buckets.
const DIGIT_BITS: u32 = 5;
const BUCKETS: usize = 1 << DIGIT_BITS;

/// Sorts the points in at most seven linear passes. Points with equal positions take quadratic
/// time.
pub(super) fn sort<I: Copy + Ord>(points: &mut [Point<I>]) {
    let mut sorted_bits = 0;
    while sorted_bits < u32::BITS {
        let unsorted_bits = u32::BITS - sorted_bits;
        let mut has_large_bucket = false;

        // Split each bucket that is still large by the next digit.
        let mut rest = &mut *points;
        while let Some(&first) = rest.first() {
            // A bucket is a run of points that agree in the bits sorted so far. In the first pass
            // the shift is out of range, and all points form one bucket.
            let is_in_same_bucket = |point: &&Point<I>| {
                let difference = first.position ^ point.position;
                difference.checked_shr(unsorted_bits).unwrap_or(0) == 0
            };
            let len = rest.iter().take_while(is_in_same_bucket).count();
            let bucket = rest.split_off_mut(..len).unwrap_or_default();
            if bucket.len() > INSERTION_SORT_MAX {
                distribute(bucket, unsorted_bits.saturating_sub(DIGIT_BITS));
                has_large_bucket = true;
            }
        }
        if !has_large_bucket {
            break;
        }
        sorted_bits += DIGIT_BITS;
    }
    insertion_sort(points);
}

/// Distributes the points into buckets by the digit of their positions at the bit `shift`.
fn distribute<I: Copy>(points: &mut [Point<I>], shift: u32) {
    let digit = |point: &Point<I>| (point.position >> shift) as usize % BUCKETS;

    // Count the points of each bucket.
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
            while let Some(target_slot) = buckets
                .get_mut(digit(&moving))
                .filter(|_| digit(&moving) != bucket)
                .and_then(|bucket| bucket.split_off_first_mut())
            {
                swap(target_slot, &mut moving);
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

        // Shift the larger points up by one, and put this point into the slot that they free.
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
