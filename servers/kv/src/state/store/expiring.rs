//! The expiry index: the keys that have an expiry, soonest first. The store uses it to remove
//! expired keys from memory without scanning the table.
//!
//! The table is divided into *sections*: one for each hash slot in a shard, or a single one
//! otherwise. Each section has its own queue here, so that a slot can move to another shard with
//! its part of the index in one step.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::timestamp::Timestamp;

/// The expiring keys of one section, each after its expiry, soonest first.
pub(super) type Queue = BTreeSet<(Timestamp, Box<[u8]>)>;

/// All keys with an expiry, in one queue for each section.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Expiring {
    /// The queues by section number. None of them is empty.
    queues: BTreeMap<u16, Queue>,
    /// The earliest expiry of each queue, with its section number.
    heads: BTreeSet<(Timestamp, u16)>,
    /// The total number of keys in the queues.
    len: usize,
}

impl Expiring {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Lets `edit` change the queue of a section, and keeps `heads` and `len` consistent with it.
    pub(super) fn edit<T>(&mut self, section: u16, edit: impl FnOnce(&mut Queue) -> T) -> T {
        let queue = self.queues.entry(section).or_default();
        let head = |queue: &Queue| queue.first().map(|(at, _)| (*at, section));

        let before = head(queue);
        self.len -= queue.len();
        let edited = edit(queue);
        self.len += queue.len();
        let after = head(queue);

        if before != after {
            if let Some(before) = before {
                self.heads.remove(&before);
            }
            self.heads.extend(after);
        }
        if after.is_none() {
            self.queues.remove(&section);
        }
        edited
    }

    /// The keys that have expired at `now`, section by section. The first one has the earliest
    /// expiry.
    pub(super) fn due(&self, now: Timestamp) -> impl Iterator<Item = &[u8]> {
        let heads = self.heads.iter().take_while(move |(at, _)| *at <= now);
        heads
            .filter_map(|(_, section)| self.queues.get(section))
            .flat_map(move |queue| queue.iter().take_while(move |(at, _)| *at <= now))
            .map(|(_, key)| &**key)
    }

    /// Removes and returns the key with the earliest expiry, if it has expired at `now`.
    #[inline]
    pub(super) fn pop(&mut self, now: Timestamp) -> Option<Box<[u8]>> {
        let &(_, section) = self.heads.first().filter(|(at, _)| *at <= now)?;
        self.edit(section, Queue::pop_first).map(|(_, key)| key)
    }
}
