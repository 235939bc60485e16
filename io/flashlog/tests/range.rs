//! A wrong range is refused before anything is erased.

use std::ops::Range;

use flashlog::{Error, Journal, Misfit, OpenError};
use harness::flash_chips::{Chip, Kind};
use harness::flash_histories::{Outcome, Records};

const PAGE: u32 = 512;
type Flash = Chip<1, 4, 512>;

fn open(chip: &Flash, pages: &Range<u32>) -> Outcome<(Journal<Flash>, Records)> {
    let (range, mut found) = (pages.start * PAGE..pages.end * PAGE, Records::new());
    let each = |record: &[u8]| found.push(record.to_vec());
    let journal = Journal::open_range(chip.clone(), range, &mut [0; 64], each)?;
    Ok((journal, found))
}

fn refusal<T>(chip: &Flash, call: impl FnOnce() -> Outcome<T>) -> Outcome<()> {
    let before = chip.cells().bytes.clone();
    let erases = chip.cells().erases.clone();
    let result = call().map(drop);
    let cells = chip.cells();
    assert!(cells.bytes == before && cells.erases == erases);
    result
}

#[test]
fn a_changed_range_is_refused() {
    let ranges = || (0..8).flat_map(|start| (start + 2..=8).map(move |end| start..end));
    for (old, starts) in ranges().flat_map(|old| [0, 1, 4].map(|starts| (old.clone(), starts))) {
        let chip = Flash::new(Kind::Plain, 8);
        for vote in 0..=starts {
            let (mut journal, _) = open(&chip, &old).expect("its own range");
            journal.begin_anew(&[&[&[vote]]]).expect("room");
        }
        let expected = OpenError::Geometry {
            start: (old.start * PAGE).into(),
            pages: old.end - old.start,
        };
        for new in ranges().filter(|new| *new != old && new.start < old.end && old.start < new.end)
        {
            assert_eq!(
                refusal(&chip, || open(&chip, &new)),
                Err(expected),
                "{new:?}"
            );
        }
        assert_eq!(open(&chip, &old).expect("its own range").1, [[starts]]);
    }
}

#[test]
fn the_first_open_refuses_foreign_data() {
    // A lone word within the first header can be exactly what a torn write leaves there.
    let words = (56..3 * PAGE as usize - 4).map(|at| (at, 4));
    for (at, len) in words.chain((4..3 * PAGE as usize).map(|len| (0, len))) {
        let mut image = [0xff; 3 * PAGE as usize];
        image[at..at + len].fill(0x20);
        let chip = Flash::with_image(Kind::Plain, &image);
        let refused = refusal(&chip, || open(&chip, &(0..3)));
        assert_eq!(refused, Err(OpenError::Foreign), "{len} bytes at {at}");
    }
}

#[test]
fn a_whole_chip_that_holds_a_program_is_refused() {
    let program = (0..5_000).map(|index| (index * 7 % 251) as u8);
    let image: Vec<u8> = program.chain([0xff; 16 * 512 - 5_000]).collect();
    let chip = Flash::with_image(Kind::Plain, &image);
    let refused = refusal(&chip, || open(&chip, &(0..16)));
    assert_eq!(refused, Err(OpenError::Foreign));
    assert_eq!(Misfit::of(&chip), Misfit::Erased);
}

#[test]
fn the_zeros_of_a_new_emulated_flash_count_as_unused() {
    let chip = Flash::with_image(Kind::Plain, &[0; 3 * PAGE as usize]);
    let (mut journal, _) = open(&chip, &(0..3)).expect("it holds no data");
    journal.append(&[b"vote"], &mut []).expect("room");
    assert_eq!(open(&chip, &(0..3)).expect("a journal").1, [b"vote"]);
}

#[test]
fn a_range_that_is_not_whole_pages_of_the_flash_is_refused() {
    let chip = Flash::new(Kind::Plain, 4);
    let reversed = Range {
        start: 1024,
        end: 0,
    };
    let cases = [
        (8..1032, Misfit::Range),
        (0..1100, Misfit::Range),
        (1024..2560, Misfit::Range),
        (0x0800_0000..0x0800_0400, Misfit::Range),
        (512..1024, Misfit::Pages),
        (reversed, Misfit::Pages),
    ];
    for (range, misfit) in cases {
        let call = || Journal::open_range(chip.clone(), range, &mut [], |_| {});
        assert_eq!(refusal(&chip, call), Err(OpenError::Unsupported(misfit)));
    }
}

#[test]
fn a_short_buffer_is_refused_before_anything_is_erased() {
    let chip = Flash::new(Kind::Plain, 2);
    let (mut journal, _) = open(&chip, &(0..2)).expect("a blank flash");
    journal.append(&[&[7; 65]], &mut []).expect("room");
    let refused = refusal(&chip, || open(&chip, &(0..2)));
    assert_eq!(refused, Err(Error::BufferTooShort(65).into()));
    // A record that was replaced needs no room in the buffer.
    journal.begin_anew(&[&[b"short"]]).expect("room");
    assert_eq!(open(&chip, &(0..2)).expect("it fits").1, [b"short"]);
}

#[test]
fn the_shortest_range_has_the_free_bytes_and_no_shorter_one_has() {
    for pages in [2, 4, 6] {
        let chip = Flash::new(Kind::Plain, 8);
        let free = open(&chip, &(0..pages)).expect("blank").0.free();
        let needed = [free, free + 1].map(Journal::<Flash>::range_bytes_min);
        assert_eq!(needed, [pages, pages + 2].map(|it| (it * PAGE) as usize));
    }
}

#[test]
fn refusals_mention_the_program_and_offsets() {
    let chip = Flash::with_image(Kind::Plain, &[0x42; 2 * PAGE as usize]);
    let text = |pages| {
        open(&chip, &pages)
            .map(drop)
            .expect_err("refused")
            .to_string()
    };
    assert!(text(0..2).contains("may hold the program"));
    assert!(text(0x4_0000..0x4_0002).contains("not addresses"));
}
