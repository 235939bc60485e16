//! Serves the requests of other shards: the server side of `caller`.
//!
//! The peer port diverts their connections to `listen`, which runs the handshake and spawns a task
//! for each *link* (connection). Any node answers a request for its group's health. All other
//! requests need a leader that is *in charge*: it hears a majority, and has applied the entries of
//! earlier leaders. Other nodes redirect the caller. `request` describes the requests.

use core::time::Duration;
use std::collections::VecDeque;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
use std::rc::Rc;

use tokio::net::TcpStream;
use tokio::sync::mpsc::Receiver;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use super::caller::with_timeout;
use super::link::Link;
use super::request::{Envelope, FULL_STOP, Request, Response, encode, unreadable};
use super::{Answer, arrivals, barrier, gossip, is_in_charge, propose, relay, view, with_shard};
use crate::base::watch::Instant;
use crate::replicate::replica::Replica;
use crate::run::node::Node;
use crate::state::operation::{Layout, ShardChange};
use crate::state::store::View;

/// The limit on concurrent handshakes. A further one aborts the oldest, so unauthenticated
/// connections cannot lock shards out.
const HANDSHAKES_MAX: usize = 64;
/// The limit on links. Each other leader has up to three, and each node without a leader has one.
const LINKS_MAX: usize = 512;
/// How long a link may take to accept a response, or to bring the next request.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);

/// Accepts the connections of other shards, and starts a task for each.
pub(super) async fn listen(node: Rc<Node>, mut streams: Receiver<TcpStream>) {
    let mut handshakes = VecDeque::<JoinHandle<()>>::new();
    // Each link's task holds a clone, so the reference count is the number of links.
    let links = Rc::new(());
    while let Some(stream) = streams.recv().await {
        handshakes.retain(|task| !task.is_finished());
        if handshakes.len() >= HANDSHAKES_MAX {
            handshakes.pop_front().inspect(JoinHandle::abort);
        }
        let Ok(from) = stream.peer_addr() else {
            continue;
        };
        if Rc::strong_count(&links) > LINKS_MAX {
            continue;
        }

        let node = Rc::clone(&node);
        let permit = Rc::clone(&links);
        handshakes.push_back(spawn_local(async move {
            let admitting = async {
                match admit(&node, stream).await {
                    Err(error) if is_hang_up(&error) => Ok(None),
                    admitted => admitted,
                }
            };
            match with_timeout(admitting).await {
                Ok(Some((link, frame))) => drop(spawn_local(serve(node, link, frame, permit))),
                Ok(None) => {}
                Err(why) => {
                    let text = format!("it says that it is a shard, but {why}");
                    node.sharding
                        .complaints
                        .warn(Instant::now().into_std(), from.ip(), &text);
                }
            }
        }));
    }
}

/// Whether the caller has closed the connection. That deserves no warning: a caller gives up on a
/// node that is slow to start, and tries again.
fn is_hang_up(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref().map(std::io::Error::kind);
    matches!(kind, Some(UnexpectedEof | ConnectionReset | BrokenPipe))
}

/// Runs the handshake, which lasts until a first request has named this cluster. Returns the link
/// and that request. Returns `None` if this node does not know its cluster yet, as is normal while
/// it starts or joins. Fails if the request is for another cluster.
async fn admit(node: &Node, stream: TcpStream) -> anyhow::Result<Option<(Link, Vec<u8>)>> {
    let mut link = Link::accept(stream, node.tls()).await?;
    let cluster = with_shard(node, |own| own.cluster());
    if let Some(frame) = link.receive_for(cluster).await? {
        return Ok(Some((link, frame)));
    }

    let refusal = node.look(|engine| match cluster {
        Some(_) => Some(failure(&refusal(engine, "belongs to another cluster"))),
        // This node may not have applied the entry that made its group a shard, or may have applied
        // it only during the handshake.
        None if !is_in_charge(engine) || engine.store().shard().is_some() => None,
        None => Some(failure(&refusal(engine, "is no shard"))),
    });
    let is_foreign = refusal.is_some();
    link.send(&refusal.unwrap_or_else(|| node.look(not_leader)))
        .await?;
    link.close().await;
    anyhow::ensure!(!is_foreign, "this node does not belong to its cluster");
    Ok(None)
}

