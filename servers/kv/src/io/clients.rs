//! The registry of this node's client connections, which `CLIENT LIST` shows and `CLIENT KILL`
//! closes.
//!
//! Each connection's task registers a [`Client`], and keeps it up to date. Another task closes a
//! connection by setting a flag and waking that task. A *killed* connection was selected by
//! `CLIENT KILL`. A *dismissed* one is closed by the node itself, after its accepted requests are
//! answered, so that the client reconnects to a node that can serve it.

use core::cell::{Cell, RefCell};
use core::fmt::Write as _;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::base::outbox::Outbox;
use crate::base::watch::Instant;
use crate::io::pubsub::{Place, Subscriber};
use crate::io::session::ClientSession;
use crate::state::command::Selection;
use crate::state::transaction::{Queue, Transaction};

/// All clients by their ids.
#[derive(Debug, Default)]
pub struct Clients(RefCell<BTreeMap<u64, Rc<Client>>>);

/// The state of one client connection that other tasks can see.
#[derive(Debug)]
pub struct Client {
    id: u64,
    pub(crate) address: SocketAddr,
    /// The address of this node's end of the connection.
    own_address: SocketAddr,
    /// When the client connected.
    since: Instant,
    outbox: Rc<Outbox>,
    /// `CLIENT KILL` has selected the connection.
    is_killed: Cell<bool>,
    /// The connection is to close once its accepted requests are answered.
    is_dismissed: Cell<bool>,
    /// The client has sent a request that only the leader serves.
    pub(crate) needs_leader: Cell<bool>,
    /// The client has shown that it understands `MOVED`.
    pub(crate) knows_clusters: Cell<bool>,
    /// The state of `tick_misplaced`: when this node was last the leader, and for how many ticks
    /// since then the client has mistaken it for the leader.
    misplaced: Cell<(Instant, u32)>,
    /// When the client sent its latest command.
    active: Cell<Instant>,
    /// The name of that command.
    command: Cell<&'static str>,
    /// The number of commands queued for `EXEC` (-1 outside `MULTI`), and of watched keys.
    transaction: Cell<(i64, usize)>,
    /// The client's name, library and RESP version, formatted for `CLIENT LIST`.
    names: RefCell<String>,
    /// The client's subscriptions, if it has ever subscribed.
    pub(crate) subscriber: RefCell<Option<Subscriber>>,
    /// The progress of the client's current subscribe request.
    pub(crate) subscribing: Cell<Subscribing>,
    /// Since when the client's requests have waited for a slot that is moving.
    pub(crate) waiting_since: Cell<Option<Instant>>,
}

/// The progress of a subscribe request that could not be served at once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Subscribing {
    /// The number of the request's names that are already subscribed to.
    pub(crate) done: usize,
    /// Since when the request has waited for this node to catch up.
    pub(crate) since: Option<Instant>,
    /// If the subscription to the next name is already confirmed, the log position up to which past
    /// changes of its keys have been sent to the client.
    pub(crate) sent_until: Option<Place>,
}

impl Clients {
    /// Registers a client, with the addresses of both ends of its connection.
    pub fn add(
        &self,
        id: u64,
        [address, own_address]: [SocketAddr; 2],
        outbox: &Rc<Outbox>,
    ) -> Rc<Client> {
        let since = Instant::now();
        let client = Rc::new(Client {
            id,
            address,
            own_address,
            since,
            outbox: Rc::clone(outbox),
            is_killed: Cell::default(),
            is_dismissed: Cell::default(),
            needs_leader: Cell::default(),
            knows_clusters: Cell::default(),
            misplaced: Cell::new((since, 0)),
            active: Cell::new(since),
            command: Cell::new("NULL"),
            transaction: Cell::new((-1, 0)),
            names: RefCell::new("name= lib-name= lib-ver= resp=2".into()),
            subscriber: RefCell::default(),
            subscribing: Cell::default(),
            waiting_since: Cell::default(),
        });
        self.0.borrow_mut().insert(id, Rc::clone(&client));
        client
    }

    /// Unregisters a client.
    pub fn remove(&self, id: u64) {
        self.0.borrow_mut().remove(&id);
    }

    /// The `CLIENT LIST` lines of the selected clients. `own` is the client that sent the command.
    pub fn list(&self, selection: &Selection<'_>, own: &Client) -> String {
        let mut text = String::new();
        let clients = self.0.borrow();
        for client in clients
            .values()
            .filter(|client| client.is_selected(selection, own))
        {
            client.describe(&mut text);
        }
        text
    }

