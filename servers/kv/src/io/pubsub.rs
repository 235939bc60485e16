//! Publish/subscribe and keyspace notifications.
//!
//! A published message is a log entry, and each node notifies its own subscribers as it applies
//! entries. So all subscribers see the same committed messages in the same order, and a follower's
//! subscribers cost the leader nothing.
//!
//! A *watcher* is a client that subscribes to `__changes@PLACE__:KEY`. It receives each change of
//! the key after that position in the log (a [`Place`]), together with the change's own position.
//! After a disconnect it resumes from the last position it saw, at any node. That node replays the
//! missed changes from its history, or reports that the history does not reach back far enough.
//!
//! Each node has one [`Hub`], which maps every subscribed channel name or pattern (a *topic*) to
//! the connections that listen to it. Each such connection owns a [`Subscriber`]. The replication
//! engine calls [`Hub::notify_applied`] for each entry that it applies.

mod history;
mod matching;
mod name;
mod outgoing;
mod sharded;
mod subscriber;
mod topic;

use core::cell::{RefCell, RefMut};
use core::ops::Range;
use std::collections::HashMap;
use std::rc::Rc;

use raft_core::LogIndex;
use resp::encode::{Encoder, push_decimal};

use crate::base::glob;
use crate::state::answer::Reply;
use crate::state::command::{Notifications, PubSub, SubscriptionKind, Write};
use crate::state::store::{Item, Store};
pub use history::Place;
use history::{History, Record};
use matching::Matching;
pub use name::Name;
use name::{KEYEVENT, KEYSPACE, KIND_LEN, Table};
pub(crate) use outgoing::{Cursor, Outgoing};
pub use subscriber::{SUBSCRIBED_BYTES_MAX, Subscriber};
pub use topic::UNREAD_BYTES_MAX;
use topic::{Batch, Listener, Topic};

/// The history may take an eighth of the memory of the log window, the log entries that are kept in
/// memory. A change needs much less memory than its entry.
const HISTORY_SHARE: usize = 8;

/// The last event that a watcher receives from a node without a leader.
const LEADERLESS: &str = "leaderless";

/// A watcher that catches up gets the history in parts of about this size, each after the previous
/// one has been sent.
const PART_BYTES: usize = 256 * 1024;

/// The subscriptions of one node.
#[derive(Debug)]
pub struct Hub {
    inner: RefCell<Inner>,
    outgoing: RefCell<Outgoing>,
}

#[derive(Debug, Default)]
struct Inner {
    tables: Tables,
    /// The recent changes, for watchers that resume.
    history: History,
    /// The messages that are encoded but not delivered yet.
    batch: Batch,
    /// A reusable buffer for the text of a message.
    text: Vec<u8>,
    /// This group's shard, if it is one. The positions that watchers receive include it.
    shard: Option<u16>,
    /// The keyspace notifications that a client has selected. Until one does, all are sent, but
    /// only to names that begin with `__key`.
    notifications: Option<Notifications>,
}

/// A map whose keys are byte strings.
type Named<T> = HashMap<Box<[u8]>, T>;

/// All topics that have subscribers.
#[derive(Debug, Default)]
struct Tables {
    /// For each `Table` (kind of subscription), the topics by their target and then by their full
    /// name. The target is a watcher's key, or else the name itself. One target can have several
    /// topics, because watchers of one key may name different positions.
    topics: [Named<Named<Rc<Topic>>>; Table::COUNT],
    /// The budget for matching patterns.
    matching: Matching,
}

impl Hub {
    /// Creates the hub of a node whose log window holds `window_len` bytes.
    pub fn new(window_len: usize) -> Rc<Self> {
        let inner = Inner {
            history: History::new(window_len / HISTORY_SHARE),
            ..Inner::default()
        };
        Rc::new(Self {
            inner: RefCell::new(inner),
            outgoing: RefCell::default(),
        })
    }

    /// The keyspace notifications that reach every pattern that matches.
    pub fn notifications(&self) -> Notifications {
        let selected = self.inner.borrow().notifications;
        selected.unwrap_or(Notifications::NONE)
    }

