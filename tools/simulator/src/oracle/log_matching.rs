//! Log Matching: index and term identify an entry and everything before it, `[Ongaro14 §3.5]`.
//!
//! A violation is detected when the entry is appended, without waiting for its commit.

use std::collections::VecDeque;

use raft_core::{EntryId, LogIndex, Term};

use super::words::words;
use crate::world::chain::Link;
use crate::world::reuse::copies_in_place;

/// An entry this far beyond all others comes from a Byzantine host, and gets no slot of its own.
const GAP_MAX: usize = 1 << 14;

/// For each index and term, the hash of the log up to there.
#[derive(Debug, Default)]
pub(super) struct LogMatching {
    /// The last discarded index.
    start: LogIndex,
    /// The first that was seen at each index.
    first: VecDeque<Option<Link>>,
    /// The others, which are few.
    others: Vec<(LogIndex, Link)>,
    /// Where snapshots end: an old one can still arrive when the entries around it are forgotten.
    bases: Vec<(LogIndex, Link)>,
}

copies_in_place!(LogMatching {
    start,
    first,
    others,
    bases
});

/// The preallocated number of entries.
const ENTRIES: usize = 1 << 14;
/// The preallocated number of snapshots.
const BASES: usize = 1 << 12;

impl LogMatching {
    pub(super) fn clear(&mut self) {
        self.start = LogIndex::ZERO;
        self.first.clear();
        self.first.reserve(ENTRIES);
        self.others.clear();
        self.others.reserve(ENTRIES);
        self.bases.clear();
        self.bases.reserve(BASES);
    }

    pub(super) fn bytes(&self) -> usize {
        self.first.len() * size_of::<Option<Link>>()
            + size_of_val(&self.others[..])
            + size_of_val(&self.bases[..])
    }

    /// Discards the entries before `floor`, the lowest base of any log.
    pub(super) fn forget_before(&mut self, floor: LogIndex) {
        let count = floor.since(self.start).saturating_sub(1);
        let count = count.min(self.first.len() as u64);
        self.first.drain(..count as usize);
        self.start = self.start.plus(count);
        let start = self.start;
        self.others.retain(|(index, _)| *index > start);
    }

    fn place(&self, index: LogIndex) -> Option<usize> {
        let place = index.value().checked_sub(self.start.value() + 1)?;
        usize::try_from(place).ok()
    }

    fn find(&self, index: LogIndex, term: Term) -> Option<u64> {
        let first = self.first.get(self.place(index)?).copied().flatten();
        if let Some(link) = first.filter(|link| link.term == term) {
            return Some(link.hash);
        }
        find_latest(&self.others, index, term)
    }

    /// The hash of a log that ends with this entry.
    pub(super) fn hash_of(&self, id: EntryId) -> Option<u64> {
        self.find(id.index, id.term)
            .or_else(|| find_latest(&self.bases, id.index, id.term))
    }

    /// A log begins behind this entry now.
    pub(super) fn on_base(&mut self, base: EntryId, hash: u64) {
        let term = base.term;
        let known = (base.index, Link { term, hash });
        if self.bases.last() != Some(&known) {
            self.bases.push(known);
        }
    }

    /// A host appended an entry.
    pub(super) fn on_append(
        &mut self,
        host: usize,
        index: LogIndex,
        link: Link,
    ) -> Result<(), String> {
        let Some(place) = self.place(index) else {
            return Ok(());
        };
        match self.find(index, link.term) {
            Some(hash) if hash == link.hash => return Ok(()),
            Some(_) => {
                return Err(words!(
                    "host {} holds another log up to entry {index} of term {} than was seen before",
                    host + 1,
                    link.term
                ));
            }
            None => {}
        }
        if place >= self.first.len() + GAP_MAX {
            self.others.push((index, link));
            return Ok(());
        }
        if self.first.len() <= place {
            self.first.resize(place + 1, None);
        }
        match &mut self.first[place] {
            Some(_) => self.others.push((index, link)),
            none => *none = Some(link),
        }
        Ok(())
    }
}

fn find_latest(links: &[(LogIndex, Link)], index: LogIndex, term: Term) -> Option<u64> {
    let mut latest_first = links.iter().rev();
    latest_first
        .find(|(at, link)| *at == index && link.term == term)
        .map(|(_, link)| link.hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_snapshot_is_known_when_the_entries_around_it_are_forgotten() {
        let term = Term::new(1);
        let mut seen = LogMatching::default();
        for hash in 1..=8 {
            let found = seen.on_append(0, LogIndex::new(hash), Link { term, hash });
            assert_eq!(found, Ok(()));
        }
        let id = |index| EntryId::new(LogIndex::new(index), term);
        seen.on_base(id(3), 3);
        seen.forget_before(LogIndex::new(7));
        assert_eq!(seen.hash_of(id(3)), Some(3));
        assert_eq!(seen.hash_of(id(4)), None);
    }
}
