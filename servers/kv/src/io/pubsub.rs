//! Publish/subscribe and keyspace notifications.
//!
//! A published message is a log entry, and each node notifies its own subscribers as it applies
//! entries. So all subscribers see the same committed messages in the same order, and a follower's
//! subscribers cost the leader nothing.
//!
//! A watcher subscribes to `__changes@PLACE__:KEY`, and receives each change of the key after that
//! [`Place`], together with the change's position. After a disconnect it resumes from the last
//! position it saw, at any node. That node replays the missed changes from its history, or reports
//! that the history does not reach back far enough.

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
use crate::state::command::{Audience, PubSub, Write};
use crate::state::store::{Item, Store};
pub use history::Place;
use history::{History, Record};
use matching::Matching;
pub use name::Name;
use name::{KEYEVENT, KEYSPACE, Table};
pub(crate) use outgoing::{Cursor, Outgoing};
pub use subscriber::{SUBSCRIBED_BYTES_MAX, Subscriber};
pub use topic::UNREAD_BYTES_MAX;
use topic::{Batch, Listener, Topic};

/// The history takes this share of the memory that the log may take. A change needs much less room than its entry.
const HISTORY_SHARE: usize = 8;

/// The last event that a watcher hears from a node without a leader.
const LEADERLESS: &str = "leaderless";

/// A watcher is told its history in parts of about this size, each after the one before has left.
const PART_BYTES: usize = 256 * 1024;

/// The subscriptions of one node.
#[derive(Debug)]
pub struct Hub(RefCell<Inner>, RefCell<Outgoing>);

#[derive(Debug)]
struct Inner {
    tables: Tables,
    history: History,
    batch: Batch,
    /// Room for the text of a message.
    text: Vec<u8>,
    /// The shard that places name.
    shard: Option<u16>,
}

/// Things by their names.
type Named<T> = HashMap<Box<[u8]>, T>;

/// For each table, the topics by their targets and then by their names: watchers of one key may name different places.
#[derive(Debug, Default)]
struct Tables([Named<Named<Rc<Topic>>>; Table::COUNT], Matching);

impl Hub {
    /// Creates the hub of a node whose log window holds `window_len` bytes.
    pub fn new(window_len: usize) -> Rc<Self> {
        let inner = Inner {
            tables: Tables::default(),
            history: History::new(window_len / HISTORY_SHARE),
            batch: Batch::default(),
            text: Vec::new(),
            shard: None,
        };
        Rc::new(Self(RefCell::new(inner), RefCell::default()))
    }

