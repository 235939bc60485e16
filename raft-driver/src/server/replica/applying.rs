//! Queues work for the state machine while it is busy with the previous batch.

use std::any::Any;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clocks::Instant;
use raft_core::{GroupId, LogIndex};

use super::Replica;
use super::env::Env;
use super::local::LocalReads;
use crate::server::Stop;
use crate::server::applier::{App, Applier, Batch, Item, Output};
use crate::server::job::Work;
use crate::server::prelude::*;

/// With this much waiting, committed entries stay in the window. When that is full, calls wait.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// A run takes no more commands after this long, because its answers wait for its end.
const RUN_TIME_MAX: Duration = Duration::from_millis(10);

pub(super) struct Applying {
    applier: Option<Box<Applier>>,
    pub(super) batch: Batch,
    /// The applied index.
    pub(super) applied: LogIndex,
    /// The applied index once the running job has finished.
    started: LogIndex,
    started_at: Instant,
    /// As [`Applier::progress`], and when the running job began or was last seen to advance.
    progress: (Arc<AtomicU64>, Instant),
    pub(super) local: LocalReads,
    /// Whether the queued batch, and the running job, restore a snapshot.
    restores: [bool; 2],
}

impl Applying {
    pub(super) fn new(app: Box<dyn App>, applied: LogIndex) -> Self {
        let (batch, outputs) = (Batch::default(), Vec::new());
        let progress = Arc::default();
        Applying {
            applier: Some(Box::new(Applier {
                app,
                batch,
                outputs,
                size_bytes: None,
                watches: Vec::new(),
                progress: Arc::clone(&progress),
                run_time_max: None,
            })),
            batch: Batch::default(),
            applied,
            started: applied,
            started_at: Instant::ZERO,
            progress: (progress, Instant::ZERO),
            local: LocalReads::default(),
            restores: [false; 2],
        }
    }

    /// Binds the state to its cluster at once. Only for the start, while no job is running.
    pub(super) fn bind(&mut self, cluster: GroupId) -> Result<(), Stop> {
        (self.applier.as_mut()).map_or(Ok(()), |applier| applier.app.bind(cluster))
    }

    pub(super) fn room_bytes(&self) -> usize {
        BATCH_BYTES_MAX.saturating_sub(self.batch.bytes())
    }

    pub(super) fn is_full(&self) -> bool {
        self.room_bytes() == 0
    }

    /// Whether the running batch has taken too long. A restore has no time limit.
    pub(super) fn is_late(&self, env: &Env) -> bool {
        let is_late = self.applier.is_none() && env.since(self.started_at) > env.stall_timeout();
        is_late && !self.restores[1]
    }

    /// The last index of the running batch, if none of its runs has ended for too long.
    pub(super) fn stalled_at(&self, env: &Env) -> Option<LogIndex> {
        let is_stalled = self.is_late(env) && env.since(self.progress.1) > env.stall_timeout();
        is_stalled.then_some(self.started)
    }

    /// Notes how far the running batch has come, and frees the watches that have ended.
    pub(super) fn review(&mut self, now: Instant) {
        let index = LogIndex::new(self.progress.0.load(Ordering::Relaxed));
        if index > self.applied {
            (self.applied, self.progress.1) = (index, now);
        }
        if let Some(applier) = &mut self.applier {
            applier.watches.retain(|(_, reply)| !reply.is_done());
        }
    }

    pub(super) const fn is_restoring(&self) -> bool {
        matches!(self.restores, [true, _] | [_, true])
    }

    pub(super) fn restore(&mut self, value: Box<dyn Any + Send>) {
        self.batch.push(Item::Restore(value));
        self.restores[0] = true;
    }

    fn start(&mut self, env: &mut Env, delivered: LogIndex) {
        if self.batch.items.is_empty() {
            if self.applier.is_some() {
                self.applied = delivered;
            }
        } else if let Some(mut applier) = self.applier.take() {
            mem::swap(&mut applier.batch, &mut self.batch);
            (self.started, self.restores) = (delivered, [false, self.restores[0]]);
            (self.started_at, self.progress.1) = (env.now, env.now);
            env.start(Work::Apply(applier));
        }
    }

    pub(super) fn handle_done(&mut self, mut applier: Box<Applier>) -> Vec<Output> {
        let outputs = mem::take(&mut applier.outputs);
        (self.applier, self.applied, self.restores[1]) = (Some(applier), self.started, false);
        outputs
    }

    /// Frees the buffers if no job runs or waits, and says whether that is so.
    pub(super) fn trim(&mut self) -> bool {
        let idle = (self.applier.as_mut()).filter(|_| self.batch.items.is_empty());
        idle.map(|applier| (applier.batch, self.batch) = Default::default())
            .is_some()
    }

    pub(super) fn purge(&mut self) {
        let is_over = |item: &Item| matches!(item, Item::Look(_, reply) if reply.is_done());
        self.batch.items.retain(|item| !is_over(item));
    }
}

impl Replica {
    /// For a host on real time, before the first turn.
    pub(crate) fn limit_run_time(&mut self) {
        if let Some(applier) = &mut self.applying.applier {
            applier.run_time_max = Some(RUN_TIME_MAX);
        }
    }

    /// Starts a job for all that waits for the state, unless one is running.
    pub(super) fn start_applying(&mut self) {
        let (applying, mut delivered) = (&mut self.applying, LogIndex::ZERO);
        if let Some(raft) = self.machine.raft() {
            applying.local.release(raft, &mut applying.batch);
            delivered = raft.delivered();
        }
        applying.start(&mut self.env, delivered);
    }
}
