//! Serves the commands that begin and end subscriptions. Any node takes them.

use core::cell::RefMut;
use core::time::Duration;
use std::time::Instant;

use resp::decode::Args;

use super::{PROCEED, Served, Service};
use crate::backlog::KEPT_BYTES_MAX;
use crate::command::{Audience, Command, PubSub, Session};
use crate::pubsub::{Name, Place, SUBSCRIBED_BYTES_MAX, Subscriber};

/// How long a watcher waits for this node to reach the place that it names. That may be a place of another group.
const CATCHING_UP_TIME_MAX: Duration = Duration::from_secs(5);

/// The most watchers' names in one command that ask for what they missed. Each may take a look at the whole history.
const CATCHING_UP_MAX: usize = 64;

impl Service<'_> {
    pub(super) fn subscribe(&mut self, audience: Audience, texts: Args<'_>) -> Served {
        let names = texts.iter().map(|text| Name::new(audience, text));
        let Some(names) = names.collect::<Option<Vec<_>>>() else {
            return self.refuse(
                "ERR a watcher subscribes to __changes@now__:KEY, or names a place as in __changes@17-1__:KEY",
            );
        };
        let places = names.iter().filter_map(|name| name.after);
        if places.clone().count() > CATCHING_UP_MAX {
            return self.refuse(&format!(
                "ERR at most {CATCHING_UP_MAX} channels of one command may name a place"
            ));
        }
        let added: usize = texts.iter().map(Subscriber::size_of).sum();
        let size = self.subscriber().size() + added;
        if size > SUBSCRIBED_BYTES_MAX || (size > KEPT_BYTES_MAX && !self.node.backlog.has_room()) {
            return self.refuse("ERR there is no room for so many subscriptions of one client");
        }
        let now = Place::behind(self.engine.applied());
        if self.has_to_wait(places.max(), now) {
            self.node.effort.postpone();
            return Served::NoRoom;
        }
        if !self.node.effort.has_time() {
            return Served::NoRoom;
        }
        self.client.waiting_since.take();
        let start = Instant::now();
        for name in &names {
            self.subscriber().subscribe(audience, name, now);
        }
        self.node.effort.spend(start.elapsed());
        PROCEED
    }

    /// A node that has just started applies entries whose messages the client may have heard before.
    fn has_to_wait(&self, wanted: Option<Place>, now: Place) -> bool {
        if !self.engine.has_caught_up() {
            return true;
        }
        wanted.is_some_and(|wanted| wanted > now) && {
            let since = self.client.waiting_since.get().unwrap_or_else(Instant::now);
            self.client.waiting_since.set(Some(since));
            since.elapsed() < CATCHING_UP_TIME_MAX
        }
    }

    pub(super) fn unsubscribe(&mut self, audience: Audience, names: Args<'_>) -> Served {
        let mut subscriber = self.subscriber();
        if names.is_empty() {
            subscriber.unsubscribe_all(audience);
        }
        for name in names.iter() {
            subscriber.unsubscribe(audience, name);
        }
        PROCEED
    }

    /// In RESP2 a subscriber could not tell replies from messages. Answers the commands that it cannot have as usual.
    pub(super) fn restrict(&mut self, command: &Command<'_>) -> Option<Served> {
        match command {
            Command::PubSub(PubSub::Subscribe(..) | PubSub::Unsubscribe(..))
            | Command::Session(Session::Quit | Session::Reset) => None,
            Command::Session(Session::Ping(text)) => Some(self.tell(|encoder| {
                encoder.array(2);
                encoder.bulk(b"pong");
                encoder.bulk(text.unwrap_or_default());
            })),
            _ => Some(self.refuse(&format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
                self.latest
            ))),
        }
    }

    fn subscriber(&self) -> RefMut<'_, Subscriber> {
        let (id, protocol) = (self.session.id(), self.session.protocol());
        let new = || {
            let subscriber =
                Subscriber::new(self.engine.hub(), id, self.outbox, &self.node.backlog);
            subscriber.speak(protocol);
            subscriber
        };
        RefMut::map(self.client.subscriber.borrow_mut(), |known| {
            known.get_or_insert_with(new)
        })
    }
}
