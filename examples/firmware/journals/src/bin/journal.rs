//! Stores a record that supersedes all earlier ones, and reads it back after a restart.
#![no_std]
#![no_main]

use board::flash::Flash;
use flashlog::Journal;

#[board::entry]
fn main() -> ! {
    board::exit(keep().is_some_and(|found| found == 1))
}

/// How many records are found in the end.
fn keep() -> Option<usize> {
    let mut buffer = [0; 64];
    let flash = Flash::start().ok()?;
    let range = flashlog::whole_flash(&flash);
    let mut journal = Journal::open_range(flash, range.clone(), &mut buffer, |_| ()).ok()?;
    journal.append(&[b"first"], &mut buffer).ok()?;
    journal.begin_anew(&[&[b"kept"]]).ok()?;
    let mut found = 0;
    let count = |record: &[u8]| found += usize::from(record == b"kept");
    Journal::open_range(Flash::start().ok()?, range, &mut buffer, count).ok()?;
    Some(found)
}
