//! An in-memory index of where the log's entries are in the journal, for either protocol.
//!
//! The *journal* is the write-ahead log. It is a sequence of records, each with some log entries,
//! and is read in *batches* of records that were written together. The engine adds each durable
//! record to the [`Index`], and asks it for a [`Plan`] of reads when it needs old entries.
//!
//! A node keeps only the end of its log in memory, the *window*. The window is emptied by a *cut*:
//! the protocol compacts it without a snapshot, and writes a full record, which depends on no
//! earlier one. The earlier records stay on disk, and hold the log up to the cut. A snapshot is
//! always taken at a cut, and becomes valid once both its file and the cut's record are durable.
//!
//! Entries are numbered from 1, so the Paxos slot `n` has the index `n + 1`. An uncommitted entry
//! may be overwritten, so several records can hold the same index. For a committed index, the last
//! of them has the committed entry.

use core::fmt::Debug;
use std::collections::{BTreeMap, VecDeque};

use node_io::journal::{BLOCK_BYTES, Position};
use raft_core::Snapshot;

/// A sentinel for a snapshot's size, which marks a cut that was made without a snapshot.
pub const CUT_SIZE: u64 = u64::MAX;
/// The most spans in a plan. It bounds the number of reads when each entry has a batch of its own.
const SPANS_MAX: usize = 2048;

/// Decodes the journal records of one protocol. The protocol has already validated them.
pub trait Format: Debug + Sync {
    /// Returns where the window begins, if the record says so. The first record with a new base is
    /// a full record.
    fn base(&self, record: &[u8]) -> Option<Base>;

    /// Calls `each` with the index and the encoding of every entry in a record, in ascending order.
    fn entries<'a>(&self, record: &'a [u8], each: &mut dyn FnMut(u64, &'a [u8]));

    /// The Raft term of an encoded entry, or the Paxos ballot in which it was first proposed.
    fn term(&self, entry: &[u8]) -> u64;

    /// Calls `each` with every operation in an encoded entry.
    fn operations<'a>(&self, entry: &'a [u8], each: &mut dyn FnMut(&'a [u8]));
}

/// The state just before a window's first entry.
#[derive(Clone, Debug, Default)]
pub struct Base {
    /// The snapshot of that state, or a placeholder whose size is [`CUT_SIZE`].
    pub snapshot: Snapshot,
    /// The members at that point, if the protocol sends them with a snapshot.
    pub configuration: Vec<u8>,
}

impl Base {
    /// The index of the last entry before the window.
    pub fn index(&self) -> u64 {
        self.snapshot.last.index.value()
    }
}

/// A compaction of the window, as the journal recorded it.
#[derive(Debug)]
struct Cut {
    base: Base,
    /// The position of the cut's full record.
    position: Position,
    /// The value of [`Index::end`] after the full record. That record is not counted as growth
    /// since the cut, because most of its entries were written before.
    offset: u64,
}

/// The entries `first..=last` of one term, whose latest copies are in the batch at `position`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) first: u64,
    pub(super) last: u64,
    term: u64,
    pub(super) position: Position,
}

/// The batches to read for a range of entries. It has no gaps, but may end before the range does.
#[derive(Debug)]
pub struct Plan(pub(super) Vec<Span>);

/// The cuts and the entries of a journal.
#[derive(Debug)]
pub struct Index {
    pub(super) format: &'static dyn Format,
    /// The spans by their last index. They do not overlap.
    spans: BTreeMap<u64, Span>,
    /// The cuts, oldest first.
    cuts: VecDeque<Cut>,
    /// The approximate number of bytes on disk that all records so far have taken.
    end: u64,
}

impl Index {
    pub(super) fn new(format: &'static dyn Format) -> Self {
        Self {
            format,
            spans: BTreeMap::new(),
            cuts: VecDeque::new(),
            end: 0,
        }
    }

