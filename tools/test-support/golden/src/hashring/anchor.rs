use hashring::{
    Key, Placement,
    anchor::{Anchor, Change, Place},
};

/// The owners of the first keys, one digit each, and the fingerprint.
const ANSWERS: (u64, u64) = (3_736_763_747_477_763_433, 15_602_234_819_137_765_234);

pub(super) fn hold() -> bool {
    answers() == Some(ANSWERS)
}

fn answers() -> Option<(u64, u64)> {
    let mut nodes = Anchor::new([Place::unused(0u8); 12], &[1, 2, 3, 4, 5, 6]).ok()?;
    nodes.apply(1, Change::Remove(2)).ok()?;
    nodes.apply(4, Change::Remove(5)).ok()?;
    nodes.apply(5, Change::Insert(7)).ok()?;
    nodes.apply(9, Change::Remove(1)).ok()?;
    let keys = (0..19).map(Key::number);
    let owners = keys.fold(0, |digits, key| digits * 10 + u64::from(nodes.owner(key)));
    Some((owners, nodes.fingerprint()))
}