    /// Selects the keyspace notifications. From now on they reach every pattern that matches.
    pub fn set_notifications(&self, selected: Notifications) {
        self.inner.borrow_mut().notifications = Some(selected);
    }

    /// The published messages that have to be relayed to other shards.
    pub(crate) fn outgoing(&self) -> RefMut<'_, Outgoing> {
        self.outgoing.borrow_mut()
    }

    /// Notifies subscribers of the [events](Store::events) of the entry that was just applied to
    /// `store`. Messages are batched until [`flush`](Self::flush).
    pub fn notify_applied(&self, entry: LogIndex, store: &Store) {
        // The group has just become a shard.
        if self.inner.borrow().shard.is_none() && store.shard().is_some() {
            self.update_shard(entry, store);
        }

        let inner = &mut *self.inner.borrow_mut();
        inner.tables.matching.begin();
        for item in store.events() {
            match item {
                Item::Changed { key, event } => {
                    let record = inner.history.push(entry, event, Some(key));
                    inner.notify_watchers(&record);
                    inner.notify_keyspace(key, event);
                }
                Item::Left(slots) => inner.slots_left(entry, |slot| slots.contains(slot)),
                Item::Arrived(slots) => inner.slots_arrived(entry, slots),
                Item::Relayed { has_gap: false } => {}
                // Messages from another shard were lost, which subscribers learn by a disconnect.
                Item::Relayed { has_gap: true } => inner.cut_off(publish_tables(false)),
                Item::Cleared => {
                    let record = inner.history.push(entry, "flushall", None);
                    inner.notify_watchers(&record);
                }
                Item::Published {
                    channel,
                    message,
                    is_sharded,
                } => {
                    let topics = inner.tables.find(publish_tables(is_sharded), Some(channel));
                    topics.for_each(|topic| inner.batch.add(topic, Some(channel), message));
                }
            }
        }
    }

    /// Reports that a snapshot has replaced the map, up to entry `last`. Watchers receive `missed`.
    /// Other subscribers are disconnected, because that is how Redis clients learn of lost
    /// messages.
    pub fn skip_to(&self, last: LogIndex) {
        let inner = &mut *self.inner.borrow_mut();
        let place = Place::after_entry(last);
        inner.history.restart(place);
        inner.notify_watchers(&notice(place, "missed"));
        inner.cut_off(&[publish_tables(false), publish_tables(true)].concat());
    }

    /// Sends `leaderless` to all watchers: this node may lack the changes after `now`.
    pub fn notify_leaderless(&self, now: Place) {
        let inner = &mut *self.inner.borrow_mut();
        inner.notify_watchers(&notice(now, LEADERLESS));
        inner.batch.flush();
    }

    /// Publishes a message to this node's subscribers only, without going through the log.
    pub fn announce(&self, channel: &[u8], message: &[u8]) {
        let inner = &mut *self.inner.borrow_mut();
        inner.tables.matching.begin();
        for topic in inner.tables.find(publish_tables(false), Some(channel)) {
            inner.batch.add(topic, Some(channel), message);
        }
        inner.batch.flush();
    }

    /// Delivers the batched messages. It must be called before clients are served again.
    pub fn flush(&self) {
        self.inner.borrow_mut().batch.flush();
    }

    /// How to reply to a write. For a published message, the reply is the number of its subscribers
    /// on this node; for any other write, it is the outcome.
    pub fn reply_to(&self, write: &Write<'_>) -> Reply {
        let Write::Publish {
            channel,
            is_sharded,
            ..
        } = *write
        else {
            return Reply::Outcome;
        };
        let inner = self.inner.borrow();
        let topics = inner.tables.find(publish_tables(is_sharded), Some(channel));
        Reply::Count(topics.map(|topic| topic.listeners.borrow().len()).sum())
    }

    /// Answers `PUBSUB` for this node.
    pub fn answer(&self, command: &PubSub<'_>, encoder: &mut Encoder<'_>) {
        let tables = &self.inner.borrow().tables;
        match *command {
            PubSub::Channels(kind, pattern) => {
                let topics = tables.find(Table::of(kind), None);
                let topics = topics
                    .filter(|topic| crate::state::answer::matches(pattern, &topic.name, encoder));
                let topics: Vec<_> = topics.collect();
                encoder.array(topics.len());
                topics.iter().for_each(|topic| encoder.bulk(&topic.name));
            }
            PubSub::Count(kind, names) => {
                encoder.array(2 * names.len());
                for name in names.iter() {
                    let topic = Name::new(kind, name).and_then(|name| tables.topic(&name));
                    encoder.bulk(name);
                    encoder.count(topic.map_or(0, |topic| topic.listeners.borrow().len()));
                }
            }
            PubSub::CountPatterns => {
                encoder.count(
                    tables
                        .find(Table::of(SubscriptionKind::Pattern), None)
                        .count(),
                );
            }
            // The client's `Subscriber` handles these.
            PubSub::Subscribe(..) | PubSub::Unsubscribe(..) => {}
        }
    }

    /// Subscribes the client with this `id`, and creates the topic if necessary.
    fn add(&self, name: &Name<'_>, id: u64, listener: &Rc<Listener>) {
        let table = &mut self.inner.borrow_mut().tables.topics[name.table as usize];
        let topics = table.entry(name.target.into()).or_default();
        let topic = topics.entry(name.text.into());
        let topic = topic.or_insert_with(|| Topic::new(name));
        topic.listeners.borrow_mut().insert(id, Rc::clone(listener));
    }

    /// Unsubscribes the client with this `id`, and drops the topic if it has no other subscriber.
    /// Returns `None` if there is no such topic.
    fn remove(&self, kind: SubscriptionKind, name: &[u8], id: u64) -> Option<()> {
        let name = Name::new(kind, name)?;
        let table = &mut self.inner.borrow_mut().tables.topics[name.table as usize];
        let topics = table.get_mut(name.target)?;
        let mut listeners = topics.get(name.text)?.listeners.borrow_mut();
        listeners.remove(&id);
        let is_unused = listeners.is_empty();
        drop(listeners);

        if is_unused {
            topics.remove(name.text);
        }
        if topics.is_empty() {
            table.remove(name.target);
        }
        Some(())
    }

    /// Sends one watcher the changes that it has missed in the range `places`, and then the event
    /// `current`. If the history lacks those changes, it sends only the event `missed`.
    ///
    /// It stops after about `PART_BYTES`, and then returns the last position sent. It returns
    /// `None` when it is done, and at once for a subscriber that is not a watcher.
    fn catch_up(
        &self,
        name: &Name<'_>,
        places: Range<Place>,
        listener: &Rc<Listener>,
    ) -> Option<Place> {
        if !name.table.has_watchers() {
            return None;
        }

        let Inner {
            history,
            batch,
            text,
            shard,
            ..
        } = &mut *self.inner.borrow_mut();
        let topic = Topic::private(name, listener);
        let is_watched = |key: &[u8]| {
            if name.table.has_patterns() {
                glob::matches(name.target, key)
            } else {
                name.target == key
            }
        };

        let changes = history.after(places.start);
        // A position that this node has not reached yet also counts as missed.
        let changes = changes.filter(|_| places.start <= places.end);
        let last = notice(places.end, changes.as_ref().map_or("missed", |_| "current"));
        for record in changes.into_iter().flatten() {
            if record.key.is_none_or(is_watched) {
                batch.add(&topic, record.key, format_record(&record, *shard, text));
                if listener.unread() >= PART_BYTES || listener.outbox.is_closed() {
                    batch.flush();
                    return Some(record.place);
                }
            }
        }

        batch.add(&topic, None, format_record(&last, *shard, text));
        batch.flush();
        None
    }
}

