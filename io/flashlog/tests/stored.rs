//! Images of every format open without loss, and accept further records.
//!
//! `tests/specimens/README.md` says how they were made. They never change.

use std::assert_matches;
use std::path::Path;

use embedded_storage::nor_flash::{NorFlash, NorFlashErrorKind, ReadNorFlash};
use flashlog::{Error, Journal, OpenError, whole_flash};
use harness::flash_chips::Defect;
use harness::flash_histories::{Call, History, Interface, MODELS, Model, Records};
use simulator::contract::Flash;

use crate::faults::tear_every_word;

const IMAGE: &[u8] = include_bytes!("specimens/journal.bin");
const PAGE: usize = 512;

type Chip = Flash<4, PAGE>;

/// A flash that holds this image.
fn chip(image: &[u8]) -> Chip {
    let mut chip = Chip::new(image.len() / PAGE);
    let written = (0..).step_by(4).zip(image.chunks(4));
    for (offset, word) in written.filter(|(_, word)| *word != [0xff; 4]) {
        chip.write(offset, word).expect("a blank flash");
    }
    chip
}

/// Records that end at, before and after a field boundary.
fn records() -> Vec<Vec<u8>> {
    let lens = [24, 1, 7, 8, 65];
    let record = |(number, len): (u8, usize)| vec![number; len];
    (1..).zip(lens).map(record).collect()
}

type Opened<'a> = Result<(Journal<&'a mut Chip>, Vec<Vec<u8>>), Error<NorFlashErrorKind>>;

fn open(chip: &mut Chip) -> Opened<'_> {
    let (range, mut found) = (whole_flash(chip), Vec::new());
    let each = |record: &[u8]| found.push(record.to_vec());
    let journal = Journal::open_range(chip, range, &mut [0; PAGE], each)?;
    Ok((journal, found))
}

#[test]
#[ignore = "writes a specimen, which is the affair of the first release"]
fn the_fixture_is_written() {
    let mut chip = Chip::new(3);
    let (mut journal, _) = open(&mut chip).expect("a blank flash");
    let records = records();
    journal.append(&[b"gone"], &mut [0; PAGE]).expect("room");
    let first: [&[&[u8]]; 1] = [&[&records[0]]];
    journal.begin_anew(&first).expect("room");
    for record in &records[1..] {
        journal.append(&[record], &mut [0; PAGE]).expect("room");
    }
    let mut image = [0; 3 * PAGE];
    chip.read(0, &mut image).expect("it works");
    let path = std::env::var_os("SPECIMENS").expect("where to write it");
    std::fs::write(path, image).expect("a file to write");
}

#[test]
fn the_journal_of_the_first_release_opens_whole_and_goes_on() {
    let mut chip = chip(IMAGE);
    let mut expected = records();
    for round in 0..5 {
        let (mut journal, found) = open(&mut chip).expect("a whole journal");
        assert_eq!(found, expected, "restart {round}");
        let next = vec![0xa0 + round; 9];
        journal.append(&[&next], &mut [0; PAGE]).expect("room");
        expected.push(next);
    }
    let (mut journal, _) = open(&mut chip).expect("a whole journal");
    journal.begin_anew(&[&[b"all of it"]]).expect("room");
    assert_eq!(open(&mut chip).expect("a whole journal").1, [b"all of it"]);
}

/// An image of release 2, and its records. `tests/specimens/README.md` has the calls.
pub(crate) fn released(pages: usize) -> (&'static [u8], Records) {
    let (image, lens): (&[u8], &[usize]) = match pages {
        3 => (include_bytes!("specimens/a278bbd8-3.bin"), &[200, 0, 224]),
        _ => (include_bytes!("specimens/a278bbd8-7.bin"), &[500, 3, 424]),
    };
    let record = |(byte, len): (u8, &usize)| vec![byte; *len];
    (image, (1..).zip(lens).map(record).collect())
}

#[slow]
#[test]
fn a_power_cut_at_every_word_of_the_migration_loses_nothing() {
    let images = [(IMAGE, records()), released(3), released(7)];
    for model in MODELS.iter().filter(|model| model.field_bytes == 8) {
        for (image, records) in &images {
            let start = || {
                let board = model.with_image(image, Interface::Blocking);
                History::new(board, records.clone())
            };
            let calls = [Call::Open, Call::Rewrite(&[30]), Call::Append(9)];
            assert!(tear_every_word(model, &start, &calls) > 100);
        }
    }
}

#[test]
fn the_model_of_the_released_journal_writes_the_released_images() {
    for pages in [3, 7] {
        let (image, records) = released(pages);
        let mut board = MODELS[0].blank(pages, Interface::Released);
        board.open(usize::MAX).expect("a blank flash");
        for record in [b"gone", b"gone", b"gone", &records[0][..]] {
            board.rewrite(&[&[record]], usize::MAX).expect("room");
        }
        for record in &records[1..] {
            board.append(record, usize::MAX).expect("room");
        }
        let cells = board.cells();
        assert!(cells.bytes[cells.allowed.clone()] == *image, "{pages}");
    }
}

