//! Stores one chunk on three servers at once.
//!
//! The result has only copies that were acknowledged as synced, and at least two. A copy that
//! arrives after that is unlisted: the repair uses it, or else a sweep deletes it after its shift.

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::{Agent, Lease};
use crate::chunk::{self, ChunkId, ServerId};
use crate::names::{COPIES, COPIES_MIN, Chunk, Health, Replica, Server, Servers};
use crate::plan::preferred;
use crate::wire::Request;
use crate::{Error, Result};

/// The next server to ask. A suspect is asked only if no other is left, since it may be back.
fn next(
    servers: &Servers,
    id: ChunkId,
    asked: &[ServerId],
    passed: &[ServerId],
) -> Option<ServerId> {
    let is_hopeful = |it: &Server| it.health == Health::Up && !passed.contains(&it.profile.id);
    let first = preferred(servers, id, is_hopeful)
        .into_iter()
        .find(|it| !asked.contains(it));
    first.or_else(|| {
        preferred(servers, id, |it| !asked.contains(&it.profile.id))
            .first()
            .copied()
    })
}

impl Agent {
    /// A server that fails or is slow is replaced by the next. If none is left, two copies suffice.
    pub async fn store(&self, lease: &Lease, data: Bytes) -> Result<(ChunkId, Chunk)> {
        let mut view = self.view();
        if view.servers.values().filter(|it| !it.is_draining).count() < COPIES {
            view = self.refresh().await?;
        }
        let (id, shift) = (lease.next_chunk(), lease.shift());
        let mut chunk = Chunk {
            len: data.len() as u32,
            crc: chunk::crc(&data),
            copies: Vec::new(),
        };
        let file = chunk.file(id, shift);
        // Those passed over have failed or were slow. A late answer still counts.
        let (mut asked, mut passed, mut reasons) = (Vec::new(), Vec::new(), String::new());
        let mut calls = FuturesUnordered::new();
        while chunk.copies.len() < COPIES {
            while asked.len() - passed.len() < COPIES
                && let Some(server) = next(&view.servers, id, &asked, &passed)
            {
                asked.push(server);
                let call = self.host.call(server, Request::Store(file), data.clone());
                calls.push(async move { (server, call.await) });
            }
            match self.unless_slow(calls.next()).await {
                Some(None) => break,
                Some(Some((server, result))) => {
                    passed.retain(|it| *it != server);
                    match result {
                        Ok(_) => chunk.copies.push(Replica {
                            server,
                            shift,
                            is_good: true,
                        }),
                        Err(error) => {
                            reasons += &format!("; server {server}: {error}");
                            passed.push(server);
                        }
                    }
                }
                None => {
                    passed.clone_from(&asked);
                    passed.retain(|it| chunk.copy_on(*it).is_none());
                    if chunk.copies.len() >= COPIES_MIN
                        && next(&view.servers, id, &asked, &passed).is_none()
                    {
                        break;
                    }
                }
            }
        }
        match chunk.copies.len() {
            COPIES_MIN.. => Ok((id, chunk)),
            stored => Err(Error::Unavailable(format!(
                "a write needs {COPIES_MIN} servers, and {stored} stored it; start or join more{reasons}"
            ))),
        }
    }
}
