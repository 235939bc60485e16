//! Stuck and unstable bits, dead pages, and chips that refuse or ignore their writes.

use flashlog::{Error, OpenError};
use harness::flash_chips::{Defect, Tear};
use harness::flash_histories::{Call, Fault, History, Interface, MODELS, Records};

use crate::faults::{Case, goes_on, tear_every_word};

const PAGE: usize = 512;
/// One round takes about four pages.
const ROUND: [Call<'_>; 5] = [
    Call::Rewrite(&[300]),
    Call::Append(200),
    Call::Append(20),
    Call::Open,
    Call::Append(30),
];

/// A journal with one record. Its first page is page 1 of the chip.
fn started(pages: usize) -> History {
    let mut history = History::new(MODELS[3].blank(pages, Interface::Blocking), Records::new());
    run(&mut history, &[Call::Open, Call::Append(6)]);
    history
}

#[track_caller]
fn run(history: &mut History, calls: &[Call<'_>]) {
    for call in calls {
        assert_eq!(history.call(*call, None), Ok(()), "{call:?}");
    }
}

fn bad_pages(history: &History) -> u32 {
    history.board.wear().expect("it is open").bad_pages
}

#[slow]
#[test]
fn a_stuck_bit_does_not_damage_the_journal() {
    for defect in [Defect::StaysOne, Defect::StaysZero] {
        let mut found = 0;
        for at in (PAGE..7 * PAGE).step_by(3) {
            let (_case, mut history) = (Case((defect, at)), started(6));
            (history.board.cells().defects).push((at, 1 << (at % 8), defect));
            run(&mut history, &ROUND.repeat(4));
            assert!(bad_pages(&history) <= 1);
            found += bad_pages(&history);
        }
        assert!(found > 150, "{defect:?}: {found}");
    }
}

#[test]
fn a_faulty_page_is_remembered_and_never_erased_again() {
    let mut history = started(6);
    (history.board.cells().defects).push((4 * PAGE + 8, 1, Defect::StaysOne));
    run(&mut history, &ROUND.repeat(2));
    history.board.cells().defects.clear();
    let erases = history.board.cells().erases[4];
    run(&mut history, &ROUND.repeat(6));
    assert_eq!(bad_pages(&history), 1);
    assert_eq!(history.board.cells().erases[4], erases);
}

#[test]
fn ignored_writes_are_never_acknowledged() {
    let (mut failed, mut stored) = (0, 0);
    for (from, count) in (0..30).flat_map(|from| [1, 4, 1000].map(|count| (from, count))) {
        for call in [Call::Open, Call::Append(450), Call::Rewrite(&[9, 70])] {
            let (_case, mut history) = (Case((from, count, call)), started(6));
            match history.call(call, Some(Fault::Ignored(from, count))) {
                Ok(()) => stored += 1,
                Err(error) => {
                    assert_eq!((error, count), (Error::Damaged, 1000));
                    failed += 1;
                }
            }
            goes_on(&mut history, Call::Open);
            assert_eq!(bad_pages(&history), 0);
        }
    }
    assert!(failed > 20 && stored > 180, "{failed} {stored}");
}

#[slow]
#[test]
fn an_unstable_bit_is_harmless_or_reported() {
    let (mut reported, mut skipped) = (0, 0);
    for at in PAGE..7 * PAGE {
        let (_case, mut history) = (Case(at), started(6));
        (history.board.cells().defects).push((at, 1 << (at % 8), Defect::Unstable));
        for call in ROUND.repeat(2) {
            reported += u32::from(history.call(call, None) == Err(Error::Damaged));
        }
        skipped += history.board.wear().map_or(0, |wear| wear.bad_pages);
    }
    assert!(reported > 100 && skipped > 1000, "{reported} {skipped}");
}

#[test]
fn dead_pages_do_not_stop_the_journal() {
    // Every set of up to four among ten pages.
    for dead in (1..1u32 << 10).filter(|dead| dead.count_ones() <= 4) {
        let (_case, mut history) = (Case(dead), started(10));
        history.board.cells().dead_pages = (1..=10).filter(|it| dead << 1 >> it & 1 == 1).collect();
        run(&mut history, &ROUND.repeat(5));
        assert_eq!(bad_pages(&history), dead.count_ones());
    }
}

#[slow]
#[test]
fn a_power_cut_at_every_word_beside_a_bad_page_loses_nothing() {
    for (page, is_dead) in [(2, true), (3, false), (4, true)] {
        let start = || {
            let history = started(6);
            let mut cells = history.board.cells();
            match is_dead {
                true => cells.dead_pages.push(page),
                false => (cells.defects).push((page * PAGE + 100, 0xff, Defect::StaysOne)),
            }
            drop(cells);
            history
        };
        let calls = [Call::Append(450), Call::Open, Call::Rewrite(&[9])];
        assert!(tear_every_word(&MODELS[3], &start, &calls) > 1000);
    }
}

#[test]
fn one_failed_operation_does_not_fail_its_call() {
    for (step, tear) in
        (0..90).flat_map(|step| Tear::all(MODELS[3].kind).iter().map(move |it| (step, *it)))
    {
        for call in [Call::Open, Call::Append(400), Call::Rewrite(&[400])] {
            let (_case, mut history) = (Case((step, tear, call)), started(2));
            assert_eq!(history.call(call, Some(Fault::Glitch(step, tear))), Ok(()));
            assert_eq!(bad_pages(&history), 0);
            goes_on(&mut history, Call::Open);
        }
    }
}

#[slow]
#[test]
fn a_busy_driver_costs_no_page_for_good() {
    let mut skipped = 0;
    for (from, count) in (0..20).flat_map(|from| (1..20).map(move |count| (from, count))) {
        let (_case, mut history) = (Case((from, count)), started(8));
        let _ = history.call(Call::Append(500), Some(Fault::Refused(from, count)));
        let free = history.board.free();
        run(&mut history, &[Call::Open]);
        skipped += u32::from(history.board.free() > free);
        assert_eq!(bad_pages(&history), 0);
    }
    assert!(skipped > 100, "{skipped}");
}

#[test]
fn a_busy_driver_is_not_taken_for_worn_flash() {
    for (from, count) in (0..20).flat_map(|from| (1..20).map(move |count| (from, count))) {
        let (_case, mut history) = (Case((from, count)), started(8));
        for call in ROUND {
            let _ = history.call(call, Some(Fault::Refused(from, count)));
            assert!(history.board.wear().is_none_or(|it| it.bad_pages == 0));
        }
    }
}

#[test]
fn a_faulty_page_is_skipped_although_the_driver_is_busy() {
    for (page, count) in (1..=10).flat_map(|page| (1..20).map(move |count| (page, count))) {
        let (_case, mut history) = (Case((page, count)), started(10));
        (history.board.cells().defects).push((page * PAGE, 0xff, Defect::StaysZero));
        let result = history.call(Call::Append(500), Some(Fault::Refused(0, count)));
        assert_ne!(result, Err(Error::Damaged));
        goes_on(&mut history, Call::Open);
    }
}

#[test]
fn records_that_the_good_pages_cannot_hold_stay_until_a_rewrite() {
    let mut history = started(4);
    run(&mut history, &[Call::Append(800)]);
    history.board.cells().dead_pages.push(4);
    run(&mut history, &[Call::Open]);
    assert_eq!(history.call(Call::Append(1), None), Err(Error::Full));
    assert_eq!(history.call(Call::Rewrite(&[800]), None), Err(Error::Full));
    run(
        &mut history,
        &[Call::Rewrite(&[9]), Call::Append(1), Call::Open],
    );
    assert_eq!(bad_pages(&history), 1);
}

/// The buffered mode of embassy-nrf's `Rramc` erases 16 bytes of each buffer's length.
#[test]
fn an_incomplete_erase_is_refused_and_keeps_the_records() {
    let mut history = History::new(MODELS[5].blank(6, Interface::Blocking), Records::new());
    run(&mut history, &[Call::Open, Call::Append(100)]);
    let kept = (PAGE..7 * PAGE).filter(|at| at % 64 >= 16);
    history.board.cells().defects = kept.map(|at| (at, 0xff, Defect::StaysZero)).collect();
    let refusal = history.board.open(usize::MAX);
    assert_eq!(refusal, Err(OpenError::Journal(Error::Damaged)));
    // The records are intact, and a correct driver finds them.
    history.board.cells().defects.clear();
    goes_on(&mut history, Call::Open);
}

#[test]
fn the_reported_erases_are_those_of_the_most_worn_page() {
    for (pages, dead) in [(4, None), (5, None), (12, None), (7, Some(3))] {
        let mut history = started(pages);
        history.board.cells().dead_pages.extend(dead);
        for call in ROUND.repeat(60) {
            run(&mut history, &[call]);
            let wear = history.board.wear().expect("it is open");
            let most = history.board.cells().erases.iter().copied().max();
            assert!(
                wear.erases.abs_diff(most.expect("pages")) <= 1,
                "{wear:?} {most:?}"
            );
            assert_eq!(wear.erases_left(10_000), 10_000 - wear.erases);
        }
    }
}
