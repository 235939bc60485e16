//! The arcs on which two rings have the same points.
//!
//! When one node of many joins or leaves, nearly all points stay. Comparing the points costs much
//! less than finding the holders of each range, so a plan skips such arcs.

use heapless::Vec;

use super::Plan;
use crate::Ranged;
use crate::ring::Point;

/// Returns a position up to which every key from `first` on keeps its holders, if the
/// [points](Ranged::ring_points) of the placements show one.
// Inlined into the caller's loop, the comparison would lack registers.
#[inline(never)]
pub(super) fn unchanged_until<Old: Ranged, New: Ranged<Node = Old::Node>, const K: usize>(
    plan: &Plan<Old, New, K>,
    first: u32,
) -> Option<u32> {
    let shared = shared_prefix(plan.old.ring_points(first), plan.new.ring_points(first));
    // A key's holders are the next `K` distinct nodes, so that many must follow it on the arc.
    let mut nodes = Vec::<_, K>::new();
    for point in shared.iter().rev() {
        if !nodes.contains(&point.node) {
            nodes.push(point.node).ok()?;
        }
        if nodes.is_full() {
            return Some(point.position);
        }
    }
    None
}

/// The points with which both lists begin. The lists may repeat a point unequally often.
fn shared_prefix<'a, I: PartialEq>(old: &'a [Point<I>], new: &[Point<I>]) -> &'a [Point<I>] {
    let (mut old_len, mut new_len) = (0, 0);
    let mut previous = None;
    while let (Some(old_point), Some(new_point)) = (old.get(old_len), new.get(new_len)) {
        if old_point == new_point {
            previous = Some(old_point);
            old_len += 1;
            new_len += 1;
        } else if previous == Some(old_point) {
            old_len += 1;
        } else if previous == Some(new_point) {
            new_len += 1;
        } else {
            break;
        }
    }
    old.get(..old_len).unwrap_or_default()
}
