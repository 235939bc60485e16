//! A disk that guarantees no more than `raft_driver::Disk` requires: a journal, and room for two
//! snapshots.

use std::cell::Cell;

use proof_kit::{Out, read, write};
use raft_driver::{Disk, EntryId, Part, Snapshot, State, Stored};

/// The files of the kit: the journal, then the two snapshots.
pub(crate) const JOURNAL: u8 = 0;

thread_local! {
    /// Whether a damaged record of the journal is noticed, as `raft_driver::Disk` requires.
    /// Snapshots never have a checksum here.
    pub(crate) static HAS_CHECKSUMS: Cell<bool> = const { Cell::new(true) };
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Medium {
    /// Whether writes go through `proof-kit` and complete later, rather than at once.
    is_slow: bool,
    /// The records. Each full record comes with the snapshot that it refers to.
    pub(crate) journal: Vec<(Option<u64>, Vec<u8>)>,
    /// The limit on the number of records after a full one.
    pub(crate) records_max: Option<usize>,
    snapshots: [(u64, Vec<u8>); 2],
    /// The snapshot that must be kept, and the one that the record in flight refers to.
    named: u64,
    naming: Option<u64>,
    begun: Vec<(u8, bool, Vec<u8>)>,
    is_writing: [bool; 2],
    pub(crate) has_failed: bool,
}

impl Medium {
    /// Recovers the contents from a `proof-kit` disk.
    pub(crate) fn of(disk: &proof_kit::Disk) -> Medium {
        let journal: Option<Vec<(Option<u64>, Vec<u8>)>> =
            disk.records(JOURNAL).map(read).collect();
        let has_failed =
            journal.is_none() || (HAS_CHECKSUMS.get() && disk.damaged(JOURNAL).is_some());
        let journal = journal.unwrap_or_default();
        Medium {
            has_failed,
            is_slow: true,
            named: journal.first().and_then(|(named, _)| *named).unwrap_or(0),
            journal,
            snapshots: [1, 2].map(|file| disk.last(file).unwrap_or_default()),
            ..Medium::default()
        }
    }

    /// Passes the started writes to `proof-kit`.
    pub(crate) fn hand_over<F>(&mut self, out: &mut Out<F>) {
        for (file, is_anew, record) in self.begun.drain(..) {
            match is_anew {
                true => out.replace(file, &record),
                false => out.append(file, &record),
            }
        }
    }

    /// The bytes of the snapshot that the journal names.
    pub(crate) fn stable_snapshot(&mut self) -> &mut Vec<u8> {
        &mut self.snapshots[usize::from(self.snapshots[0].0 != self.named)].1
    }

    pub(crate) fn handle_written(&mut self, file: u8, is_stored: bool) {
        self.has_failed |= !is_stored;
        self.is_writing[usize::from(file != JOURNAL)] = false;
        if file == JOURNAL {
            self.named = self.naming.take().unwrap_or(self.named);
        }
    }

    fn begin(&mut self, file: u8, is_anew: bool, record: Vec<u8>) -> Result<Stored, ()> {
        crate::stage::count_step();
        let kind = usize::from(file != JOURNAL);
        assert!(!self.is_writing[kind], "two writes of one kind at a time");
        self.is_writing[kind] = true;
        match self.is_slow {
            true => self.begun.push((file, is_anew, record)),
            false => self.handle_written(file, true),
        }
        self.poll(kind)
    }

    fn poll(&self, kind: usize) -> Result<Stored, ()> {
        let stored = if self.is_writing[kind] {
            Stored::Later
        } else {
            Stored::Done(())
        };
        (!self.has_failed).then_some(stored).ok_or(())
    }
}

fn saved(stored: Stored) -> Stored<Snapshot> {
    match stored {
        Stored::Done(()) => Stored::Done(Snapshot::default()),
        _ => Stored::Later,
    }
}

impl<S: State> Disk<S> for Medium {
    type Error = ();

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), ()> {
        self.journal.iter().for_each(|(_, record)| each(record));
        (!self.has_failed).then_some(()).ok_or(())
    }

    fn append(&mut self, record: &[&[u8]], base_snapshot: Option<&Snapshot>) -> Result<Stored, ()> {
        self.naming = base_snapshot.map(|name| name.last.index.value());
        if base_snapshot.is_some() {
            self.journal.clear();
        } else if self
            .records_max
            .is_some_and(|most| self.journal.len() > most)
        {
            return Ok(Stored::Full);
        }
        let record = (self.naming, record.concat());
        let bytes = write(&record);
        self.journal.push(record);
        self.begin(JOURNAL, base_snapshot.is_some(), bytes)
    }

    fn save(&mut self, state: &S, last: EntryId) -> Result<Stored<Snapshot>, ()> {
        let mut bytes = Vec::new();
        let of = raft_driver::save(state, last, |part| bytes.extend(part));
        let part = Part {
            of,
            offset: 0,
            bytes: &bytes,
        };
        Disk::<S>::keep(self, &part).map(saved)
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, ()> {
        // A damaged snapshot is replaced where it is.
        let is_repair = part.of.last.index.value() == self.named;
        let free = usize::from((self.snapshots[0].0 == self.named) != is_repair);
        let snapshot = &mut self.snapshots[free];
        if part.offset == 0 {
            *snapshot = (part.of.last.index.value(), Vec::new());
        }
        let place = (part.of.last.index.value(), part.offset as usize);
        assert_eq!((snapshot.0, snapshot.1.len()), place, "parts come in order");
        snapshot.1.extend(part.bytes);
        let record = if self.is_slow {
            write(snapshot)
        } else {
            Vec::new()
        };
        self.begin(1 + free as u8, true, record)
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, ()> {
        let name = (of.last.index.value(), of.size as usize);
        let found = self.snapshots.iter().find(|it| (it.0, it.1.len()) == name);
        if let Some((_, bytes)) = found {
            into.copy_from_slice(&bytes[offset as usize..][..into.len()]);
        }
        Ok(found.is_some())
    }

    fn poll_append(&mut self) -> Result<Stored, ()> {
        self.poll(0)
    }

    fn poll_save(&mut self) -> Result<Stored<Snapshot>, ()> {
        self.poll(1).map(saved)
    }

    fn poll_keep(&mut self) -> Result<Stored, ()> {
        self.poll(1)
    }
}

/// A journal's contents, decoded from the table in `docs/WIRE.md`, independently of the production
/// code.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    pub(crate) view: u64,
    pub(crate) is_established: bool,
    pub(crate) stable: u64,
    /// The sequence number, whether the member has voted, whether the slot is decided, and the view
    /// of its certificate.
    pub(crate) slots: Vec<(u64, bool, bool, Option<u64>)>,
}

struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn number(&mut self, len: usize) -> u64 {
        let number = self.0[..len]
            .iter()
            .rfold(0, |sum, byte| sum << 8 | u64::from(*byte));
        self.skip(len as u64);
        number
    }

    fn skip(&mut self, len: u64) {
        self.0 = &self.0[len as usize..];
    }

    /// Skips a count, that many items, and `more` bytes.
    fn skip_list(&mut self, count_len: usize, each: u64, more: u64) {
        let count = self.number(count_len);
        self.skip(count * each + more);
    }
}

impl Journal {
    pub(crate) fn of(disk: &proof_kit::Disk) -> Journal {
        let mut journal = Journal::default();
        for record in disk.records(JOURNAL) {
            let (_, record): (Option<u64>, Vec<u8>) = read(record).unwrap();
            journal.read(&mut Fields(&record));
        }
        journal
    }

    fn read(&mut self, from: &mut Fields<'_>) {
        if from.number(1) == 1 {
            from.skip(20);
            (self.view, self.is_established) = (from.number(4), from.number(1) == 1);
            if from.number(1) == 1 {
                self.stable = from.number(8);
                from.skip(40);
                from.skip_list(1, 65, 0);
            }
            from.skip_list(1, 78 + 4 * crate::W as u64, 0);
        }
        while !from.0.is_empty() {
            let (sequence, has_voted, is_decided) =
                (from.number(8), from.number(1) > 0, from.number(1) == 1);
            if from.number(1) == 1 {
                from.skip(10);
                from.skip_list(2, 1, 64);
            }
            let prepared = (from.number(1) == 1).then(|| from.number(4));
            if prepared.is_some() {
                from.skip_list(1, 65, 0);
            }
            self.slots.push((sequence, has_voted, is_decided, prepared));
        }
    }
}
