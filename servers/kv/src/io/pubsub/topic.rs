//! The subscribers of one channel or pattern, and cheap fan-out to them.

use core::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use resp::Protocol;
use resp::encode::Encoder;
use tracing::debug;

use super::name::{Name, Table};
use crate::base::backlog::Share;
use crate::base::outbox::Outbox;

/// A subscriber with more unread bytes than this is cut off, as in Redis.
pub const UNREAD_BYTES_MAX: usize = 32 * 1024 * 1024;
/// What is unread beyond this takes of the room that all clients share. A subscriber that finds none is cut off.
const OWN_BYTES_MAX: usize = 32 * 1024;
/// A batch of messages is delivered when it reaches this size.
const BATCH_BYTES_MAX: usize = 16 * 1024;

/// A connection that hears messages.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) outbox: Rc<Outbox>,
    pub(super) protocol: Cell<Protocol>,
    pub(super) share: RefCell<Share>,
    /// Its sharded channels whose slots have left, until its connection has ended them.
    pub(super) moved: RefCell<Vec<Box<[u8]>>>,
}

impl Listener {
    pub(super) fn unread(&self) -> usize {
        let load = self.outbox.load();
        load.held + load.unread
    }

    /// Accounts for its unread bytes plus `more`. Returns whether there is room for them.
    pub(super) fn weigh(&self, more: usize) -> bool {
        let unread = self.unread() + more;
        let surplus = unread.saturating_sub(OWN_BYTES_MAX);
        let has_room = self.share.borrow_mut().set(surplus) || surplus == 0;
        has_room && unread <= UNREAD_BYTES_MAX
    }

    fn hear(&self, messages: &[u8]) {
        if self.weigh(messages.len()) {
            return self.outbox.push(messages);
        }
        debug!("cut off a subscriber that does not read its messages");
        self.outbox.cut_off();
        self.weigh(0);
    }
}

/// A channel or a pattern, and its subscribers by their ids.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: Box<[u8]>,
    table: Table,
    /// How much of the name stands before the key of a watcher.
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

    /// A topic for one listener, outside the tables.
    pub(super) fn private(name: &Name<'_>, listener: &Rc<Listener>) -> Rc<Self> {
        let topic = Self::new(name);
        topic.listeners.borrow_mut().insert(0, Rc::clone(listener));
        topic
    }
}

/// Messages that follow each other on one topic. Each subscriber gets them in one piece.
#[derive(Debug, Default)]
pub(super) struct Batch {
    topic: Option<Rc<Topic>>,
    resp2: Vec<u8>,
    /// Where each begins. RESP3 differs only in these bytes.
    starts: Vec<usize>,
    resp3: Vec<u8>,
    channel: Vec<u8>,
}

impl Batch {
    /// Adds a message. `target` is the channel that it came on, or its key if the topic is one of watchers.
    pub(super) fn add(&mut self, topic: &Rc<Topic>, target: Option<&[u8]>, message: &[u8]) {
        let is_same = (self.topic.as_ref()).is_some_and(|known| Rc::ptr_eq(known, topic));
        if !is_same || self.resp2.len() >= BATCH_BYTES_MAX {
            self.flush();
            self.topic = Some(Rc::clone(topic));
        }
        self.starts.push(self.resp2.len());
        let mut encoder = Encoder::new(&mut self.resp2, Protocol::Resp2);
        if topic.table.has_patterns() {
            self.channel.clear();
            self.channel.extend(&topic.name[..topic.prefix_len]);
            self.channel.extend(target.unwrap_or_default());
            encoder.encoded(b"*4\r\n$8\r\npmessage\r\n");
            encoder.bulk(&topic.name);
            encoder.bulk(&self.channel);
        } else {
            encoder.encoded(match topic.table == Table::Shards {
                true => b"*3\r\n$8\r\nsmessage\r\n",
                false => b"*3\r\n$7\r\nmessage\r\n",
            });
            encoder.bulk(&topic.name);
        }
        encoder.bulk(message);
    }

    /// Hands the messages to the subscribers.
    pub(super) fn flush(&mut self) {
        let Some(topic) = self.topic.take() else {
            return;
        };
        self.resp3.clone_from(&self.resp2);
        for start in self.starts.drain(..) {
            self.resp3[start] = b'>';
        }
        for listener in topic.listeners.borrow().values() {
            listener.hear(match listener.protocol.get() {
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
            listener.hear(&vec![0; unread_max]);
            assert!(!listener.outbox.is_closed());
            listener.hear(&[0]);
            assert!(listener.outbox.is_closed());
        }
    }
}
