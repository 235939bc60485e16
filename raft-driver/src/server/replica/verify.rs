//! Compares the members' states at one index of the log.
//!
//! An entry asks for it. Each member freezes its state there, hashes it on the thread for
//! snapshots, and puts the digest into its [summaries](super::peers). So each member compares for
//! itself, and digests take no room in the log. A later entry supersedes an unfinished earlier one.
//!
//! A member stops only if the state defines the digest, and a majority of all voters has another
//! one for the same index and version.

use std::{io, mem};

use clocks::Instant;
use quorum::NodeId;
use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::deadlines::Deadlines;
use super::divergence::Divergence;
use super::env::Env;
use super::membership::voters;
use super::peers::others;
use super::proposals::Proposals;
use crate::server::applier::{Batch, Item};
use crate::server::call::{Reply, Slot, answer};
use crate::server::envelope::{self, Note, Readers};
use crate::server::prelude::*;
use crate::server::{Error, Machine, Stop, Verification};

/// A member's digest of its state at an index. Index zero stands for none.
#[derive(Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Digested {
    index: u64,
    /// `None` if the state could not be written.
    hash: Option<u64>,
    /// Whether the state defines it. Only digests of one kind are compared.
    is_exact: bool,
}

pub(super) struct Verifier {
    pub(super) divergence: Divergence,
    /// Entries up to here were in the log at the start. They are not acted on again.
    pub(super) replayed: LogIndex,
    /// The entry whose digest was begun last, and when.
    pub(super) begun: (LogIndex, Instant),
    pub(super) digested: Digested,
    /// Calls whose entry is not proposed yet.
    unsent: Vec<Reply>,
    /// Calls whose entry is committed, with its index and when that was.
    callers: Vec<(LogIndex, Instant, Reply)>,
    /// The last call that `verify_interval` has made.
    periodic: Option<Reply>,
    pub(super) latest: Option<Verification>,
}

impl Verifier {
    pub(super) fn new(divergence: Divergence) -> Self {
        Verifier {
            divergence,
            replayed: LogIndex::ZERO,
            begun: Default::default(),
            digested: Digested::default(),
            unsent: Vec::new(),
            callers: Vec::new(),
            periodic: None,
            latest: None,
        }
    }

    pub(super) const fn is_digesting(&self) -> bool {
        self.begun.0.value() > self.digested.index
    }

    pub(super) fn request(&mut self, reply: Reply) {
        self.unsent.retain(|it| !it.is_done());
        self.unsent.push(reply);
    }

    /// An entry that asks for digests has been put into the batch.
    pub(super) fn begin(
        &mut self,
        env: &Env,
        index: LogIndex,
        caller: Option<Reply>,
        batch: &mut Batch,
    ) {
        if index > self.replayed || caller.is_some() {
            self.begun = (index, env.now);
            self.callers
                .extend(caller.map(|reply| (index, env.now, reply)));
            batch.items.retain(|item| !matches!(item, Item::Digest(_)));
            batch.push(Item::Digest(index));
        }
    }

    /// The state is frozen. Hashing it may take longer than any deadline.
    pub(super) fn handle_frozen(&self, index: LogIndex, deadlines: &mut Deadlines) {
        let served = self.callers.iter().filter(|(at, ..)| *at <= index);
        served.for_each(|(.., reply)| deadlines.lift(reply));
    }

    pub(super) fn handle_digested(&mut self, env: &Env, index: LogIndex, hash: io::Result<u64>) {
        if let Err(error) = &hash {
            tracing::warn!("the state at index {index} has no digest: {error}");
            let served = self.callers.extract_if(.., |(at, ..)| *at <= index);
            served.for_each(|(.., reply)| reply.fail(Error::Snapshot(error.to_string())));
        }
        self.digested = Digested {
            index: index.value(),
            hash: hash.ok(),
            is_exact: env.format.has_exact_digest,
        };
    }

    /// Proposes the entries that are asked for or due.
    pub(super) fn propose(&mut self, env: &Env, raft: &Machine, proposals: &mut Proposals) {
        let interval = env.settings.verify_interval;
        self.periodic.take_if(|it| it.is_done());
        if interval.is_some_and(|it| env.since(self.begun.1) >= it.into())
            && raft.is_leader()
            && self.periodic.is_none()
        {
            let reply = self.periodic.insert(Slot::<Verification>::new(None));
            self.unsent.push(reply.clone());
        }
        for reply in mem::take(&mut self.unsent) {
            proposals.push(envelope::note(Note::Verify, Readers::All), reply);
        }
    }

    /// The hash of a member, if it can be compared with that of this node.
    fn hash_of(&self, env: &Env, node: NodeId) -> Option<u64> {
        let own = self.digested;
        if node == env.shared.id {
            return own.hash;
        }
        let summary = env.peers.latest(node)?;
        let theirs = summary.digested;
        let is_alike = (theirs.index, theirs.is_exact) == (own.index, own.is_exact);
        (theirs.hash).filter(|_| is_alike && summary.version == env.format.version)
    }

    /// Compares the digests that have arrived. Fails if this node has to stop.
    pub(super) fn compare(&mut self, env: &Env, raft: &Machine) -> Result<(), Stop> {
        let (index, Some(own)) = (self.digested.index, self.digested.hash) else {
            return Ok(());
        };
        let nodes = || raft.members().map(|seat| seat.identity.node);
        let hash_of = |node| self.hash_of(env, node);
        let votes = |hash| voters(raft).filter(|it| hash_of(*it) == Some(hash)).count();
        let size = |hash| nodes().filter(|it| hash_of(*it) == Some(hash)).count();
        let hashes = nodes().filter_map(hash_of);
        let commonest = hashes.max_by_key(|it| (votes(*it), size(*it), *it));
        let commonest = commonest.unwrap_or(own);
        let is_outvoted = commonest != own && 2 * votes(commonest) > voters(raft).count();
        let (checked, unchecked) = nodes().partition::<Vec<_>, _>(|it| hash_of(*it).is_some());
        let is_common = |node: &NodeId| hash_of(*node) == Some(commonest);
        let (agreeing, differing) = checked.into_iter().partition(is_common);
        self.latest = Some(Verification {
            index,
            agreeing,
            differing,
            unchecked,
        });
        if !(is_outvoted && self.digested.is_exact) {
            return Ok(());
        }
        Err(self.divergence.stop_outvoted(index))
    }

    /// Ends the calls once no running member is still expected to send its digest.
    pub(super) fn answer_callers(&mut self, env: &Env, raft: &Machine) {
        let (Some(latest), Some(&(_, oldest, _))) = (&self.latest, self.callers.first()) else {
            return;
        };
        let is_expected = |node| match env.summary(node) {
            Some(it) if it.digested.index > latest.index => {
                self.is_digesting() || raft.delivered().value() < it.digested.index
            }
            Some(it) if it.digested.index == latest.index => false,
            Some(it) if it.is_ready => it.is_digesting || it.applied < latest.index,
            // It may have started just now.
            Some(_) | None => env.since(oldest) < env.summary_age_max(),
        };
        if !others(raft).any(is_expected) {
            let served = (self.callers).extract_if(.., |(at, ..)| at.value() <= latest.index);
            served.for_each(|(.., reply)| answer(&reply, latest.clone()));
        }
    }
}
