//! The journal in the small build, which has no migration. `cargo xtask features` runs these tests.

use std::assert_matches;

use flashlog::{Journal, OpenError};
use harness::flash_chips::{Chip, Kind};

type Memory = Chip<4, 4, 512>;

/// Opens the whole chip, and counts the records.
fn open(chip: &Memory) -> Result<usize, OpenError<impl std::fmt::Debug>> {
    let range = flashlog::whole_flash(chip);
    let mut records = 0;
    Journal::open_range(chip.clone(), range, &mut [0; 1024], |_| records += 1).map(|_| records)
}

#[test]
#[ignore = "needs the small build: cargo xtask features"]
fn journal_of_version_1_is_refused_and_left_as_it_is() {
    let images: [&[u8]; 3] = [
        include_bytes!("specimens/journal.bin"),
        include_bytes!("specimens/a278bbd8-3.bin"),
        include_bytes!("specimens/a278bbd8-7.bin"),
    ];
    for image in images {
        let chip = Memory::with_image(Kind::Plain, image);
        assert_matches!(open(&chip), Err(OpenError::NeedsMigration));
        assert!(chip.cells().bytes == image);
    }
}

#[test]
fn journal_of_version_2_opens() {
    let image = include_bytes!("specimens/version-2-field-8.bin");
    assert!(open(&Memory::with_image(Kind::Plain, image)).unwrap() > 0);
}
