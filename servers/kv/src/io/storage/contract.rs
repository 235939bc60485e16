//! Tests the journal and the creation of a data directory against Raft's storage contract.
//!
//! The conformance test keeps snapshot files in its own way.

use raft_core::{RECORD_HEADER_BYTES_MAX, Snapshot, Write};
use simulator::contract::{
    self, Blow, Driver, Failed, Fate, Fault, Files, History, Medium, Point, Refusal, Store, replay,
};

use super::Journal;
use super::layout::{self, Layout};
use super::tests::{create, open};

struct Examined {
    files: Files,
    journal: Option<Journal<Files>>,
    snapshots: contract::Journal,
}

impl Examined {
    fn new(reorders: bool) -> Self {
        let files = Files::new(reorders);
        Examined {
            snapshots: contract::Journal::new(files.clone()),
            files,
            journal: None,
        }
    }

    fn read(&mut self) -> anyhow::Result<Vec<Vec<u8>>> {
        // The process that had the journal was killed, and does not close it.
        core::mem::forget(self.journal.take());
        let mut disk = self.files.clone();
        if layout::inspect(&mut disk)? != Layout::Current {
            return Ok(Vec::new());
        }
        let (journal, records) = open(disk)?;
        self.journal = Some(journal);
        Ok(records)
    }

    fn create(&mut self, record: &[u8]) -> anyhow::Result<()> {
        if self.read()?.is_empty() {
            self.journal = Some(create(self.files.clone(), record)?);
            return Ok(());
        }
        // An earlier attempt has failed after its last step.
        let replaced = self.journal.as_mut().unwrap().replace(record);
        replaced.map_err(|failure| anyhow::anyhow!(failure.text))
    }
}

impl Store for Examined {
    fn open(&mut self) -> Result<Vec<Vec<u8>>, Refusal> {
        self.read()
            .map_err(|error| Refusal::Damaged(format!("{error:#}")))
    }

    fn append(&mut self, write: &Write<'_>) -> Result<(), Failed> {
        let mut record = Vec::new();
        let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
        for part in write.record(&mut scratch) {
            record.extend_from_slice(part);
        }
        let stored = match &mut self.journal {
            Some(journal) if write.begins_anew() => journal.replace(&record).is_ok(),
            Some(journal) => journal.append(&record).is_ok(),
            None => self.create(&record).is_ok(),
        };
        stored.then_some(()).ok_or(Failed)
    }

    fn save(&mut self, name: &Snapshot, bytes: &[u8]) -> Result<(), Failed> {
        self.snapshots.save(name, bytes)
    }

    fn load(&mut self, name: &Snapshot) -> Result<Vec<u8>, Refusal> {
        self.snapshots.load(name)
    }

    fn medium(&mut self) -> &mut dyn Medium {
        &mut self.files
    }
}

/// An operation that no history reaches.
const NEVER: u64 = 1 << 60;

/// Every operation of a history is struck, and the group goes on.
fn every_operation(scripts: &[usize], blow: impl Fn(u64) -> Blow) {
    let mut examined = Driver::new(Examined::new(true));
    let mut tried = 0;
    for history in scripts.iter().copied().map(History::Script) {
        let before = examined.store().medium().operations();
        let quiet = Point {
            history,
            operation: NEVER,
            blow: Blow::None,
        };
        replay(&mut examined, quiet).unwrap();
        let operations = examined.store().medium().operations() - before;
        for operation in 0..operations {
            let point = Point {
                history,
                operation,
                blow: blow(operation),
            };
            replay(&mut examined, point).unwrap();
            tried += 1;
        }
    }
    println!("{tried} operations");
}

#[test]
fn a_power_cut_forgets_nothing() {
    // Other pages survive at each operation.
    let fate = |operation: u64| Fate {
        kept: operation.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        torn: None,
    };
    every_operation(&[2, 4], |operation| Blow::CrashAndGoOn(fate(operation)));
}

#[test]
fn a_failed_sync_forgets_nothing() {
    every_operation(&[2], |_| Blow::Failure(Fault::Broken));
}
