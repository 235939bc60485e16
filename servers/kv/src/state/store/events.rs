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
pub type Item<'a> = Event<&'a [u8]>;

/// An [`Item`], with any form of its keys, channels and messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<Bytes> {
    /// A key changed.
    Changed {
        /// The key.
        key: Bytes,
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
        channel: Bytes,
        /// The payload.
        message: Bytes,
        /// Whether the channel is a shard channel, as `SSUBSCRIBE` uses them.
        is_sharded: bool,
    },
}

impl<Bytes> Event<Bytes> {
    /// The same event with its byte strings in another form.
    fn map<T>(self, mut convert: impl FnMut(Bytes) -> T) -> Event<T> {
        match self {
            Self::Changed { key, event } => Event::Changed {
                key: convert(key),
                event,
            },
            Self::Cleared => Event::Cleared,
            Self::Left(slots) => Event::Left(slots),
            Self::Arrived(slots) => Event::Arrived(slots),
            Self::Relayed { has_gap } => Event::Relayed { has_gap },
            Self::Published {
                channel,
                message,
                is_sharded,
            } => Event::Published {
                channel: convert(channel),
                message: convert(message),
                is_sharded,
            },
        }
    }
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
    /// Their strings are ranges of `bytes`, so that an event needs no allocation of its own.
    items: Vec<Event<Range<usize>>>,
    /// The keys, channels and messages of `items`, concatenated.
    bytes: Vec<u8>,
}

impl Events {
    /// Records an event, unless recording is off.
    pub(super) fn add(&mut self, item: Item<'_>) {
        if !self.is_recording {
            return;
        }

        self.items.push(item.map(|string| {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(string);
            start..self.bytes.len()
        }));
    }
}

/// Recorded events do not count when stores are compared.
impl PartialEq for Events {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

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
        let string = |range: Range<usize>| self.events.bytes.get(range).unwrap_or_default();
        let stored = self.events.items.iter().cloned();
        stored.map(move |stored| stored.map(string))
    }

    /// Notifies watchers and subscribers that the current change has modified `key`. Subscribers
    /// get that change's [event](crate::state::operation::Change::event).
    pub(crate) fn touch(&mut self, key: &[u8]) {
        self.touch_as(key, self.events.event);
    }

    /// Sets the event name for the keys that are touched from now on.
    pub(crate) fn set_event(&mut self, event: &'static str) {
        self.events.event = event;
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
