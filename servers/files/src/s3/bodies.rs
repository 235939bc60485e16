//! Streams bodies into chunks and out of them, within the server's buffers.
//!
//! - A write yields its chunks only after the whole body has arrived and matched its checksums.
//!   Until they are listed its lease keeps them from garbage collection, however slow it is.
//! - A request waits for a buffer only while the chunk that it fills has none, so none deadlock.
//! - A slow client keeps no buffer for which a fast one waits. It stores what has arrived as a
//!   short chunk, and then uses buffers that are spare, or those for slow clients.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{join, try_join};
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use s3s::dto::StreamingBlob;
use s3s::{S3Error, S3Request, S3Result, StdError, s3_error};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::checksums::{Claims, Hashes};
use super::headers::text;
use super::intake::Intake;
use super::{bad_request, chunked};
use crate::agent::{Lease, Reader, SEGMENT_BYTES};
use crate::chunk::{BLOCK_BYTES, CHUNK_BYTES_MAX};
use crate::names::{COPIES, Written};
use crate::server::buffers::{Pool, charged};
use crate::server::{Node, blocking};
use crate::{Result, lock};

const PUT_BYTES_MAX: u64 = 5 << 30;
/// Writes up to this size have buffers of their own, and do not wait behind large ones.
pub(super) const SMALL_BYTES: u64 = 256 << 10;
/// So much of a chunk arrives before it needs a buffer.
const FIRST_BYTES: usize = 64 << 10;
/// A client is slow if it needs this long for those. Its pace is then judged at this interval.
const PACE_TIME: Duration = Duration::from_millis(250);
/// A client is also slow if at its pace it would not fill its buffer in this time.
const FILL_TIME: Duration = Duration::from_secs(2);
/// How many chunks of a request may be cut short because others wait for their buffers.
const CUTS_MAX: u32 = 4;
/// The same in the buffers for slow clients. It bounds the chunks that one command lists.
const SLOW_CUTS_MAX: u32 = 256;
/// A buffer for slow clients has this size, or an eighth of all chunks before it.
const SLOW_BYTES_MIN: usize = 512 << 10;
/// With less free than this, reads go block by block, so that slow clients hold little.
const SCARCE_BYTES: usize = 32 << 20;

/// The bytes that are to be written.
pub(super) struct Source {
    pieces: BoxStream<'static, S3Result<Bytes>>,
    /// What is left of the last piece.
    rest: Bytes,
    pub(super) len: Option<u64>,
    taken: u64,
    /// How much of a chunk is read without a buffer.
    first_bytes: usize,
    cuts: u32,
}

/// The error types of `s3s` for bodies are private. A test provokes this text.
fn explain(error: StdError) -> S3Error {
    match error.to_string() {
        why if why.contains("Sha256Mismatch") => bad_request(
            "XAmzContentSHA256Mismatch",
            "the body does not have this SHA-256",
        ),
        why => s3_error!(IncompleteBody, "{why}"),
    }
}

impl Source {
    pub(super) fn sent<T>(body: Option<StreamingBlob>, request: &S3Request<T>) -> S3Result<Self> {
        let intake = Intake::of(request)?;
        intake.stream();
        // `s3s` provides for trailers exactly if it has verified the head of an `aws-chunked` body.
        let pieces = match request.trailing_headers {
            Some(_) => chunked::decode(request, intake)?,
            None => stream::iter(body).flatten().map_err(explain).fuse().boxed(),
        };
        let len = ["x-amz-decoded-content-length", "content-length"]
            .iter()
            .find_map(|it| text(&request.headers, it)?.parse().ok());
        Ok(Self {
            pieces,
            rest: Bytes::new(),
            len,
            taken: 0,
            first_bytes: FIRST_BYTES,
            cuts: 0,
        })
    }

    /// It reads only while the writer has a buffer, so it takes none of those for reads.
    pub(super) fn copied(node: &Arc<Node>, reader: Reader, len: u64) -> Self {
        let pieces = stream::try_unfold((Arc::clone(node), reader), |(node, mut reader)| async {
            Ok(reader
                .next(&node.agent)
                .await?
                .map(|it| (it, (node, reader))))
        });
        Self {
            pieces: pieces.fuse().boxed(),
            rest: Bytes::new(),
            len: Some(len),
            taken: 0,
            first_bytes: 0,
            cuts: 0,
        }
    }

