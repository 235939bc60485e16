//! Notifies subscribers when hash slots move to or from this shard.
//!
//! Two kinds of subscriber depend on a slot: *watchers*, which follow the changes of a key (see the
//! [parent module](super)), and subscribers of sharded channels (`SSUBSCRIBE`). A watcher gets the
//! event `moved` if its key has left, and `missed` if changes of its key may have happened
//! elsewhere.

use std::rc::Rc;

use hashring::handoff::Slots;
use raft_core::LogIndex;

use super::name::Table;
use super::{Hub, Inner, Place, Topic, format_record, notice};
use crate::state::store::{Shard, Store, slot_of};

impl Hub {
    /// Records which shard `store` belongs to, if any, after the store was loaded or became a
    /// shard. `last` is its last applied entry. Watchers of keys in slots that the shard does not
    /// hold receive `moved`.
    pub fn update_shard(&self, last: LogIndex, store: &Store) {
        let inner = &mut *self.inner.borrow_mut();
        inner.shard = store.shard().map(Shard::id);
        if let Some(shard) = store.shard() {
            inner.slots_left(last, |slot| !shard.holds(slot));
        }
    }
}

impl Inner {
    /// The topics of a table whose key or channel is in a slot that `is_selected` accepts.
    fn topics(&self, table: Table, is_selected: impl Fn(u16) -> bool) -> Vec<Rc<Topic>> {
        let all = self.tables.topics[table as usize].iter();
        let selected = all.filter(|(target, _)| is_selected(slot_of(target)));
        selected
            .flat_map(|(_, topics)| topics.values().cloned())
            .collect()
    }

    /// Handles slots that have left this shard: watchers of their keys receive `moved`, and
    /// subscriptions to their sharded channels end.
    pub(super) fn slots_left(&mut self, entry: LogIndex, is_gone: impl Fn(u16) -> bool) {
        let moved = notice(Place::after_entry(entry), "moved");
        for topic in self.topics(Table::Keys, &is_gone) {
            self.batch.add(
                &topic,
                None,
                format_record(&moved, self.shard, &mut self.text),
            );
        }
        self.batch.flush();

        // Only a connection's own task can update its `Subscriber`, so wake the task to finish
        // unsubscribing.
        for topic in self.topics(Table::Shards, &is_gone) {
            for (_, listener) in topic.listeners.take() {
                listener.moved.borrow_mut().push(topic.name.clone());
                listener.outbox.wake();
            }
        }
    }

    /// Handles slots that have arrived, whose earlier changes are unknown here: watchers of their
    /// keys, and of all patterns, receive `missed`. The history does not record slots, so any
    /// watcher that resumes from before this entry receives `missed` too.
    pub(super) fn slots_arrived(&mut self, entry: LogIndex, slots: Slots) {
        let missed = self.history.push(entry, "missed", None);
        let keys = self.topics(Table::Keys, |slot| slots.contains(slot));
        for topic in self.tables.find(&[Table::KeyPatterns], None).chain(&keys) {
            self.batch.add(
                topic,
                None,
                format_record(&missed, self.shard, &mut self.text),
            );
        }
    }
}
