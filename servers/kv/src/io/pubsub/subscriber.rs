//! The subscriptions of one client.

use core::cell::{Cell, RefCell};
use core::ops::Range;
use std::collections::BTreeSet;
use std::rc::Rc;

use resp::Protocol;
use resp::encode::Encoder;

use super::topic::Listener;
use super::{Hub, Name, Place};
use crate::base::backlog::{Backlog, KEPT_BYTES_MAX, Share};
use crate::base::outbox::Outbox;
use crate::state::command::Audience;

/// The most bytes that the subscriptions of one client take. Each counts 256 besides its name.
pub const SUBSCRIBED_BYTES_MAX: usize = 32 * 1024 * 1024;
const SUBSCRIPTION_BYTES: usize = 256;

const AUDIENCES: [Audience; 3] = [Audience::Channel, Audience::Pattern, Audience::Shard];

/// What a client has subscribed to. That ends when this is dropped.
#[derive(Debug)]
pub struct Subscriber {
    hub: Rc<Hub>,
    id: u64,
    listener: Rc<Listener>,
    /// For each audience.
    names: [BTreeSet<Box<[u8]>>; 3],
    size: usize,
    /// Many subscriptions take of the room that all clients share.
    share: Share,
}

impl Subscriber {
    /// The client with this id, without subscriptions.
    pub fn new(hub: &Rc<Hub>, id: u64, outbox: &Rc<Outbox>, backlog: &Backlog) -> Self {
        let listener = Listener {
            outbox: Rc::clone(outbox),
            protocol: Cell::default(),
            share: RefCell::new(backlog.share()),
            moved: RefCell::default(),
        };
        Self {
            hub: Rc::clone(hub),
            id,
            listener: Rc::new(listener),
            names: Default::default(),
            size: 0,
            share: backlog.share(),
        }
    }

    /// Sets the RESP version of its messages.
    pub fn speak(&self, protocol: Protocol) {
        self.listener.protocol.set(protocol);
    }

    /// Updates its count of unread bytes after it has read some messages.
    pub fn weigh(&self) {
        self.listener.weigh(0);
    }

    /// How many channels, patterns and sharded channels it has.
    pub fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }

    /// How many bytes its subscriptions take.
    pub fn size(&self) -> usize {
        self.size
    }

    /// How many bytes a subscription takes.
    pub fn size_of(name: &[u8]) -> usize {
        SUBSCRIPTION_BYTES + name.len()
    }

    /// Confirms a subscription, and returns the place from which it has to
    /// [catch up](Self::catch_up).
    pub fn subscribe(&mut self, audience: Audience, name: &Name<'_>, now: Place) -> Place {
        let is_new = self.names[audience as usize].insert(name.text.into());
        self.confirm(audience, "subscribe", Some(name.text));
        if is_new {
            self.resize(self.size + Self::size_of(name.text));
        }
        name.after.filter(|_| is_new).unwrap_or(now)
    }

    /// Tells a watcher the next part of what it has missed, and returns where to go on. After the
    /// last part the subscription is live.
    pub fn catch_up(&self, name: &Name<'_>, places: Range<Place>) -> Option<Place> {
        let heard = self.hub.catch_up(name, places, &self.listener);
        if heard.is_none() {
            self.hub.add(name, self.id, &self.listener);
        }
        heard
    }

    /// Tells a watcher, in place of catching up, that this node has no leader.
    pub fn turn_away(&self, name: &Name<'_>, heard: Place) {
        self.hub.turn_away(name, heard, &self.listener);
    }

    /// Ends a subscription, if there is one, and confirms it.
    pub fn unsubscribe(&mut self, audience: Audience, name: &[u8]) {
        if self.names[audience as usize].remove(name) {
            self.resize(self.size - Self::size_of(name));
            self.hub.remove(audience, name, self.id);
        }
        self.confirm(audience, "unsubscribe", Some(name));
    }

    /// Ends the subscriptions to sharded channels whose slots have left.
    pub fn drop_moved(&mut self) {
        for name in self.listener.moved.take() {
            self.unsubscribe(Audience::Shard, &name);
        }
    }

    /// Ends all subscriptions of a kind.
    pub fn unsubscribe_all(&mut self, audience: Audience) {
        let names = self.names[audience as usize].clone();
        if names.is_empty() {
            self.confirm(audience, "unsubscribe", None);
        }
        for name in names {
            self.unsubscribe(audience, &name);
        }
    }

    fn resize(&mut self, size: usize) {
        self.size = size;
        self.share.set(size.saturating_sub(KEPT_BYTES_MAX));
    }

    fn confirm(&self, audience: Audience, verb: &str, name: Option<&[u8]>) {
        let [channels, patterns, shards] = self.counts();
        let (letter, count) = match audience {
            Audience::Channel => ("", channels + patterns),
            Audience::Pattern => ("p", channels + patterns),
            Audience::Shard => ("s", shards),
        };
        let protocol = self.listener.protocol.get();
        self.listener.outbox.reply(|out| {
            let mut encoder = Encoder::new(out, protocol);
            encoder.encoded(match protocol {
                Protocol::Resp2 => b"*3\r\n",
                Protocol::Resp3 => b">3\r\n",
            });
            encoder.bulk([letter, verb].concat().as_bytes());
            encoder.bulk_or_null(name);
            encoder.count(count);
        });
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        for (audience, names) in AUDIENCES.into_iter().zip(&self.names) {
            for name in names {
                self.hub.remove(audience, name, self.id);
            }
        }
    }
}
