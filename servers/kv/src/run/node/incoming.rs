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

use node_io::peer::Closed;
use node_io::peer::tokio::{Link as Connection, Listener};
use tokio::task::spawn_local;
use tracing::debug;

use super::{Node, outgoing};
use crate::io::transport::Link;
use crate::io::transport::handshake::{Hello, INVALID, Welcome};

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
        return connection.refuse(INVALID).await;
    };

    // `accept` refuses an outdated peer, so its hello must not count. It would end this node's
    // pause, and the next dial would end the peer's, so the two would dial each other all the time.
    let peer = hello.from.node;
    let is_counted = !connection.peer().is_outdated();
    let link = is_counted.then(|| note_hello(&node, &hello)).flatten();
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

/// Records a peer's hello, which also ends the pause before this node's next dial. Returns the
/// engine's record of the peer, which counts the connections from it.
fn note_hello(node: &Rc<Node>, hello: &Hello) -> Option<Rc<Link>> {
    // A node sends only on connections that it has dialled, so a new peer needs a task for that.
    let peer = hello.from.node;
    if let Some(link) = node.handle_hello(hello) {
        spawn_local(outgoing::run(Rc::clone(node), peer, link));
    }
    node.links().find(peer).cloned()
}
