//! Reads a range of an object from the nearest copies, and passes over bad and slow ones.
//!
//! Every byte is checked against the names. A reader holds nothing back from repair or garbage
//! collection: it locates a chunk again if its copies have moved, and fails if they were purged.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::Agent;
use crate::chunk::{BLOCK_BYTES, ChunkId, ServerId};
use crate::names::{Found, LOCATED_MAX, Located, Query};
use crate::wire::{Request, take};
use crate::{Error, Result};

/// The most that one step of a reader returns.
pub const SEGMENT_BYTES: usize = 8 * BLOCK_BYTES;

pub struct Reader {
    /// The most that the next step returns, in whole blocks.
    pub step_bytes: usize,
    rest: VecDeque<(ChunkId, Range<usize>)>,
    located: Located,
    /// Servers that have failed this reader or were slow, which it asks last.
    avoided: Vec<ServerId>,
}

impl Reader {
    pub fn new(chunks: &[(ChunkId, u32)], range: Range<u64>, located: Located) -> Self {
        let (mut rest, mut start) = (VecDeque::new(), 0);
        for &(id, len) in chunks {
            let within = |at: u64| at.saturating_sub(start).min(len.into()) as usize;
            let range = within(range.start)..within(range.end);
            if !range.is_empty() {
                rest.push_back((id, range));
            }
            start += u64::from(len);
        }
        Self {
            step_bytes: SEGMENT_BYTES,
            rest,
            located,
            avoided: Vec::new(),
        }
    }

    /// The memory that the next step needs; zero at the end.
    pub fn next_bytes(&self) -> usize {
        let blocks =
            |range: &Range<usize>| range.end.div_ceil(BLOCK_BYTES) - range.start / BLOCK_BYTES;
        self.rest
            .front()
            .map_or(0, |it| self.step_bytes.min(blocks(&it.1) * BLOCK_BYTES))
    }

    /// The next verified bytes, or `None` at the end.
    pub async fn next(&mut self, agent: &Agent) -> Result<Option<Bytes>> {
        let Some((id, range)) = self.rest.front().cloned() else {
            return Ok(None);
        };
        if !self.located.iter().any(|it| it.0 == id) {
            self.locate(agent).await?;
        }
        let up_to = |unit: usize| range.start..range.end.min((range.start / unit + 1) * unit);
        let bytes = match self.fetch(agent, id, up_to(self.step_bytes)).await {
            Ok(bytes) => bytes,
            // The copies may have moved, or each may be damaged in another block.
            Err(_) => {
                self.locate(agent).await?;
                self.fetch(agent, id, up_to(BLOCK_BYTES)).await?
            }
        };
        self.rest.pop_front();
        if bytes.len() < range.len() {
            self.rest
                .push_front((id, range.start + bytes.len()..range.end));
        }
        Ok(Some(bytes))
    }

    async fn locate(&mut self, agent: &Agent) -> Result<()> {
        let ids = self.rest.iter().take(LOCATED_MAX).map(|it| it.0).collect();
        self.located = take!(Found::Chunks, agent.query(Query::Chunks(ids)).await?);
        Ok(())
    }

    async fn fetch(&mut self, agent: &Agent, id: ChunkId, range: Range<usize>) -> Result<Bytes> {
        let Some((_, chunk)) = self.located.iter_mut().find(|it| it.0 == id) else {
            return Err(Error::unavailable("the object was purged during the read"));
        };
        let view = agent.view();
        let zone = |id| view.servers.get(&id).map(|it| &it.profile.zone);
        chunk.copies.sort_by_key(|copy| {
            let server = copy.server;
            let is_silent = view.servers.get(&server).is_none_or(|it| !it.answers());
            let distance = (
                server != agent.id,
                is_silent,
                zone(server) != zone(agent.id),
            );
            // The last term spreads the chunks of an object over equally near servers.
            (
                !copy.is_good,
                self.avoided.contains(&server),
                distance,
                (server ^ id.1) % 7,
            )
        });
        let (mut calls, mut reasons) = (FuturesUnordered::new(), String::new());
        for turn in 0.. {
            let asked = chunk.copies.get(turn).copied();
            if let Some(copy) = asked {
                let file = chunk.file(id, copy.shift);
                let call = agent.host.call(
                    copy.server,
                    Request::Read(file, range.clone()),
                    Bytes::new(),
                );
                calls.push(async move { (turn, file.id, call.await) });
            }
            match agent.unless_slow(calls.next()).await {
                Some(None) => break,
                Some(Some((_, _, Ok((_, bytes))))) if bytes.len() == range.len() => {
                    return Ok(bytes);
                }
                Some(Some((index, file, Err(error)))) => {
                    let copy = &mut chunk.copies[index];
                    reasons += &format!("; server {}: {error}", copy.server);
                    if error == Error::Damaged && std::mem::take(&mut copy.is_good) {
                        // If the report is lost, the next read or the scrub repeats it.
                        agent.unless_slow(agent.report(copy.server, file)).await;
                    }
                }
                Some(Some(_)) | None => {}
            }
            let avoided = asked
                .map(|it| it.server)
                .filter(|it| !self.avoided.contains(it));
            self.avoided.extend(avoided);
        }
        Err(Error::Unavailable(format!(
            "no copy of a chunk can be read{reasons}"
        )))
    }
}
