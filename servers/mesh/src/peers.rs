//! The connections between nodes, which `node-io` makes and checks.
//!
//! Each node dials every other one, and sends only on the connection that it has dialled. A peer
//! counts as connected only while both directions are, and both are closed together. So every
//! request that a node reads can be answered, and no frame of an earlier connection arrives after
//! one of a later connection.
//!
//! One task for each peer dials it, pairs that connection with the one that [`accept`] passes on,
//! and exchanges frames until either ends. The handshake carries a *hello* with the sender's
//! [roster](crate::roster), which [`Node::handle_hello`] checks. A `Link` here is one connection of
//! `node-io`, whereas `Node::links` holds the frames that wait for it.

mod talk;

use core::cell::{Cell, RefCell};
use core::future::pending;
use core::pin::pin;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{anyhow, bail};
use node_io::peer::tokio::{Link, Listener, dial};
use node_io::peer::{self, Closed, Dialer, Security, Settings, Stop};
use node_io::{ClusterId, NodeId};
use tokio::net::TcpListener;
use tokio::select;
use tokio::sync::{Notify, mpsc};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::frame::{self, Damaged};
use crate::node::{Node, Refusal};
use crate::roster::{Id, View};
use crate::server::Server;
use crate::storage;
use talk::talk;

/// How long a starting node waits for its peers. It also bounds other optional waits for a peer.
const HANDSHAKE_WAIT_MAX: Duration = Duration::from_secs(3);
/// How much longer a node that has just joined waits for its first connection.
const JOINING_TIME_MAX: Duration = Duration::from_secs(30);
/// The most bytes that are buffered from a peer before this node has connected to it in turn.
const EARLY_BYTES_MAX: usize = 1 << 20;

/// The connections of a node.
#[derive(Debug)]
pub struct Peers {
    /// The state that `node-io` shares between all connections.
    shared: peer::Peers,
    tasks: RefCell<BTreeMap<Id, Rc<Task>>>,
    /// The view and the cluster id that were last passed to `shared`.
    published: Cell<Option<(View, Option<u64>)>>,
}

/// The handle of the task that keeps one peer connected.
#[derive(Debug)]
struct Task {
    /// Passes on the connections that the peer has dialled.
    accepted: mpsc::Sender<Link>,
    /// Notified when the link has frames to send, or the node has dropped it.
    wake: Notify,
    /// Whether the latest attempt to dial has failed.
    is_unreachable: Cell<bool>,
}

impl Peers {
    /// Prepares the connections of a node that its peers reach at `announce`.
    ///
    /// # Errors
    /// The node's file `peers` is damaged, or the address is not valid.
    pub fn open(node: &mut Node, announce: &str, security: Security) -> anyhow::Result<Self> {
        let mut settings = Settings::new(announce);
        settings.security = security;
        settings.frame_bytes_max = frame::LEN_MAX;
        let directory = node.storage.directory().clone();
        let shared = peer::Peers::open(directory, storage::identity(&node.meta), settings)?;
        // The mesh that the backup came from may still be running, and remember this address.
        if node.meta.is_restored && node.meta.roster.is_alone() {
            shared.settle();
        }

        let peers = Self {
            shared,
            tasks: RefCell::default(),
            published: Cell::default(),
        };
        peers.update(node);
        Ok(peers)
    }

    /// Passes the roster and the cluster id to `node-io`, and wakes the tasks that have work.
    pub fn update(&self, node: &Node) {
        let view = node.view();
        let cluster = node.meta.cluster;
        if self.published.replace(Some((view, cluster))) != Some((view, cluster)) {
            let ids = view
                .admitted
                .iter()
                .map(|member| NodeId::new(member.index() as u64 + 1));
            self.shared.set_members(ids);
            if let Some(cluster) = cluster {
                self.shared.set_cluster(ClusterId::new(cluster));
            }
        }

        for (peer, task) in self.tasks.borrow().iter() {
            let link = node.links.get(peer);
            if link.is_none_or(|link| !link.outbox.is_empty() || !link.urgent.is_empty()) {
                task.wake.notify_one();
            }
        }
    }

    /// The number of connections that this node or its peers have refused.
    pub fn refusals(&self) -> u64 {
        self.shared.refusals()
    }

    /// The mistakes in this node's address or in the certificates that keep peers from connecting.
    pub fn alarms(&self) -> Vec<peer::Alarm> {
        self.shared.alarms()
    }

