//! The flash wear that a node's records cause, in this journal and in a queue of
//! `sequential-storage`.
//!
//! `cargo test-all -p quorate-flashlog --test all wear -- --nocapture` prints the table of the
//! README.

use std::cell::RefCell;
use std::rc::Rc;

use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};
use flashlog::Journal;
use simulator::contract::Flash;

use crate::backend::Backend;
use crate::backend::queue::Queue;
use crate::workload;
use crate::workload::{Step, generate};

const PAGE: usize = 4096;
const PAGES: usize = 6;
type Chip = Flash<4, PAGE>;

/// The counts of operations on a flash.
#[derive(Clone, Copy, Default)]
struct Counts {
    programs: usize,
    programmed: usize,
    reads: usize,
    read: usize,
}

/// A flash that counts its operations.
#[derive(Clone)]
struct Counting {
    flash: Chip,
    counts: Rc<RefCell<Counts>>,
}

impl ErrorType for Counting {
    type Error = <Chip as ErrorType>::Error;
}

impl ReadNorFlash for Counting {
    const READ_SIZE: usize = Chip::READ_SIZE;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Self::Error> {
        let mut counts = self.counts.borrow_mut();
        counts.reads += 1;
        counts.read += bytes.len();
        self.flash.read(offset, bytes)
    }

    fn capacity(&self) -> usize {
        self.flash.capacity()
    }
}

impl NorFlash for Counting {
    const WRITE_SIZE: usize = Chip::WRITE_SIZE;
    const ERASE_SIZE: usize = Chip::ERASE_SIZE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        self.flash.erase(from, to)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Self::Error> {
        let mut counts = self.counts.borrow_mut();
        counts.programs += 1;
        counts.programmed += bytes.len();
        self.flash.write(offset, bytes)
    }
}

/// A row of the table: the cost of these steps, or of a number of starts after them.
fn row<J: Backend<Counting>>(name: &str, steps: &[Step], starts: usize) -> String {
    let flash = Counting {
        flash: Flash::new(PAGES),
        counts: Rc::default(),
    };
    let mut buffer = [0; PAGE];
    let mut journal = J::open(flash.clone(), &mut buffer, |_| {}).expect("a blank flash");
    for step in steps {
        let stored = match step {
            Step::Append(record) => journal.append(&[record], &mut buffer),
            Step::Rewrite { snapshot, record } => journal.begin_anew(&[&[snapshot], &[record]]),
        };
        stored.expect("there is room");
    }
    drop(journal);
    let (mut before, mut erased) = (Counts::default(), vec![0; PAGES]);
    if starts > 0 {
        (before, erased) = (*flash.counts.borrow(), flash.flash.erases());
    }
    for _ in 0..starts {
        let _journal = J::open(flash.clone(), &mut buffer, |_| {}).expect("its own records");
    }
    let after = *flash.counts.borrow();
    let erases = flash.flash.erases();
    let erases: Vec<u32> = erases
        .iter()
        .zip(erased)
        .map(|(after, before)| after - before)
        .collect();
    format!(
        "| {name} | {} | {} to {} | {} | {} | {} | {} |\n",
        J::NAME,
        erases.iter().min().expect("it has pages"),
        erases.iter().max().expect("it has pages"),
        after.programs - before.programs,
        after.programmed - before.programmed,
        after.reads - before.reads,
        after.read - before.read,
    )
}

/// The erases of the most worn page after 1,500 commands and after 96 further starts.
fn worst_wear(steps: &[Step], pages: usize) -> [u32; 2] {
    let (flash, mut buffer) = (Chip::new(pages), [0; PAGE]);
    let open = || <Journal<_> as Backend<_>>::open(flash.clone(), &mut [0; PAGE], |_| {});
    let worst = || flash.erases().into_iter().max().expect("it has pages");
    let mut journal = open().expect("a blank flash");
    for step in steps {
        let stored = match step {
            Step::Append(record) => journal.append(&[record], &mut buffer),
            Step::Rewrite { snapshot, record } => journal.begin_anew(&[&[snapshot], &[record]]),
        };
        stored.expect("there is room");
    }
    let commands = worst();
    journal.begin_anew(&[&[b"a snapshot"]]).expect("room");
    for _ in 0..96 {
        open().expect("its own records");
    }
    [commands, worst() - commands]
}

#[test]
fn wear_falls_with_more_pages() {
    let steps = generate(1_500);
    let [commands, _] = worst_wear(&steps, 6);
    for pages in [6, 12, 24, 48] {
        let wear = worst_wear(&steps, pages as usize);
        // Creating the journal erases each page once, and the last round is incomplete.
        assert!(wear[0] <= commands * 6 / pages + 2, "{pages}: {wear:?}");
        assert!(wear[1] <= 96 / pages + 1, "{pages}: {wear:?}");
    }
}

#[test]
fn a_rewrite_erases_nothing_while_a_large_page_has_room() {
    let flash = Flash::<32, { 128 << 10 }>::new(2);
    let opened = Journal::open_range(flash.clone(), 0..256 << 10, &mut [], |_| {});
    let (mut journal, before) = (opened.expect("a blank flash"), flash.erases());
    for _ in 0..100 {
        journal.begin_anew(&[&[&[7; 1000]]]).expect("room");
    }
    assert_eq!(flash.erases(), before);
}

#[slow]
#[test]
fn readme_table_matches_the_measured_wear() {
    let steps = generate(10_000);
    println!("{}", workload::describe(&steps));
    let mut table = String::from(
        "| | on | erases of each page | programs | bytes programmed | reads | bytes read |\n\
         |---|---|---:|---:|---:|---:|---:|\n",
    );
    for (name, starts) in [("10,000 commands", 0), ("100 starts", 100)] {
        table += &row::<Journal<Counting>>(name, &steps, starts);
        table += &row::<Queue<Counting>>(name, &steps, starts);
    }
    println!("{table}");
    assert!(include_str!("../README.md").contains(&table));
}