    /// Adds the next durable record.
    pub fn push(&mut self, position: Position, record: &[u8]) {
        self.end += (record.len() as u64).next_multiple_of(BLOCK_BYTES);
        // Only the first record with a new base is a cut.
        if let Some(base) = self.format.base(record)
            && (self.cuts.is_empty() || base.index() > self.last_cut())
        {
            let offset = self.end;
            self.cuts.push_back(Cut {
                base,
                position,
                offset,
            });
        }

        // Split the record's entries into runs of consecutive indexes with one term.
        let mut runs: Vec<Span> = Vec::new();
        self.format.entries(record, &mut |index, entry| {
            let term = self.format.term(entry);
            match runs.last_mut() {
                Some(run) if (run.last + 1, run.term) == (index, term) => run.last = index,
                Some(_) | None => runs.push(Span {
                    first: index,
                    last: index,
                    term,
                    position,
                }),
            }
        });
        runs.into_iter().for_each(|run| self.insert(run));
    }

    /// Adds a span, which supersedes the parts of older spans that it overlaps.
    fn insert(&mut self, new: Span) {
        while let Some((_, &old)) = self.spans.range(new.first..).next()
            && old.first <= new.last
        {
            self.spans.remove(&old.last);
            // Keep the parts of the old span on either side of the new one.
            if old.first < new.first {
                let last = new.first - 1;
                self.spans.insert(last, Span { last, ..old });
            }
            if old.last > new.last {
                let first = new.last + 1;
                self.spans.insert(old.last, Span { first, ..old });
            }
        }
        self.spans.insert(new.last, new);
    }

    /// The first index, the last index and the term of each span, from the entry `first` on.
    pub fn terms(&self, first: u64) -> impl Iterator<Item = (u64, u64, u64)> {
        let spans = self.spans.range(first..);
        spans.map(move |(_, span)| (span.first.max(first), span.last, span.term))
    }

    /// The cuts, the newest first.
    pub fn cuts(&self) -> impl Iterator<Item = &Base> {
        self.cuts.iter().rev().map(|cut| &cut.base)
    }

    /// The cut that directly follows the entry at `index`, if there is one.
    pub fn cut(&self, index: u64) -> Option<&Base> {
        self.find(index).map(|cut| &cut.base)
    }

    /// The index of the entry that the newest cut follows, or 0 if there is no cut.
    pub fn last_cut(&self) -> u64 {
        self.cuts().next().map_or(0, Base::index)
    }

    /// The bytes written since the cut at `index`, or 0 if there is no such cut.
    pub fn bytes_since(&self, index: u64) -> u64 {
        self.find(index).map_or(0, |cut| self.end - cut.offset)
    }

    /// The cut whose base is the entry at `index`.
    fn find(&self, index: u64) -> Option<&Cut> {
        let found = self
            .cuts
            .binary_search_by_key(&index, |cut| cut.base.index());
        self.cuts.get(found.ok()?)
    }

    /// Forgets the cuts and entries before the cut at `index`. Returns the position at which the
    /// journal may now begin, or `None` if there is no such cut.
    pub fn drop_until(&mut self, index: u64) -> Option<Position> {
        let position = self.find(index)?.position;
        self.cuts.retain(|cut| cut.base.index() >= index);
        let kept = self.spans.split_off(&(index + 1));
        // There may be many old spans, so they are freed on another thread.
        crate::state::store::discard(core::mem::replace(&mut self.spans, kept));
        Some(position)
    }

    /// Plans the reads for the entries `first..=last`, which must be committed.
    pub fn plan(&self, mut first: u64, last: u64) -> Plan {
        // Each span is trimmed to the requested range, and `first` moves past it.
        let spans = self.spans.range(first..).map_while(|(_, span)| {
            let part = Span {
                first,
                last: span.last.min(last),
                ..*span
            };
            first = part.last + 1;
            // Stop at a gap before this span, or after the last requested entry.
            (span.first..=last).contains(&part.first).then_some(part)
        });
        Plan(spans.take(SPANS_MAX).collect())
    }
}