    /// With TLS, when the first certificate in use expires, in seconds since 1970.
    pub fn certificate_expiry(&self) -> Option<u64> {
        let expiry = self.shared.settings().security.certificate_expiry()?;
        Some(expiry.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
    }

    /// Makes the node fail if a handshake has shown that it has to stop.
    pub fn check(&self, node: &mut Node) {
        if let Some(stop) = self.shared.stop() {
            node.fail(stop_message(stop));
        }
    }
}

fn stop_message(stop: Stop) -> String {
    format!("{stop} (MESH.REMOVE removes a node, and it joins again with a new --id and --join)")
}

/// Starts a task for each peer that has none yet.
pub fn dial_new(server: &Rc<Server>) {
    let node = server.node.borrow();
    let mut tasks = server.peers.tasks.borrow_mut();
    for &peer in node.meta.roster.0.keys().filter(|id| **id != node.id) {
        tasks.entry(peer).or_insert_with(|| {
            let (accepted, incoming) = mpsc::channel(2);
            let task = Rc::new(Task {
                accepted,
                wake: Notify::new(),
                is_unreachable: Cell::new(false),
            });
            spawn_local(keep_connected(
                Rc::clone(server),
                peer,
                Rc::clone(&task),
                incoming,
            ));
            task
        });
    }
}

/// Returns when the node may serve clients: the mesh has accepted its id, and its running peers
/// have had the chance to report that its directory is not the one that they know. `contact` is the
/// address given with `--join`.
///
/// # Errors
/// The node at `contact` refuses this one.
pub async fn wait_for_peers(server: &Rc<Server>, contact: Option<&str>) -> anyhow::Result<()> {
    let is_joining = server.node.borrow().meta.is_joining();
    match contact {
        Some(contact) if is_joining => join_through(server, contact).await?,
        Some(contact) => check_contact(server, contact).await?,
        None => {}
    }
    // The directory may have been wiped, and `mesh init` run again. Peers that remember this
    // address will dial it within this time.
    if server.node.borrow().is_blank() {
        sleep(server.peers.shared.settings().redial_time_max() * 5 / 2).await;
    }
    dial_new(server);

    let has_peer = || {
        let node = server.node.borrow();
        node.links.keys().any(|peer| node.reaches(*peer))
    };
    // The contact is running, but has to recompute the owners of all its keys before it connects.
    let deadline = Instant::now() + JOINING_TIME_MAX;
    while is_joining && !has_peer() && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }

    // Wait until each peer is either connected, or has failed to answer a dial.
    let deadline = Instant::now() + HANDSHAKE_WAIT_MAX;
    let is_reached_or_failed = |(peer, task): (&Id, &Rc<Task>)| {
        task.is_unreachable.get() || server.node.borrow().reaches(*peer)
    };
    while !server.peers.tasks.borrow().iter().all(is_reached_or_failed) && Instant::now() < deadline
    {
        sleep(Duration::from_millis(5)).await;
    }

    server.peers.check(&mut server.node.borrow_mut());
    server.synced().await;
    Ok(())
}

/// Tries an unknown `--join` address once, only to catch a directory of another mesh.
async fn check_contact(server: &Server, contact: &str) -> anyhow::Result<()> {
    let roster = server.node.borrow().meta.roster.clone();
    if roster.0.values().any(|entry| entry.address.1 == contact) {
        return Ok(());
    }

    let mut dialer = Dialer::new(&server.peers.shared, None);
    let attempt = handshake(server, &mut dialer, contact, None);
    if let Ok(Err(closed)) = timeout(HANDSHAKE_WAIT_MAX, attempt).await
        && closed.other_cluster().is_some()
    {
        bail!(
            "the directory is that of another mesh than the one at --join {contact}; start the \
             node with its own directory, or correct that address"
        );
    }
    Ok(())
}

/// Joins the mesh of the node at `contact`, and retries until that node answers.
async fn join_through(server: &Server, contact: &str) -> anyhow::Result<()> {
    let mut dialer = Dialer::new(&server.peers.shared, None);
    // A successful handshake merges the contact's roster, which is all that joining takes.
    let mut has_warned = false;
    while server.node.borrow().meta.roster.is_alone() {
        match handshake(server, &mut dialer, contact, None).await {
            Ok(_) => break,
            Err(Closed::RefusedByPeer(why)) => bail!("cannot join {contact}: {why}"),
            Err(Closed::Refused(why)) => bail!("cannot join {contact}: {why}"),
            Err(Closed::Stop(why)) => bail!("cannot join {contact}: {why}"),
            Err(closed) => {
                if !core::mem::replace(&mut has_warned, true) {
                    warn!(
                        "waiting for an answer at --join {contact}, which must be the --peer-listen \
                         of another node: {closed}"
                    );
                }
                sleep(dialer.handle_closed(&closed)).await;
            }
        }
    }
    Ok(())
}

