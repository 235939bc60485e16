//! Journals of the released firmware open without loss, even after interrupted writes or
//! migrations.

use flashlog::{Error, OpenError};
use harness::bytes::Bytes;
use harness::flash_chips::Tear;
use harness::flash_histories::released::{self, field, seal};
use harness::flash_histories::{
    Call, Fault, History, Interface, MODELS, Model, Records, SMALL_PAGES,
};

use crate::faults::{Case, for_each_seed, goes_on};

const PAGE: usize = 512;
/// The bytes of a page's label and seals.
const HEADER: usize = 48;
/// It has write words of 8 bytes, so each field is one step.
const MODEL: &Model = &MODELS[3];

/// The released firmware's journal after this many starts. The count is also its area's number.
fn started(pages: usize, starts: usize) -> History {
    let mut history = History::new(MODEL.blank(pages, Interface::Released), Records::new());
    for _ in 0..starts {
        history.call(Call::Open, None).expect("no fault");
    }
    history
}

fn cut(history: &mut History, call: Call<'_>, step: usize, tear: Tear) {
    let result = history.call(call, Some(Fault::Tear(step, tear)));
    assert_eq!(result, Err(Error::Flash(())));
}

fn updated(mut history: History) -> History {
    *history.board.interface() = Interface::Blocking;
    history
}

fn page_of(history: &History, page: usize) -> Vec<u8> {
    let cells = history.board.cells();
    cells.bytes[cells.allowed.start + page * PAGE..][..PAGE].to_vec()
}

fn has_data(history: &History, page: usize) -> bool {
    page_of(history, page)[HEADER..] != [0xff; PAGE - HEADER]
}

/// Updates the firmware, and cuts the power cleanly at this step of the migration.
fn migrated_until(history: History, step: usize) -> History {
    let mut history = updated(history);
    cut(&mut history, Call::Open, step, Tear::Untouched);
    history
}

/// The number of steps after which the migration has copied a first word to a blank page.
fn steps_to_reach(start: &dyn Fn() -> History, page: usize) -> usize {
    assert!(!has_data(&start(), page));
    (0..PAGE)
        .find(|step| has_data(&migrated_until(start(), *step), page))
        .expect("the new segment includes the page")
}

/// Cuts the power at every word of the migration, without and with a clean cut in the next start.
/// Returns the number of cases.
fn cut_every_word(start: &dyn Fn() -> History, tear: Tear) -> usize {
    let mut cases = 0;
    for step in 0.. {
        for again in [None, Some(step)] {
            let _case = Case((step, tear, again));
            let mut history = updated(start());
            let is_done = history.call(Call::Open, Some(Fault::Tear(step, tear)));
            if let Some(step) = again {
                let step = [1, step / 2, step.saturating_sub(1)][step % 3];
                let _ = history.call(Call::Open, Some(Fault::Tear(step, Tear::Untouched)));
            }
            history.call(Call::Open, None).expect("no fault");
            goes_on(&mut history, Call::Open);
            if is_done.is_ok() {
                return cases;
            }
            cases += 1;
        }
    }
    cases
}

fn survives_clean_cuts(start: &dyn Fn() -> History) {
    assert!(cut_every_word(start, Tear::Untouched) > 20);
}

#[slow]
#[test]
fn read_errors_never_select_an_older_area() {
    let (image, records) = crate::stored::released(7);
    for from in 0..60 {
        for count in (1..=200).chain([1000]) {
            let _case = Case((from, count));
            let mut board = MODELS[1].with_image(image, Interface::Blocking);
            board.cells().failing_reads = from..from + count;
            match board.open(usize::MAX) {
                Err(OpenError::Journal(Error::Flash(_))) => {}
                opened => assert_eq!(opened.as_ref(), Ok(&records)),
            }
        }
    }
}

