//! Receives a snapshot from the leader.
//!
//! A chunk is acknowledged as soon as it is queued, so that the leader can keep many in flight.
//! Nothing rests on that, since the last chunk is acknowledged only when the whole file is durable and
//! has been loaded. That value is then what the state is restored from.

use std::mem;

use raft_core::{EntryId, Piece, Receipt, Snapshot};

use super::env::{Backoff, Env};
use crate::server::Machine;
use crate::server::applier::Loaded;
use crate::server::job::Work;
use crate::server::prelude::*;
use crate::server::storage::receiver::{Chunk, Receiver};
use crate::server::{Event, Stop};

/// With this much waiting for the disk, chunks are dropped. The leader sends them again.
const QUEUED_BYTES_MAX: usize = 32 << 20;

pub(super) struct Incoming {
    receiver: Option<Box<Receiver>>,
    chunks: Vec<Chunk>,
    queued_bytes: usize,
    /// Of the chunks that the running job has.
    storing_bytes: usize,
    /// The snapshot that is being received, and the offset of its next chunk.
    expected: Option<(Snapshot, u64)>,
    /// The receipt of the last chunk, while the snapshot is stored and loaded.
    last: Option<(Snapshot, Receipt)>,
    /// It has replaced the log, and waits for that record to be durable.
    installed: Option<(Snapshot, Loaded)>,
    backoff: Backoff,
    /// Why the last snapshot was rejected, and the last log index at that time.
    refusal: Option<(String, EntryId)>,
}

impl Incoming {
    pub(super) fn new(receiver: Receiver) -> Self {
        Incoming {
            receiver: Some(Box::new(receiver)),
            chunks: Vec::new(),
            queued_bytes: 0,
            storing_bytes: 0,
            expected: None,
            last: None,
            installed: None,
            backoff: Backoff::default(),
            refusal: None,
        }
    }

    pub(super) const fn held_bytes(&self) -> usize {
        self.queued_bytes + self.storing_bytes
    }

    /// Whether a snapshot that the log does not cover is being received.
    pub(super) fn is_active(&self, raft: &Machine) -> bool {
        let is_ahead = |(name, _): (Snapshot, _)| name.last.index > raft.delivered();
        self.expected.is_some_and(is_ahead)
    }

    /// Why the last snapshot was rejected, unless the log has advanced since.
    pub(super) fn refusal(&self, raft: &Machine) -> Option<&str> {
        let (why, last) = self.refusal.as_ref()?;
        (*last == raft.last()).then_some(why)
    }

    pub(super) fn handle_piece(
        &mut self,
        env: &Env,
        raft: &mut Machine,
        piece: Piece<'_>,
    ) -> Result<(), Stop> {
        let is_busy = self.last.is_some() || self.installed.is_some();
        let is_full = self.queued_bytes >= QUEUED_BYTES_MAX.min(env.queued_bytes_max);
        if is_busy || is_full || !self.backoff.is_over(env) {
            return Ok(());
        }
        let (of, offset, bytes) = (piece.snapshot(), piece.offset(), piece.data().to_vec());
        if offset > 0 && self.expected != Some((of, offset)) {
            return Ok(raft.handle_store_failed(env.now, piece.into_receipt())?);
        }
        self.expected = Some((of, offset + bytes.len() as u64));
        self.queued_bytes += bytes.len() + size_of::<Chunk>();
        self.chunks.push(Chunk { of, offset, bytes });
        match piece.is_last() {
            true => self.last = Some((of, piece.into_receipt())),
            false => raft.handle_stored(env.now, piece.into_receipt())?,
        }
        Ok(())
    }

    pub(super) fn start(&mut self, env: &mut Env) {
        let has_work = |it: &mut Box<Receiver>| !self.chunks.is_empty() || it.result.is_some();
        if let Some(mut receiver) = self.receiver.take_if(has_work) {
            receiver.chunks = mem::take(&mut self.chunks);
            self.storing_bytes = mem::take(&mut self.queued_bytes);
            env.start(Work::Receive(receiver));
        }
    }

    pub(super) fn handle_done(
        &mut self,
        env: &mut Env,
        raft: &mut Machine,
        receiver: Box<Receiver>,
    ) -> Result<(), Stop> {
        self.storing_bytes = 0;
        let receiver = self.receiver.insert(receiver);
        let Some(result) = receiver.result.take() else {
            return Ok(());
        };
        match (result, self.last.take()) {
            (Ok(loaded), Some((name, receipt))) => {
                (self.refusal, self.backoff) = (None, Backoff::default());
                let before = raft.snapshot();
                raft.handle_stored(env.now, receipt)?;
                match raft.snapshot() == name && before != name {
                    true => self.installed = Some((name, loaded)),
                    false => (self.expected, receiver.result) = (None, Some(Ok(loaded))),
                }
            }
            (Ok(loaded), None) => receiver.result = Some(Ok(loaded)),
            (Err(error), last) => {
                (self.chunks, self.queued_bytes, self.expected) = (Vec::new(), 0, None);
                self.backoff.fail(env);
                self.refusal = Some((error.to_string(), raft.last()));
                env.counters.snapshots_failed += 1;
                env.report(Event::SnapshotRefused(error.to_string()));
                if let Some((_, receipt)) = last {
                    raft.handle_store_failed(env.now, receipt)?;
                }
            }
        }
        Ok(())
    }

    /// Raft has delivered this snapshot.
    pub(super) fn take_installed(
        &mut self,
        env: &mut Env,
        name: &Snapshot,
    ) -> Result<Loaded, Stop> {
        let installed = self.installed.take().filter(|(it, _)| it == name);
        let unknown = || Stop::Internal("a snapshot was delivered and not received".into());
        let (_, loaded) = installed.ok_or_else(unknown)?;
        env.counters.snapshots_installed += 1;
        let index = name.last.index.value();
        env.report(Event::SnapshotInstalled { index });
        Ok(loaded)
    }
}
