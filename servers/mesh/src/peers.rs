//! The connections between nodes, which `node-io` makes and checks.
//!
//! Each node dials every other one and only sends there. A node takes a peer to be connected only
//! while both directions are, and ends both together. So every request that it reads can be
//! answered, and no frame of an earlier connection arrives after one of a later connection.

mod released;
mod talk;

use core::cell::{Cell, RefCell};
use core::future::pending;
use core::pin::pin;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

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
use crate::node::{Node, Protocol, Refusal};
use crate::roster::{Id, View};
use crate::server::Server;
use crate::storage;
use talk::talk;

/// How long a starting node waits for its peers before it serves clients.
const MEETING_TIME_MAX: Duration = Duration::from_secs(3);
/// How much longer a node that has just joined waits for its first connection.
const JOINING_TIME_MAX: Duration = Duration::from_secs(30);
/// Of what a peer sends before this node has reached it.
const EARLY_BYTES_MAX: usize = 1 << 20;

/// The connections of a node.
#[derive(Debug)]
pub struct Peers {
    shared: peer::Peers,
    tasks: RefCell<BTreeMap<Id, Rc<Task>>>,
    /// What `shared` was last told.
    told: Cell<Option<(View, Option<u64>)>>,
}

/// What the task of one peer is told, and tells.
#[derive(Debug)]
struct Task {
    accepted: mpsc::Sender<Link>,
    /// The outbox has frames, or the node has dropped the peer.
    wake: Notify,
    /// Whether the latest attempt to dial has failed.
    is_unreachable: Cell<bool>,
}

impl Peers {
    /// For a node that its peers reach at `announce`.
    ///
    /// # Errors
    /// The node's file `peers` is damaged, or the address is not valid.
    pub fn open(node: &mut Node, announce: &str, security: Security) -> anyhow::Result<Self> {
        let mut settings = Settings::new(announce);
        (settings.security, settings.frame_bytes_max) = (security, frame::LEN_MAX);
        settings.legacy = Some(Arc::new(released::Handshake));
        let directory = node.storage.directory().clone();
        let shared = peer::Peers::open(directory, storage::identity(&node.meta), settings)?;
        if node.meta.is_restored && node.meta.roster.is_alone() {
            shared.settle();
        }
        let (tasks, told) = Default::default();
        let peers = Self {
            shared,
            tasks,
            told,
        };
        peers.update(node);
        Ok(peers)
    }

    /// Wakes the tasks that have something to do, and passes on the roster and the cluster id.
    pub fn update(&self, node: &Node) {
        let known = (node.view(), node.meta.cluster);
        if self.told.replace(Some(known)) != Some(known) {
            let ids = known
                .0
                .admitted
                .iter()
                .map(|it| NodeId::new(it.index() as u64 + 1));
            self.shared.set_members(ids);
            if let Some(cluster) = known.1 {
                self.shared.set_cluster(ClusterId::new(cluster));
            }
        }
        for (peer, task) in self.tasks.borrow().iter() {
            if node
                .links
                .get(peer)
                .is_none_or(|link| !link.outbox.is_empty() || !link.urgent.is_empty())
            {
                task.wake.notify_one();
            }
        }
    }

    /// How many connections this node has refused or was refused.
    pub fn refusals(&self) -> u64 {
        self.shared.refusals()
    }

    /// With TLS, when the first certificate in use expires, in seconds since 1970.
    pub fn certificate_expiry(&self) -> Option<u64> {
        let expiry = self.shared.settings().security.certificate_expiry()?;
        Some(expiry.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
    }

    /// Lets the node fail if a handshake has shown that it has to stop.
    pub fn check(&self, node: &mut Node) {
        if let Some(stop) = self.shared.stop() {
            node.fail(explain(stop));
        }
    }
}

fn explain(stop: Stop) -> String {
    format!("{stop} (MESH.REMOVE removes a node, and it joins again with a new --id and --join)")
}

/// Starts a task for each peer that has none yet.
pub fn dial_new(server: &Rc<Server>) {
    let (node, mut tasks) = (server.node.borrow(), server.peers.tasks.borrow_mut());
    for &peer in node.meta.roster.0.keys().filter(|it| **it != node.id) {
        tasks.entry(peer).or_insert_with(|| {
            let (accepted, incoming) = mpsc::channel(2);
            let (wake, is_unreachable) = Default::default();
            let task = Rc::new(Task {
                accepted,
                wake,
                is_unreachable,
            });
            spawn_local(keep(Rc::clone(server), peer, Rc::clone(&task), incoming));
            task
        });
    }
}

/// Returns when the node may serve clients: when the mesh has accepted its id, and its running
/// peers have had the chance to say that its directory is not the one that they know.
///
/// # Errors
/// The node at `contact` refuses this one.
pub async fn meet(server: &Rc<Server>, contact: Option<&str>) -> anyhow::Result<()> {
    let is_joining = contact.is_some() && server.node.borrow().meta.roster.is_alone();
    match contact {
        Some(contact) => greet_contact(server, contact).await?,
        None if server.node.borrow().is_blank() => {
            sleep(server.peers.shared.settings().redial_time_max() * 5 / 2).await;
        }
        None => {}
    }
    dial_new(server);
    let has_peer = || {
        let node = server.node.borrow();
        node.links.keys().any(|peer| node.reaches(*peer))
    };
    // Its contact is running, but has to recompute the owners of all its keys before it connects.
    let deadline = Instant::now() + JOINING_TIME_MAX;
    while is_joining && !has_peer() && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }
    let deadline = Instant::now() + MEETING_TIME_MAX;
    let is_met = |(peer, task): (&Id, &Rc<Task>)| {
        task.is_unreachable.get() || server.node.borrow().reaches(*peer)
    };
    while !server.peers.tasks.borrow().iter().all(is_met) && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }
    server.peers.check(&mut server.node.borrow_mut());
    server.synced().await;
    Ok(())
}

