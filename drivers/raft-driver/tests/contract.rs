//! The driver's conformance test: a power cut in every storage operation, on flash and on files.

use raft_driver::{Disk, EntryId, Flash, Part, Snapshot, Stored};
use simulator::contract::{self, Applied, Options, Rig, WINDOW_BYTES, WithDisk, examine};

use crate::files::small;

/// Completes writes later, as a disk behind a thread or a DMA channel does.
struct Slow<D> {
    disk: D,
    record: Option<(Vec<u8>, Option<Snapshot>)>,
    saved: Option<Snapshot>,
    part: Option<(Snapshot, u64, Vec<u8>)>,
    /// The number of polls left until the write completes.
    questions: u8,
}

impl<D: Disk<Applied>> Disk<Applied> for Slow<D> {
    type Error = D::Error;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), D::Error> {
        self.disk.open(each)
    }

    fn append(&mut self, record: &[&[u8]], rewrite: Option<&Snapshot>) -> Result<Stored, D::Error> {
        assert!(self.record.is_none(), "one at a time");
        (self.record, self.questions) = (Some((record.concat(), rewrite.copied())), 2);
        Ok(Stored::Later)
    }

    fn save(&mut self, state: &Applied, last: EntryId) -> Result<Stored<Snapshot>, D::Error> {
        if let Stored::Done(name) = self.disk.save(state, last)? {
            self.saved = Some(name);
        }
        Ok(Stored::Later)
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, D::Error> {
        self.part = Some((part.of, part.offset, part.bytes.to_vec()));
        Ok(Stored::Later)
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, D::Error> {
        self.disk.read(of, offset, into)
    }

    fn poll_append(&mut self) -> Result<Stored, D::Error> {
        self.questions -= 1;
        if self.questions > 0 {
            return Ok(Stored::Later);
        }
        let (record, rewrite) = self.record.take().expect("asked once");
        self.disk.append(&[&record], rewrite.as_ref())
    }

    fn poll_save(&mut self) -> Result<Stored<Snapshot>, D::Error> {
        Ok(self.saved.take().map_or(Stored::Full, Stored::Done))
    }

    fn poll_keep(&mut self) -> Result<Stored, D::Error> {
        let (of, offset, bytes) = self.part.take().expect("asked once");
        let bytes = &bytes;
        self.disk.keep(&Part { of, offset, bytes })
    }

    fn can_defer_compaction(&self) -> bool {
        self.disk.can_defer_compaction()
    }

    fn wants_snapshot(&self) -> bool {
        self.disk.wants_snapshot()
    }

    fn close(&mut self) -> Result<(), D::Error> {
        self.disk.close()
    }
}

fn judge(mut node: impl Rig, options: &Options) {
    match examine(&mut node, options) {
        Ok(report) => println!("{report:?}"),
        Err(breach) => panic!("{breach}"),
    }
}

#[long]
#[test]
fn on_flash_no_power_cut_loses_acknowledged_state() {
    let options = Options {
        histories: 1,
        first: 1,
        exact_bytes_max: 8,
        stride: 1,
        fates_max: 12,
        decays_max: 100,
        seconds: None,
    };
    let open = |flash| Flash::<_, _, 600>::new(flash, vec![0; WINDOW_BYTES + 1024]);
    judge(
        WithDisk::new(contract::Flash::<4, 4096>::new(12), open),
        &options,
    );
}

#[slow]
#[test]
fn on_files_no_power_cut_loses_acknowledged_state() {
    let options = Options {
        histories: 2,
        fates_max: 12,
        decays_max: 100,
        ..Options::default()
    };
    judge(WithDisk::new(contract::Files::new(true), small), &options);
}

#[slow]
#[test]
fn on_files_a_zeroed_block_is_refused_or_harmless() {
    let options = Options {
        histories: 2,
        stride: u64::MAX,
        decays_max: 100,
        ..Options::default()
    };
    let mut node = WithDisk::new(contract::Files::new(true).zeroing_blocks(), small);
    let report = examine(&mut node, &options).unwrap_or_else(|breach| panic!("{breach}"));
    assert!(0 < report.refused && report.refused < report.decays);
}

#[slow]
#[test]
fn node_waits_for_an_asynchronous_disk() {
    let options = Options {
        histories: 1,
        fates_max: 12,
        decays_max: 20,
        ..Options::default()
    };
    let open = |files| Slow {
        disk: small(files),
        record: None,
        saved: None,
        part: None,
        questions: 0,
    };
    judge(WithDisk::new(contract::Files::new(true), open), &options);
}