/// Answers the requests on a link, beginning with `frame`, until the link fails or is idle too
/// long. `_permit` counts the link towards `LINKS_MAX` meanwhile.
async fn serve(
    node: Rc<Node>,
    mut link: Link,
    mut frame: Vec<u8>,
    _permit: Rc<()>,
) -> anyhow::Result<()> {
    loop {
        let reply = respond(&node, &frame)
            .await
            .unwrap_or_else(|error| failure(&error));
        // A request may be large, so free it before waiting for the caller.
        drop(frame);
        timeout(IDLE_TIME_MAX, link.send(&reply)).await??;
        frame = timeout(IDLE_TIME_MAX, link.receive()).await??;
    }
}

/// Encodes an error as a response.
fn failure(error: &str) -> Vec<u8> {
    // An operator's client must not follow a redirection that was meant for the caller.
    let error: &[u8] = if error.starts_with("MOVED") {
        b"TRYAGAIN the other shard has a new leader"
    } else {
        error.as_bytes()
    };
    encode(&Response::Failed { error })
}

/// Encodes the response that redirects the caller to this shard's leader, if that is known.
fn not_leader(engine: &dyn Replica) -> Vec<u8> {
    let leader = engine.other_leader().map(|id| id.value());
    let leader = leader.and_then(|id| Some((id, engine.store().address(id)?.peer.as_bytes())));
    encode(&Response::NotLeader { leader })
}

/// Formats an error that names this node's peer address.
fn refusal(engine: &dyn Replica, why: &str) -> String {
    format!("ERR the group at {} {why}", engine.settings().peer())
}

/// Checks that a request is meant for this shard and that this node may serve it, and returns the
/// encoded response.
async fn respond(node: &Node, mut frame: &[u8]) -> Answer<Vec<u8>> {
    let envelope = Envelope::take(&mut frame).map_err(unreadable)?;
    let can_serve = node.look(|engine| match engine.store().shard() {
        Some(own)
            if own.cluster() == envelope.cluster
                && envelope.shard.is_none_or(|id| id == own.id()) =>
        {
            // After a recovery or restore, the groups differ until `Recover` is committed.
            Ok(is_in_charge(engine) && own.group() == engine.group().value())
        }
        _ => Err(refusal(engine, "is another shard")),
    })?;
    if !can_serve && !matches!(envelope.request, Request::Health) {
        return Ok(node.look(not_leader));
    }

    let body = &answer(node, envelope.request).await?;
    Ok(encode(&Response::Done { body }))
}

/// Carries out a request, and returns the body of the response, which is empty for a change.
async fn answer(node: &Node, request: Request<'_>) -> Answer<Vec<u8>> {
    use ShardChange::{Admit, Drop, Piece, Relay, Take};
    match request {
        Request::Exchange { view: theirs } => {
            if let Some(theirs) = theirs {
                gossip::learn(node, &View::from_bytes(theirs).map_err(unreadable)?).await?;
            }
            return Ok(view(node)?.to_bytes());
        }
        Request::Health => {
            return Ok(node.look(|engine| encode(&engine.common().health.monitor.members())));
        }
        Request::Survey => {
            barrier(node).await?;
            return Ok(view(node)?.to_bytes());
        }
        Request::Expected { group } => {
            return Ok(encode(
                &with_shard(node, |own| own.expected(group)).flatten(),
            ));
        }
        Request::Arrival { of } => return arrivals::confirm(node, &of),

        Request::Commit { change } => match change {
            Admit { .. } | Take { .. } | Drop { .. } => propose(node, change).await?,
            // Only release 3 sends a piece without an offer.
            Piece { .. } => return Err(format!("ERR a piece needs an offer; {FULL_STOP}")),
            Relay { .. } => relay::accept(node, change).await?,
            // Only this shard's own leader may propose the other changes.
            _ => return Err("ERR a shard decides that for itself".into()),
        },
        Request::Offer { need, piece } => match piece {
            Some(piece) => arrivals::store(node, piece, need).await?,
            None => arrivals::accept(node, need).await?,
        },
        Request::Publish { group, messages } => relay::deliver(node, group, messages).await?,
    }
    Ok(Vec::new())
}
