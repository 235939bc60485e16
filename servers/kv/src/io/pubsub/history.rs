//! Recent key changes, for watchers that reconnect.
//!
//! The log does not say what an entry changed: a condition may have failed, and keys expire along
//! the way. So each node records the changes as it applies the log, at a few bytes plus the key
//! each.

use core::fmt;
use std::collections::VecDeque;

use raft_core::LogIndex;

/// The approximate size of a page, the unit in which history is kept and dropped.
const PAGE_BYTES: usize = 32 * 1024;

/// The position of a change in the log. It is the same on every node of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The entry.
    pub index: u64,
    /// Which of its changes, from 1 on; 0 stands before all of them.
    pub number: u64,
}

impl Place {
    /// The place between an entry and the next one.
    pub fn behind(entry: LogIndex) -> Self {
        let index = entry.next().value();
        Self { index, number: 0 }
    }

    /// Reads a place as it is shown.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let (index, number) = core::str::from_utf8(text).ok()?.split_once('-')?;
        let (index, number) = (index.parse().ok()?, number.parse().ok()?);
        Some(Self { index, number })
    }

    /// The position of the next change, `entries` entries later.
    fn step(self, entries: u64) -> Self {
        let number = if entries == 0 { self.number + 1 } else { 1 };
        let index = self.index + entries;
        Self { index, number }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.index, self.number)
    }
}

/// One change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record<'a> {
    pub(super) place: Place,
    pub(super) event: &'static str,
    /// None if it concerns every key.
    pub(super) key: Option<&'a [u8]>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    pages: VecDeque<Page>,
    /// The place of the latest change, or that at which the history begins.
    last: Place,
    len: usize,
    len_max: usize,
    /// The events by their numbers.
    events: Vec<&'static str>,
}

/// For each change the distance to the entry before, its event, one more than the length of its key, and the key.
#[derive(Debug)]
struct Page {
    /// It has what came after this place.
    before: Place,
    bytes: Vec<u8>,
}

impl History {
    pub(super) fn new(len_max: usize) -> Self {
        Self {
            len_max,
            ..Self::default()
        }
    }

    /// Resets the history: nothing is known up to `last`.
    pub(super) fn restart(&mut self, last: Place) {
        let len_max = self.len_max;
        *self = Self {
            last,
            ..Self::new(len_max)
        };
    }

    /// Notes a change that an entry made.
    pub(super) fn push<'a>(
        &mut self,
        entry: LogIndex,
        event: &'static str,
        key: Option<&'a [u8]>,
    ) -> Record<'a> {
        let bytes = key.unwrap_or_default();
        // Three numbers take at most 30 bytes.
        let len = bytes.len() + 30;
        let has_room = |page: &Page| page.bytes.len() + len <= page.bytes.capacity();
        if !self.pages.back().is_some_and(has_room) {
            self.turn_page(len.max(PAGE_BYTES));
        }
        let known = self.events.iter().position(|known| *known == event);
        let number = known.unwrap_or_else(|| {
            self.events.push(event);
            self.events.len() - 1
        });
        let entries = entry.value().saturating_sub(self.last.index);
        if let Some(page) = self.pages.back_mut() {
            let key_len = key.map_or(0, |key| key.len() + 1);
            for number in [entries, number as u64, key_len as u64] {
                push_number(&mut page.bytes, number);
            }
            page.bytes.extend_from_slice(bytes);
        }
        self.last = self.last.step(entries);
        let place = self.last;
        Record { place, event, key }
    }

    /// All changes after a place, unless some of them are forgotten.
    pub(super) fn after(&self, place: Place) -> Option<impl Iterator<Item = Record<'_>>> {
        let first = self.pages.partition_point(|page| page.before <= place);
        if first == 0 && place < self.last {
            return None;
        }
        let pages = self.pages.range(first.saturating_sub(1)..);
        let records = pages.flat_map(|page| self.read(page));
        Some(records.filter(move |record| record.place > place))
    }

    fn turn_page(&mut self, len: usize) {
        while self.len + len > self.len_max
            && let Some(oldest) = self.pages.pop_front()
        {
            self.len -= oldest.bytes.capacity();
        }
        let (before, bytes) = (self.last, Vec::with_capacity(len));
        self.len += bytes.capacity();
        self.pages.push_back(Page { before, bytes });
    }

    fn read<'a>(&'a self, page: &'a Page) -> impl Iterator<Item = Record<'a>> {
        let (mut place, mut rest) = (page.before, &page.bytes[..]);
        core::iter::from_fn(move || {
            place = place.step(take_number(&mut rest)?);
            let mut small = || usize::try_from(take_number(&mut rest)?).ok();
            let (event, key_len) = (*self.events.get(small()?)?, small()?);
            let key = key_len.checked_sub(1).and_then(|len| rest.split_off(..len));
            Some(Record { place, event, key })
        })
    }
}

/// Seven bits in each byte, the lowest first.
fn push_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let len = rest.iter().position(|byte| *byte < 0x80)? + 1;
    let bytes = rest.split_off(..len)?.iter().rev();
    Some(bytes.fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_eighth_of_the_default_window_holds_about_400_000_short_keys() {
        let mut history = History::new((64 << 20) / super::super::HISTORY_SHARE);
        for index in 1..=450_000 {
            history.push(LogIndex::new(index), "set", Some(&[b'k'; 16]));
        }
        let reaches = |index| history.after(Place { index, number: 1 }).is_some();
        assert!(reaches(50_000) && !reaches(1));
    }

    #[test]
    fn all_changes_after_a_place_are_told_or_none() {
        let mut history = History::new(4 * PAGE_BYTES);
        history.restart(Place::behind(LogIndex::new(6)));
        assert!(history.after(Place::default()).is_none());
        let keys: Vec<Vec<u8>> = (0..700).map(|len| vec![b'k'; len]).collect();
        let mut all = Vec::new();
        for (key, number) in keys.iter().zip(0..) {
            // Three changes of one entry, and gaps as Paxos has them.
            let entry = LogIndex::new(7 + number / 3 * 65_536);
            let key = Some(&key[..]).filter(|_| number % 50 != 7);
            all.push(history.push(entry, ["set", "del"][number as usize % 2], key));
        }
        assert_eq!(all[4].place.to_string(), "65543-2");
        assert_eq!(Place::parse(b"65543-2"), Some(all[4].place));
        let mut told = 0;
        for (index, record) in all.iter().enumerate() {
            match history.after(record.place) {
                Some(later) => {
                    assert!(later.eq(all[index + 1..].iter().copied()));
                    told += 1;
                }
                None => assert_eq!(told, 0, "only the oldest are forgotten"),
            }
        }
        assert!((150..250).contains(&told), "{told}");
    }
}
