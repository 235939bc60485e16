//! Forwards a client's requests to the leader, for `kv serve --forward`.
//!
//! Each client gets its own connection to the leader's client port. So the leader keeps its order,
//! its `WATCH` and its blocking reads, and applies its bounds, as for any client. The connection
//! names itself, and a node never forwards what arrives on such a one, so there are no loops.
//!
//! A request keeps its slot in the client's outbox until it is answered, which bounds the queue. If
//! this node is elected meanwhile, it forwards the rest of the queue to itself.

mod link;
mod queue;

use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::rc::Rc;
use std::time::Instant;

use anyhow::ensure;
use tokio::time::{Sleep, sleep};
use tracing::debug;

use crate::base::backlog::{KEPT_BYTES_MAX, Share};
use crate::base::outbox::Outbox;
use crate::run::node::Node;
use crate::run::routing::{Routing, live_leader};
use link::{Dial, Link};
use queue::Queue;
pub(super) use queue::{FAREWELL, Kind, Request, Watch};

/// How long requests wait for a leader that takes them.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(10);
/// The pause between two attempts to find one.
const SEARCH_INTERVAL: Duration = Duration::from_millis(50);
/// How often a client with requests in flight checks the leadership and the timeouts.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a former leader may be silent about the requests that it has.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(3);
/// The same for the current leader, unless the request blocks.
const SILENCE_MAX: Duration = Duration::from_secs(30);

const NO_LEADER: &str = "CLUSTERDOWN this node cannot reach a leader; its log says more";
const NO_ROOM: &str = "TRYAGAIN there is no room for the leader's reply now";

enum Upstream {
    None,
    Dialing(u64, Dial),
    Open(Link),
}

/// The forwarding of one client.
pub(crate) struct Forwarder {
    routing: Rc<Routing>,
    outbox: Rc<Outbox>,
    queue: Queue,
    upstream: Upstream,
    /// The only unanswered request, if this node has taken it as the leader.
    fallback: Option<Request>,
    /// Since when requests have waited for a leader, and when to try again.
    search: Option<(Instant, Instant)>,
    alarm: Pin<Box<Sleep>>,
    /// Counts an incomplete reply.
    share: Share,
    /// When the client sent its last request.
    closed_at: Option<Instant>,
}

