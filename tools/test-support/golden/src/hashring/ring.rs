use core::num::NonZeroU16;

use hashring::hash::mix64;
use hashring::ring::{Point, Ring, slots};
use hashring::{Key, Placement, Weighted};

const POINTS: NonZeroU16 = NonZeroU16::new(10).unwrap();
const BIG: u32 = 3_000_000_000;

pub(super) fn hold() -> bool {
    let nodes = [(BIG, 1), (1, 1), (2, 2)].map(|(node, weight)| Weighted::new(node, weight));
    let memory = [Point::new(0, 0); slots(40)];
    let Ok(ring) = Ring::new(memory, POINTS, nodes) else {
        return false;
    };
    let all = ring.points().fold(0, |all, point| {
        mix64(all ^ (u64::from(point.position) << 32 | u64::from(point.node)))
    });
    ring.points().next() == Some(Point::new(117_133_641, 1))
        && all == 0x0406_1de7_ea82_f3a2
        && (0..9)
            .map(|number| ring.owner(Key::number(number)))
            .eq([1, 2, 2, 2, 2, 2, BIG, 2, BIG])
}