/// Dials `address`, and exchanges hellos. `to` is the incarnation that is expected there.
async fn handshake(
    server: &Server,
    dialer: &mut Dialer,
    address: &str,
    to: Option<u64>,
) -> Result<Link, Closed> {
    // The hello carries the roster, which must be durable before a peer learns it.
    server.synced().await;
    let hello = server.node.borrow().hello(to);
    let link = dial(dialer, address, &hello).await.inspect_err(|closed| {
        if let Closed::RefusedByPeer(why) = closed {
            server.node.borrow_mut().handle_refusal(why);
        }
    })?;
    match check_hello(server, &link).await {
        Ok(_) => Ok(link),
        Err(refusal) => {
            link.refuse(&refusal.why).await;
            Err(Closed::Refused(peer::Refusal::Application(refusal.why)))
        }
    }
}

/// Lets the node check the peer's hello, and waits until the resulting changes to the roster are
/// durable. Returns the peer's id.
async fn check_hello(server: &Server, link: &Link) -> Result<Id, Refusal> {
    let greeting = link.peer();
    let damaged = || Refusal::new(Damaged.to_string());
    let frame = frame::take(&mut &greeting.application[..])
        .ok()
        .flatten()
        .ok_or_else(damaged)?;
    // The certificate proves only the id in the handshake, so the hello must name the same one.
    if frame
        .sender()
        .is_some_and(|sender| sender.node_id() != greeting.node())
    {
        return Err(damaged());
    }

    let checked = if greeting.is_outdated() {
        // Such a node must not enter the roster. Its hello can still show that this node's
        // directory was wiped.
        let checked = server.node.borrow_mut().check_hello(frame);
        let outdated = peer::Refusal::Outdated(greeting.release);
        checked.and(Err(Refusal::new(outdated.to_string())))
    } else {
        server.node.borrow_mut().handle_hello(frame)
    };
    let cluster = greeting.identity.cluster.filter(|_| checked.is_ok());
    server
        .node
        .borrow_mut()
        .adopt_cluster(cluster.map(ClusterId::value));
    server.release();
    server.synced().await;
    checked
}

/// Accepts connections from peers, and passes each to the task of its peer.
///
/// # Errors
/// The address needs certificates, or a handshake has shown that this node has to stop.
pub async fn accept(server: &Rc<Server>, listener: TcpListener) -> anyhow::Result<()> {
    let mut listener = Listener::new(&server.peers.shared, listener)?;
    loop {
        let mut link = listener
            .next()
            .await
            .map_err(|stop| anyhow!(stop_message(stop)))?;
        match check_hello(server, &link).await {
            Ok(peer) => {
                link.accept(&server.node.borrow().hello(None));
                dial_new(server);
                // If the task's queue is full, the connection is dropped, and the peer dials again.
                let _ = server.peers.tasks.borrow()[&peer].accepted.try_send(link);
            }
            // The peer is expelled and has to stop, but a refusal in the handshake is only text, on
            // which no node stops. So accept the connection, and answer with `Expelled` in place of
            // a hello.
            Err(refusal) if refusal.is_final => {
                link.accept(&refusal.frame());
                spawn_local(async move { drop(timeout(HANDSHAKE_WAIT_MAX, link.receive()).await) });
            }
            Err(refusal) => link.refuse(&refusal.why).await,
        }
    }
}

/// Both connections with a peer.
struct Pair {
    outgoing: Link,
    incoming: Link,
    /// The frames that the peer sent before both connections were established.
    early: Vec<u8>,
}

