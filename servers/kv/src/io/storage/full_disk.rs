//! Tests the journal on a disk where any operation can run out of space, as with copy-on-write.
//!
//! A replacement of the journal's records is interrupted by a shortage of space at each of its disk
//! operations. After every attempt, a crash must leave either the old records or the new one.

use std::io::{ErrorKind, Result};
use std::ops::Range;

use node_io::Directory;
use node_io::testing::{Fault, SimulatedDirectory};

use super::tests::{create, open};

/// A disk that is full for a while.
#[derive(Clone, Debug)]
struct FullDisk {
    disk: SimulatedDirectory,
    /// The numbers of the operations that fail for lack of space.
    shortage: Range<u64>,
}

impl FullDisk {
    /// Performs an operation that changes the disk. It fails if it falls within the shortage.
    fn change(&mut self, work: impl FnOnce(&mut SimulatedDirectory) -> Result<()>) -> Result<()> {
        if !self.shortage.contains(&self.disk.operations()) {
            return work(&mut self.disk);
        }
        self.disk.inject(0, Fault::Error);
        work(&mut self.disk).map_err(|_| ErrorKind::StorageFull.into())
    }
}

impl Directory for FullDisk {
    fn names(&mut self) -> Result<Vec<String>> {
        self.disk.names()
    }

    fn len(&mut self, name: &str) -> Result<Option<u64>> {
        self.disk.len(name)
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        self.disk.read(name, offset, into)
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        // A failed write may or may not leave its bytes; the parity of the shortage's end chooses.
        // To leave none, a failing removal runs instead, which still counts as one operation.
        let is_lost =
            self.shortage.contains(&self.disk.operations()) && self.shortage.end.is_multiple_of(2);
        self.change(|disk| {
            if is_lost {
                disk.remove(name)
            } else {
                disk.write(name, offset, bytes)
            }
        })
    }

    fn sync(&mut self, name: &str) -> Result<()> {
        self.change(|disk| disk.sync(name))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        self.change(|disk| disk.rename(from, to))
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        self.change(|disk| disk.remove(name))
    }

    fn sync_names(&mut self) -> Result<()> {
        self.change(SimulatedDirectory::sync_names)
    }
}

#[test]
fn a_replacement_that_is_repeated_on_a_full_disk_keeps_its_record() {
    let start = SimulatedDirectory::new();
    create(start.clone(), b"a").unwrap().append(b"b").unwrap();
    let old = [b"a".to_vec(), b"b".to_vec()];

    // Each of these cases must occur: the journal's own retry succeeds, the caller's retry
    // succeeds, and a record is written again although it was already durable.
    let mut journal_retries = 0;
    let mut caller_retries = 0;
    let mut durable_failures = 0;
    // The larger record needs a new segment.
    for record in [vec![7; 10], vec![7; 40 << 10]] {
        let new = [record.clone()];
        // A run without faults counts the operations of a replacement.
        let fault_free = start.fork();
        let mut journal = open(fault_free.clone()).unwrap().0;
        let first = fault_free.operations();
        journal.replace(&record).unwrap();

        // The longer shortages also hit the retry, and the recovery before it.
        let cases =
            (first..fault_free.operations()).flat_map(|at| (1..10).map(move |len| at..at + len));
        for full in cases {
            let disk = start.fork();
            let mut journal = open(FullDisk {
                disk: disk.clone(),
                shortage: full.clone(),
            })
            .unwrap()
            .0;
            for attempt in 0.. {
                assert!(attempt < 20, "{full:?}: the shortage has ended long ago");
                let stored = journal.replace(&record);
                // After a kill or a power cut, the journal holds the new record, or the old ones if
                // the call failed.
                let killed = disk.fork();
                let powered_off = disk.fork();
                let seed = full.start * 16 + full.end;
                powered_off.power_cycle(seed);
                let found = [killed, powered_off].map(|disk| open(disk).unwrap().1);
                let is_right = |found: &Vec<_>| *found == new || (*found == old && stored.is_err());
                assert!(found.iter().all(is_right), "{full:?}: {stored:?}");
                match stored {
                    Err(failure) if failure.is_final => break,
                    Err(_) => durable_failures += usize::from(found[1] == new),
                    Ok(()) => {
                        journal_retries += usize::from(attempt == 0 && journal.is_on_reserve());
                        caller_retries += usize::from(attempt > 0);
                        break;
                    }
                }
            }
        }
    }
    assert!(journal_retries > 0 && caller_retries > 0 && durable_failures > 0);
}
