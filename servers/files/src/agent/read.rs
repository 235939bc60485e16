//! Reads a range of an object from the nearest copies of its chunks, and skips damaged and slow
//! copies. S3 reads, S3 copies and the repair all use a [`Reader`].
//!
//! Every byte is checked against the checksums in the metadata. A reader does not block repair or
//! garbage collection. It looks a chunk up again if the copies have moved, and fails if the object
//! has been deleted for good.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::Agent;
use crate::chunk::{BLOCK_BYTES, ChunkId, ServerId};
use crate::metadata::{LOCATED_MAX, Located};
use crate::wire::Request;
use crate::{Error, Result};

/// The most bytes that one step of a reader returns.
pub const SEGMENT_BYTES: usize = 8 * BLOCK_BYTES;

/// A cursor over a byte range of an object. Each call of [`next`](Self::next) is one step.
pub struct Reader {
    /// The most bytes that the next step returns. It is a multiple of the block size.
    pub step_bytes: usize,
    /// The chunks that remain to be read, each with the unread range within it.
    rest: VecDeque<(ChunkId, Range<usize>)>,
    /// The cached locations of the next few chunks.
    located: Located,
    /// Servers that have failed this reader or were slow, which it asks last.
    avoided: Vec<ServerId>,
}

impl Reader {
    /// Reads `range` of the object that consists of `chunks`, given with their lengths. `located`
    /// holds the locations that the caller already knows.
    pub fn new(chunks: &[(ChunkId, u32)], range: Range<u64>, located: Located) -> Self {
        let mut rest = VecDeque::new();
        let mut start = 0;
        for &(id, len) in chunks {
            // Turns an offset in the object into one in this chunk, clamped to its bounds.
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

    /// Returns the memory that the next step needs, in bytes, or zero at the end. Only whole blocks
    /// can be verified, so the range is rounded outwards to block boundaries.
    pub fn next_bytes(&self) -> usize {
        let blocks =
            |range: &Range<usize>| range.end.div_ceil(BLOCK_BYTES) - range.start / BLOCK_BYTES;
        self.rest.front().map_or(0, |(_, range)| {
            self.step_bytes.min(blocks(range) * BLOCK_BYTES)
        })
    }

    /// Reads and verifies the next bytes. Returns `None` at the end of the range.
    pub async fn next(&mut self, agent: &Agent) -> Result<Option<Bytes>> {
        let Some((id, range)) = self.rest.front().cloned() else {
            return Ok(None);
        };
        if !self.located.iter().any(|(known, _)| *known == id) {
            self.locate(agent).await?;
        }

        // The part of the range before the next multiple of `unit`.
        let up_to = |unit: usize| range.start..range.end.min((range.start / unit + 1) * unit);
        let bytes = match self.fetch(agent, id, up_to(self.step_bytes)).await {
            Ok(bytes) => bytes,
            // The copies may have moved, so locate them again. Each may also be damaged in a
            // different block, so read only one block this time.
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

    /// Looks up the copies of the next chunks, and replaces the cached locations.
    async fn locate(&mut self, agent: &Agent) -> Result<()> {
        let ids = self
            .rest
            .iter()
            .take(LOCATED_MAX)
            .map(|(id, _)| *id)
            .collect();
        self.located = agent.locate(ids).await?;
        Ok(())
    }

    /// Reads a range of one chunk. The copies are asked in order of preference, the next one as
    /// soon as a call fails or is slow. Slow calls keep running, and the first success wins.
    async fn fetch(&mut self, agent: &Agent, id: ChunkId, range: Range<usize>) -> Result<Bytes> {
        let Some((_, chunk)) = self.located.iter_mut().find(|(known, _)| *known == id) else {
            return Err(Error::unavailable("the object was purged during the read"));
        };

        // Good copies first, then servers that have not failed this reader, then near ones.
        let view = agent.view();
        let zone = |id| view.servers.get(&id).map(|server| &server.profile.zone);
        chunk.copies.sort_by_key(|copy| {
            let server = copy.server;
            let distance = (
                server != agent.id,
                !view.answers(server),
                zone(server) != zone(agent.id),
            );
            // The last term is an arbitrary tie-breaker that varies with the chunk's number. It
            // spreads the chunks of an object over equally near servers.
            (
                !copy.is_good,
                self.avoided.contains(&server),
                distance,
                (server ^ id.1) % 7,
            )
        });

        let mut calls = FuturesUnordered::new();
        let mut reasons = String::new();
        // Each turn asks one more copy, if any is left, and then waits for one answer.
        for turn in 0.. {
            let asked = chunk.copies.get(turn).copied();
            if let Some(copy) = asked {
                let file = chunk.file(id, copy.session);
                let call = agent.host.call(
                    copy.server,
                    Request::Read(file, range.clone()),
                    Bytes::new(),
                );
                calls.push(async move { (turn, file.id, call.await) });
            }

            match agent.unless_slow(calls.next()).await {
                // Every copy has been asked, and no call is left.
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
                // A reply of the wrong length, or none in time.
                Some(Some(_)) | None => {}
            }

            // This turn brought no data in time, so later steps ask its server last.
            let avoided = asked
                .map(|copy| copy.server)
                .filter(|server| !self.avoided.contains(server));
            self.avoided.extend(avoided);
        }
        Err(Error::Unavailable(format!(
            "no copy of a chunk can be read{reasons}"
        )))
    }
}