impl Inner {
    /// Closes the connections of the subscribers in these tables, which may have missed a message.
    fn cut_off(&mut self, tables: &[Table]) {
        self.batch.flush();
        for topic in self.tables.find(tables, None) {
            let listeners = topic.listeners.borrow();
            for listener in listeners.values() {
                listener.outbox.cut_off();
            }
        }
    }

    /// Sends a record to the watchers of its key, or to all watchers if it has none.
    fn notify_watchers(&mut self, record: &Record<'_>) {
        const TABLES: &[Table] = &[Table::Keys, Table::KeyPatterns];
        if self.tables.is_empty(TABLES) {
            return;
        }
        let text = format_record(record, self.shard, &mut self.text);
        for topic in self.tables.find(TABLES, record.key) {
            self.batch.add(topic, record.key, text);
        }
    }

    /// Sends Redis's two notifications for a change: the event on the key's channel, and the key on
    /// the event's channel.
    fn notify_keyspace(&mut self, key: &[u8], event: &str) {
        use Table::{NoticeChannels, NoticePatterns, Patterns};
        let selection = self.notifications;
        let (event_name, event) = (event, event.as_bytes());
        let channels = [(b'K', KEYSPACE, key, event), (b'E', KEYEVENT, event, key)];
        for (letter, prefix, subject, message) in channels {
            let is_selected =
                selection.is_some_and(|it| it.has(letter) && it.has_event(event_name));
            let tables: &[Table] = if is_selected {
                &[NoticeChannels, NoticePatterns, Patterns]
            } else {
                &[NoticeChannels, NoticePatterns]
            };
            if self.tables.is_empty(tables) {
                continue;
            }

            self.text.clear();
            self.text.extend(prefix.iter().chain(subject));
            // `CONFIG GET` does not show the default, so a client that adds its own letters cannot
            // keep it for the others. It stays for a name that asks for one event, or for a kind of
            // channel that the selection does not mention.
            let keeps_default = |name: &[u8]| {
                selection.is_none_or(|selection| {
                    (letter == b'E' && name == self.text)
                        || (!selection.has(letter) && name.starts_with(&prefix[..KIND_LEN]))
                })
            };
            for topic in self.tables.find(tables, Some(&self.text)) {
                if is_selected || keeps_default(&topic.name) {
                    self.batch.add(topic, Some(&self.text), message);
                }
            }
        }
    }
}

