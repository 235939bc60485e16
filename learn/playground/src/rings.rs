//! Keys on a hash ring: which node owns each, and which keys move when a node joins or leaves.
//!
//! In the request `8 1234 12345`, the fields are the points per node, the old nodes and the new
//! nodes.

use core::num::NonZeroU16;

use hashring::ring::{Point, Ring, slots};
use hashring::{Key, Placement};

use crate::json::{Object, list};

/// Keys that are shown, and keys that are counted.
const SHOWN: u64 = 48;
const COUNTED: u64 = 10_000;
const POINTS_MAX: u16 = 256;

type Nodes = Ring<u8, Vec<Point<u8>>>;

/// The ring of these nodes, one digit each.
fn ring(points: NonZeroU16, digits: &str) -> Option<Nodes> {
    let nodes: Vec<u8> = digits
        .bytes()
        .filter_map(|byte| byte.checked_sub(b'0'))
        .collect();
    let room = slots(nodes.len() * usize::from(points.get()));
    Ring::new(vec![Point::new(0, 0); room], points, nodes).ok()
}

/// A place on the circle, in hundredths of a degree.
fn angle(position: u32) -> u64 {
    (u64::from(position) * 36_000) >> 32
}

/// Answers with points, keys, shares and what has moved; `null` if there is no such ring.
pub(crate) fn tell(line: &str) -> String {
    let mut words = line.split(' ');
    let points = words.next().and_then(|word| word.parse::<u16>().ok());
    let points = points.and_then(|points| NonZeroU16::new(points.min(POINTS_MAX)));
    let mut next = || ring(points?, words.next()?);
    let (Some(old), Some(new)) = (next(), next()) else {
        return "null".into();
    };
    let points = list(new.points(), |point| {
        format!("[{},{}]", angle(point.position), point.node)
    });
    let keys = list((0..SHOWN).map(Key::number), |key| {
        format!(
            "[{},{},{}]",
            angle(key.position()),
            old.owner(key),
            new.owner(key)
        )
    });
    let mut nodes: Vec<u8> = new.nodes().collect();
    nodes.sort_unstable();
    let mut before: Vec<u8> = old.nodes().collect();
    before.sort_unstable();
    let (mut moved, mut moved_by_remainder) = (0, 0);
    let mut counts = vec![0; nodes.len()];
    for key in (0..COUNTED).map(Key::number) {
        let owner = new.owner(key);
        moved += u64::from(owner != old.owner(key));
        let by_remainder = |nodes: &[u8]| nodes[(key.hash() % nodes.len() as u64) as usize];
        moved_by_remainder += u64::from(by_remainder(&nodes) != by_remainder(&before));
        if let Some(place) = nodes.iter().position(|node| *node == owner) {
            counts[place] += 1;
        }
    }
    let permille = |keys: u64| keys * 1000 / COUNTED;
    let shares = list(nodes.iter().zip(counts), |(node, count)| {
        format!("[{node},{}]", permille(count))
    });
    Object::default()
        .with("points", points)
        .with("keys", keys)
        .with("shares", shares)
        .with("moved", permille(moved))
        .with("remainder", permille(moved_by_remainder))
        .end()
}
