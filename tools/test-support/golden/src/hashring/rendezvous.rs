use hashring::{
    Key, Placement, Weighted,
    rendezvous::{Rendezvous, WeightedRendezvous},
};

const NODES: [u64; 5] = [1, 2, 3, 0x0a00_0001, 0x0a00_0001_1f90];
const WEIGHTED: [Weighted<u64>; 5] = [
    Weighted::new(1, 1),
    Weighted::new(2, 2),
    Weighted::new(3, 10),
    Weighted::new(0x0a00_0001, 3),
    Weighted::new(0x0a00_0001_1f90, 7),
];

/// The places in the list of the owners of the first keys, one digit each: by plain and by weighted bids.
const OWNERS: (u64, u64) = (3_330_343_422_224_314_423, 4_324_243_422_224_414_422);

pub(super) fn hold() -> bool {
    match (Rendezvous::new(NODES), WeightedRendezvous::new(WEIGHTED)) {
        (Ok(plain), Ok(weighted)) => (digits(&plain), digits(&weighted)) == OWNERS,
        _ => false,
    }
}

fn digits(placement: &impl Placement<Node = u64>) -> u64 {
    (0..19).map(Key::number).fold(0, |digits, key| {
        let owner = placement.owner(key);
        let place = NODES.iter().take_while(|node| **node != owner).count();
        digits * 10 + place as u64
    })
}