/// A new node asks until it is answered. Any other only makes sure that it is of the same mesh.
async fn greet_contact(server: &Server, contact: &str) -> anyhow::Result<()> {
    let (mut dialer, mut has_complained) = (Dialer::new(&server.peers.shared, None), false);
    if !server.node.borrow().meta.roster.is_alone() {
        let is_known = server
            .node
            .borrow()
            .meta
            .roster
            .0
            .values()
            .any(|it| it.address.1 == contact);
        if !is_known
            && let Ok(Err(closed)) =
                timeout(MEETING_TIME_MAX, greet(server, &mut dialer, contact, None)).await
            && closed.to_string().contains("belongs to another")
        {
            bail!(
                "the directory is that of another mesh than the one at --join {contact}; start the \
                 node with its own directory, or correct that address"
            );
        }
        return Ok(());
    }
    while server.node.borrow().meta.roster.is_alone() {
        match greet(server, &mut dialer, contact, None).await {
            Ok(_) => break,
            Err(Closed::RefusedByPeer(why)) => bail!("cannot join {contact}: {why}"),
            Err(Closed::Refused(why)) => bail!("cannot join {contact}: {why}"),
            Err(Closed::Stop(why)) => bail!("cannot join {contact}: {why}"),
            Err(closed) => {
                if !core::mem::replace(&mut has_complained, true) {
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

/// Dials, and exchanges hellos with the node of this incarnation.
async fn greet(
    server: &Server,
    dialer: &mut Dialer,
    address: &str,
    to: Option<u64>,
) -> Result<Link, Closed> {
    server.synced().await;
    let hello = server.node.borrow().hello(to, Protocol::Current);
    let link = dial(dialer, address, &hello).await?;
    match hear(server, &link).await {
        Ok(_) => Ok(link),
        Err(refusal) => {
            link.refuse(&refusal.why).await;
            Err(Closed::Refused(peer::Refusal::Application(refusal.why)))
        }
    }
}

/// Lets the node check the hello in a handshake, and store what it learns.
async fn hear(server: &Server, link: &Link) -> Result<Id, Refusal> {
    let (greeting, damaged) = (link.peer(), || Refusal::new(Damaged.to_string()));
    let frame = frame::take(&mut &greeting.application[..])
        .ok()
        .flatten()
        .ok_or_else(damaged)?;
    // The certificate proves the id in the handshake, and not that in the hello.
    if frame
        .sender()
        .is_some_and(|it| u64::from(it.number()) != greeting.node().value())
    {
        return Err(damaged());
    }
    let heard = server.node.borrow_mut().handle_hello(frame);
    let cluster = greeting.identity.cluster.filter(|_| heard.is_ok());
    server
        .node
        .borrow_mut()
        .adopt_cluster(cluster.map(ClusterId::value));
    server.release();
    server.synced().await;
    heard
}

fn protocol(link: &Link) -> Protocol {
    match link.peer().is_legacy() {
        true => Protocol::Released,
        false => Protocol::Current,
    }
}

/// Accepts peers.
///
/// # Errors
/// The address needs certificates, or a handshake has shown that this node has to stop.
pub async fn accept(server: &Rc<Server>, listener: TcpListener) -> anyhow::Result<()> {
    let mut listener = Listener::new(&server.peers.shared, listener)?;
    loop {
        let mut link = listener.next().await.map_err(|it| anyhow!(explain(it)))?;
        match hear(server, &link).await {
            Ok(peer) => {
                link.accept(&server.node.borrow().hello(None, protocol(&link)));
                dial_new(server);
                // If its task is that far behind, the peer dials again.
                let _ = server.peers.tasks.borrow()[&peer].accepted.try_send(link);
            }
            // A refusal in the handshake is only text, on which no node stops.
            Err(refusal) if refusal.is_final() && protocol(&link) == Protocol::Current => {
                link.accept(&refusal.frame(Protocol::Current));
                spawn_local(async move { drop(timeout(MEETING_TIME_MAX, link.receive()).await) });
            }
            Err(refusal) => link.refuse(&refusal.why).await,
        }
    }
}

/// Both connections with a peer, and what it has sent before they were both there.
struct Pair {
    outgoing: Link,
    incoming: Link,
    early: Vec<u8>,
}

/// Keeps this node connected with a peer, for ever.
async fn keep(server: Rc<Server>, peer: Id, task: Rc<Task>, mut accepted: mpsc::Receiver<Link>) {
    let mut dialer = Dialer::new(
        &server.peers.shared,
        Some(NodeId::new(peer.number().into())),
    );
    let (mut incoming, mut pause) = (None, Duration::ZERO);
    loop {
        let hurry = Notify::new();
        if incoming.is_some() {
            hurry.notify_one();
        }
        let dialing = async {
            sleep(pause).await;
            reach(&server, &mut dialer, peer, (&task, &hurry)).await
        };
        let closed = match pair(dialing, incoming.take(), &mut accepted, &hurry).await {
            Ok(pair) => {
                info!("node {} is reached", peer.number());
                let closed = select! {
                    biased;
                    newer = accepted.recv() => { incoming = newer; Closed::Replaced }
                    closed = talk(&server, peer, &task, pair) => closed,
                };
                server.node.borrow_mut().disconnect(peer);
                server.advance();
                info!("node {} is lost: {closed}", peer.number());
                closed
            }
            Err(closed) => closed,
        };
        pause = dialer.handle_closed(&closed);
    }
}

/// Dials until that succeeds. `hurry` says that the peer has dialled, and cuts a pause short.
async fn reach(
    server: &Server,
    dialer: &mut Dialer,
    peer: Id,
    (task, hurry): (&Task, &Notify),
) -> Link {
    let mut has_dialled = false;
    loop {
        let entry = server.node.borrow().meta.roster.0[&peer].clone();
        if entry.is_expelled() {
            task.is_unreachable.set(true);
            return pending().await;
        }
        let me = server.node.borrow().id;
        // A removed node that dials still runs, and may have writes to hand over.
        if !has_dialled && server.node.borrow().meta.roster.is_replaced(peer, me) {
            task.is_unreachable.set(true);
            let pause = server.peers.shared.settings().redial_time_max();
            has_dialled = timeout(pause, hurry.notified()).await.is_ok();
            continue;
        }
        let greeted = greet(server, dialer, &entry.address.1, Some(entry.incarnation)).await;
        server.peers.check(&mut server.node.borrow_mut());
        // A deferred node may be about to learn that its id is in use.
        task.is_unreachable
            .set(greeted.as_ref().is_err_and(|it| *it != Closed::Deferred));
        let pause = match greeted {
            Ok(link) => return link,
            Err(closed) => dialer.handle_closed(&closed),
        };
        has_dialled |= timeout(pause, hurry.notified()).await.is_ok();
    }
}

/// Waits until there is a connection in each direction.
async fn pair(
    dialing: impl Future<Output = Link>,
    mut incoming: Option<Link>,
    accepted: &mut mpsc::Receiver<Link>,
    hurry: &Notify,
) -> Result<Pair, Closed> {
    let (mut dialing, mut outgoing, mut early) = (pin!(dialing), None::<Link>, Vec::new());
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
            // The peer has restarted in between.
            (Some(_), Some(_)) => return Err(Closed::Replaced),
            links => links,
        };
        let dialled = async {
            match &mut outgoing {
                Some(link) => Err(link.idle().await),
                None => Ok(dialing.as_mut().await),
            }
        };
        let received = async {
            match &mut incoming {
                Some(link) if early.len() < EARLY_BYTES_MAX => {
                    link.receive().await.map(|it| early.extend(it))
                }
                Some(_) | None => pending().await,
            }
        };
        select! {
            biased;
            newer = accepted.recv() => {
                (incoming, early) = (newer, Vec::new());
                hurry.notify_one();
            }
            received = received => if received.is_err() {
                (incoming, early) = (None, Vec::new());
            },
            dialled = dialled => outgoing = Some(dialled?),
        }
    }
}
