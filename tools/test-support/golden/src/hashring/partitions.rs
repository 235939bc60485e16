use hashring::maglev::{self, Maglev};
use hashring::partitions::Partitions;
use hashring::{Key, Placement, Weighted};

pub(super) fn hold() -> bool {
    let nodes = [(1, 3), (2, 1), (3, 2)].map(|(node, weight)| Weighted::<u8>::new(node, weight));
    let mut scratch = [0; maglev::scratch(3, 300)];
    let Ok(source) = Maglev::new([0; 300], &[1_u8, 2, 3], &mut scratch) else {
        return false;
    };
    let plain = Partitions::placed([0; 13], &source);
    let bounded = Partitions::bounded([0; 13], &source, &nodes, 0, &mut [0; 3]);
    let (Ok(plain), Ok(bounded)) = (plain, bounded) else {
        return false;
    };
    *plain.owners() == [1, 1, 2, 1, 1, 3, 3, 1, 2, 3, 1, 1, 1]
        && *bounded.owners() == [1, 1, 2, 1, 1, 3, 3, 1, 2, 3, 1, 1, 2]
        && bounded.range(6) == Some(1_982_292_599..=2_312_674_697)
        && bounded.partition(Key::number(1)) == 4
        && bounded.owner(Key::number(1)) == 1
}
