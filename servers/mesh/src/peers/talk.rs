//! The exchange of frames with a peer that is connected in both directions.
//!
//! `keep_connected` in the parent module calls `talk` for each pair of connections. One loop passes
//! the frames of the incoming connection to the node. Another moves the frames that the node has
//! released for this peer to the outgoing connection.

use node_io::peer::{self, Closed};
use tokio::select;
use tokio::task::yield_now;
use tracing::warn;

use super::{Pair, Task};
use crate::roster::Id;
use crate::server::Server;

/// Sends and receives frames until a connection ends or the node drops the link, and returns why.
pub(super) async fn talk(server: &Server, peer: Id, task: &Task, pair: Pair) -> Closed {
    let Pair {
        mut outgoing,
        mut incoming,
        early,
    } = pair;
    // The peer may have been expelled since the handshake.
    if server.node.borrow().meta.roster.0[&peer].is_expelled() {
        return Closed::Replaced;
    }
    server
        .node
        .borrow_mut()
        .handle_connected(server.now(), peer);

    let handle_frames = |mut frames: &[u8]| {
        let handled = server
            .node
            .borrow_mut()
            .handle_frames(server.now(), peer, &mut frames);
        server.advance();
        handled
            .inspect_err(|why| warn!("node {peer}: {why}"))
            .or(Err(peer::Refusal::Frame))
    };
    // A long frame can delay the answers to the failure detector. Its progress shows that the peer
    // is still running.
    let note_progress = || {
        if let Some(link) = server.node.borrow_mut().links.get_mut(&peer) {
            link.progressed_at = Some(server.now());
        }
    };

    let receiving = async {
        handle_frames(&early)?;
        loop {
            match incoming.receive_or_contact().await? {
                Some(frames) => handle_frames(frames)?,
                // More of an unfinished frame has arrived.
                None => note_progress(),
            }
            // A peer that sends a lot must not keep clients and the journal waiting.
            let is_batch_full = server.node.borrow().is_batch_full();
            if is_batch_full {
                server.next_sync().await;
            } else {
                yield_now().await;
            }
        }
    };

    let sending = async {
        loop {
            let was_flushed = outgoing.is_flushed();
            select! {
                biased;
                () = task.wake.notified() => {}
                progress = outgoing.advance() => if progress?.is_some() {
                    note_progress();
                },
            }
            let is_flushed = outgoing.is_flushed();
            // The connection has sent everything, so let the repair produce more frames.
            if is_flushed && !was_flushed {
                server.advance();
            }

            let mut node = server.node.borrow_mut();
            let link = node.links.get_mut(&peer).ok_or(Closed::Silent)?;
            if !link.urgent.is_empty() {
                outgoing.queue_urgent(&mut link.urgent);
            }
            // Frames stay in the outbox until the connection has sent the previous ones. There they
            // count as backlog, which slows the repair and the peer's requests.
            if is_flushed && !link.outbox.is_empty() {
                outgoing.queue(&mut link.outbox);
            }
            link.in_transit = outgoing.backlog();
        }
    };

    // Both loops end only with an error, which says why the connection has closed.
    let Err::<core::convert::Infallible, _>(closed) = select! {
        ended = receiving => ended,
        ended = sending => ended,
    };
    closed
}