#[test]
fn read_errors_do_not_make_foreign_data_look_like_a_torn_erase() {
    let mut image = [0xff; 2 * PAGE];
    image[400..408].fill(0x20);
    for (from, count) in (0..90).flat_map(|from| [3, 9, 500].map(|count| (from, count))) {
        let mut board = MODEL.with_image(&image, Interface::Blocking);
        board.cells().failing_reads = from..from + count;
        assert!(board.open(usize::MAX).is_err(), "{count} from {from}");
    }
}

/// Every area has one record that repeats these bytes.
fn filled_with(payload: &[u8], len: usize) -> History {
    let mut history = started(6, 1);
    history.payload = payload.to_vec();
    for _ in 0..3 {
        history.call(Call::Rewrite(&[len]), None).expect("room");
    }
    history
}

#[test]
fn payload_bytes_are_not_taken_for_seals() {
    // This record's checksum looks like a seal, and sits where a seal would.
    survives_clean_cuts(&|| filled_with(&[0xff], 4));
    for number in [9, u32::MAX] {
        survives_clean_cuts(&|| filled_with(&seal(number), 560));
    }
}

#[test]
fn payload_bytes_are_not_taken_for_an_area_header() {
    for number in [2, 9] {
        survives_clean_cuts(&|| filled_with(&field(number), 560));
    }
}

#[test]
fn a_payload_is_not_taken_for_a_page_of_version_2() {
    for pages in [6, 7] {
        let mut other = History::new(MODEL.blank(pages, Interface::Blocking), Records::new());
        for _ in 0..7 {
            other.call(Call::Open, None).expect("no fault");
        }
        // The record starts at offset 24, so that this lands on the second page.
        let page = other.board.cells().bytes[2 * PAGE..3 * PAGE].to_vec();
        let payload = [&[0; PAGE - 24], &page[..]].concat();
        goes_on(&mut updated(filled_with(&payload, 600)), Call::Open);
    }
}

#[test]
fn the_migration_keeps_the_area_that_a_fading_number_falls_back_to() {
    for starts in 1..=3 {
        survives_clean_cuts(&|| {
            let mut history = started(6, starts);
            history.call(Call::Append(960), None).expect("room");
            // Two erases and the record precede the area's number, which reads as valid at the next
            // start.
            cut(&mut history, Call::Open, 2 + 123, Tear::LooksUntouched);
            history
        });
    }
}

#[test]
fn a_repeated_migration_adopts_no_page_of_the_first_attempt() {
    let start = || {
        let mut history = started(6, 1);
        history.call(Call::Append(300), None).expect("room");
        // The marker is there at the next start, and gone at the one after it.
        cut(&mut history, Call::Append(200), 27, Tear::LooksUntouched);
        history
    };
    survives_clean_cuts(&start);

    // The first attempt copies two records to the pages 2 and 3. The second needs only page 2.
    let steps = steps_to_reach(&start, 3);
    let interrupted = || migrated_until(start(), steps);
    let mut history = interrupted();
    history.call(Call::Open, None).expect("no fault");
    assert_eq!(history.acknowledged.len(), 1);
    assert!(has_data(&history, 2) && !has_data(&history, 3));
    survives_clean_cuts(&interrupted);
}

#[test]
fn a_torn_earlier_number_does_not_make_the_journal_foreign() {
    for tear in [Tear::Finished, Tear::LooksUntouched] {
        survives_clean_cuts(&|| {
            let mut history = started(6, 2);
            history.call(Call::Append(8), None).expect("room");
            cut(&mut history, Call::Open, 2 + 4, tear);
            history.call(Call::Open, None).expect("no fault");
            history
        });
    }
}

#[test]
fn the_migration_spares_data_in_pages_that_the_release_never_used() {
    let (image, records) = crate::stored::released(7);
    for at in (6 * PAGE..8 * PAGE).step_by(8) {
        let mut image = [image, &[0xff; PAGE]].concat();
        image[at..at + 8].fill(0x20);
        let mut board = MODEL.with_image(&image, Interface::Blocking);
        let before = board.cells().bytes.clone();
        assert_eq!(board.open(usize::MAX), Err(OpenError::Foreign), "{at}");
        assert!(board.cells().bytes == before);
        board.cells().allowed.end -= 2 * PAGE;
        assert_eq!(board.open(usize::MAX).as_ref(), Ok(&records));
    }
    let zeros = [&image[..6 * PAGE], &[0; 2 * PAGE]].concat();
    let opened = MODEL.with_image(&zeros, Interface::Async).open(usize::MAX);
    assert_eq!(opened, Ok(records));
}

