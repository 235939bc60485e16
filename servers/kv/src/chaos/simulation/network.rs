//! The connections between nodes, in place of `run::node::{outgoing, incoming}` and their sockets.
//!
//! As with TCP, a connection delivers in order, and a short partition only delays it. After a longer
//! silence it ends, and loses what was in flight. Each direction has a connection of its own, so a
//! partition can be one-way.

use core::cell::Cell;
use core::time::Duration;
use std::rc::Rc;

use quorum::NodeId;
use tokio::select;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_local;
use tokio::time::{interval, sleep, sleep_until, timeout};

use super::world::{Period, World};
use crate::base::watch::Instant;
use crate::io::transport::Link;
use crate::io::transport::handshake::{Hello, Welcome};
use crate::run::node::Node;

const PING_INTERVAL: Duration = Duration::from_millis(500);
const SILENCE_MAX: Duration = Duration::from_secs(2);
const REDIAL_TIME_MIN: Duration = Duration::from_millis(20);
const REDIAL_TIME_MAX: Duration = Duration::from_millis(500);
const SLOW_BYTES_PER_MILLI: u64 = 200;

/// Frames, and the time of their arrival.
type Packet = (Instant, Vec<u8>);

/// The way from one host to another.
#[derive(Default)]
pub(super) struct Route {
    pub(super) cut: Period,
    /// Connections are reset and refused, as if the process had ended.
    pub(super) rejects: Period,
    pub(super) slow: Period,
    /// Each packet may break the connection.
    pub(super) flaky: Period,
    /// The number of the newest connection, which replaces the earlier ones.
    accepted: Cell<u64>,
}

/// A connection that waits to be accepted.
pub(super) struct Incoming {
    hello: Hello,
    packets: UnboundedReceiver<Packet>,
}

/// Accepts a node's peers, and dials those for which it makes `links`.
pub(super) async fn run(
    world: Rc<World>,
    node: Rc<Node>,
    mut links: UnboundedReceiver<(NodeId, Rc<Link>)>,
) {
    let (port, mut connections) = unbounded_channel();
    world.host(node.id.value()).peer_port.replace(Some(port));
    loop {
        let (world, node) = (Rc::clone(&world), Rc::clone(&node));
        select! {
            biased;
            Some((peer, link)) = links.recv() => spawn_local(Dialer { world, node, peer, link }.run()),
            Some(incoming) = connections.recv() => spawn_local(receive(world, node, incoming)),
        };
    }
}

async fn receive(world: Rc<World>, node: Rc<Node>, mut incoming: Incoming) {
    let peer = incoming.hello.from.node;
    if let Some(link) = node.handle_hello(&incoming.hello) {
        let (world, node) = (Rc::clone(&world), Rc::clone(&node));
        spawn_local(
            Dialer {
                world,
                node,
                peer,
                link,
            }
            .run(),
        );
    }
    let route = world.host(peer.value()).route_to(node.id.value());
    let number = route.accepted.get() + 1;
    route.accepted.set(number);

    while let Some((arrival, frames)) = incoming.packets.recv().await {
        sleep_until(arrival).await;
        if route.cut.is_active() {
            route.cut.wait_for_end().await;
            if incoming.packets.is_closed() {
                return;
            }
        }
        if route.accepted.get() != number {
            return;
        }
        world.witness(&frames);
        node.receive(peer, &frames);
    }
}

/// The task that sends to one peer.
struct Dialer {
    world: Rc<World>,
    node: Rc<Node>,
    peer: NodeId,
    link: Rc<Link>,
}

impl Dialer {
    async fn run(self) {
        let Self {
            node, link, peer, ..
        } = &self;
        let mut pause = REDIAL_TIME_MIN;
        while link.is_wanted.get() {
            sleep(2 * self.delay(0)).await;
            if let Some(connection) = self.connect() {
                link.reads_frames.set(Welcome::OWN.frames);
                link.connect(Welcome::OWN.reads);
                node.notify();
                self.send(connection).await;
                link.disconnect();
                node.record_failure(node.with_engine(|engine| engine.unreachable(*peer)));
                pause = REDIAL_TIME_MIN;
            } else {
                link.fail();
                pause = REDIAL_TIME_MAX.min(2 * pause);
            }
            let _ = timeout(pause, link.greeted.notified()).await;
        }
    }

    fn route(&self) -> &Route {
        self.world
            .host(self.node.id.value())
            .route_to(self.peer.value())
    }

    /// Whether the peer has answered nothing for `time`.
    fn is_silent_for(&self, time: Duration) -> bool {
        let peer = self.world.host(self.peer.value());
        [&self.route().cut, &peer.paused, &peer.unpowered]
            .iter()
            .any(|fault| fault.has_lasted(time))
    }

    fn delay(&self, bytes: usize) -> Duration {
        if self.route().slow.is_active() {
            self.world.millis(50, 400) + Duration::from_millis(bytes as u64 / SLOW_BYTES_PER_MILLI)
        } else {
            self.world.millis(0, self.world.plan.link_millis_max)
        }
    }

    fn connect(&self) -> Option<UnboundedSender<Packet>> {
        self.node.address_and_hello(self.peer, 0)?;
        if self.route().rejects.is_active() {
            self.node.with_engine(|engine| engine.peer_down(self.peer));
            return None;
        }
        if self.is_silent_for(Duration::ZERO) {
            return None;
        }
        let hello = self.node.look(|engine| Hello {
            from: engine.identity(),
            peer: engine.settings().peer(),
            client: engine.settings().client(),
            is_moved: false,
        });
        let (connection, packets) = unbounded_channel();
        let port = self.world.host(self.peer.value()).peer_port.borrow();
        if port.as_ref()?.send(Incoming { hello, packets }).is_err() {
            self.node.with_engine(|engine| engine.peer_down(self.peer));
            return None;
        }
        Some(connection)
    }

    /// Sends until the connection ends.
    async fn send(&self, connection: UnboundedSender<Packet>) {
        let mut pings = interval(PING_INTERVAL);
        let broken = async {
            while !self.is_silent_for(SILENCE_MAX) {
                pings.tick().await;
            }
        };
        let reset = async {
            connection.closed().await;
            while self.is_silent_for(Duration::ZERO) {
                sleep(PING_INTERVAL).await;
            }
        };
        select! {
            biased;
            () = broken => {}
            () = reset => {}
            () = self.carry_frames(&connection) => {}
        }
    }

    async fn carry_frames(&self, connection: &UnboundedSender<Packet>) {
        let link = &self.link;
        loop {
            link.until(|link| link.is_cut_off() || link.queued() > 0)
                .await;
            let route = self.route();
            let breaks =
                route.rejects.is_active() || (route.flaky.is_active() && self.world.chance(150));
            if link.is_cut_off() || breaks {
                return;
            }
            let mut frames = link.urgent.take();
            frames.append(&mut link.queued.borrow_mut());
            let _ = connection.send((Instant::now() + self.delay(frames.len()), frames));
        }
    }
}
