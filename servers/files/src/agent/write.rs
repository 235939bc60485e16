//! Stores one chunk on three servers at once.
//!
//! The result has only copies that were acknowledged as synced, and at least two. A copy that
//! arrives after that is unlisted: the repair uses it, or else a sweep deletes it after its shift.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use super::{Agent, Lease};
use crate::chunk::{self, ChunkId, File, FileId, ServerId};
use crate::names::{COPIES, COPIES_MIN, Chunk, Health, Replica, Server, Servers};
use crate::plan::preferred;
use crate::wire::Request;
use crate::{Error, Result};

/// For this long after the first failure, servers are asked again if enough of them are up.
const RETRY_TIME: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(500);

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
    /// Stores at least two copies. A store can be repeated, so a lost connection does not fail it.
    pub async fn store(&self, lease: &Lease, data: Bytes) -> Result<(ChunkId, Chunk)> {
        if self
            .view()
            .servers
            .values()
            .filter(|it| !it.is_draining)
            .count()
            < COPIES
        {
            self.refresh().await?;
        }
        let id = lease.next_chunk();
        let mut chunk = Chunk {
            len: data.len() as u32,
            crc: chunk::crc(&data),
            copies: Vec::new(),
        };
        let file = chunk.file(id, lease.shift());
        let mut retry_time = None;
        loop {
            let reasons = self.ask_each_once(file, &data, &mut chunk).await;
            let stored = chunk.copies.len();
            if stored >= COPIES_MIN {
                return Ok((id, chunk));
            }
            let is_up = |it: &&Server| it.health == Health::Up && !it.is_draining;
            let up = self.view().servers.values().filter(is_up).count();
            let retry_time = retry_time.get_or_insert_with(|| self.host.sleep(RETRY_TIME));
            let advice = if up < COPIES_MIN {
                "start or join more"
            } else if retry_time.now_or_never().is_some() {
                "enough are up, so check their disks and the network"
            } else {
                self.host.sleep(RETRY_DELAY).await;
                continue;
            };
            return Err(Error::Unavailable(format!(
                "a write needs {COPIES_MIN} servers, and {stored} stored it; {advice}{reasons}"
            )));
        }
    }

    /// Adds copies to the chunk, and returns the reasons of the failures. A server that fails or is
    /// slow is replaced by the next. If none is left, two copies suffice.
    async fn ask_each_once(&self, file: File, data: &Bytes, chunk: &mut Chunk) -> String {
        let (view, FileId(id, shift)) = (self.view(), file.id);
        let mut asked: Vec<ServerId> = chunk.copies.iter().map(|it| it.server).collect();
        // Those passed over have failed or were slow. A late answer still counts.
        let (mut passed, mut reasons) = (Vec::new(), String::new());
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
        reasons
    }
}
