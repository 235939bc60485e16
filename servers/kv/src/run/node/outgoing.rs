//! The task that keeps the connection to one peer, and sends the frames that are queued for it.
//!
//! The replication engine queues frames on the peer's `Link`, and this task moves them to the
//! socket. A node sends only on connections that it has dialled; `incoming` receives. There is a
//! task for each other member, and for each non-member that has dialled this node.
//!
//! In the handshake the peer's `Welcome` states which versions it *reads* (can decode), so that it
//! is sent nothing newer during a rolling upgrade.

use core::time::Duration;
use std::io::ErrorKind;
use std::rc::Rc;

use node_io::peer::tokio::{Link as Connection, dial};
use node_io::peer::{Closed, Dialer, Refusal};
use quorum::NodeId;
use tokio::select;
use tokio::task::spawn_local;
use tokio::time::{Instant, timeout};
use tracing::{debug, info};

use super::Node;
use super::routes::Connected;
use crate::io::transport::Link;
use crate::io::transport::handshake::{INVALID, Welcome};

/// A node that is not a member is forgotten when it cannot be reached for this long.
const NON_MEMBER_TIME_MAX: Duration = Duration::from_secs(60);

impl Node {
    /// Creates a link and starts a sending task for each other member that has none.
    pub(crate) fn dial_members(self: &Rc<Self>) {
        let mut engine = self.engine.borrow_mut();
        for member in engine.members() {
            if member != self.id
                && let Some(link) = engine.links().add(member)
            {
                spawn_local(run(Rc::clone(self), member, link));
            }
        }
    }
}

/// Dials `peer` and sends its frames, and redials after each failure, until the link is removed.
pub(super) async fn run(node: Rc<Node>, peer: NodeId, link: Rc<Link>) {
    #[cfg(test)]
    if let Some(dials) = &node.network.simulated_dials {
        return drop(dials.send((peer, link)));
    }
    let mut dialer = Dialer::new(&node.network.peers, Some(peer));
    let mut last_connected = Instant::now();
    let mut attempt = 0;
    while link.is_wanted.get() {
        let closed = match connect(&node, &mut dialer, peer, &link, attempt).await {
            Ok((mut connection, welcome)) => {
                debug!("connected to node {peer}");
                link.reads_frames.set(welcome.frames);
                link.connect(welcome.reads);
                node.notify();

                let closed = send(&mut connection, &link).await;
                link.disconnect();
                node.routes.handle_disconnected(peer.value());
                node.record_failure(node.with_engine(|engine| engine.unreachable(peer)));
                last_connected = Instant::now();
                attempt = 0;
                if closed != Closed::Replaced {
                    info!("lost the connection to node {peer}: {closed}");
                }
                closed
            }
            Err(closed) => {
                link.fail();
                debug!("cannot reach node {peer}: {closed}");
                if dialer.is_peer_down() {
                    node.with_engine(|engine| engine.peer_down(peer));
                }
                closed
            }
        };

        attempt += 1;
        if last_connected.elapsed() > NON_MEMBER_TIME_MAX
            && !node.look(|engine| engine.members().contains(&peer))
        {
            node.links().remove(peer);
        }

        let pause = dialer.handle_closed(&closed);
        match closed {
            Closed::Stop(_) => return node.check_stop(),
            // The timeout has already taken longer than any pause.
            Closed::Lost(ErrorKind::TimedOut) => {}
            // A peer that dials this node is up again, which ends the pause early.
            _ => drop(timeout(pause, link.greeted.notified()).await),
        }
    }
}

/// Connects to a peer, and refuses it if it cannot decode all operations in the log. `attempt`
/// selects one of the peer's known addresses.
async fn connect(
    node: &Node,
    dialer: &mut Dialer,
    peer: NodeId,
    link: &Rc<Link>,
    attempt: usize,
) -> Result<(Connection, Welcome), Closed> {
    let (address, hello) = node
        .address_and_hello(peer, attempt)
        .ok_or(Closed::Lost(ErrorKind::NotFound))?;
    let connection = dial(dialer, &address, &hello).await?;

    let Some(welcome) = Welcome::decode(&connection.peer().application) else {
        connection.refuse(INVALID).await;
        return Err(Refusal::Application(INVALID.to_owned()).into());
    };
    let reads = welcome.reads;
    let log = node.links().version();
    if reads < log {
        let reason = format!(
            "node {peer} is sent nothing: it reads operations up to version {reads}, and the log has \
             some of version {log}; start it with a newer release"
        );
        connection.refuse(&reason).await;
        return Err(Refusal::Application(reason).into());
    }
    if link.is_wanted.get() {
        let connected = Connected {
            name: address,
            remote: connection.remote(),
            link: Rc::clone(link),
        };
        node.routes.handle_connected(peer.value(), connected);
    }
    Ok((connection, welcome))
}

/// Sends until the connection ends, or the link is cut off or removed.
async fn send(connection: &mut Connection, link: &Link) -> Closed {
    loop {
        // Urgent frames (votes and heartbeats) are passed on at once. Ordinary ones wait until the
        // connection has flushed the earlier ones.
        let has_frames = |link: &Link, is_flushed| {
            !link.urgent.borrow().is_empty() || (is_flushed && link.queued() > 0)
        };
        let is_flushed = connection.is_flushed();
        select! {
            biased;
            () = link.until(|link| link.is_cut_off() || has_frames(link, is_flushed)) => {}
            advanced = connection.advance() => match advanced {
                Ok(Some(contact)) => link.note_contact(contact),
                Ok(None) => {}
                Err(closed) => return closed,
            },
        }
        if link.is_cut_off() {
            return Closed::Replaced;
        }

        let is_flushed = connection.is_flushed();
        if !link.urgent.borrow().is_empty() {
            connection.queue_urgent(&mut link.urgent.borrow_mut());
        }
        if is_flushed && link.queued() > 0 {
            connection.queue(&mut link.queued.borrow_mut());
        }
        link.backlog.set(connection.backlog());
    }
}