#[test]
fn a_torn_erase_of_a_page_behind_the_thirds_is_not_taken_for_other_data() {
    // The second area migrates to the pages 2 and 3, and page 3 is behind the thirds.
    let start = || {
        let mut history = started(4, 2);
        history.call(Call::Append(470), None).expect("room");
        history
    };
    let steps = steps_to_reach(&start, 3);
    let mut reached = 0;
    for (step, again) in (0..12).flat_map(|step| (0..12).map(move |again| (step, again))) {
        let _case = Case((step, again));
        let mut history = migrated_until(start(), steps);
        let before = page_of(&history, 3);
        cut(&mut history, Call::Open, step, Tear::Partial);
        let has_lost_label = page_of(&history, 3)[..HEADER] != before[..HEADER];
        let has_garbage = has_lost_label && has_data(&history, 3);

        // The third attempt erases page 2, which may have the only label that is left.
        cut(&mut history, Call::Open, again, Tear::Untouched);
        reached += usize::from(has_garbage && page_of(&history, 2) == [0xff; PAGE]);
        goes_on(&mut history, Call::Open);
    }
    assert!(reached > 0);
}

#[slow]
#[test]
fn a_retry_spares_the_pages_of_a_segment_whose_seal_can_still_appear() {
    let start = || {
        let mut history = started(4, 2);
        history.call(Call::Append(470), None).expect("room");
        updated(history)
    };
    for (step, again) in (0..85).flat_map(|step| (0..6).map(move |again| (step, again))) {
        let (_case, mut history) = (Case((step, again)), start());
        let _ = history.call(Call::Open, Some(Fault::Tear(step, Tear::LooksFinished)));
        cut(&mut history, Call::Open, again, Tear::Untouched);
        goes_on(&mut history, Call::Open);
    }
}

#[test]
fn a_cut_in_the_first_start_of_the_release_does_not_make_the_journal_foreign() {
    let tears = Tear::all(MODELS[0].kind);
    for (step, tear) in (0..3).flat_map(|step| tears.iter().map(move |tear| (step, *tear))) {
        survives_clean_cuts(&|| {
            let mut history = started(3, 0);
            cut(&mut history, Call::Open, step, tear);
            history
        });
    }
}

#[test]
fn a_released_journal_of_other_thirds_is_refused_or_opens_whole() {
    let mut refused = 0;
    for (old, new) in (3..=12).flat_map(|old| (3..=12).map(move |new| (old, new))) {
        // Before the fourth start, a part of a journal can be exactly a smaller, new journal.
        for starts in 4..=7 {
            let mut history = started(old, starts);
            history.call(Call::Append(9), None).expect("room");
            let cells = history.board.cells();
            let blank = &[0xff; 9 * PAGE][..];
            let image = [blank, &cells.bytes[cells.allowed.clone()], blank].concat();
            // The range keeps its start or its end.
            for first in [9, 9 + old - new] {
                let image = &image[first * PAGE..][..new * PAGE];
                let mut board = MODEL.with_image(image, Interface::Blocking);
                match board.open(usize::MAX) {
                    Ok(found) if found == history.acknowledged => {}
                    // The range holds none of the journal's data, so it counts as a new journal.
                    Ok(_) if image.iter().all(|byte| *byte == 0xff) => {}
                    Ok(_) => panic!("{old} pages as {new} from {first}, {starts} starts"),
                    Err(_) => {
                        refused += usize::from(board.cells().erases.iter().all(|it| *it == 0))
                    }
                }
            }
        }
    }
    assert!(refused > 500, "{refused}");
}

