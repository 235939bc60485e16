use hashring::maglev::{self, Maglev};
use hashring::{Key, Placement, Ranged, Weighted, hash};

const ENTRIES: usize = maglev::entries(6) + 1;

/// All entries in one number.
fn sum(table: &[u8]) -> u64 {
    hash::xx64(0, table)
}

pub(super) fn hold() -> bool {
    let mut scratch = [0; maglev::scratch(3, ENTRIES)];
    let alike = Maglev::new([0; ENTRIES], &[3_u8, 1, 2], &mut scratch);
    let weighted = [(1, 3), (2, 1), (3, 2)].map(|(node, weight)| Weighted::<u8>::new(node, weight));
    let weighted = Maglev::new([0; ENTRIES], &weighted, &mut scratch);
    let (Ok(alike), Ok(weighted)) = (alike, weighted) else {
        return false;
    };
    let owners = [0, 1, 2, 3].map(|number| alike.owner(Key::number(number)));
    owners == [1, 1, 3, 1]
        && alike.piece_end(1 << 31) == 2_151_056_832
        && sum(alike.table()) == 0xf829_f6d9_8266_b17b
        && sum(weighted.table()) == 0xb521_9634_1083_2dbe
}
