//! Serves the commands that begin and end subscriptions. Any node takes them.
//!
//! A *watcher* subscribes to the changes of keys, and may ask for those since an earlier position
//! in the log. Sending that history can take several attempts at the same request, so the progress
//! is kept in the client.
//!
//! `Service::serve` calls this module for `SUBSCRIBE`, `UNSUBSCRIBE` and their variants. A `Place`
//! is a position in the log's sequence of changes. A request that returns `Later`, `Behind` or
//! `NoRoom` stays in the connection's buffer, and is served again.

use core::cell::RefMut;
use core::time::Duration;

use resp::decode::Args;

use super::{PROCEED, Served, Service};
use crate::base::backlog::KEPT_BYTES_MAX;
use crate::base::watch::Instant;
use crate::io::pubsub::{Name, Place, SUBSCRIBED_BYTES_MAX, Subscriber};
use crate::io::session::Next;
use crate::run::routing::live_leader;
use crate::state::command::{Command, PubSub, Session, SubscriptionKind};
use crate::state::store::Shard;

/// How long a subscription waits for this node to catch up, or to find a leader.
const WAITING_TIME_MAX: Duration = Duration::from_secs(5);

impl Service<'_> {
    /// Subscribes to the channels or patterns in `texts`, or continues an earlier attempt at the
    /// same request.
    pub(super) fn subscribe(&mut self, kind: SubscriptionKind, texts: Args<'_>) -> Served {
        // Each part of a watcher's history has to be sent before the next one is built.
        let load = self.outbox.load();
        if self.client.subscribing.get().sent_until.is_some() && load.waiting + load.unread > 0 {
            return Served::Later;
        }

        // `progress.done` counts the names that are complete, and `progress.sent_until` says how
        // far the history of the next name has been sent.
        let mut progress = self.client.subscribing.take();
        let texts = texts.skip(progress.done);
        let shard = self.engine.store().shard().map(Shard::id);
        let names = texts
            .iter()
            .map(|text| Some(Name::new(kind, text)?.at(shard)));
        let Some(names) = names.collect::<Option<Vec<_>>>() else {
            return self.refuse(
                "ERR a watcher subscribes to __changes@now__:KEY, or names a position as in __changes@17-1__:KEY",
            );
        };

        let added: usize = texts.iter().map(Subscriber::size_of).sum();
        let size = self.subscriber().size() + added;
        let is_too_much =
            size > SUBSCRIBED_BYTES_MAX || (size > KEPT_BYTES_MAX && !self.node.backlog.has_room());
        // A subscription that is partway through its history is confirmed already.
        if is_too_much && progress.sent_until.is_none() {
            return self.refuse("ERR there is no room for more subscriptions of this client");
        }

        // A node that has just started applies entries whose messages the client may have received
        // before. So wait a while for it to catch up, to find a leader, and to reach the positions
        // that watchers ask for.
        let has_caught_up = self.engine.has_caught_up();
        let applied_position = Place::after_entry(self.engine.applied());
        let is_leaderless = live_leader(self.engine).is_none();
        let is_behind = !has_caught_up
            || is_leaderless
            || names.iter().any(|name| name.after > Some(applied_position));
        if is_behind && progress.since.get_or_insert_with(Instant::now).elapsed() < WAITING_TIME_MAX
        {
            self.client.subscribing.set(progress);
            return Served::Behind;
        }
        if !has_caught_up {
            // Client libraries subscribe again after a broken connection, but not after an error.
            self.refuse("LOADING this node has not caught up with its group since it started");
            return Served::Yes(Next::Close);
        }

        for name in &names {
            // Serving a watcher may scan the whole history.
            if !self.node.effort.has_time() {
                self.client.subscribing.set(progress);
                return Served::NoRoom;
            }

            let start = Instant::now();
            let mut subscriber = self.subscriber();
            let sent_until = progress.sent_until.take();
            let sent_until =
                sent_until.unwrap_or_else(|| subscriber.subscribe(kind, name, applied_position));
            if is_leaderless {
                subscriber.send_leaderless(name, sent_until);
            } else {
                progress.sent_until = subscriber.catch_up(name, sent_until..applied_position);
            }
            self.node.effort.spend(start.elapsed());
            if progress.sent_until.is_some() {
                self.client.subscribing.set(progress);
                return Served::Later;
            }
            progress.done += 1;
        }

        // Without a leader no messages would arrive, so make the client reconnect.
        if is_leaderless {
            Served::Yes(Next::Close)
        } else {
            PROCEED
        }
    }

    /// Ends the named subscriptions, or all of this kind if `names` is empty.
    pub(super) fn unsubscribe(&mut self, kind: SubscriptionKind, names: Args<'_>) -> Served {
        let mut subscriber = self.subscriber();
        if names.is_empty() {
            subscriber.unsubscribe_all(kind);
        }
        for name in names.iter() {
            subscriber.unsubscribe(kind, name);
        }
        PROCEED
    }

    /// Limits the commands of a RESP2 subscriber, which could not tell replies from messages.
    /// `None` if the command is served as usual.
    pub(super) fn restrict_subscriber(&mut self, command: &Command<'_>) -> Option<Served> {
        match command {
            Command::PubSub(PubSub::Subscribe(..) | PubSub::Unsubscribe(..))
            | Command::Session(Session::Quit | Session::Reset) => None,
            Command::Session(Session::Ping(text)) => Some(self.reply(|encoder| {
                encoder.array(2);
                encoder.bulk(b"pong");
                encoder.bulk(text.unwrap_or_default());
            })),
            _ => Some(self.refuse(&format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
                self.latest_command
            ))),
        }
    }

    /// The client's subscriber state, which is created on first use.
    fn subscriber(&self) -> RefMut<'_, Subscriber> {
        let id = self.session.id();
        let protocol = self.session.protocol();
        let new = || {
            let subscriber =
                Subscriber::new(self.engine.hub(), id, self.outbox, &self.node.backlog);
            subscriber.set_protocol(protocol);
            subscriber
        };
        RefMut::map(self.client.subscriber.borrow_mut(), |known| {
            known.get_or_insert_with(new)
        })
    }
}