    /// Closes the selected connections, and returns their number. `own` is the client that sent the
    /// command, and is closed only after its reply.
    pub fn kill(&self, selection: &Selection<'_>, own: &Client) -> usize {
        let clients = self.0.borrow();
        let selected = clients
            .values()
            .filter(|client| client.is_selected(selection, own));
        selected
            .inspect(|client| {
                client.is_killed.set(true);
                if client.id != own.id {
                    client.outbox.wake();
                }
            })
            .count()
    }

    /// Closes the chosen connections once their requests are answered. Returns how many of them
    /// were not dismissed before.
    pub fn dismiss(&self, is_chosen: impl Fn(&Client) -> bool) -> usize {
        let mut count = 0;
        for client in self.0.borrow().values().filter(|client| is_chosen(client)) {
            if !client.is_dismissed.replace(true) {
                client.outbox.wake();
                count += 1;
            }
        }
        count
    }
}

impl Client {
    /// Whether the connection must accept no further requests.
    pub fn is_dismissed(&self) -> bool {
        self.is_dismissed.get()
    }

    /// Counts one more tick in which the client mistakes this node for the leader, and returns the
    /// count. The node was leader until `led_until`.
    ///
    /// Returns 0 for a client that does not need the leader or can follow `MOVED`, and for one that
    /// connected more than `lag` after `led_until`, and so has chosen a follower.
    pub(crate) fn tick_misplaced(&self, led_until: Instant, lag: Duration) -> u32 {
        let is_stuck = self.needs_leader.get() && !self.knows_clusters.get();
        if !is_stuck || self.since > led_until + lag {
            return 0;
        }

        // The count starts again after each period of leadership.
        let ticks = match self.misplaced.get() {
            (until, ticks) if until == led_until => ticks.saturating_add(1),
            _ => 1,
        };
        self.misplaced.set((led_until, ticks));
        ticks
    }

    /// Whether `CLIENT KILL` has selected this connection.
    pub fn is_killed(&self) -> bool {
        self.is_killed.get()
    }

    /// Records the client's latest command.
    pub fn note(&self, command: &'static str, session: &ClientSession) {
        self.active.set(Instant::now());
        self.command.set(command);
        let Transaction {
            queue, watching, ..
        } = &session.transaction;
        let queued = queue.as_ref().map_or(-1, Queue::count);
        self.transaction.set((queued, watching.count()));
    }

    /// Updates the client's names and protocol version from its session.
    pub fn rename(&self, session: &ClientSession) {
        self.names.replace(session.names());
        if let Some(subscriber) = &*self.subscriber.borrow() {
            subscriber.set_protocol(session.protocol());
        }
    }

    /// Appends the client's `CLIENT LIST` line to `out`.
    pub fn describe(&self, out: &mut String) {
        let Self {
            id,
            address,
            own_address,
            ..
        } = self;
        let age = self.since.elapsed().as_secs();
        let idle = self.active.get().elapsed().as_secs();
        let command = self.command.get();
        let names = self.names.borrow();
        let (multi, watch) = self.transaction.get();
        let [sub, psub, ssub] = self.subscriptions();
        // As in Redis, `P` marks a subscriber, and `N` a client without flags.
        let flags = if self.is_subscriber() { 'P' } else { 'N' };

        // Writing into a string cannot fail.
        let _ = writeln!(
            out,
            "id={id} addr={address} laddr={own_address} {names} age={age} idle={idle} flags={flags} db=0 \
             sub={sub} psub={psub} ssub={ssub} multi={multi} watch={watch} cmd={command} user=default"
        );
    }

    /// Whether the client has any subscription.
    pub fn is_subscriber(&self) -> bool {
        self.subscriptions() != [0; 3]
    }

    /// The numbers of subscribed channels, patterns and sharded channels.
    fn subscriptions(&self) -> [usize; 3] {
        let subscriber = self.subscriber.borrow();
        subscriber.as_ref().map_or([0; 3], Subscriber::counts)
    }

    /// Whether this client passes all filters of `selection`. `own` is the client that sent the
    /// command.
    fn is_selected(&self, selection: &Selection<'_>, own: &Client) -> bool {
        let address_matches = |address: SocketAddr, wanted: Option<&[u8]>| {
            wanted.is_none_or(|wanted| address.to_string().as_bytes() == wanted)
        };
        let kind_matches = if self.is_subscriber() {
            selection.is_subscriber
        } else {
            selection.is_normal
        };
        kind_matches
            && selection.has_id(self.id)
            && address_matches(self.address, selection.address)
            && address_matches(self.own_address, selection.own_address)
            && self.since.elapsed().as_secs() >= selection.age_min
            && !(selection.skips_self && self.id == own.id)
    }
}
