//! Notifies subscribers when slots move, and collects the messages for other shards.

use std::rc::Rc;

use hashring::handoff::Slots;
use raft_core::LogIndex;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::name::Table;
use super::{Hub, Inner, Place, Topic, describe, notice};
use crate::state::store::{Item, Shard, Store, slot_of};

/// A committed `PUBLISH` of a client of this node.
#[derive(Debug)]
pub struct Publication {
    /// Its entry.
    pub index: u64,
    /// Its channel.
    pub channel: Box<[u8]>,
    /// Its text.
    pub message: Box<[u8]>,
}

impl Hub {
    /// What is [passed on](Self::pass_on) from now on. The caller must not let it pile up.
    pub fn publications(&self) -> UnboundedReceiver<Publication> {
        let (sender, receiver) = unbounded_channel();
        self.0.borrow_mut().relay = Some(sender);
        receiver
    }

    /// The messages of the entry that was just applied are for the other shards too.
    pub fn pass_on(&self, entry: LogIndex, store: &Store) {
        let (Some(relay), Some(_)) = (&self.0.borrow().relay, store.shard()) else {
            return;
        };
        for item in store.news() {
            if let Item::Published {
                channel,
                message,
                is_sharded: false,
            } = item
            {
                let (index, channel, message) = (entry.value(), channel.into(), message.into());
                let _ = relay.send(Publication {
                    index,
                    channel,
                    message,
                });
            }
        }
    }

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
