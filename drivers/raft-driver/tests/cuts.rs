//! `Files` on the journal of a server, which compacts its window without making a snapshot.

use node_io::Journal;
use node_io::journal::{Batch, Options};
use node_io::testing::SimulatedDirectory;
use raft_core::{RECORD_HEADER_BYTES_MAX, Raft, Record};
use raft_driver::files::Directory as _;
use raft_driver::{Config, Disk, Files, Instant, NodeId, Snapshot, Stored};

use crate::cluster::Cluster;
use crate::files::records;
use crate::world::{List, seeded};

/// The records of a group of one that has committed the numbers 1 to 7. A cut follows each of 2, 4
/// and 6, and holds the next number.
struct Written {
    directory: SimulatedDirectory,
    records: Vec<Vec<u8>>,
    /// The indices of the cuts among the records.
    cuts: Vec<usize>,
}

impl Written {
    fn new() -> Self {
        let (config, now) = (Config::builder(NodeId::new(1)), Instant::ZERO);
        let config = config.frame_bytes_max(256).build().unwrap();
        let mut raft = Raft::<_, 5>::found(config, vec![0; 1600], 1, now).unwrap();
        raft.handle_timeout(now).unwrap();
        let (mut records, mut cuts) = (Vec::new(), Vec::new());
        for number in 0..=7_u32 {
            if number > 0 {
                raft.propose(&number.to_le_bytes()).unwrap();
            }
            if [3, 5, 7].contains(&number) {
                raft.compact(raft.delivered(), u64::MAX, 0).unwrap();
                cuts.push(records.len());
            }
            while let Some(write) = raft.poll_persist() {
                records.push(write.record(&mut [0; RECORD_HEADER_BYTES_MAX]).concat());
                let ticket = write.into_ticket();
                raft.handle_persisted(now, ticket).unwrap();
            }
            while raft.poll_committed().is_some() {}
        }
        Written {
            directory: SimulatedDirectory::new(),
            records,
            cuts,
        }
    }

    /// Writes the journal, from this record on.
    fn store(&self, first: usize) {
        let mut journal = Journal::new(self.directory.clone(), Options::new());
        let created = journal.create(|journal| {
            self.records[first..].iter().try_for_each(|record| {
                let mut batch = Batch::new();
                batch.push(0, &[record]);
                journal.append(&mut batch).map(drop)
            })
        });
        created.unwrap();
    }

    fn disk(&self) -> Files<SimulatedDirectory> {
        Files::within(self.directory.clone())
    }

    /// Makes the snapshot of a cut, and returns it with the name of its file.
    fn save(&self, cut: usize) -> (Snapshot, String) {
        let record = Record::decode(&self.records[self.cuts[cut]]).unwrap();
        let last = record.snapshot().unwrap().last;
        let state = List((1..=2 * (cut as u32 + 1)).collect());
        let Ok(Stored::Done(name)) = self.disk().save(&state, last) else {
            panic!("the snapshot was not saved");
        };
        let (index, term, checksum) = (last.index, last.term, name.checksum);
        let file = format!("snapshot-{index}-{term}-{checksum:08x}.blocks");
        (name, file)
    }

    /// The snapshot of each record that `Files` gives.
    fn names(&self) -> Result<Vec<Option<Snapshot>>, String> {
        let name = |bytes: &Vec<u8>| Record::decode(bytes).unwrap().snapshot();
        Ok(records(&mut self.disk())?.iter().map(name).collect())
    }

    fn assert_a_node_has_everything(&self) {
        let origin = seeded(&[const { NodeId::new(1) }]);
        Cluster::start(&[1], origin, |_| self.disk()).settle(7);
    }
}

#[slow]
#[test]
fn cuts_are_named_after_their_files_or_become_ordinary_records() {
    // Every set of snapshot files, with every record at which the journal may begin.
    for (files, dropped) in (0..8).flat_map(|files| (0..4).map(move |dropped| (files, dropped))) {
        let written = Written::new();
        let first = [&[0], &written.cuts[..]].concat()[dropped];
        written.store(first);
        let mut expected = vec![None; written.records.len()];
        expected[0] = Some(Snapshot::default());
        for cut in (0..3).filter(|cut| files & (1 << cut) != 0) {
            expected[written.cuts[cut]] = Some(written.save(cut).0);
        }
        let expected = expected.into_iter().skip(first).skip_while(Option::is_none);
        let expected: Vec<_> = expected.collect();
        if expected.is_empty() {
            let error = written.names().unwrap_err();
            assert!(error.contains("snapshot file that its log follows is missing"));
        } else {
            assert_eq!(written.names(), Ok(expected), "{files:03b}, {dropped}");
            written.assert_a_node_has_everything();
        }
    }
}

#[test]
fn unreadable_file_of_a_cut_is_an_error_only_if_no_other_snapshot_serves() {
    let written = Written::new();
    written.store(written.cuts[0]);
    let ((older, kept), (_, damaged)) = (written.save(0), written.save(1));
    written.directory.put(&damaged, b"no snapshot");
    let names: Vec<_> = written.names().unwrap().into_iter().flatten().collect();
    assert_eq!(names, [older]);

    written.directory.clone().remove(&kept).unwrap();
    let error = written.names().unwrap_err();
    assert!(error.contains(&damaged), "{error}");
}
