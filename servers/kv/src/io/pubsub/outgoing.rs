//! The latest messages of a shard's clients, on their way to the other shards.
//!
//! Every node keeps them, so that a new leader can send what its predecessor has not. A node keeps
//! more while it has yet to send messages of its own clients, and then makes publishers wait.

use std::collections::{BTreeMap, VecDeque};

use raft_core::LogIndex;
use tokio::sync::watch;

use crate::base::version::Version;
use crate::state::operation::Layout;
use crate::state::store::{Item, Store};

/// How much every node keeps.
const KEPT_BYTES: usize = 4 << 20;
/// Publishers wait while more than this is kept.
const KEPT_BYTES_MAX: usize = 2 * KEPT_BYTES;
/// What a message takes besides its channel and its text.
const OVERHEAD_BYTES: usize = 64;

/// A committed `PUBLISH`.
#[derive(Debug)]
pub(crate) struct Message {
    /// Its entry.
    pub(crate) index: u64,
    /// Its number in the shard. Logs before [`Version::SEVENTH`] number none.
    pub(crate) number: Option<u64>,
    /// This node has answered its client.
    pub(crate) is_own: bool,
    /// Its channel and its text, encoded.
    pub(crate) bytes: Box<[u8]>,
}

/// How far this node has come with one other shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    /// The position of the next message for it.
    pub(crate) next: u64,
    /// It does not answer, so no publisher waits for it.
    pub(crate) is_given_up: bool,
}

/// The messages, at positions that count up from the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    messages: VecDeque<Message>,
    start: u64,
    bytes: usize,
    /// The position behind the latest message of this node's own clients.
    pub(crate) own_end: u64,
    pub(crate) cursors: BTreeMap<u16, Cursor>,
    /// Changes with `own_end`.
    pub(crate) added: watch::Sender<()>,
}

impl Outgoing {
    /// Keeps the messages of the entry that was just applied, unless they came from another shard.
    pub(crate) fn add(&mut self, entry: LogIndex, store: &Store, is_own: bool) {
        let Some(shard) = store.shard() else {
            return;
        };
        let published = (store.news())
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
        // Without numbers, only the node that answers the client sends a message.
        if published.is_empty() || !(is_numbered || is_own) {
            return;
        }
        // A node that catches up sees shards come and go before any task runs for them.
        self.cursors.retain(|id, _| shard.peer(*id).is_some());
        for peer in shard.peers() {
            self.cursor(peer.id);
        }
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

    /// The cursor of a shard. A new shard is sent no earlier messages.
    pub(crate) fn cursor(&mut self, shard: u16) -> &mut Cursor {
        let (next, is_given_up) = (self.end(), false);
        (self.cursors.entry(shard)).or_insert(Cursor { next, is_given_up })
    }

    /// Drops the oldest messages, but none that a shard is waiting for.
    pub(crate) fn trim(&mut self) {
        let waiting = self.cursors.values().filter(|it| !it.is_given_up);
        let oldest = waiting.map(|it| it.next).filter(|it| *it < self.own_end);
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

    /// The position behind the last message.
    pub(crate) fn end(&self) -> u64 {
        self.start + self.messages.len() as u64
    }

    /// The first position from `position` on whose message is kept, and the messages from there.
    pub(crate) fn since(&self, position: u64) -> (u64, impl Iterator<Item = &Message>) {
        let first = position.clamp(self.start, self.end());
        (first, self.messages.range((first - self.start) as usize..))
    }
}

#[test]
fn a_removed_shard_that_never_had_a_task_blocked_publishers() {
    use crate::state::operation::{Change, Operation, ShardChange};

    let (mut store, mut outgoing) = (Store::default(), Outgoing::default());
    let (cluster, shard, stamp) = (7, 2, store.clock());
    let publish = Change::Publish {
        channel: b"news",
        message: &vec![0; KEPT_BYTES_MAX],
        is_sharded: false,
    };
    let mut is_full_after = |change| {
        store.expect_news();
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
