//! A queue of the latest messages published on this shard, for relaying to the other shards.
//!
//! A `PUBLISH` must reach the subscribers of all shards. The replication engine adds each message
//! here when it applies the entry, and one relay task for each other shard (`run/shard/relay.rs`)
//! sends the messages from its [`Cursor`] on.
//!
//! Every node keeps the queue, so that a new leader can send the messages that its predecessor did
//! not. The queue grows beyond its usual size while the node has yet to send messages of its own
//! clients, and at a limit it makes publishers wait.

use std::collections::{BTreeMap, VecDeque};

use raft_core::LogIndex;
use tokio::sync::watch;

use crate::base::version::Version;
use crate::state::operation::Layout;
use crate::state::store::{Item, Store};

/// The usual size of the queue. Every node keeps this much, whether or not the messages have been
/// sent.
const KEPT_BYTES: usize = 4 << 20;
/// Publishers wait while the queue is larger than this.
const KEPT_BYTES_MAX: usize = 2 * KEPT_BYTES;
/// The memory that is counted for a message, besides its channel and its text.
const OVERHEAD_BYTES: usize = 64;

/// A committed `PUBLISH`.
#[derive(Debug)]
pub(crate) struct Message {
    /// The index of its log entry.
    pub(crate) index: u64,
    /// Its sequence number in this shard. Logs before [`Version::SEVENTH`] have no such numbers.
    pub(crate) number: Option<u64>,
    /// The publisher is a client of this node, which has replied to it.
    pub(crate) is_own: bool,
    /// Its channel and its text, encoded.
    pub(crate) bytes: Box<[u8]>,
}

/// This node's progress in relaying messages to one other shard.
#[derive(Debug)]
pub(crate) struct Cursor {
    /// The position of the next message to send to the shard.
    pub(crate) next: u64,
    /// The shard does not answer, so publishers no longer wait for it.
    pub(crate) is_given_up: bool,
}

/// The queue. A message's position counts the messages since this process started.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    messages: VecDeque<Message>,
    /// The position of the oldest message in the queue.
    start: u64,
    /// The size of the queue, including the overhead of each message.
    bytes: usize,
    /// The position after the latest message of this node's own clients.
    pub(crate) own_end: u64,
    /// A cursor for each other shard, by its id.
    pub(crate) cursors: BTreeMap<u16, Cursor>,
    /// Wakes the relay tasks when `own_end` grows.
    pub(crate) added: watch::Sender<()>,
}

impl Outgoing {
    /// Queues the messages of the entry that was just applied, unless they came from another shard.
    /// `is_own` says whether the entry came from a client of this node.
    pub(crate) fn add(&mut self, entry: LogIndex, store: &Store, is_own: bool) {
        let Some(shard) = store.shard() else {
            return;
        };
        // Messages after a `Relayed` item came from another shard. Sharded ones are never relayed.
        let published = store
            .events()
            .take_while(|item| !matches!(item, Item::Relayed { .. }))
            .filter_map(|item| match item {
                Item::Published {
                    channel,
                    message,
                    is_sharded: false,
                } => Some((channel, message)),
                _ => None,
            });
        let published = Vec::from_iter(published);
        let is_numbered = store.version() >= Version::SEVENTH;
        // Without sequence numbers, a receiver could not detect duplicates. So only the node that
        // answers the client then relays a message.
        if published.is_empty() || !(is_numbered || is_own) {
            return;
        }

        // A node that is catching up may see a shard added and removed before any relay task runs
        // for it. So the cursors are maintained here, or a stale one would block publishers.
        self.cursors.retain(|id, _| shard.peer(*id).is_some());
        for peer in shard.peers() {
            self.cursor(peer.id);
        }

        // The shard's count already includes this entry's messages.
        let first = shard.published().saturating_sub(published.len() as u64);
        for (message, number) in published.into_iter().zip(first..) {
            let mut bytes = Vec::new();
            message.put(&mut bytes);
            self.bytes += bytes.len() + OVERHEAD_BYTES;
            self.messages.push_back(Message {
                index: entry.value(),
                number: is_numbered.then_some(number),
                is_own,
                bytes: bytes.into(),
            });
        }

        if is_own {
            self.own_end = self.end();
            self.added.send_replace(());
        }
        self.trim();
    }

    /// The cursor of a shard. A new one starts at the end, so the shard gets no earlier messages.
    pub(crate) fn cursor(&mut self, shard: u16) -> &mut Cursor {
        let next = self.end();
        self.cursors.entry(shard).or_insert(Cursor {
            next,
            is_given_up: false,
        })
    }

    /// Drops the oldest messages down to the usual size, but none that a shard is waiting for.
    pub(crate) fn trim(&mut self) {
        // Find the oldest position that has to stay. A cursor holds messages back only while it has
        // yet to pass some from this node's own clients.
        let waiting = self.cursors.values().filter(|cursor| !cursor.is_given_up);
        let oldest = waiting
            .map(|cursor| cursor.next)
            .filter(|next| *next < self.own_end);
        let oldest = oldest.min().unwrap_or(u64::MAX);
        while self.bytes > KEPT_BYTES
            && self.start < oldest
            && let Some(message) = self.messages.pop_front()
        {
            self.bytes -= message.bytes.len() + OVERHEAD_BYTES;
            self.start += 1;
        }
    }

    /// Whether publishers have to wait.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes > KEPT_BYTES_MAX
    }

    /// The position after the last message.
    pub(crate) fn end(&self) -> u64 {
        self.start + self.messages.len() as u64
    }

    /// Returns the position of the first message at or after `position`, and the messages from
    /// there on. That position is later than `position` if messages have been dropped.
    pub(crate) fn since(&self, position: u64) -> (u64, impl Iterator<Item = &Message>) {
        let first = position.clamp(self.start, self.end());
        (first, self.messages.range((first - self.start) as usize..))
    }
}

#[test]
fn a_removed_shard_without_a_task_does_not_block_publishers() {
    use crate::state::operation::{Change, Operation, ShardChange};

    let mut store = Store::default();
    let mut outgoing = Outgoing::default();
    let cluster = 7;
    let shard = 2;
    let stamp = store.clock();
    let publish = Change::Publish {
        channel: b"news",
        message: &vec![0; KEPT_BYTES_MAX],
        is_sharded: false,
    };
    let mut is_full_after = |change| {
        store.record_events();
        store.replay(&Operation { stamp, change });
        outgoing.add(LogIndex::new(1), &store, true);
        outgoing.is_full()
    };
    is_full_after(Change::Shard(ShardChange::Create { cluster, group: 1 }));
    is_full_after(Change::Shard(ShardChange::Admit {
        cluster,
        shard,
        group: 2,
    }));
    assert!(is_full_after(publish));
    is_full_after(Change::Shard(ShardChange::Remove { shard }));
    assert!(!is_full_after(publish));
}
