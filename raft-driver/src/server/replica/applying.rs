//! Queues work for the state machine while it is busy with the previous batch.

use std::any::Any;
use std::mem;

use clocks::Instant;
use raft_core::{GroupId, LogIndex};

use super::env::Env;
use crate::server::Stop;
use crate::server::applier::{App, Applier, Batch, Item, Output};
use crate::server::job::Work;
use crate::server::prelude::*;

/// With this much waiting, committed entries stay in the window. When that is full, calls wait.
const BATCH_BYTES_MAX: usize = 4 << 20;

pub(super) struct Applying {
    applier: Option<Box<Applier>>,
    pub(super) batch: Batch,
    /// The applied index.
    pub(super) applied: LogIndex,
    /// The applied index once the running job has finished.
    started: LogIndex,
    started_at: Instant,
    /// Whether the queued batch, and the running job, restore a snapshot.
    restores: [bool; 2],
}

impl Applying {
    pub(super) fn new(app: Box<dyn App>, applied: LogIndex) -> Self {
        let (batch, outputs) = (Batch::default(), Vec::new());
        Applying {
            applier: Some(Box::new(Applier {
                app,
                batch,
                outputs,
                size_bytes: None,
            })),
            batch: Batch::default(),
            applied,
            started: applied,
            started_at: Instant::ZERO,
            restores: [false; 2],
        }
    }

    /// Binds the state to its cluster at once. Only for the start, while no job is running.
    pub(super) fn bind(&mut self, cluster: GroupId) -> Result<(), Stop> {
        (self.applier.as_mut()).map_or(Ok(()), |applier| applier.app.bind(cluster))
    }

    pub(super) fn is_full(&self) -> bool {
        self.batch.bytes() >= BATCH_BYTES_MAX
    }

    /// The last index of the running batch, if that has run for too long. A restore has no time
    /// limit.
    pub(super) fn stalled_at(&self, env: &Env) -> Option<LogIndex> {
        let is_late = self.applier.is_none() && env.since(self.started_at) > env.stall_timeout();
        (is_late && !self.restores[1]).then_some(self.started)
    }

    pub(super) const fn is_restoring(&self) -> bool {
        matches!(self.restores, [true, _] | [_, true])
    }

    pub(super) fn restore(&mut self, value: Box<dyn Any + Send>) {
        self.batch.push(Item::Restore(value));
        self.restores[0] = true;
    }

    pub(super) fn start(&mut self, env: &mut Env, delivered: LogIndex) {
        if self.batch.items.is_empty() {
            if self.applier.is_some() {
                self.applied = delivered;
            }
        } else if let Some(mut applier) = self.applier.take() {
            mem::swap(&mut applier.batch, &mut self.batch);
            (self.started, self.restores) = (delivered, [false, self.restores[0]]);
            self.started_at = env.now;
            env.start(Work::Apply(applier));
        }
    }

    pub(super) fn handle_done(&mut self, mut applier: Box<Applier>) -> Vec<Output> {
        let outputs = mem::take(&mut applier.outputs);
        (self.applier, self.applied, self.restores[1]) = (Some(applier), self.started, false);
        outputs
    }

    pub(super) fn purge(&mut self) {
        let is_over = |item: &Item| matches!(item, Item::Look(_, reply) if reply.is_done());
        self.batch.items.retain(|item| !is_over(item));
    }
}
