//! Tests the journal and the creation of a data directory against Raft's storage contract.
//!
//! The simulator's conformance test injects a fault at each storage operation of a workload.
//! Snapshots are kept by the simulator's own store, so kv's snapshot files are not tested here.
//!
//! In the simulator's terms, a `History` is a workload, a `Blow` is an injected fault, a `Point` is
//! one test case, a `Fate` says which unsynced writes survive a power cut, and a `Medium` is the
//! simulated disk.

use raft_core::{RECORD_HEADER_BYTES_MAX, Snapshot, Write};
use simulator::contract::{
    self, Blow, Driver, Failed, Fate, Fault, Files, History, Medium, Point, Refusal, Store, replay,
};

use super::Journal;
use super::layout::{self, Layout};
use super::tests::{create, open};

/// kv's journal on simulated files, adapted to the conformance test.
struct JournalStore {
    files: Files,
    /// `None` until the directory has been created.
    journal: Option<Journal<Files>>,
    snapshots: contract::Journal,
}

impl JournalStore {
    /// Creates an empty store. With `reorders`, a power cut may keep any subset of the unsynced
    /// operations.
    fn new(reorders: bool) -> Self {
        let files = Files::new(reorders);
        JournalStore {
            snapshots: contract::Journal::new(files.clone()),
            files,
            journal: None,
        }
    }

    /// Opens the journal as after a crash, and returns its records: none if the directory has not
    /// been created completely.
    fn read(&mut self) -> anyhow::Result<Vec<Vec<u8>>> {
        // Simulate a killed process, which does not close its journal.
        core::mem::forget(self.journal.take());
        let mut disk = self.files.clone();
        if layout::inspect(&mut disk)? != Layout::Current {
            return Ok(Vec::new());
        }
        let (journal, records) = open(disk)?;
        self.journal = Some(journal);
        Ok(records)
    }

    /// Creates the directory with its first record.
    fn create(&mut self, record: &[u8]) -> anyhow::Result<()> {
        if self.read()?.is_empty() {
            self.journal = Some(create(self.files.clone(), record)?);
            return Ok(());
        }
        // An earlier attempt reported a failure, but had already created the directory.
        let replaced = self.journal.as_mut().unwrap().replace(record);
        replaced.map_err(|failure| anyhow::anyhow!(failure.text))
    }
}

impl Store for JournalStore {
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
        // With `begins_anew`, the write is a full record, which replaces all earlier ones.
        let stored = match &mut self.journal {
            Some(journal) if write.begins_anew() => journal.replace(&record).is_ok(),
            Some(journal) => journal.append(&record).is_ok(),
            None => self.create(&record).is_ok(),
        };
        stored.ok_or(Failed)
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

/// An operation number that no workload reaches.
const NEVER: u64 = 1 << 60;

/// Replays each of the simulator's scripted workloads with the numbers in `scripts` once for every
/// storage operation, with the given fault injected at that operation.
fn inject_at_every_operation(scripts: &[usize], fault_at: impl Fn(u64) -> Blow) {
    let mut driver = Driver::new(JournalStore::new(true));
    let mut tried = 0;
    for history in scripts.iter().copied().map(History::Script) {
        // A run without faults counts the operations.
        let before = driver.store().medium().operations();
        let fault_free = Point {
            history,
            operation: NEVER,
            blow: Blow::None,
        };
        replay(&mut driver, fault_free).unwrap();
        let operations = driver.store().medium().operations() - before;

        for operation in 0..operations {
            let point = Point {
                history,
                operation,
                blow: fault_at(operation),
            };
            replay(&mut driver, point).unwrap();
            tried += 1;
        }
    }
    println!("{tried} operations");
}

#[test]
fn a_power_cut_forgets_nothing() {
    // Vary which unsynced writes survive, with a hash of the operation's number.
    let fate = |operation: u64| Fate {
        kept: operation.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        torn: None,
    };
    inject_at_every_operation(&[2, 4], |operation| Blow::CrashAndGoOn(fate(operation)));
}

#[test]
fn a_failed_sync_forgets_nothing() {
    inject_at_every_operation(&[2], |_| Blow::Failure(Fault::Broken));
}
