//! Tests the journal on a disk where any operation can run out of space, as with copy-on-write.

use std::io::{ErrorKind, Result};
use std::ops::Range;

use node_io::Directory;
use node_io::testing::{Fault, SimulatedDirectory};

use super::tests::{create, open};

/// A disk that is full for a while.
#[derive(Clone, Debug)]
struct Full {
    disk: SimulatedDirectory,
    /// The numbers of the operations that fail for lack of space.
    shortage: Range<u64>,
}

impl Full {
    /// Performs an operation that changes the disk. It fails if it falls within the shortage.
    fn change(&mut self, work: impl FnOnce(&mut SimulatedDirectory) -> Result<()>) -> Result<()> {
        if !self.shortage.contains(&self.disk.operations()) {
            return work(&mut self.disk);
        }
        self.disk.inject(0, Fault::Error);
        work(&mut self.disk).map_err(|_| ErrorKind::StorageFull.into())
    }
}

impl Directory for Full {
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
        // A failed write leaves its bytes in half of the cases. In the others it changes nothing,
        // like a failed removal, which stands in for it to advance the count of operations.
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
    let mut by_journal = 0;
    let mut by_caller = 0;
    let mut committed = 0;
    // The larger record needs a new segment.
    for record in [vec![7; 10], vec![7; 40 << 10]] {
        let new = [record.clone()];
        // A run without faults counts the operations of a replacement.
        let whole = start.fork();
        let mut journal = open(whole.clone()).unwrap().0;
        let first = whole.operations();
        journal.replace(&record).unwrap();

        // The longer shortages also hit the retry, and the recovery before it.
        let cases = (first..whole.operations()).flat_map(|at| (1..10).map(move |len| at..at + len));
        for full in cases {
            let disk = start.fork();
            let mut journal = open(Full {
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
                let [killed, cut] = [disk.fork(), disk.fork()];
                cut.power_cycle(full.start * 16 + full.end);
                let found = [killed, cut].map(|disk| open(disk).unwrap().1);
                let is_right = |found: &Vec<_>| *found == new || (*found == old && stored.is_err());
                assert!(found.iter().all(is_right), "{full:?}: {stored:?}");
                match stored {
                    Err(failure) if failure.is_final => break,
                    Err(_) => committed += usize::from(found[1] == new),
                    Ok(()) => {
                        by_journal += usize::from(attempt == 0 && journal.is_on_reserve());
                        by_caller += usize::from(attempt > 0);
                        break;
                    }
                }
            }
        }
    }
    assert!(by_journal > 0 && by_caller > 0 && committed > 0);
}
