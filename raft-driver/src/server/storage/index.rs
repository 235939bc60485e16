//! Maps log indexes to positions in the journal.
//!
//! The window in memory is emptied by a *cut*: Raft compacts it without a snapshot, and writes a full
//! record whose snapshot has the size [`CUT_SIZE`]. The records before a cut stay. A snapshot is
//! always that of a cut, and counts once its file exists. The journal begins with a cut, or with a
//! full record that names a real snapshot.

use std::collections::VecDeque;

use raft_core::{EntryId, LogIndex, Snapshot};

use super::stream::Place;
use crate::protocol::{CUT_SIZE, Record};
use crate::server::prelude::*;

/// Bounds the reads for one fetch where each entry has a batch of its own.
const SPANS_MAX: usize = 2048;

/// What the index needs to know of a record.
pub(crate) struct Summary {
    pub(crate) after: LogIndex,
    pub(crate) last: LogIndex,
    pub(crate) entries_bytes: usize,
    /// Of a full record: its snapshot and its configuration.
    pub(crate) full: Option<(Snapshot, Vec<u8>)>,
}

impl Summary {
    pub(crate) fn of(record: &Record<'_>) -> Self {
        Summary {
            after: record.after,
            last: record.last,
            entries_bytes: record.entries.iter().map(|it| it.len()).sum(),
            full: (record.snapshot).map(|name| (name, record.configuration.to_vec())),
        }
    }

    /// The real snapshot that it names, which makes all records before it obsolete.
    pub(crate) fn replaces(&self) -> Option<Snapshot> {
        let name = self.full.as_ref().map(|(name, _)| *name);
        name.filter(|name| name.size != CUT_SIZE)
    }
}

/// The entries of one record that no later record has replaced.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) position: Place,
    /// Which record of that batch it is.
    pub(crate) record: usize,
    pub(crate) last: LogIndex,
    after: LogIndex,
    bytes: usize,
}

pub(crate) struct Cut {
    pub(crate) name: Snapshot,
    pub(crate) configuration: Vec<u8>,
    pub(crate) position: Place,
    /// [`Index::end`] after its record, whose entries were mostly written before.
    offset: u64,
}

/// Where to read the entries after one.
pub(crate) struct Plan {
    pub(crate) after: LogIndex,
    pub(crate) last: LogIndex,
    pub(crate) bytes_max: usize,
    /// The id of the entry `after`, if it precedes the log. Otherwise it is in the first span.
    pub(crate) prev: Option<EntryId>,
    pub(crate) spans: Vec<Span>,
}

impl Plan {
    /// Whether the journal had the first entry when the plan was made.
    pub(crate) fn is_covered(&self) -> bool {
        self.spans.last().is_some_and(|span| span.last > self.after)
    }
}

#[derive(Default)]
pub(crate) struct Index {
    spans: VecDeque<Span>,
    cuts: VecDeque<Cut>,
    /// The bytes on disk of all records so far.
    end: u64,
}

impl Index {
    pub(crate) fn push(&mut self, position: Place, record: usize, bytes: u64, summary: Summary) {
        if summary.replaces().is_some() {
            self.spans.clear();
            self.cuts.clear();
        }
        let (after, last) = (summary.after, summary.last);
        self.end += bytes;
        while self.spans.pop_back_if(|span| span.after >= after).is_some() {}
        if let Some(span) = self.spans.back_mut() {
            span.last = span.last.min(after);
        }
        if last > after {
            self.spans.push_back(Span {
                position,
                record,
                after,
                last,
                bytes: summary.entries_bytes,
            });
        }
        if let Some((name, configuration)) = summary.full
            && self.cut(after).is_none()
        {
            self.cuts.push_back(Cut {
                name,
                configuration,
                position,
                offset: self.end,
            });
        }
    }

    pub(crate) fn cuts(&self) -> impl DoubleEndedIterator<Item = &Cut> {
        self.cuts.iter()
    }

    pub(crate) fn cut(&self, index: LogIndex) -> Option<&Cut> {
        let cut = self.cut_until(index);
        cut.filter(|cut| cut.name.last.index == index)
    }

    /// The last cut at or before `index`. A small window is cut thousands of times per snapshot.
    fn cut_until(&self, index: LogIndex) -> Option<&Cut> {
        let count = (self.cuts).partition_point(|cut| cut.name.last.index <= index);
        self.cuts.get(count.checked_sub(1)?)
    }

    /// The entry that the log on disk follows.
    pub(crate) fn start(&self) -> EntryId {
        self.cuts.front().map_or(EntryId::ZERO, |cut| cut.name.last)
    }

    /// The bytes on disk from the last cut at or before `index` on.
    pub(crate) fn bytes_since(&self, index: LogIndex) -> u64 {
        let cut = self.cut_until(index).or(self.cuts.front());
        cut.map_or(0, |cut| self.end - cut.offset)
    }

    /// Forgets all before the last cut at or before `index`, and says where the journal then begins.
    pub(crate) fn drop_until(&mut self, index: LogIndex) -> Option<Place> {
        let kept = self.cut_until(index)?;
        let (start, position) = (kept.name.last.index, kept.position);
        if start == self.start().index {
            return None;
        }
        self.cuts.retain(|cut| cut.name.last.index >= start);
        while self.spans.pop_front_if(|span| span.last <= start).is_some() {}
        Some(position)
    }

    pub(crate) fn plan(&self, after: LogIndex, last: LogIndex, bytes_max: usize) -> Plan {
        let first = self.spans.partition_point(|span| span.last < after);
        let (mut spans, mut bytes) = (Vec::new(), 0);
        for span in self.spans.range(first..).take(SPANS_MAX) {
            if span.after >= last || bytes >= bytes_max {
                break;
            }
            // Of the first one, little may be needed.
            bytes += if spans.is_empty() { 0 } else { span.bytes };
            spans.push(*span);
        }
        Plan {
            after,
            last,
            bytes_max,
            prev: Some(self.start()).filter(|start| start.index == after),
            spans,
        }
    }
}
