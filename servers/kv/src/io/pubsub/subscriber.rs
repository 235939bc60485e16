//! The subscriptions of one client.
//!
//! A connection creates its [`Subscriber`] at its first subscribe command. The subscriber sends the
//! confirmations, accounts for the memory of the names, and registers them in the node's [`Hub`],
//! which delivers the messages.
//!
//! A *watcher* subscribes to the changes of a key, and may resume from an earlier position in the
//! log (a [`Place`]). It has to catch up on past changes before its subscription goes live.

use core::cell::{Cell, RefCell};
use core::ops::Range;
use std::collections::BTreeSet;
use std::rc::Rc;

use resp::Protocol;
use resp::encode::Encoder;

use super::topic::{Listener, Topic};
use super::{Hub, LEADERLESS, Name, Place, format_record, notice};
use crate::base::backlog::{Backlog, KEPT_BYTES_MAX, Share};
use crate::base::outbox::Outbox;
use crate::state::command::SubscriptionKind;

/// The memory limit for the subscriptions of one client.
pub const SUBSCRIBED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The memory that is counted for a subscription, besides its name.
const SUBSCRIPTION_BYTES: usize = 256;

/// The kinds of subscription, in the order of `Subscriber::names`.
const KINDS: [SubscriptionKind; 3] = [
    SubscriptionKind::Channel,
    SubscriptionKind::Pattern,
    SubscriptionKind::Shard,
];

/// The subscriptions of one client. Dropping this ends them all.
#[derive(Debug)]
pub struct Subscriber {
    hub: Rc<Hub>,
    /// The client's id.
    id: u64,
    /// The part of the connection to which the hub delivers messages.
    listener: Rc<Listener>,
    /// The subscribed names, indexed by `SubscriptionKind`: channels, patterns and sharded
    /// channels.
    names: [BTreeSet<Box<[u8]>>; 3],
    /// The memory that is counted for all subscriptions, in bytes.
    size: usize,
    /// Memory beyond `KEPT_BYTES_MAX` counts against the budget that all clients share.
    share: Share,
}

impl Subscriber {
    /// A subscriber for the client with this id, without subscriptions yet.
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

    /// Sets the RESP version in which the client receives messages.
    pub fn set_protocol(&self, protocol: Protocol) {
        self.listener.protocol.set(protocol);
    }

    /// Updates the client's share of the backlog, after it has read some messages.
    pub fn account_unread(&self) {
        self.listener.account_unread(0);
    }

    /// The numbers of subscribed channels, patterns and sharded channels.
    pub fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }

    /// The memory that is counted for all its subscriptions, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// The memory that is counted for a subscription to `name`, in bytes.
    pub fn size_of(name: &[u8]) -> usize {
        SUBSCRIPTION_BYTES + name.len()
    }

    /// Records and confirms a subscription. It receives no messages until the caller has let it
    /// [catch up](Self::catch_up) from the returned position. `now` is the current position in the
    /// log.
    pub fn subscribe(&mut self, kind: SubscriptionKind, name: &Name<'_>, now: Place) -> Place {
        let is_new = self.names[kind as usize].insert(name.text.into());
        self.confirm(kind, "subscribe", Some(name.text));
        if is_new {
            self.resize(self.size + Self::size_of(name.text));
        }
        // A repeated subscription is already live, so it must not get old changes again.
        name.after.filter(|_| is_new).unwrap_or(now)
    }

    /// Sends a watcher the next part of the changes that it missed, and returns the position from
    /// which to continue. After the last part, or at once for a subscriber that is not a watcher,
    /// it makes the subscription live and returns `None`.
    pub fn catch_up(&self, name: &Name<'_>, places: Range<Place>) -> Option<Place> {
        let resume_at = self.hub.catch_up(name, places, &self.listener);
        if resume_at.is_none() {
            self.hub.add(name, self.id, &self.listener);
        }
        resume_at
    }

    /// Tells a watcher that this node has no leader, instead of letting it catch up. `place` is the
    /// position from which it can resume elsewhere. Other subscribers get nothing.
    pub fn send_leaderless(&self, name: &Name<'_>, place: Place) {
        if name.table.has_watchers() {
            let inner = &mut *self.hub.inner.borrow_mut();
            let text = format_record(&notice(place, LEADERLESS), inner.shard, &mut inner.text);
            inner
                .batch
                .add(&Topic::private(name, &self.listener), None, text);
            inner.batch.flush();
        }
    }

    /// Ends a subscription, if there is one, and confirms it.
    pub fn unsubscribe(&mut self, kind: SubscriptionKind, name: &[u8]) {
        if self.names[kind as usize].remove(name) {
            self.resize(self.size - Self::size_of(name));
            self.hub.remove(kind, name, self.id);
        }
        self.confirm(kind, "unsubscribe", Some(name));
    }

    /// Ends the subscriptions to sharded channels whose slots have moved to another shard.
    pub fn drop_moved(&mut self) {
        for name in self.listener.moved.take() {
            self.unsubscribe(SubscriptionKind::Shard, &name);
        }
    }

    /// Ends all subscriptions of one kind. As in Redis, it sends a confirmation even if there are
    /// none.
    pub fn unsubscribe_all(&mut self, kind: SubscriptionKind) {
        let names = self.names[kind as usize].clone();
        if names.is_empty() {
            self.confirm(kind, "unsubscribe", None);
        }
        for name in names {
            self.unsubscribe(kind, &name);
        }
    }

    /// Sets the memory of all subscriptions, and charges the excess to the shared budget.
    fn resize(&mut self, size: usize) {
        self.size = size;
        self.share.set(size.saturating_sub(KEPT_BYTES_MAX));
    }

    /// Sends the confirmation of a `subscribe` or `unsubscribe`, with the number of subscriptions
    /// that the client now has. As in Redis, sharded channels are counted separately.
    fn confirm(&self, kind: SubscriptionKind, verb: &str, name: Option<&[u8]>) {
        let [channels, patterns, shards] = self.counts();
        let (prefix, count) = match kind {
            SubscriptionKind::Channel => ("", channels + patterns),
            SubscriptionKind::Pattern => ("p", channels + patterns),
            SubscriptionKind::Shard => ("s", shards),
        };
        let protocol = self.listener.protocol.get();
        self.listener.outbox.reply(|out| {
            let mut encoder = Encoder::new(out, protocol);
            // The header of three items: an array in RESP2, and a push message in RESP3.
            encoder.encoded(match protocol {
                Protocol::Resp2 => b"*3\r\n",
                Protocol::Resp3 => b">3\r\n",
            });
            encoder.bulk([prefix, verb].concat().as_bytes());
            encoder.bulk_or_null(name);
            encoder.count(count);
        });
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        for (kind, names) in KINDS.into_iter().zip(&self.names) {
            for name in names {
                self.hub.remove(kind, name, self.id);
            }
        }
    }
}