#[test]
fn a_released_journal_opens_without_the_number_of_either_earlier_area() {
    let (image, records) = released(7);
    for page in [0, 4] {
        let mut image = image.to_vec();
        image[page * PAGE..][..16].fill(0xff);
        let mut board = MODELS[0].with_image(&image, Interface::Blocking);
        assert_eq!(board.open(usize::MAX).as_ref(), Ok(&records));
    }
}

#[test]
fn a_full_released_area_that_does_not_fit_stays_until_the_next_rewrite() {
    let (image, records) = released(3);
    let mut board = MODELS[0].with_image(image, Interface::Async);
    let before = board.cells().bytes.clone();
    assert_eq!(board.open(usize::MAX), Ok(records));
    assert_eq!(board.append(b"", usize::MAX), Err(Error::Full.into()));
    assert!(board.cells().bytes == before);
    assert_eq!(board.rewrite(&[&[b"all"]], usize::MAX), Ok(()));
    assert_eq!(board.open(usize::MAX), Ok(vec![b"all".to_vec()]));
}

#[test]
fn a_released_journal_of_another_size_is_refused_unchanged() {
    let (image, records) = released(7);
    let image = [image, &[0xff; 5 * PAGE]].concat();
    for pages in 2..=12 {
        let mut board = MODELS[0].with_image(&image[..pages * PAGE], Interface::Blocking);
        let before = board.cells().bytes.clone();
        let opened = board.open(usize::MAX);
        if pages / 3 == 2 {
            assert_eq!(opened.as_ref(), Ok(&records), "the areas are the same");
        } else {
            assert_eq!(opened, Err(OpenError::Foreign), "{pages} pages");
            assert!(board.cells().bytes == before);
        }
    }
}

/// Version 1 picks the area with the highest number, and treats a flash without areas as empty.
#[test]
fn released_code_finds_damage_after_the_migration_instead_of_older_records() {
    let (image, _) = released(7);
    let mut board = MODELS[0].with_image(image, Interface::Blocking);
    board.open(usize::MAX).expect("a whole journal");
    let cells = board.cells();
    for page in cells.bytes[cells.allowed.clone()].chunks(PAGE) {
        assert_eq!(
            page[8..16],
            [0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff],
            "number 0"
        );
        let length = u64::from_le_bytes(page[16..24].try_into().expect("a field"));
        assert!(length as u32 >= 1 << 31 && (length >> 32) as u32 == !(length as u32));
    }
}

/// The calls that wrote the images of version 2.
fn write_version_2(model: &Model) -> History {
    let mut history = History::new(model.blank(5, Interface::Blocking), Records::new());
    let calls = [
        Call::Open,
        Call::Append(50),
        Call::Open,
        Call::Rewrite(&[24, 1]),
        Call::Append(65),
    ];
    for call in calls {
        history.call(call, None).expect("room");
    }
    history
}

/// An image whose segment skips a dead page, and lists it and a page with a stuck bit as bad.
fn write_bad_pages() -> History {
    let mut history = History::new(MODELS[0].blank(8, Interface::Blocking), Records::new());
    history.call(Call::Open, None).expect("a blank flash");
    history.board.cells().dead_pages.push(4);
    (history.board.cells().defects).push((2 * PAGE + 56, 1, Defect::StaysOne));
    for call in [Call::Append(50), Call::Append(600)] {
        history.call(call, None).expect("room");
    }
    assert_eq!(history.board.wear().map(|wear| wear.bad_pages), Some(2));
    history
}

#[test]
fn version_2_is_written_and_read_as_in_its_fixtures() {
    let fixtures = [
        (
            "version-2-field-8.bin",
            &MODELS[0],
            write_version_2(&MODELS[0]),
        ),
        (
            "version-2-field-32.bin",
            &MODELS[6],
            write_version_2(&MODELS[6]),
        ),
        ("version-2-bad-pages.bin", &MODELS[0], write_bad_pages()),
    ];
    for (name, model, history) in fixtures {
        let cells = history.board.cells();
        let written = &cells.bytes[cells.allowed.clone()];
        if let Some(folder) = std::env::var_os("SPECIMENS") {
            std::fs::write(Path::new(&folder).join(name), written).expect("a folder");
        }
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens");
        let image = std::fs::read(folder.join(name)).expect("the fixture");
        assert!(written == image, "{name}");
        let found = model.with_image(&image, Interface::Async).open(usize::MAX);
        assert_eq!(found.as_ref(), Ok(&history.acknowledged));
    }
}

/// One wrong byte in a complete record must be reported as damage, and never shorten the journal.
#[test]
fn a_damaged_fixture_is_refused_as_damaged() {
    let last = records().pop().expect("there are some");
    let is_there = |bytes: &[u8]| bytes == last;
    let place = IMAGE.windows(last.len()).position(is_there);
    let mut image = IMAGE.to_vec();
    image[place.expect("the last record")] ^= 1;
    assert_matches!(open(&mut chip(&image)), Err(Error::Damaged));
}
