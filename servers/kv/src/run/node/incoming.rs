//! The tasks that accept peers and receive from them.
//!
//! Two nodes have two connections, and each node sends only on the one that it has dialled (see
//! `outgoing`). The server spawns [`listen`] for the peer port, which spawns a task for each
//! accepted connection. That task answers the peer's `Hello` with a `Welcome`, and passes the
//! peer's frames to the [`Node`].
//!
//! A peer can *stop* this node: its handshake may show that the node must not run, for example
//! because another process has the same id. The node then exits with an error.

use std::rc::Rc;

use node_io::peer::tokio::{Link as Connection, Listener};
use node_io::peer::{Closed, Greeting};
use tokio::task::spawn_local;
use tokio::time::timeout;
use tracing::debug;

use super::{Node, outgoing};
use crate::io::transport::Link;
use crate::io::transport::handshake::{Hello, Welcome};

/// Accepts peers until one of them stops the node.
pub async fn listen(node: Rc<Node>, mut listener: Listener) {
    while let Ok(connection) = listener.next().await {
        spawn_local(receive(Rc::clone(&node), connection));
    }
    node.check_stop();
}

/// Completes the handshake, and passes every frame to the node until the connection ends.
async fn receive(node: Rc<Node>, mut connection: Connection) {
    let Some(hello) = Hello::decode(connection.peer()) else {
        return connection.refuse("its handshake is not valid for kv").await;
    };

    // A hello ends the pause before this node's next dial, and old releases do the same. So a
    // process that is known to be too old must not count, or the two would dial without a pause.
    let peer = hello.from.node;
    let process = connection.peer().process;
    let known = node
        .links()
        .find(peer)
        .and_then(|it| it.known_welcome(process));
    if let Some(Err(reason)) = known.map(Welcome::check) {
        return connection.refuse(reason).await;
    }

    // A node sends only on connections that it has dialled, so a new peer needs a task for that.
    if let Some(link) = node.handle_hello(&hello) {
        spawn_local(outgoing::run(Rc::clone(&node), peer, link));
    }

    // The link is the engine's record of the peer. It counts the connections from that peer.
    let link = node.links().find(peer).cloned();
    if let Err(reason) = check_release(&node, connection.peer(), link.as_deref()).await {
        return connection.refuse(reason).await;
    }
    connection.accept(&Welcome::OWN.encode());
    if let Some(link) = &link {
        link.incoming.update(|count| count + 1);
    }
    let closed = loop {
        match connection.receive_or_contact().await {
            Ok(Some(frames)) => node.receive(peer, frames),
            // Only part of a frame has arrived, which still shows that the peer is alive.
            Ok(None) => node.receive_part(peer),
            Err(closed) => break closed,
        }
    };
    if let Some(link) = &link {
        link.incoming.update(|count| count - 1);
    }

    match closed {
        Closed::Stop(_) => node.check_stop(),
        closed => debug!("the connection from node {peer} has ended: {closed}"),
    }
}

/// Checks that a dialer's release can work with this one, before any of its frames is read.
///
/// A hello of a release before 9 shows no version, so this waits for the same process to answer
/// this node's own hello. Those releases answer at once, so no two nodes wait for each other.
async fn check_release(
    node: &Node,
    dialer: &Greeting,
    link: Option<&Link>,
) -> Result<(), &'static str> {
    const UNKNOWN: &str = "the dialer cannot be dialled in turn, so its release is not known; \
                           check the address that it announces";
    if dialer.release.is_some() {
        return Ok(());
    }

    // This outlasts a dead connection to the dialer's previous process, but not the handshake.
    let wait = node.network.peers.settings().timeout * 3 / 2;
    let welcome = timeout(wait, link.ok_or(UNKNOWN)?.welcome_of(dialer.process)).await;
    welcome.or(Err(UNKNOWN))?.check()
}