fn model(bytes: &mut Bytes<'_>) -> &'static Model {
    &MODELS[bytes.below(4)]
}

#[slow]
#[test]
fn random_histories_of_the_release_survive_interrupted_migrations() {
    for_each_seed(1_500, |data| {
        let mut bytes = Bytes::new(data);
        let interface = [Interface::Blocking, Interface::Async][bytes.below(2)];
        let mut history = released::migrated(model(&mut bytes), interface, &mut bytes);
        goes_on(&mut history, Call::Append(7));
    });
}

#[slow]
#[test]
fn random_histories_of_the_release_survive_cuts_at_every_word_of_the_migration() {
    for_each_seed(8, |data| {
        let model = model(&mut Bytes::new(data));
        let start = || released::history(model, &mut Bytes::new(&data[1..]));
        let tears = Tear::all(model.kind);
        let torn = tears[usize::from(data[999]) % tears.len()];
        let tear = if start().1 { Tear::Untouched } else { torn };
        cut_every_word(&|| start().0, tear);
    });
}

#[slow]
#[test]
fn a_released_journal_on_small_pages_has_room_to_migrate() {
    for (model, spare) in SMALL_PAGES.iter().zip([2, 0]) {
        let start = || {
            let board = model.blank(3 * 640 / model.page_bytes + spare, Interface::Released);
            let mut history = History::new(board, Records::new());
            for call in [Call::Open, Call::Rewrite(&[500]), Call::Rewrite(&[560])] {
                history.call(call, None).expect("room");
            }
            history
        };
        for tear in Tear::all(model.kind) {
            assert!(cut_every_word(&start, *tear) > 20);
        }
        let calls = [Call::Open, Call::Rewrite(&[560]), Call::Rewrite(&[100])];
        let converted = || {
            let mut history = updated(start());
            for call in calls {
                history.call(call, None).expect("room");
            }
            history
        };
        assert!(crate::faults::tear_every_word(model, &converted, &calls[..1]) > 20);
    }
}

#[test]
fn records_in_grouped_pages_do_not_pass_for_areas_of_another_range() {
    let model = &SMALL_PAGES[0];
    let mut history = History::new(model.blank(60, Interface::Blocking), Records::new());
    history.payload = field(2).to_vec();
    for call in [Call::Open, Call::Rewrite(&[560]), Call::Open, Call::Open] {
        history.call(call, None).expect("room");
    }
    let mut image = history.board.cells().bytes[32..61 * 32].to_vec();
    image.resize(90 * 32, 0xff);
    for pages in (36..=90).filter(|pages| pages / 3 != 20) {
        let mut board = model.with_image(&image[..pages * 32], Interface::Blocking);
        assert_eq!(board.open(usize::MAX), Err(OpenError::Foreign), "{pages}");
    }
}

#[test]
fn grouped_pages_do_not_hide_the_latest_area_of_another_range() {
    let model = &SMALL_PAGES[1];
    let mut history = History::new(model.blank(15, Interface::Released), Records::new());
    for call in [Call::Open, Call::Rewrite(&[20])] {
        history.call(call, None).expect("room");
    }
    let mut image = history.board.cells().bytes[128..16 * 128].to_vec();
    for pages in (6..15).chain(18..40).rev() {
        image.resize(pages * 128, 0xff);
        let mut board = model.with_image(&image, Interface::Blocking);
        assert!(board.open(usize::MAX).is_err(), "{pages}");
        assert!(board.cells().bytes[128..].starts_with(&image));
    }
}

#[test]
fn a_payload_is_not_taken_for_the_label_of_a_grouped_page() {
    let board = SMALL_PAGES[0].blank(60, Interface::Released);
    let mut history = History::new(board, Records::new());
    history.payload = [field(0), field(u32::MAX)].concat();
    for call in [Call::Open, Call::Rewrite(&[500])] {
        history.call(call, None).expect("room");
    }
    goes_on(&mut updated(history), Call::Open);
}