    /// The messages for other shards.
    pub(crate) fn outgoing(&self) -> RefMut<'_, Outgoing> {
        self.1.borrow_mut()
    }

    /// An entry was applied to the map, whose [news](Store::news) say what it did.
    pub fn hear(&self, entry: LogIndex, store: &Store) {
        if self.0.borrow().shard.is_none() && store.shard().is_some() {
            self.follow(entry, store);
        }
        let inner = &mut *self.0.borrow_mut();
        inner.tables.1.begin();
        for item in store.news() {
            match item {
                Item::Changed { key, event } => {
                    let record = inner.history.push(entry, event, Some(key));
                    inner.tell_watchers(&record);
                    inner.notify(key, event.as_bytes());
                }
                Item::Left(slots) => inner.leave(entry, |slot| slots.contains(slot)),
                Item::Arrived(slots) => inner.arrive(entry, slots),
                Item::Relayed { has_gap: false } => {}
                Item::Relayed { has_gap: true } => inner.cut_off(published(false)),
                Item::Cleared => {
                    let record = inner.history.push(entry, "flushall", None);
                    inner.tell_watchers(&record);
                }
                Item::Published {
                    channel,
                    message,
                    is_sharded,
                } => {
                    let topics = inner.tables.find(published(is_sharded), Some(channel));
                    topics.for_each(|topic| inner.batch.add(topic, Some(channel), message));
                }
            }
        }
    }

    /// A snapshot has replaced the map, up to this entry. Watchers are told that they missed something. Other subscribers are cut
    /// off, as that is how clients of Redis learn it.
    pub fn skip_to(&self, last: LogIndex) {
        let inner = &mut *self.0.borrow_mut();
        let place = Place::behind(last);
        inner.history.restart(place);
        inner.tell_watchers(&notice(place, "missed"));
        inner.cut_off(&[published(false), published(true)].concat());
    }

    /// Tells the watchers that this node may lack changes after `now`.
    pub fn tell_leaderless(&self, now: Place) {
        let inner = &mut *self.0.borrow_mut();
        inner.tell_watchers(&notice(now, LEADERLESS));
        inner.batch.flush();
    }

    /// Sends a message of this node alone, which is not in the log.
    pub fn announce(&self, channel: &[u8], message: &[u8]) {
        let inner = &mut *self.0.borrow_mut();
        inner.tables.1.begin();
        for topic in inner.tables.find(published(false), Some(channel)) {
            inner.batch.add(topic, Some(channel), message);
        }
        inner.batch.flush();
    }

    /// Hands on what was heard. It has to be called before clients are served again.
    pub fn flush(&self) {
        self.0.borrow_mut().batch.flush();
    }

    /// What the client of a write hears. For a message that is how many subscribers it has on this node.
    pub fn reply_to(&self, write: &Write<'_>) -> Reply {
        let Write::Publish {
            channel,
            is_sharded,
            ..
        } = *write
        else {
            return Reply::Outcome;
        };
        let inner = self.0.borrow();
        let topics = inner.tables.find(published(is_sharded), Some(channel));
        Reply::Count(topics.map(|topic| topic.listeners.borrow().len()).sum())
    }

    /// Answers `PUBSUB` for this node.
    pub fn answer(&self, question: &PubSub<'_>, encoder: &mut Encoder<'_>) {
        let tables = &self.0.borrow().tables;
        match *question {
            PubSub::Channels(audience, pattern) => {
                let topics = tables.find(Table::of(audience), None);
                let topics = topics
                    .filter(|topic| crate::state::answer::matches(pattern, &topic.name, encoder));
                let topics: Vec<_> = topics.collect();
                encoder.array(topics.len());
                topics.iter().for_each(|topic| encoder.bulk(&topic.name));
            }
            PubSub::Count(audience, names) => {
                encoder.array(2 * names.len());
                for name in names.iter() {
                    let topic = Name::new(audience, name).and_then(|name| tables.topic(&name));
                    encoder.bulk(name);
                    encoder.count(topic.map_or(0, |topic| topic.listeners.borrow().len()));
                }
            }
            PubSub::CountPatterns => {
                encoder.count(tables.find(Table::of(Audience::Pattern), None).count());
            }
            // These are for a subscriber.
            PubSub::Subscribe(..) | PubSub::Unsubscribe(..) => {}
        }
    }

    fn add(&self, name: &Name<'_>, id: u64, listener: &Rc<Listener>) {
        let table = &mut self.0.borrow_mut().tables.0[name.table as usize];
        let topics = table.entry(name.target.into()).or_default();
        let topic = topics.entry(name.text.into());
        let topic = topic.or_insert_with(|| Topic::new(name));
        topic.listeners.borrow_mut().insert(id, Rc::clone(listener));
    }

    fn remove(&self, audience: Audience, name: &[u8], id: u64) -> Option<()> {
        let name = Name::new(audience, name)?;
        let table = &mut self.0.borrow_mut().tables.0[name.table as usize];
        let topics = table.get_mut(name.target)?;
        let mut listeners = topics.get(name.text)?.listeners.borrow_mut();
        listeners.remove(&id);
        let is_unheard = listeners.is_empty();
        drop(listeners);
        if is_unheard {
            topics.remove(name.text);
        }
        if topics.is_empty() {
            table.remove(name.target);
        }
        Some(())
    }

    /// Tells one watcher the changes between two places and then `current`, or `missed` if they
    /// are not known here. If it stops after a part, it returns the last place told.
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
        } = &mut *self.0.borrow_mut();
        let topic = Topic::private(name, listener);
        let is_meant = |key: &[u8]| match name.table.has_patterns() {
            true => glob::matches(name.target, key),
            false => name.target == key,
        };
        let known = history.after(places.start);
        let known = known.filter(|_| places.start <= places.end);
        let last = notice(places.end, known.as_ref().map_or("missed", |_| "current"));
        for record in known.into_iter().flatten() {
            if record.key.is_none_or(is_meant) {
                batch.add(&topic, record.key, describe(&record, *shard, text));
                if listener.unread() >= PART_BYTES || listener.outbox.is_closed() {
                    batch.flush();
                    return Some(record.place);
                }
            }
        }
        batch.add(&topic, None, describe(&last, *shard, text));
        batch.flush();
        None
    }

    /// Tells a new watcher that this node has no leader.
    fn turn_away(&self, name: &Name<'_>, place: Place, listener: &Rc<Listener>) {
        if name.table.has_watchers() {
            let Inner {
                batch, text, shard, ..
            } = &mut *self.0.borrow_mut();
            let text = describe(&notice(place, LEADERLESS), *shard, text);
            batch.add(&Topic::private(name, listener), None, text);
            batch.flush();
        }
    }
}

