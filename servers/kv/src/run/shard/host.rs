//! Serves the requests of other shards.

use core::time::Duration;
use std::collections::VecDeque;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
use std::rc::Rc;
use std::time::Instant;

use tokio::net::TcpStream;
use tokio::sync::mpsc::Receiver;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use super::caller::in_time;
use super::link::Link;
use super::request::{Envelope, Request, Response, encode, unreadable};
use super::{Answer, arrivals, barrier, gossip, is_in_charge, propose, relay, view};
use crate::replicate::replica::Replica;
use crate::run::node::Node;
use crate::state::operation::{Layout, ShardChange};
use crate::state::store::View;

/// A further handshake ends the oldest, so unauthenticated connections cannot lock shards out.
const HANDSHAKES_MAX: usize = 64;
/// Each other leader has up to three links, and each node without a leader one.
const LINKS_MAX: usize = 512;
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);

pub(super) async fn listen(node: Rc<Node>, mut guests: Receiver<TcpStream>) {
    let (mut handshakes, links) = (VecDeque::<JoinHandle<()>>::new(), Rc::new(()));
    while let Some(stream) = guests.recv().await {
        handshakes.retain(|task| !task.is_finished());
        if handshakes.len() >= HANDSHAKES_MAX {
            handshakes.pop_front().inspect(JoinHandle::abort);
        }
        let (Ok(from), true) = (stream.peer_addr(), Rc::strong_count(&links) <= LINKS_MAX) else {
            continue;
        };
        let (node, counted) = (Rc::clone(&node), Rc::clone(&links));
        handshakes.push_back(spawn_local(async move {
            let admitting = async {
                match admit(&node, stream).await {
                    Err(error) if is_hang_up(&error) => Ok(None),
                    admitted => admitted,
                }
            };
            match in_time(admitting).await {
                Ok(Some((link, frame))) => drop(spawn_local(serve(node, link, frame, counted))),
                Ok(None) => {}
                Err(why) => {
                    let text = format!("it says that it is a shard, but {why}");
                    node.sharding
                        .complaints
                        .warn(Instant::now(), from.ip(), &text);
                }
            }
        }));
    }
}

/// A caller gives up on a node that is slow to start, and tries again.
fn is_hang_up(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref().map(std::io::Error::kind);
    matches!(kind, Some(UnexpectedEof | ConnectionReset | BrokenPipe))
}

/// The handshake lasts until a first request has named this cluster. `None` if this node cannot
/// tell yet, as is normal while it starts or joins.
async fn admit(node: &Node, stream: TcpStream) -> anyhow::Result<Option<(Link, Vec<u8>)>> {
    let mut link = Link::accept(stream, node.tls()).await?;
    let cluster = node.look(|engine| Some(engine.store().shard()?.cluster()));
    if let Some(frame) = link.receive_for(cluster).await? {
        return Ok(Some((link, frame)));
    }
    let refusal = node.look(|engine| match cluster {
        Some(_) => Some(failure(&refusal(
            engine,
            "ERR",
            "belongs to another cluster",
        ))),
        // It may not have applied the entry that made its group a shard.
        None if !is_in_charge(engine) || engine.store().shard().is_some() => None,
        None => Some(failure(&refusal(engine, "ERR", "is no shard"))),
    });
    let is_foreign = refusal.is_some();
    link.send(&refusal.unwrap_or_else(|| node.look(not_leader)))
        .await?;
    link.close().await;
    anyhow::ensure!(!is_foreign, "this node does not belong to its cluster");
    Ok(None)
}

async fn serve(
    node: Rc<Node>,
    mut link: Link,
    mut frame: Vec<u8>,
    _counted: Rc<()>,
) -> anyhow::Result<()> {
    loop {
        let reply = respond(&node, &frame)
            .await
            .unwrap_or_else(|error| failure(&error));
        drop(frame);
        timeout(IDLE_TIME_MAX, link.send(&reply)).await??;
        frame = timeout(IDLE_TIME_MAX, link.receive()).await??;
    }
}

fn failure(error: &str) -> Vec<u8> {
    // An operator's client must not follow a redirection that was meant for the caller.
    let error = match error.starts_with("MOVED") {
        true => b"TRYAGAIN the other shard has a new leader",
        false => error.as_bytes(),
    };
    encode(&Response::Failed { error })
}

fn not_leader(engine: &dyn Replica) -> Vec<u8> {
    let leader = engine.other_leader().map(|id| id.value());
    let leader = leader.and_then(|id| Some((id, engine.store().address(id)?.peer.as_bytes())));
    encode(&Response::NotLeader { leader })
}

fn refusal(engine: &dyn Replica, code: &str, why: &str) -> String {
    format!("{code} the group at {} {why}", engine.settings().peer())
}

async fn respond(node: &Node, mut frame: &[u8]) -> Answer<Vec<u8>> {
    let envelope = Envelope::take(&mut frame).map_err(unreadable)?;
    let is_able = node.look(|engine| match engine.store().shard() {
        Some(own)
            if own.cluster() == envelope.cluster
                && envelope.shard.is_none_or(|id| id == own.id()) =>
        {
            Ok(is_in_charge(engine) && own.group() == engine.group().value())
        }
        _ => Err(refusal(engine, "ERR", "is another shard")),
    })?;
    if !is_able && !matches!(envelope.request, Request::Health) {
        return Ok(node.look(not_leader));
    }
    let body = &answer(node, envelope.request).await?;
    Ok(encode(&Response::Done { body }))
}

async fn answer(node: &Node, request: Request<'_>) -> Answer<Vec<u8>> {
    use ShardChange::{Admit, Drop, Piece, Relay, Take};
    match request {
        Request::Exchange { view: theirs } => {
            if let Some(theirs) = theirs {
                gossip::learn(node, &View::from_bytes(theirs).map_err(unreadable)?).await?;
            }
            Ok(view(node)?.to_bytes())
        }
        Request::Health => Ok(node.look(|engine| encode(&engine.common().health.members()))),
        Request::Survey => {
            barrier(node).await?;
            Ok(view(node)?.to_bytes())
        }
        Request::Commit {
            change: change @ (Admit { .. } | Take { .. } | Drop { .. }),
        } => propose(node, change).await.map(|()| Vec::new()),
        Request::Commit {
            change: piece @ Piece { .. },
        } => arrivals::store(node, piece, None)
            .await
            .map(|()| Vec::new()),
        Request::Offer { need, piece } => match piece {
            Some(piece) => arrivals::store(node, piece, Some(need)).await,
            None => arrivals::accept(node, need).await,
        }
        .map(|()| Vec::new()),
        Request::Commit {
            change: change @ Relay { .. },
        } => relay::accept(node, change).await.map(|()| Vec::new()),
        Request::Expected { group } => {
            Ok(node
                .look(|engine| encode(&engine.store().shard().and_then(|it| it.expected(group)))))
        }
        Request::Commit { .. } => Err("ERR a shard decides that for itself".into()),
        Request::Arrival { of } => arrivals::confirm(node, &of),
        Request::Publish { group, messages } => relay::deliver(node, group, messages)
            .await
            .map(|()| Vec::new()),
    }
}
