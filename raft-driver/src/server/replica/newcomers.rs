//! Decides whether a *newcomer*, a member whose log is empty, gets a snapshot or the whole log.
//!
//! A cluster may have begun with data that no command has written. The log lacks that data, so a
//! newcomer gets a snapshot, which is made on demand. There are two exceptions:
//!
//! - While the cluster forms, its initial members get the log. Each has brought a state of its own,
//!   and an empty state must not replace a filled one.
//! - A program that has never needed a snapshot must keep running. So if the snapshot cannot be
//!   made, or may be of too new a version, the newcomer gets the log, with a warning.
//!
//! The protocol sends the entries in its log window without asking. So a node of a formed cluster
//! cuts the first entry out of that window as soon as it has delivered it, which a leader does
//! before it admits any node. A newcomer's request for the log then reaches
//! [`Outgoing`](super::outgoing::Outgoing).
//!
//! The groups of a host always begin empty.

use std::collections::BTreeMap;
use std::mem;

use clocks::Instant;
use quorum::NodeId;
use raft_core::LogIndex;

use super::Replica;
use super::env::{Env, log};
use super::store::Store;
use crate::server::Machine;

/// What a newcomer is to get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Supply {
    Snapshot,
    Log,
    /// Nothing yet. The newcomer repeats its request.
    Undecided,
}

struct Newcomer {
    /// When it first asked this node for the log.
    since: Instant,
    /// Whether this node has warned that it sends the log.
    has_warned: bool,
}

/// The members that have asked this node for the log from its first entry.
#[derive(Default)]
pub(super) struct Newcomers {
    asking: BTreeMap<NodeId, Newcomer>,
    /// The committed version of the state machine, or `None` if newcomers simply get the log.
    floor: Option<u8>,
}

impl Newcomers {
    /// Answers a member's request for the log from its first entry, which this node still has.
    pub(super) fn supply(
        &mut self,
        env: &Env,
        raft: &Machine,
        store: &Store,
        to: NodeId,
    ) -> Supply {
        let Some(floor) = self.floor else {
            return Supply::Log;
        };
        let newcomer = self.asking.entry(to).or_insert(Newcomer {
            since: env.now,
            has_warned: false,
        });

        // A snapshot has this program's version, which a member need not support until it is
        // committed. A newcomer of release 7 or earlier does not report its version.
        let version = env.peers.latest(to).map(|summary| summary.version);
        let has_waited = raft.is_leader() && env.since(newcomer.since) > env.stall_timeout();
        let is_older = version.unwrap_or(floor).max(floor) < env.format.version;
        let has_snapshot = store.sendable(LogIndex::new(1)).is_some();
        let why = if !has_snapshot && env.settings.version_held != u8::MAX {
            "`hold_version` is set, and a snapshot would end the way back"
        } else if !has_snapshot && store.has_just_failed(env) {
            "the snapshot has failed"
        } else if !is_older {
            return Supply::Snapshot;
        } else if version.is_some() || has_waited {
            "its program may be too old to read a snapshot"
        } else {
            return Supply::Undecided;
        };

        if !mem::replace(&mut newcomer.has_warned, true) {
            log!(
                warn,
                env,
                "node {to} gets the whole log in place of a snapshot, because {why}; if the cluster \
                 began with data that no command has written, that node lacks it, so remove the \
                 cause and start it again with an empty directory and an empty state"
            );
        }
        Supply::Log
    }

    /// Forgets the members that have left, or have received their first entries.
    pub(super) fn review(&mut self, raft: &Machine) {
        self.asking
            .retain(|node, _| raft.matched(*node) == Some(LogIndex::ZERO));
    }
}

impl Replica {
    /// Keeps the protocol from sending the first entry by itself. Call it in each turn, before the
    /// window is compacted.
    pub(super) fn guard_first_entry(&mut self) {
        // Once the log has been dropped for a snapshot, every newcomer needs a snapshot anyway.
        let has_first_entry = self.store.index.start().index == LogIndex::ZERO;
        let applies = has_first_entry && !self.env.is_hosted();
        let formed = self
            .machine
            .raft()
            .filter(|raft| applies && !self.membership.is_bootstrapping(*raft, &self.admission));
        self.outgoing.newcomers.floor = formed.map(|_| self.membership.roster.floor);

        // A node that must not get the first entry has yet to find it in its window, and stop.
        let is_in_window = formed.is_some_and(|raft| raft.base().index == LogIndex::ZERO);
        self.store.is_window_full |= is_in_window && !self.origin.needs_snapshot;
    }
}
