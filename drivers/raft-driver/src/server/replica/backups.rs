//! Lets each backup wait until no other frozen state exists, because each may be a whole copy.
//!
//! A snapshot that is due goes first, and so does a comparison that was deferred. Under heavy load
//! one is always due, so routine snapshots and backups then take turns. A backup that is frozen
//! later still has every command that was acknowledged before its call.
//!
//! Writing a state may take longer than any timeout, so the deadline of a backup does not run while
//! it waits. It fails only if the state machine hangs for as long as its timeout.

use std::collections::VecDeque;
use std::slice;

use clocks::Duration;

use super::Replica;
use super::env::Env;
use crate::server::apply::applier::{Item, StateAccess};
use crate::server::calls::call::Reply;
use crate::server::storage::backup::Backup;
use crate::server::{Error, Waiting};

/// The backups that wait, oldest first, each with its call and that call's timeout.
#[derive(Default)]
pub(super) struct Backups(VecDeque<(Box<Backup>, Reply, Duration)>);

impl Backups {
    pub(super) fn push(&mut self, env: &Env, backup: Box<Backup>, reply: Reply, timeout: Duration) {
        env.shared.open_calls().remove_deadline(&reply);
        self.0.push_back((backup, reply, timeout));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Replica {
    /// Has the state frozen for the oldest backup, if that need not wait. Call it in each turn,
    /// after the snapshots have had their chance.
    #[cold]
    pub(super) fn start_backup(&mut self) {
        let (env, waiting) = (&self.env, &mut self.backups.0);
        let hung = self.applying.time_without_progress(env);
        for (_, reply, _) in waiting.iter().filter(|(.., timeout)| hung > *timeout) {
            reply.fail(Error::Unavailable(Waiting::Backlog));
        }
        waiting.retain(|(_, reply, _)| !reply.is_done());

        let may_freeze = !waiting.is_empty() && self.store.may_back_up(env, &self.verifier);
        if may_freeze || waiting.is_empty() {
            self.store.is_backup_held_up = false;
            self.store.has_backup_waited = false;
        }
        let Some((mut backup, reply, timeout)) = waiting.pop_front_if(|_| may_freeze) else {
            return;
        };
        if backup.is_salvage
            && let Err(why) = backup.add_tail(self.machine.raft())
        {
            return reply.fail(Error::Backup(format!("{:?}: {why}", backup.path)));
        }

        self.deadlines
            .push(env, None, timeout, slice::from_ref(&reply));
        self.store.backup = Some(reply.clone());
        let access = StateAccess::Backup(backup);
        self.applying.batch.push(Item::StateAccess(access, reply));
    }
}
