//! Decides from recent progress whether the node is ready, and reacts if it is not.
//!
//! A follower cannot tell from appends how far behind it is, because their commit index ends with
//! their entries. So it makes a linearizable read once per election timeout, and is ready only
//! while those succeed. A leader is ready while it commits. Both must also apply.

use clocks::Instant;
use quorum::NodeId;
use raft_core::{LogIndex, Standing};

use super::Replica;
use super::env::Env;
use super::peers::others;
use crate::server::prelude::*;
use crate::server::{Alarm, Machine};

#[derive(Default)]
pub(super) struct Vitals {
    /// At a leader with uncommitted entries: its commit index, and since when it has had it.
    uncommitted: Option<(LogIndex, Instant)>,
    /// No transfer of the leadership begins before this.
    next_transfer: Instant,
    pub(super) alarms: Vec<Alarm>,
}

impl Vitals {
    pub(super) fn is_commit_stalled(&self, env: &Env) -> bool {
        (self.uncommitted).is_some_and(|(_, since)| env.since(since) > env.stall_timeout())
    }
}

/// At the leader: the members whose next entry is too long for them, and its index.
fn blocked_members(env: &Env, raft: &Machine) -> impl Iterator<Item = (NodeId, LogIndex)> {
    others(raft).filter_map(move |node| {
        let next = raft.matched(node).filter(|_| raft.is_leader())?.next();
        let entry = raft.entry(next)?;
        (env.is_too_long_for(node, entry.payload)).then_some((node, next))
    })
}

impl Replica {
    pub(super) fn review_health(&mut self) {
        let (env, vitals) = (&self.env, &mut self.vitals);
        let Some(raft) = self.machine.raft_mut() else {
            return;
        };
        let commit = raft.commit();
        let before = vitals.uncommitted.filter(|(index, _)| *index == commit);
        let is_waiting = raft.is_leader() && raft.last().index > commit;
        vitals.uncommitted = is_waiting.then(|| before.unwrap_or((commit, env.now)));

        let mut alarms = Vec::new();
        if let Some(index) = self.applying.stalled_at(env) {
            alarms.push(Alarm::ApplyStalled);
            // If every member is stuck on the same command, another leader would not help.
            let is_further = |node| {
                let summary = env.summary(node);
                summary.is_some_and(|it| it.is_ready && it.applied >= index.value())
            };
            let voters = raft.members().filter(|it| it.standing == Standing::Voter);
            let able = (voters.map(|it| it.identity.node)).filter(|it| is_further(*it));
            if let Some(to) = able.max_by_key(|it| raft.matched(*it))
                && env.now >= vitals.next_transfer
                && raft.is_leader()
                && raft.transfer(env.now, to).is_ok()
            {
                tracing::warn!("this leader cannot apply commands, and hands over to node {to}");
                // A transfer holds up commands, so one that fails is not repeated at once.
                vitals.next_transfer = env.now.saturating_add(env.stall_timeout());
            }
        }
        for (node, index) in blocked_members(env, raft) {
            alarms.push(Alarm::WindowTooSmall(node));
            // Once the entry has left the window, the member gets a snapshot in its place.
            self.store.is_cramped |= index <= raft.delivered();
        }
        if self.store.quota.is_exceeded() {
            alarms.push(Alarm::StateTooLarge);
        }
        if (self.verifier.latest.as_ref()).is_some_and(|it| !it.differing.is_empty()) {
            alarms.push(Alarm::StatesDiffer);
        }
        for alarm in alarms.iter().filter(|it| !vitals.alarms.contains(it)) {
            tracing::warn!(node = env.shared.id.value(), "{alarm}");
        }
        vitals.alarms = alarms;
    }
}
