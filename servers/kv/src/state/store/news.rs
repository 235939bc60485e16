//! The events of the latest operation, for subscribers.
//!
//! They are local to this node, and neither saved nor replicated, but all replicas produce the same
//! events in the same order. Each change of a key calls [`Store::touch`], which serves both `WATCH`
//! and the subscribers.

use core::ops::Range;

use hashring::handoff::Slots;

use super::Store;
use crate::base::budget::TURN_STEPS_MAX;

/// One thing that an operation did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// It changed a key.
    Changed {
        /// The key.
        key: &'a [u8],
        /// What Redis calls this in its notifications: `set`, `del`, `expired`.
        event: &'static str,
    },
    /// It removed every key.
    Cleared,
    /// These slots belong to another shard now.
    Left(Slots),
    /// These slots belong to this shard now.
    Arrived(Slots),
    /// Its messages come from another shard.
    Relayed {
        /// Earlier ones are missing.
        has_gap: bool,
    },
    /// It published a message.
    Published {
        /// Where.
        channel: &'a [u8],
        /// What.
        message: &'a [u8],
        /// Whether the channel is one of `SSUBSCRIBE`.
        is_sharded: bool,
    },
}

/// An item whose strings lie in the bytes of the news.
#[derive(Clone, Debug)]
enum Kept {
    Changed(Range<usize>, &'static str),
    Cleared,
    Left(Slots),
    Arrived(Slots),
    Relayed(bool),
    Published(Range<usize>, Range<usize>, bool),
}

#[derive(Clone, Debug, Default)]
pub(super) struct News {
    is_wanted: bool,
    /// What the operations have cost in this turn.
    pub(super) steps: usize,
    /// The event of the change that takes place.
    event: &'static str,
    items: Vec<Kept>,
    bytes: Vec<u8>,
}

impl News {
    /// A change begins whose keys have this event.
    pub(super) fn begin(&mut self, event: &'static str) {
        self.event = event;
    }

    pub(super) fn add(&mut self, item: Item<'_>) {
        if !self.is_wanted {
            return;
        }
        let kept = match item {
            Item::Changed { key, event } => Kept::Changed(self.keep(key), event),
            Item::Cleared => Kept::Cleared,
            Item::Relayed { has_gap } => Kept::Relayed(has_gap),
            Item::Left(slots) => Kept::Left(slots),
            Item::Arrived(slots) => Kept::Arrived(slots),
            Item::Published {
                channel,
                message,
                is_sharded,
            } => Kept::Published(self.keep(channel), self.keep(message), is_sharded),
        };
        self.items.push(kept);
    }

    fn keep(&mut self, string: &[u8]) -> Range<usize> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(string);
        start..self.bytes.len()
    }
}

/// Maps are equal whatever their news are.
impl PartialEq for News {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for News {}

impl Store {
    /// Whether the operations applied since [`begin_turn`](Self::begin_turn) have cost so much that
    /// the node should serve its peers before it applies more.
    pub fn is_turn_over(&self) -> bool {
        self.news.steps >= TURN_STEPS_MAX
    }

    /// The engine begins to apply entries.
    pub fn begin_turn(&mut self) {
        self.news.steps = 0;
    }

    /// Clears the recorded events, and records those of the operations that follow.
    pub fn expect_news(&mut self) {
        self.news.is_wanted = true;
        self.news.items.clear();
        self.news.bytes.clear();
    }

    /// What has happened since [`expect_news`](Self::expect_news), in its order.
    pub fn news(&self) -> impl Iterator<Item = Item<'_>> {
        let string = |place: &Range<usize>| self.news.bytes.get(place.clone()).unwrap_or_default();
        self.news.items.iter().map(move |kept| match kept {
            Kept::Changed(key, event) => Item::Changed {
                key: string(key),
                event,
            },
            Kept::Cleared => Item::Cleared,
            Kept::Relayed(has_gap) => Item::Relayed { has_gap: *has_gap },
            Kept::Left(slots) => Item::Left(*slots),
            Kept::Arrived(slots) => Item::Arrived(*slots),
            Kept::Published(channel, message, is_sharded) => Item::Published {
                channel: string(channel),
                message: string(message),
                is_sharded: *is_sharded,
            },
        })
    }

    /// The change that takes place has changed this key. Subscribers hear its [event](crate::state::operation::Change::event).
    pub(crate) fn touch(&mut self, key: &[u8]) {
        self.touch_as(key, self.news.event);
    }

    /// The rest of the change that takes place has another event.
    pub(crate) fn set_event(&mut self, event: &'static str) {
        self.news.begin(event);
    }

    /// Touches a key with another event.
    pub(crate) fn touch_as(&mut self, key: &[u8], event: &'static str) {
        self.watches.touch(key);
        self.tell(key, event);
    }

    /// Subscribers hear this of a key, and `WATCH` does not.
    pub(crate) fn tell(&mut self, key: &[u8], event: &'static str) {
        self.news.add(Item::Changed { key, event });
    }
}