/// The task of one peer: connects, exchanges frames, and reconnects, forever.
async fn keep_connected(
    server: Rc<Server>,
    peer: Id,
    task: Rc<Task>,
    mut accepted: mpsc::Receiver<Link>,
) {
    let mut dialer = Dialer::new(&server.peers.shared, Some(peer.node_id()));
    // A connection that the peer has dialled, and that is not paired yet.
    let mut incoming = None;
    let mut pause = Duration::ZERO;
    loop {
        let peer_dialled = Notify::new();
        if incoming.is_some() {
            peer_dialled.notify_one();
        }
        let dialing = async {
            sleep(pause).await;
            dial_until_connected(&server, &mut dialer, peer, (&task, &peer_dialled)).await
        };

        let closed =
            match connect_both_ways(dialing, incoming.take(), &mut accepted, &peer_dialled).await {
                Ok(pair) => {
                    info!("node {peer} is reached");
                    // A new connection from the peer means that it has given up the current pair.
                    let closed = select! {
                        biased;
                        newer = accepted.recv() => { incoming = newer; Closed::Replaced }
                        closed = talk(&server, peer, &task, pair) => closed,
                    };
                    server.node.borrow_mut().disconnect(peer);
                    server.advance();
                    info!("node {peer} is lost: {closed}");
                    closed
                }
                Err(closed) => closed,
            };
        pause = dialer.handle_closed(&closed);
    }
}

/// Dials `peer` until that succeeds. `peer_dialled` is notified when the peer connects to this
/// node, which ends the pause between two attempts. Never returns for an expelled peer.
async fn dial_until_connected(
    server: &Server,
    dialer: &mut Dialer,
    peer: Id,
    (task, peer_dialled): (&Task, &Notify),
) -> Link {
    let mut has_peer_dialled = false;
    loop {
        let entry = server.node.borrow().meta.roster.0[&peer].clone();
        if entry.is_expelled() {
            task.is_unreachable.set(true);
            return pending().await;
        }

        let me = server.node.borrow().id;
        // Another node has taken over the address of this removed peer, so wait until the peer
        // dials. If it does, it still runs, and may have writes to hand over.
        if !has_peer_dialled && server.node.borrow().meta.roster.is_replaced(peer, me) {
            task.is_unreachable.set(true);
            let pause = server.peers.shared.settings().redial_time_max();
            has_peer_dialled = timeout(pause, peer_dialled.notified()).await.is_ok();
            continue;
        }

        let attempt = handshake(server, dialer, &entry.address.1, Some(entry.incarnation)).await;
        server.peers.check(&mut server.node.borrow_mut());
        // `Deferred`: the peer is still connected to an earlier process with this id. A starting
        // node keeps waiting for that peer, because it may be about to learn that its id is in use.
        task.is_unreachable.set(
            attempt
                .as_ref()
                .is_err_and(|closed| *closed != Closed::Deferred),
        );
        let pause = match attempt {
            Ok(link) => return link,
            Err(closed) => dialer.handle_closed(&closed),
        };
        has_peer_dialled |= timeout(pause, peer_dialled.notified()).await.is_ok();
    }
}

/// Waits until there is a connection in each direction, both with the same process of the peer.
async fn connect_both_ways(
    dialing: impl Future<Output = Link>,
    mut incoming: Option<Link>,
    accepted: &mut mpsc::Receiver<Link>,
    peer_dialled: &Notify,
) -> Result<Pair, Closed> {
    let mut dialing = pin!(dialing);
    let mut outgoing = None::<Link>;
    let mut early = Vec::new();
    loop {
        (outgoing, incoming) = match (outgoing, incoming) {
            (Some(outgoing), Some(incoming))
                if outgoing.peer().process == incoming.peer().process =>
            {
                return Ok(Pair {
                    outgoing,
                    incoming,
                    early,
                });
            }
            // The two connections are with different processes, so the peer has restarted.
            (Some(_), Some(_)) => return Err(Closed::Replaced),
            links => links,
        };

        // A connection that is already established is kept alive, and watched for its end.
        let dialled = async {
            match &mut outgoing {
                Some(link) => Err(link.idle().await),
                None => Ok(dialing.as_mut().await),
            }
        };
        let received = async {
            match &mut incoming {
                Some(link) if early.len() < EARLY_BYTES_MAX => {
                    link.receive().await.map(|frames| early.extend(frames))
                }
                Some(_) | None => pending().await,
            }
        };
        select! {
            biased;
            newer = accepted.recv() => {
                incoming = newer;
                early = Vec::new();
                peer_dialled.notify_one();
            }
            received = received => if received.is_err() {
                incoming = None;
                early = Vec::new();
            },
            dialled = dialled => outgoing = Some(dialled?),
        }
    }
}
