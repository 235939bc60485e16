//! Notifies subscribers when slots move.

use std::rc::Rc;

use hashring::handoff::Slots;
use raft_core::LogIndex;

use super::name::Table;
use super::{Hub, Inner, Place, Topic, describe, notice};
use crate::state::store::{Shard, Store, slot_of};

impl Hub {
    /// The map was loaded as of an entry. Watchers of keys that it has no slot for hear `moved`.
    pub fn follow(&self, last: LogIndex, store: &Store) {
        let inner = &mut *self.0.borrow_mut();
        inner.shard = store.shard().map(Shard::id);
        if let Some(shard) = store.shard() {
            inner.leave(last, |slot| !shard.holds(slot));
        }
    }
}

impl Inner {
    /// The topics of a table whose key or channel is in certain slots.
    fn topics(&self, table: Table, is_meant: impl Fn(u16) -> bool) -> Vec<Rc<Topic>> {
        let all = self.tables.0[table as usize].iter();
        let meant = all.filter(|(target, _)| is_meant(slot_of(target)));
        meant
            .flat_map(|(_, topics)| topics.values().cloned())
            .collect()
    }

    pub(super) fn leave(&mut self, entry: LogIndex, is_gone: impl Fn(u16) -> bool) {
        let moved = notice(Place::behind(entry), "moved");
        for topic in self.topics(Table::Keys, &is_gone) {
            self.batch
                .add(&topic, None, describe(&moved, self.shard, &mut self.text));
        }
        self.batch.flush();
        for topic in self.topics(Table::Shards, &is_gone) {
            for (_, listener) in topic.listeners.take() {
                listener.moved.borrow_mut().push(topic.name.clone());
                listener.outbox.wake();
            }
        }
    }

    /// The history has no slots, so every watcher that resumes from before this hears `missed`.
    pub(super) fn arrive(&mut self, entry: LogIndex, slots: Slots) {
        let missed = self.history.push(entry, "missed", None);
        let keys = self.topics(Table::Keys, |slot| slots.contains(slot));
        for topic in self.tables.find(&[Table::KeyPatterns], None).chain(&keys) {
            self.batch
                .add(topic, None, describe(&missed, self.shard, &mut self.text));
        }
    }
}
