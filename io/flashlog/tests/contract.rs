//! The journal under a Raft node, with a power cut in every operation and every way of tearing it.

use std::assert_matches;

use embedded_storage::nor_flash::NorFlash;
use flashlog::{Error, Journal, Misfit, whole_flash};
use simulator::contract::{Breach, Driver, Duty, Flash, Medium, Options, Report, examine};

use crate::backend::Backend;
use crate::backend::inverted::Inverted;
use crate::backend::mild::Mild;
use crate::backend::queue::Queue;
use crate::backend::store::OnFlash;

const QUICK: Options = Options {
    histories: 1,
    first: 1,
    exact_bytes_max: 8,
    stride: 1,
    fates_max: 12,
    decays_max: 100,
    seconds: None,
};

fn examined<J: Backend<F>, F: Medium + Clone>(
    flash: F,
    options: &Options,
) -> Result<Report, Breach> {
    examine(&mut Driver::new(OnFlash::<J, F>::new(flash)), options)
}

fn passes<const WORD: usize, const PAGE: usize, const READ: usize>(options: &Options) {
    let flash = Flash::<WORD, PAGE, READ>::new(48 * 1024 / PAGE);
    match examined::<Journal<_>, _>(flash, options) {
        Ok(report) => println!("{report:?}"),
        Err(breach) => panic!("{breach}"),
    }
}

#[long]
#[test]
fn nothing_acknowledged_is_lost_whenever_power_fails() {
    passes::<8, 16384, 1>(&QUICK);
}

#[slow]
#[test]
fn small_words_and_pages_make_no_difference() {
    let options = Options {
        stride: 7,
        decays_max: 20,
        ..QUICK
    };
    passes::<4, 4096, 4>(&options);
    passes::<1, 1024, 8>(&options);
}

#[slow]
#[test]
fn two_large_pages_with_wide_words_are_enough() {
    let options = Options {
        stride: 31,
        decays_max: 20,
        ..QUICK
    };
    passes::<32, { 24 * 1024 }, 1>(&options);
}

/// A flash for the queue, with as many bytes as that of the journal.
fn flash() -> Flash<4, 4096> {
    Flash::new(12)
}

#[slow]
#[test]
fn queue_loses_nothing_without_torn_operations() {
    let options = Options {
        stride: 3,
        decays_max: 0,
        ..QUICK
    };
    match examined::<Queue<_>, _>(Mild(flash()), &options) {
        Ok(report) => println!("{report:?}"),
        Err(breach) => panic!("{breach}"),
    }
}

/// A record that was read at a start must stay. But its last word may be half programmed, and read
/// differently the next time.
#[test]
fn queue_forgets_a_record_that_was_half_programmed_and_read_as_whole() {
    let breach = examined::<Queue<_>, _>(flash(), &QUICK).expect_err("it is forgotten");
    assert_eq!(breach.duty, Duty::KeepName, "{breach}");
}

/// The queue skips damaged items, so the loss of the latest record cannot be detected.
#[test]
fn queue_starts_without_a_damaged_record() {
    let options = Options {
        stride: 1000,
        ..QUICK
    };
    let breach = examined::<Queue<_>, _>(Mild(flash()), &options).expect_err("it is left out");
    assert_eq!(breach.duty, Duty::RefuseDamage, "{breach}");
}

/// Opens a journal that takes all of the flash.
fn open<F: NorFlash>(
    flash: F,
    buffer: &mut [u8],
    each: impl FnMut(&[u8]),
) -> Result<Journal<F>, Error<F::Error>> {
    let range = whole_flash(&flash);
    Ok(Journal::open_range(flash, range, buffer, each)?)
}

#[test]
fn a_write_that_does_not_fit_changes_nothing() {
    let flash = Flash::<4, 1024>::new(3);
    let mut buffer = [0; 1024];
    let opened = open(flash.clone(), &mut buffer, |_| panic!("it is blank"));
    let mut journal = opened.expect("a blank flash");
    let mut stored = 0;
    while journal.append(&[&[stored; 100]], &mut buffer).is_ok() {
        stored += 1;
    }
    assert_eq!(stored, 7, "128 bytes each, and 56 for the segment");
    let refused = journal.append(&[&[stored; 100]], &mut buffer);
    assert_eq!(refused, Err(Error::Full));
    let refused = journal.begin_anew(&[&[&[0; 1000]]]);
    assert_eq!(refused, Err(Error::Full));
    let mut found = 0;
    open(flash, &mut buffer, |record| {
        assert_eq!(record, [found; 100]);
        found += 1;
    })
    .expect("its own records");
    assert_eq!(found, stored);
}

/// Why this flash is refused, at its first start.
fn misfit(mut flash: impl NorFlash) -> Misfit {
    let opened = open(&mut flash, &mut [], |_| {});
    assert_matches!(opened.err(), Some(Error::Unfit));
    Misfit::of(&flash)
}

#[test]
fn a_flash_that_cannot_hold_a_journal_is_refused() {
    assert_eq!(misfit(Flash::<8, 4096>::new(1)), Misfit::Pages);
    assert_eq!(misfit(Flash::<64, 4096>::new(3)), Misfit::WriteSize);
    assert_eq!(misfit(Flash::<8, 32>::new(5)), Misfit::PageSize);
    assert_eq!(misfit(Flash::<8, 4096, 16>::new(3)), Misfit::ReadSize);
}

/// Such a journal accepted its first records, and reported them as damaged at the second start.
#[test]
fn a_flash_whose_erased_cells_read_as_zeros_is_refused_at_its_first_start() {
    assert_eq!(misfit(Inverted(Flash::<8, 4096>::new(3))), Misfit::Erased);
}

/// Such a journal took records of any length, and could not read them again.
#[test]
fn records_of_any_length_come_back_from_a_flash_that_reads_whole_words() {
    let flash = Flash::<8, 4096, 4>::new(3);
    let mut buffer = [0; 64];
    let opened = open(flash.clone(), &mut buffer, |_| panic!("it is blank"));
    let mut journal = opened.expect("a blank flash");
    for len in 0..20 {
        let stored = journal.append(&[&[len; 20][..len.into()]], &mut buffer);
        stored.expect("there is room");
    }
    let mut next = 0;
    let opened = open(flash.clone(), &mut buffer, |record| {
        assert_eq!(record, &[next; 20][..next.into()]);
        next += 1;
    });
    opened.expect("its own records");
    assert_eq!((next, flash.misuse()), (20, None));
}

#[test]
fn a_short_buffer_says_how_long_it_must_be() {
    let flash = Flash::<8, 4096>::new(3);
    let opened = open(flash.clone(), &mut [], |_| {});
    let mut journal = opened.expect("nothing to read");
    journal.append(&[&[7; 90]], &mut []).expect("room");
    let opened = open(flash.clone(), &mut [0; 89], |_| {});
    assert_matches!(opened, Err(Error::BufferTooShort(90)));
    let mut found = 0;
    open(flash, &mut [0; 90], |_| found += 1).expect("long enough");
    assert_eq!(found, 1);
}