impl Tables {
    fn is_empty(&self, tables: &[Table]) -> bool {
        let mut tables = tables.iter();
        tables.all(|table| self.topics[*table as usize].is_empty())
    }

    fn topic(&self, name: &Name<'_>) -> Option<&Rc<Topic>> {
        self.topics[name.table as usize]
            .get(name.target)?
            .get(name.text)
    }

    /// The topics in `tables` that match `target`, a channel name or a key. Without a target, all
    /// topics in those tables.
    fn find<'a>(
        &'a self,
        tables: &'a [Table],
        target: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a Rc<Topic>> {
        let found = tables.iter().flat_map(move |table| {
            let all = &self.topics[*table as usize];
            let exact = target.filter(|_| !table.has_patterns());
            // A table of exact names needs one lookup. Otherwise every entry is a candidate.
            let scanned = exact.is_none().then_some(all).into_iter().flatten();
            let scanned = scanned.filter(move |(pattern, topics)| {
                target.is_none_or(|target| self.matching.matches(pattern, target, topics))
            });
            let exact = exact.and_then(|target| all.get(target));
            exact.into_iter().chain(scanned.map(|(_, topics)| topics))
        });
        found.flat_map(HashMap::values)
    }
}

/// The tables whose topics receive a published message. Those of watchers are not among them, so no
/// client can forge a change with `PUBLISH`.
fn publish_tables(is_sharded: bool) -> &'static [Table] {
    if is_sharded {
        &[Table::Shards]
    } else {
        &[
            Table::Channels,
            Table::NoticeChannels,
            Table::Patterns,
            Table::NoticePatterns,
        ]
    }
}

/// A record without a key, such as `missed`, which concerns a watcher whatever its key is.
fn notice(place: Place, event: &'static str) -> Record<'static> {
    Record {
        place,
        event,
        key: None,
    }
}

/// Formats a watcher's message in `text`, such as `57-1 set`, or `57-1@2 set` on shard 2.
fn format_record<'a>(record: &Record<'_>, shard: Option<u16>, text: &'a mut Vec<u8>) -> &'a [u8] {
    text.clear();
    push_decimal(text, record.place.index.cast_signed());
    text.push(b'-');
    push_decimal(text, record.place.number.cast_signed());
    if let Some(shard) = shard {
        text.push(b'@');
        push_decimal(text, shard.into());
    }
    text.push(b' ');
    text.extend(record.event.as_bytes());
    text
}
