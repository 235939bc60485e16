//! Receives a snapshot from the leader.
//!
//! A chunk is acknowledged as soon as it is queued, so that the leader can keep many in flight.
//! That is safe, because the last chunk is acknowledged only when the whole file is durable and has
//! been loaded. The state is then restored from the loaded value.

use std::mem;

use raft_core::{EntryId, Piece, Receipt, Snapshot};

use super::divergence::Divergence;
use super::env::{Backoff, Env};
use crate::server::Machine;
use crate::server::applier::Loaded;
use crate::server::job::Work;
use crate::server::prelude::*;
use crate::server::storage::receiver::{Chunk, Receiver};
use crate::server::{Event, Stop};

/// While this many bytes wait for the disk, further chunks are dropped. The leader sends them
/// again.
const QUEUED_BYTES_MAX: usize = 32 << 20;

pub(super) struct Incoming {
    /// `None` while a job has it.
    receiver: Option<Box<Receiver>>,
    /// The chunks for the next job.
    chunks: Vec<Chunk>,
    queued_bytes: usize,
    /// The size of the chunks that the running job has.
    storing_bytes: usize,
    /// The snapshot that is being received, and the offset of its next chunk.
    expected: Option<(Snapshot, u64)>,
    /// The receipt of the last chunk, while the snapshot is stored and loaded.
    last: Option<(Snapshot, Receipt)>,
    /// A snapshot that has replaced the log, until the record of that is durable and the protocol
    /// delivers it.
    installed: Option<(Snapshot, Loaded)>,
    backoff: Backoff,
    /// Why the last snapshot was rejected, and the last log entry at that time.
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

    /// The memory of all chunks that are not stored yet.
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

    /// Queues a chunk of a snapshot for the disk.
    pub(super) fn handle_piece(
        &mut self,
        env: &Env,
        raft: &mut Machine,
        piece: Piece<'_>,
    ) -> Result<(), Stop> {
        // A dropped chunk is not acknowledged, so the leader sends it again.
        let is_busy = self.last.is_some() || self.installed.is_some();
        let is_full = self.queued_bytes >= QUEUED_BYTES_MAX.min(env.queued_bytes_max);
        if is_busy || is_full || !self.backoff.is_over(env) {
            return Ok(());
        }

        let snapshot = piece.snapshot();
        let offset = piece.offset();
        let bytes = piece.data().to_vec();
        if offset > 0 && self.expected != Some((snapshot, offset)) {
            // The earlier chunks are missing, so the leader has to start again from offset zero.
            return Ok(raft.handle_store_failed(env.now, piece.into_receipt())?);
        }

        self.expected = Some((snapshot, offset + bytes.len() as u64));
        self.queued_bytes += bytes.len() + size_of::<Chunk>();
        self.chunks.push(Chunk {
            of: snapshot,
            offset,
            bytes,
        });
        if piece.is_last() {
            self.last = Some((snapshot, piece.into_receipt()));
        } else {
            raft.handle_stored(env.now, piece.into_receipt())?;
        }
        Ok(())
    }

    /// Starts a job if there are chunks to store, or an unused snapshot to drop.
    pub(super) fn start(&mut self, env: &mut Env) {
        let has_work =
            |receiver: &mut Box<Receiver>| !self.chunks.is_empty() || receiver.result.is_some();
        if let Some(mut receiver) = self.receiver.take_if(has_work) {
            receiver.chunks = mem::take(&mut self.chunks);
            self.storing_bytes = mem::take(&mut self.queued_bytes);
            env.start(Work::Receive(receiver));
        }
    }

    /// Takes the receiver back from its job. If the snapshot is complete or has failed, tells the
    /// protocol.
    pub(super) fn handle_done(
        &mut self,
        env: &mut Env,
        raft: &mut Machine,
        receiver: Box<Receiver>,
        divergence: &mut Divergence,
    ) -> Result<(), Stop> {
        self.storing_bytes = 0;
        let receiver = self.receiver.insert(receiver);
        let Some(result) = receiver.result.take() else {
            return Ok(());
        };

        match (result, self.last.take()) {
            (Ok(loaded), Some((name, receipt))) => {
                divergence.check_snapshot(raft, &name, &loaded.roster.terms)?;
                self.refusal = None;
                self.backoff = Backoff::default();
                let before = raft.snapshot();
                raft.handle_stored(env.now, receipt)?;
                if raft.snapshot() == name && before != name {
                    self.installed = Some((name, loaded));
                } else {
                    // The protocol has not installed it. Dropping a large state takes long, so
                    // leave that to the next job.
                    self.expected = None;
                    receiver.result = Some(Ok(loaded));
                }
            }
            (Ok(loaded), None) => receiver.result = Some(Ok(loaded)),
            (Err(error), last) => {
                self.chunks = Vec::new();
                self.queued_bytes = 0;
                self.expected = None;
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

    /// Returns the loaded value of a snapshot that the protocol has delivered.
    pub(super) fn take_installed(
        &mut self,
        env: &mut Env,
        name: &Snapshot,
    ) -> Result<Loaded, Stop> {
        let installed = self
            .installed
            .take()
            .filter(|(installed, _)| installed == name);
        let unknown = || Stop::Internal("a snapshot was delivered and not received".into());
        let (_, loaded) = installed.ok_or_else(unknown)?;
        env.counters.snapshots_installed += 1;
        let index = name.last.index.value();
        env.report(Event::SnapshotInstalled { index });
        Ok(loaded)
    }
}