impl Forwarder {
    pub(super) fn new(routing: &Rc<Routing>, outbox: &Rc<Outbox>, share: Share) -> Self {
        Self {
            routing: Rc::clone(routing),
            outbox: Rc::clone(outbox),
            queue: Queue::default(),
            upstream: Upstream::None,
            fallback: None,
            search: None,
            alarm: Box::pin(sleep(Duration::ZERO)),
            share,
            closed_at: None,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.len() == 0
    }

    /// Whether the client waits in a blocking request. No further one may be taken then.
    pub(super) fn is_blocked(&self) -> bool {
        self.queue.blocking().is_some()
    }

    pub(super) fn watch(&self) -> Watch {
        self.queue.watch
    }

    /// Ends the watch. The forwarder must be idle.
    pub(super) fn unwatch(&mut self) {
        self.queue.unwatch();
    }

    pub(super) fn push(&mut self, request: Request) {
        self.queue.push(request, &self.outbox);
    }

    /// Forwards a transaction, which ends the watch.
    pub(super) fn execute(&mut self, transaction: Request) {
        self.queue.watch = Watch::None;
        self.push(transaction);
    }

    /// Names the request to forward if the next reply in the outbox is a redirection.
    pub(super) fn set_fallback(&mut self, request: Option<Request>) {
        self.fallback = request;
    }

    /// The client has sent its last request, so none is to block any longer.
    pub(super) fn give_up(&mut self) {
        self.closed_at.get_or_insert_with(Instant::now);
    }

    /// Does what is possible. Replies go to the outbox, which wakes the connection.
    pub(super) fn poll(&mut self, node: &Node, context: &mut Context<'_>) {
        self.fall_back(context);
        if self.is_idle() && matches!(self.upstream, Upstream::None) {
            return;
        }
        let leader = node.look(live_leader);
        loop {
            if self.closed_at.is_some() {
                self.queue.abandon_pop();
            }
            self.connect(node, leader, context);
            if let Err(error) = self.exchange(node, leader, context) {
                debug!("closed a connection to the leader: {error:#}");
                self.upstream = Upstream::None;
                self.share.set(0);
                self.queue.handle_closed();
                if error.downcast_ref() == Some(&NO_ROOM) {
                    self.queue.fail(NO_ROOM);
                }
                continue;
            }
            if self.is_idle() {
                self.search = None;
                return;
            }
            let next = tokio::time::Instant::now()
                + match self.upstream {
                    Upstream::None | Upstream::Dialing(..) => SEARCH_INTERVAL,
                    Upstream::Open(_) => CHECK_INTERVAL,
                };
            if self.alarm.is_elapsed() || next < self.alarm.deadline() {
                self.alarm.as_mut().reset(next);
            }
            if self.alarm.as_mut().poll(context).is_pending() {
                return;
            }
        }
    }

    /// Takes a redirection back out of the outbox, and forwards its request.
    fn fall_back(&mut self, context: &mut Context<'_>) {
        let Some(mut request) = self.fallback.take_if(|_| self.outbox.load().unread > 0) else {
            return;
        };
        let _ = self.outbox.poll_send(context, |_, bytes| {
            if request.is_repeated || !request.is_refused_by(bytes) {
                return Poll::Pending;
            }
            request.is_repeated = true;
            Poll::Ready(Ok(
                memchr::memchr(b'\n', bytes).map_or(bytes.len(), |end| end + 1)
            ))
        });
        if request.is_repeated {
            self.push(request);
        }
    }

    /// Works towards an open connection while requests wait.
    fn connect(&mut self, node: &Node, leader: Option<u64>, context: &mut Context<'_>) {
        if self.is_idle() || matches!(self.upstream, Upstream::Open(_)) {
            return;
        }
        let now = Instant::now();
        let (since, next) = self.search.get_or_insert((now, now));
        if now - *since > SEARCH_TIME_MAX {
            self.upstream = Upstream::None;
            return self.queue.fail(NO_LEADER);
        }
        let is_dialing = matches!(self.upstream, Upstream::Dialing(to, _) if Some(to) == leader);
        if !is_dialing
            && now >= *next
            && let (Some(leader), Some(access)) = (leader, &self.routing.forward)
            && let Some(dial) = node.look(|engine| Link::dial(leader, engine, access, node.tls()))
        {
            *next = now + SEARCH_INTERVAL.max((now - *since) / 8);
            self.upstream = Upstream::Dialing(leader, dial);
        }
        if let Upstream::Dialing(_, dial) = &mut self.upstream
            && let Poll::Ready(dialed) = dial.as_mut().poll(context)
        {
            self.upstream = dialed.map(Upstream::Open).unwrap_or_else(|error| {
                self.routing.complaints.report(now, &format!("{error:#}"));
                Upstream::None
            });
        }
    }

    /// Receives and sends on the open connection. After an error that has to be closed.
    fn exchange(
        &mut self,
        node: &Node,
        leader: Option<u64>,
        context: &mut Context<'_>,
    ) -> anyhow::Result<()> {
        let (Upstream::Open(link), queue) = (&mut self.upstream, &mut self.queue) else {
            return Ok(());
        };
        let (now, unanswered) = (Instant::now(), queue.len());
        // Reading first notices a closed connection before a write is lost on it.
        loop {
            let is_full = !node.backlog.has_room();
            if is_full && self.outbox.load().unread >= KEPT_BYTES_MAX {
                link.heard_at = now;
                break;
            }
            // Waiting would not help if incomplete replies have taken all the room.
            ensure!(!is_full || link.buffered() <= 2 * KEPT_BYTES_MAX, NO_ROOM);
            if !link.receive(node, queue, context)? {
                break;
            }
            self.share.set(link.buffered());
            if queue.len() < unanswered {
                self.search = None;
            }
        }
        let leads = leader == Some(link.node);
        let takes_more = leads && !link.is_finishing && !queue.is_refused();
        if queue.in_flight() == 0 {
            ensure!(takes_more, "the node takes no more requests");
            link.heard_at = now;
        }
        let silence = now.saturating_duration_since(link.heard_at);
        if leads {
            link.led_at = now;
        }
        let draining = silence.min(now.saturating_duration_since(link.led_at));
        ensure!(draining < DRAIN_TIME_MAX, "the former leader is silent");
        if takes_more {
            link.load(queue);
        }
        match queue.blocking().filter(|_| queue.len() == 1) {
            Some(request) => {
                if leads && silence >= CHECK_INTERVAL {
                    self.search = None;
                }
                let end = self.closed_at.or(request.deadline);
                let owed = end.and_then(|end| now.checked_duration_since(end));
                // The leader counts the timeout of a repeated request from the repetition.
                link.is_finishing |=
                    self.closed_at.is_some() || (request.is_repeated && owed.is_some());
                ensure!(
                    owed.min(Some(silence)) < Some(SILENCE_MAX),
                    "the leader is silent"
                );
            }
            None => ensure!(silence < SILENCE_MAX, "the leader is silent"),
        }
        link.send(context)
    }
}