    async fn has_more(&mut self) -> S3Result<bool> {
        while self.rest.is_empty() {
            match self.pieces.try_next().await? {
                Some(piece) => self.rest = piece,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    async fn next_chunk(&mut self, node: &Node) -> S3Result<Option<Bytes>> {
        let too_large = || {
            s3_error!(
                EntityTooLarge,
                "one request writes at most 5 GiB; upload in parts"
            )
        };
        let wrong_length = || s3_error!(IncompleteBody, "the body does not have the stated length");
        let left = self.len.unwrap_or(PUT_BYTES_MAX) - self.taken;
        if left > PUT_BYTES_MAX {
            return Err(too_large());
        }
        let whole = left.min(CHUNK_BYTES_MAX as u64) as usize;
        let (first, began) = (whole.min(self.first_bytes), Instant::now());
        let (mut data, mut permit, mut is_open) = (Vec::with_capacity(first), None, true);
        while is_open && data.len() < first {
            is_open = self.pour(&mut data, first).await?;
        }
        if is_open && first < whole {
            let pool = match left {
                ..=SMALL_BYTES => &node.buffers.small_writes,
                _ => &node.buffers.large_writes,
            };
            let is_fast = self.cuts == 0 && began.elapsed() < PACE_TIME;
            let is_spare = self.cuts < CUTS_MAX && pool.free_bytes() >= 3 * whole;
            let least = SLOW_BYTES_MIN.max((self.taken / 8) as usize);
            let (pool, room) = match is_fast || is_spare {
                true => (pool, whole),
                false => (&node.buffers.slow_writes, whole.min(least)),
            };
            let taken = permit.insert(pool.take(room).await);
            let shared = (self.cuts < SLOW_CUTS_MAX).then_some(pool);
            is_open = self.fill(&mut data, room, shared).await?;
            data.shrink_to_fit();
            drop(taken.split(taken.num_permits() - data.len()));
        }
        self.taken += data.len() as u64;
        if whole == 0 && self.has_more().await? {
            return Err(self.len.map_or_else(too_large, |_| wrong_length()));
        }
        if !is_open && self.len.is_some() {
            return Err(wrong_length());
        }
        Ok((!data.is_empty()).then(|| match permit {
            Some(permit) => charged(data, permit),
            None => data.into(),
        }))
    }

    /// Adds the next piece, up to a length of `room`. False means that the body has ended.
    async fn pour(&mut self, data: &mut Vec<u8>, room: usize) -> S3Result<bool> {
        let has_more = self.has_more().await?;
        data.extend_from_slice(&self.rest.split_to(self.rest.len().min(room - data.len())));
        Ok(has_more)
    }

    /// Pours until the buffer is full, or the client is slow and others wait at the `shared` pool.
    async fn fill(
        &mut self,
        data: &mut Vec<u8>,
        room: usize,
        shared: Option<&Pool>,
    ) -> S3Result<bool> {
        data.reserve_exact(room - data.len());
        let began = Instant::now();
        while data.len() < room {
            if !timeout(PACE_TIME, self.pour(data, room))
                .await
                .unwrap_or(Ok(true))?
            {
                return Ok(false);
            }
            let (time, share) = (began.elapsed(), data.len() as f64 / room as f64);
            let is_slow = time >= PACE_TIME && time > FILL_TIME.mul_f64(share);
            if is_slow && !data.is_empty() && shared.is_some_and(|it| it.free_bytes() == 0) {
                self.cuts += 1;
                break;
            }
        }
        Ok(true)
    }
}

/// Stores all chunks, and compares the checksums. While one is hashed and stored, the next arrives.
pub(super) async fn write(
    node: &Node,
    mut source: Source,
    claims: &Claims,
) -> S3Result<(Lease, Written)> {
    let lease = node.agent.lease().await?;
    let (mut hashes, mut chunks) = (Hashes::new(claims.algorithm), Vec::new());
    let mut next = source.next_chunk(node).await?;
    while let Some(data) = next {
        let store = node.agent.store(&lease, data.clone());
        let hash = async move {
            match data.len() <= BLOCK_BYTES {
                true => hashes.with(&data),
                false => blocking(move || hashes.with(&data)).await,
            }
        };
        let both = async {
            let (hashes, stored) = join(hash, store).await;
            chunks.push(stored?);
            Ok(hashes)
        };
        (hashes, next) = try_join(both, source.next_chunk(node)).await?;
    }
    let found = hashes.finish();
    claims.check(&found)?;
    let mut counters = lock(&node.counters);
    counters.written_bytes += source.taken;
    counters.degraded_writes += chunks
        .iter()
        .filter(|it| it.1.copies.len() < COPIES)
        .count() as u64;
    Ok((
        lease,
        Written {
            chunks,
            etag: found.0,
            checksum: found.1,
        },
    ))
}

async fn next_segment(node: &Node, reader: &mut Reader) -> Result<Bytes> {
    let pool = &node.buffers.reads;
    reader.step_bytes = if pool.free_bytes() < SCARCE_BYTES {
        BLOCK_BYTES
    } else {
        SEGMENT_BYTES
    };
    let permit = pool.take(reader.next_bytes()).await;
    let read = reader.next(&node.agent).await;
    node.attempt("read an object", read.as_ref());
    let bytes = read?.unwrap_or_default();
    lock(&node.counters).read_bytes += bytes.len() as u64;
    Ok(charged(bytes, permit))
}

/// A failure at the first bytes is an error response. A later one cuts the connection.
pub(super) async fn read(node: &Arc<Node>, mut reader: Reader) -> Result<StreamingBlob> {
    let first = next_segment(node, &mut reader).await?;
    let (node, (sender, mut segments)) = (Arc::clone(node), mpsc::channel(1));
    if reader.next_bytes() > 0 {
        tokio::spawn(async move {
            while reader.next_bytes() > 0
                && let Ok(slot) = sender.reserve().await
            {
                match next_segment(&node, &mut reader).await {
                    Ok(bytes) => slot.send(Ok(bytes)),
                    failure => return slot.send(failure),
                }
            }
        });
    }
    Ok(StreamingBlob::wrap(stream::iter([Ok(first)]).chain(
        stream::poll_fn(move |context| segments.poll_recv(context)),
    )))
}
