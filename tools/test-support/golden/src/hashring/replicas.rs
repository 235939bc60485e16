use hashring::replicas::{Candidates, TooFewZones};
use hashring::{Key, Placement, basis, hash};

/// Six nodes; the one with the largest draw is the owner.
pub(super) struct Six;

impl Placement for Six {
    type Node = u16;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u16 {
        let draw = |node: &u16| hash::mix64(key.hash() ^ hash::mix64(u64::from(*node)));
        self.nodes().max_by_key(draw).unwrap_or(0)
    }

    fn nodes(&self) -> impl Iterator<Item = u16> {
        [11, 12, 21, 22, 31, 32].into_iter()
    }
}

pub(super) fn hold() -> bool {
    let candidates = Candidates::new(&Six, Key::of(b"user:42"), |node| [u32::from(node / 10)]);
    let (mut three, mut five, mut acting) = ([0; 3], [0; 5], [None; 3]);
    let preferred = candidates.preferred(&mut three);
    candidates.acting(preferred, |node| node > 19, &mut acting);
    preferred == [11, 31, 21]
        && acting == [Some(22), Some(31), Some(21)]
        && candidates.preferred(&mut five) == [11, 31, 21, 22, 32]
        && candidates.apart(&mut five)
            == Err(TooFewZones {
                replicas: 5,
                zones: 3,
            })
}
