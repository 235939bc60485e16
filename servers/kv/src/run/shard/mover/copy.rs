//! The copy phase of a *move*, which transfers a batch of hash slots to a target shard.
//!
//! `Mover::step` calls `copy` once the batch is *frozen*, so that its keys (the *cargo*) no longer
//! change. A blocking thread encodes them in chunks, which the log calls *pieces*, and the target
//! commits each piece. When the target has decoded them all, this shard commits `Give`, which
//! transfers the ownership. After an error the mover aborts the move, which *thaws* the slots.
//!
//! Writes to the batch wait meanwhile, but only as long as the copy keeps reporting progress.

use core::time::Duration;
use std::io;

use hashring::handoff::Move;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{DECODING_INTERVAL, Mover, need_of, unencodable};
use crate::base::watch::Instant;
use crate::replicate::gate::WAITING_TIME_MAX;
use crate::run::shard::request::Request;
use crate::run::shard::troubles::Stage;
use crate::run::shard::{Answer, TICK, propose, view};
use crate::state::operation::ShardChange;

/// Each piece that has arrived adds this much to the time for which a failed request is retried,
/// because aborting a copy wastes more the further it has come.
const RETRY_TIME_PER_PIECE: Duration = Duration::from_millis(50);
const RETRY_TIME_MAX: Duration = Duration::from_secs(30);

impl Mover<'_> {
    /// Sends the keys of the move `of`, and commits the move once the target is ready.
    pub(super) async fn copy(&mut self, of: Move) -> Answer {
        let node = self.node;
        let began = Instant::now();
        let cluster = view(node)?.cluster;
        let cargo = node
            .look(|engine| engine.store().cargo())
            .ok_or("ERR no slot is frozen")?;

        // Every piece states the memory that the target needs, and the total of the encoded bytes.
        let measuring = spawn_blocking(move || {
            let need = need_of(&cargo, of.source, of.number);
            cargo.encoded_len().map(|total| (cargo, need, total))
        });
        let measured = self
            .await_with_progress(measuring)
            .await
            .map_err(unencodable)?;
        let (cargo, need, total) = measured.map_err(unencodable)?;
        self.copied = Some((began, total));

        // The encoder is at most two pieces ahead, and ends when the receiver is dropped.
        let (sender, mut pieces) = mpsc::channel(1);
        spawn_blocking(move || {
            cargo.encode(&mut |piece| {
                sender
                    .blocking_send(piece.to_vec())
                    .map_err(io::Error::other)
            })
        });

        let mut offset = 0;
        let mut retry_time = Duration::ZERO;
        while offset < total {
            let bytes = self.await_with_progress(pieces.recv()).await;
            let bytes = &bytes.ok_or_else(|| unencodable("the encoder has stopped"))?;
            let piece = Some(ShardChange::Piece {
                cluster,
                of,
                offset,
                total,
                bytes,
            });
            let offer = async |mover: &mut Self| mover.offer(of.target, need, piece).await;
            self.request_with_retries(of, retry_time, offer).await?;
            offset += bytes.len() as u64;
            self.advance(of.target, Stage::Copy(offset));
            retry_time = RETRY_TIME_MAX.min(retry_time + RETRY_TIME_PER_PIECE);
            self.checkpoint("piece").await;
        }

        // Poll the target until it has decoded all pieces. It then names its leader's client
        // address.
        let arrival = async |mover: &mut Self| {
            Ok(mover
                .caller(of.target)
                .call(Request::Arrival { of })
                .await?)
        };
        let leader = &loop {
            match self.request_with_retries(of, retry_time, arrival).await? {
                leader if leader.is_empty() => sleep(DECODING_INTERVAL).await,
                leader => break leader,
            }
        };

        self.checkpoint("ready").await;
        propose(
            node,
            ShardChange::Give {
                number: of.number,
                leader,
            },
        )
        .await?;
        node.sharding.moved_bytes.update(|bytes| bytes + total);
        self.checkpoint("given").await;
        Ok(())
    }

    /// Makes a request to the target of the move `of`, and retries transient failures for
    /// `retry_time`. Each attempt has a timeout, because clients' writes are waiting for the move.
    async fn request_with_retries(
        &mut self,
        of: Move,
        retry_time: Duration,
        request: impl AsyncFn(&mut Self) -> Answer<Vec<u8>>,
    ) -> Answer<Vec<u8>> {
        let end = Instant::now() + retry_time;
        loop {
            let answer = timeout(WAITING_TIME_MAX, request(self)).await;
            let answer = answer
                .unwrap_or_else(|_| Err(format!("TRYAGAIN shard {} makes no progress", of.target)));
            let is_transient =
                |why: &String| why.starts_with("TRYAGAIN") || why.starts_with("UNCERTAIN");
            if !answer.as_ref().is_err_and(is_transient) || Instant::now() + TICK >= end {
                // A failure counts as progress too, because the slots are about to thaw.
                self.note_progress();
                return answer;
            }
            sleep(TICK).await;
        }
    }

    /// Waits for local work, and reports progress at every tick so that waiting writes do not time
    /// out.
    async fn await_with_progress<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = core::pin::pin!(work);
        loop {
            self.note_progress();
            if let Ok(done) = timeout(TICK, &mut work).await {
                return done;
            }
        }
    }

    /// Restarts the timeout of the writes that wait for this batch.
    fn note_progress(&self) {
        // The time lies a little ahead, so that the mover gives up before those writes do.
        let at = Instant::now() + 2 * TICK;
        self.node
            .look(|engine| engine.common().gate.progress.set(Some(at)));
    }
}
