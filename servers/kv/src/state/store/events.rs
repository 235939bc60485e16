//! Records the events of applied operations, for keyspace notifications and pub/sub. The engine
//! calls [`Store::record_events`] before it applies an entry, and then passes [`Store::events`] to
//! the subscribers.
//!
//! These events are local to this node, and neither saved nor replicated. Still, all
//! replicas produce the same events in the same order. Each change of a key calls [`Store::touch`],
//! which serves both `WATCH` and the subscribers.
//!
//! The module also counts the work of one *turn*, a pass of the engine's loop, in the steps of the
//! [budget](crate::base::budget). The engine stops applying entries when a turn has done enough, so
//! that the node keeps serving its peers.

use core::ops::Range;

use hashring::handoff::Slots;

use super::Store;
use crate::base::budget::TURN_STEPS_MAX;

/// One event that an operation caused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// A key changed.
    Changed {
        /// The key.
        key: &'a [u8],
        /// The event's name in Redis notifications, such as `set`, `del` or `expired`.
        event: &'static str,
    },
    /// All keys were removed.
    Cleared,
    /// These slots belong to another shard now.
    Left(Slots),
    /// These slots belong to this shard now.
    Arrived(Slots),
    /// The messages that follow were relayed from another shard.
    Relayed {
        /// Whether earlier messages of that shard are missing.
        has_gap: bool,
    },
    /// A message was published.
    Published {
        /// The channel that it was published to.
        channel: &'a [u8],
        /// The payload.
        message: &'a [u8],
        /// Whether the channel is a shard channel, as `SSUBSCRIBE` uses them.
        is_sharded: bool,
    },
}

/// An `Item` whose strings are ranges of `Events::bytes`, so that it needs no allocation of its
/// own.
#[derive(Clone, Debug)]
enum StoredItem {
    /// The key, and the event name.
    Changed(Range<usize>, &'static str),
    Cleared,
    Left(Slots),
    Arrived(Slots),
    /// Whether earlier messages are missing.
    Relayed(bool),
    /// The channel, the message, and whether the channel is sharded.
    Published(Range<usize>, Range<usize>, bool),
}

/// The events recorded since the last call of `Store::record_events`.
#[derive(Clone, Debug, Default)]
pub(super) struct Events {
    /// Events are dropped until `Store::record_events` is first called.
    is_recording: bool,
    /// The cost of the operations applied in this turn.
    pub(super) steps: usize,
    /// The event name of the change that is being applied.
    event: &'static str,
    items: Vec<StoredItem>,
    /// The keys, channels and messages of `items`, concatenated.
    bytes: Vec<u8>,
}

impl Events {
    /// Sets the event name for the keys that are touched from now on.
    pub(super) fn begin(&mut self, event: &'static str) {
        self.event = event;
    }

    /// Records an event, unless recording is off.
    pub(super) fn add(&mut self, item: Item<'_>) {
        if !self.is_recording {
            return;
        }

        let stored = match item {
            Item::Changed { key, event } => StoredItem::Changed(self.push_bytes(key), event),
            Item::Cleared => StoredItem::Cleared,
            Item::Relayed { has_gap } => StoredItem::Relayed(has_gap),
            Item::Left(slots) => StoredItem::Left(slots),
            Item::Arrived(slots) => StoredItem::Arrived(slots),
            Item::Published {
                channel,
                message,
                is_sharded,
            } => StoredItem::Published(
                self.push_bytes(channel),
                self.push_bytes(message),
                is_sharded,
            ),
        };
        self.items.push(stored);
    }

    /// Appends a string to `bytes`, and returns its range there.
    fn push_bytes(&mut self, string: &[u8]) -> Range<usize> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(string);
        start..self.bytes.len()
    }
}

/// Recorded events do not count when stores are compared.
impl PartialEq for Events {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Events {}

impl Store {
    /// Whether the operations applied since [`begin_turn`](Self::begin_turn) have cost so much that
    /// the node should serve its peers before it applies more.
    pub fn is_turn_over(&self) -> bool {
        self.events.steps >= TURN_STEPS_MAX
    }

    /// Resets the count of work. The engine calls this before it applies a run of entries.
    pub fn begin_turn(&mut self) {
        self.events.steps = 0;
    }

    /// Clears the recorded events, and records those of the operations that follow.
    pub fn record_events(&mut self) {
        self.events.is_recording = true;
        self.events.items.clear();
        self.events.bytes.clear();
    }

    /// The events since [`record_events`](Self::record_events), in order.
    pub fn events(&self) -> impl Iterator<Item = Item<'_>> {
        let string =
            |range: &Range<usize>| self.events.bytes.get(range.clone()).unwrap_or_default();
        self.events.items.iter().map(move |stored| match stored {
            StoredItem::Changed(key, event) => Item::Changed {
                key: string(key),
                event,
            },
            StoredItem::Cleared => Item::Cleared,
            StoredItem::Relayed(has_gap) => Item::Relayed { has_gap: *has_gap },
            StoredItem::Left(slots) => Item::Left(*slots),
            StoredItem::Arrived(slots) => Item::Arrived(*slots),
            StoredItem::Published(channel, message, is_sharded) => Item::Published {
                channel: string(channel),
                message: string(message),
                is_sharded: *is_sharded,
            },
        })
    }

    /// Notifies watchers and subscribers that the current change has modified `key`. Subscribers
    /// get that change's [event](crate::state::operation::Change::event).
    pub(crate) fn touch(&mut self, key: &[u8]) {
        self.touch_as(key, self.events.event);
    }

    /// Uses another event name for the rest of the current change.
    pub(crate) fn set_event(&mut self, event: &'static str) {
        self.events.begin(event);
    }

    /// Like `touch`, but with the given event name.
    pub(crate) fn touch_as(&mut self, key: &[u8], event: &'static str) {
        self.watches.touch(key);
        self.notify_subscribers(key, event);
    }

    /// Notifies subscribers of an event on `key`, without affecting `WATCH`.
    pub(crate) fn notify_subscribers(&mut self, key: &[u8], event: &'static str) {
        self.events.add(Item::Changed { key, event });
    }
}
