//! The subscribers of one channel or pattern (a *topic*), and cheap fan-out to them.
//!
//! As entries are applied, the node's `Hub` finds the topics that each message matches, and adds
//! the message to a `Batch`. The batch encodes it once, and copies the bytes into the outbox (the
//! reply buffer) of each `Listener`. A subscriber that does not read its messages is disconnected.
//!
//! A *watcher* is a client that subscribes to the changes of a key; see the [parent module](super).

use core::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use resp::Protocol;
use resp::encode::Encoder;
use tracing::debug;

use super::name::{Name, Table};
use crate::base::backlog::Share;
use crate::base::outbox::Outbox;

/// A subscriber with more unread bytes than this is disconnected, as in Redis.
pub const UNREAD_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Unread bytes beyond this count against the budget that all clients share. A subscriber that
/// needs that budget when it is used up is disconnected.
const OWN_BYTES_MAX: usize = 32 * 1024;
/// A batch of messages is delivered when it reaches this size.
const BATCH_BYTES_MAX: usize = 16 * 1024;

/// The receiving end of a subscriber's connection, which all its topics share.
#[derive(Debug)]
pub(super) struct Listener {
    /// The connection's reply buffer.
    pub(super) outbox: Rc<Outbox>,
    pub(super) protocol: Cell<Protocol>,
    /// The connection's part of the shared budget, for its unread messages.
    pub(super) share: RefCell<Share>,
    /// Sharded channels whose slots have moved away, and from which the connection has yet to
    /// unsubscribe.
    pub(super) moved: RefCell<Vec<Box<[u8]>>>,
}

impl Listener {
    /// The bytes that are buffered for the client, including those behind a pending reply.
    pub(super) fn unread(&self) -> usize {
        let load = self.outbox.load();
        load.held + load.unread
    }

    /// Charges the unread bytes plus `more` to the shared budget. Returns whether they are within
    /// the limits.
    pub(super) fn account_unread(&self, more: usize) -> bool {
        let unread = self.unread() + more;
        let surplus = unread.saturating_sub(OWN_BYTES_MAX);
        let has_room = self.share.borrow_mut().set(surplus) || surplus == 0;
        has_room && unread <= UNREAD_BYTES_MAX
    }

    /// Queues encoded messages for the client, or disconnects it if it has too much unread.
    fn deliver(&self, messages: &[u8]) {
        if self.account_unread(messages.len()) {
            return self.outbox.push(messages);
        }
        debug!("cut off a subscriber that does not read its messages");
        self.outbox.cut_off();
        // Release the budget that was charged for these messages.
        self.account_unread(0);
    }
}

/// A channel or a pattern, and its subscribers by their ids.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: Box<[u8]>,
    /// The kind of subscription, which decides the form of its messages.
    table: Table,
    /// The length of a watcher's `__changes@PLACE__:` prefix in the name; 0 for other topics.
    /// `PLACE` is the log position after which the watcher wants changes.
    prefix_len: usize,
    pub(super) listeners: RefCell<HashMap<u64, Rc<Listener>>>,
}

impl Topic {
    pub(super) fn new(name: &Name<'_>) -> Rc<Self> {
        Rc::new(Self {
            name: name.text.into(),
            table: name.table,
            prefix_len: name.text.len() - name.target.len(),
            listeners: RefCell::default(),
        })
    }

    /// A temporary topic outside the hub's tables, for sending messages to a single listener.
    pub(super) fn private(name: &Name<'_>, listener: &Rc<Listener>) -> Rc<Self> {
        let topic = Self::new(name);
        topic.listeners.borrow_mut().insert(0, Rc::clone(listener));
        topic
    }
}

/// Consecutive messages on one topic. They are encoded once, and each subscriber gets them all with
/// a single copy.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The topic of the pending messages; `None` if there are none.
    topic: Option<Rc<Topic>>,
    /// The pending messages, encoded in RESP2.
    resp2: Vec<u8>,
    /// The offset of each message. RESP3 differs only in the type byte there: `>` in place of `*`.
    starts: Vec<usize>,
    /// A reusable buffer for the messages in RESP3.
    resp3: Vec<u8>,
    /// A reusable buffer for the channel name in a pattern's message.
    channel: Vec<u8>,
}

impl Batch {
    /// Adds a message, after delivering the batch if it is full or has another topic. `target` is
    /// the channel on which the message was published, or the changed key for a watcher.
    pub(super) fn add(&mut self, topic: &Rc<Topic>, target: Option<&[u8]>, message: &[u8]) {
        let is_same = self
            .topic
            .as_ref()
            .is_some_and(|current| Rc::ptr_eq(current, topic));
        if !is_same || self.resp2.len() >= BATCH_BYTES_MAX {
            self.flush();
            self.topic = Some(Rc::clone(topic));
        }

        self.starts.push(self.resp2.len());
        let mut encoder = Encoder::new(&mut self.resp2, Protocol::Resp2);
        if topic.table.has_patterns() {
            // A pattern's message also names the channel that matched. For a watcher, that is the
            // pattern's prefix followed by the key.
            self.channel.clear();
            self.channel.extend(&topic.name[..topic.prefix_len]);
            self.channel.extend(target.unwrap_or_default());
            encoder.encoded(b"*4\r\n$8\r\npmessage\r\n");
            encoder.bulk(&topic.name);
            encoder.bulk(&self.channel);
        } else {
            encoder.encoded(if topic.table == Table::Shards {
                b"*3\r\n$8\r\nsmessage\r\n"
            } else {
                b"*3\r\n$7\r\nmessage\r\n"
            });
            encoder.bulk(&topic.name);
        }
        encoder.bulk(message);
    }

    /// Delivers the pending messages to the topic's subscribers.
    pub(super) fn flush(&mut self) {
        let Some(topic) = self.topic.take() else {
            return;
        };
        self.resp3.clone_from(&self.resp2);
        for start in self.starts.drain(..) {
            self.resp3[start] = b'>';
        }
        for listener in topic.listeners.borrow().values() {
            listener.deliver(match listener.protocol.get() {
                Protocol::Resp2 => &self.resp2,
                Protocol::Resp3 => &self.resp3,
            });
        }
        self.resp2.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::backlog::{BACKLOG_BYTES_MAX, Backlog};

    #[test]
    fn a_subscriber_keeps_32_mib_unread_or_32_kib_when_others_have_all_the_room() {
        for (taken, unread_max) in [(0, 32 << 20), (BACKLOG_BYTES_MAX, 32 << 10)] {
            let backlog = Backlog::default();
            let mut others = backlog.share();
            others.set(taken);
            let listener = Listener {
                outbox: Rc::default(),
                protocol: Cell::default(),
                share: RefCell::new(backlog.share()),
                moved: RefCell::default(),
            };
            listener.deliver(&vec![0; unread_max]);
            assert!(!listener.outbox.is_closed());
            listener.deliver(&[0]);
            assert!(listener.outbox.is_closed());
        }
    }
}