impl Inner {
    /// Closes the connections of the subscribers in these tables, which may have missed a message.
    fn cut_off(&mut self, tables: &[Table]) {
        self.batch.flush();
        for topic in self.tables.find(tables, None) {
            let listeners = topic.listeners.borrow();
            listeners.values().for_each(|it| it.outbox.cut_off());
        }
    }

    fn tell_watchers(&mut self, record: &Record<'_>) {
        const TABLES: &[Table] = &[Table::Keys, Table::KeyPatterns];
        if self.tables.is_empty(TABLES) {
            return;
        }
        let text = describe(record, self.shard, &mut self.text);
        for topic in self.tables.find(TABLES, record.key) {
            self.batch.add(topic, record.key, text);
        }
    }

    /// Tells of a change as Redis does.
    fn notify(&mut self, key: &[u8], event: &[u8]) {
        const TABLES: &[Table] = &[Table::NoticeChannels, Table::NoticePatterns];
        if self.tables.is_empty(TABLES) {
            return;
        }
        for (prefix, subject, message) in [(KEYSPACE, key, event), (KEYEVENT, event, key)] {
            self.text.clear();
            self.text.extend(prefix.iter().chain(subject));
            for topic in self.tables.find(TABLES, Some(&self.text)) {
                self.batch.add(topic, Some(&self.text), message);
            }
        }
    }
}

impl Tables {
    fn is_empty(&self, tables: &[Table]) -> bool {
        let mut tables = tables.iter();
        tables.all(|table| self.0[*table as usize].is_empty())
    }

    fn topic(&self, name: &Name<'_>) -> Option<&Rc<Topic>> {
        self.0[name.table as usize].get(name.target)?.get(name.text)
    }

    /// The topics of some tables that hear of a target; all of them without one.
    fn find<'a>(
        &'a self,
        tables: &'a [Table],
        target: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a Rc<Topic>> {
        let found = tables.iter().flat_map(move |table| {
            let all = &self.0[*table as usize];
            let exact = target.filter(|_| !table.has_patterns());
            let tried = exact.is_none().then_some(all).into_iter().flatten();
            let tried = tried.filter(move |(pattern, topics)| {
                target.is_none_or(|target| self.1.matches(pattern, target, topics))
            });
            let exact = exact.and_then(|target| all.get(target));
            exact.into_iter().chain(tried.map(|(_, topics)| topics))
        });
        found.flat_map(HashMap::values)
    }
}

/// The tables that hear a published message. Watchers hear none, so no client can make up a change.
fn published(is_sharded: bool) -> &'static [Table] {
    match is_sharded {
        true => &[Table::Shards],
        false => &[
            Table::Channels,
            Table::NoticeChannels,
            Table::Patterns,
            Table::NoticePatterns,
        ],
    }
}

/// Something that a watcher hears whatever its key is.
fn notice(place: Place, event: &'static str) -> Record<'static> {
    let key = None;
    Record { place, event, key }
}

/// The message of a watcher: the place, a blank, the event.
fn describe<'a>(record: &Record<'_>, shard: Option<u16>, text: &'a mut Vec<u8>) -> &'a [u8] {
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
