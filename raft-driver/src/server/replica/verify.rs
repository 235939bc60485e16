//! Compares the members' states at one index of the log, to detect divergence.
//!
//! A `Note::Verify` entry starts a comparison. Each member freezes its state at that entry, hashes
//! it on the snapshot thread, and puts the digest into its [summaries](super::peers). So each
//! member compares for itself, and digests take no room in the log. A later entry supersedes an
//! earlier one whose digest is unfinished.
//!
//! A member stops only if the state machine defines its own digest, and a majority of all voters
//! has a different one for the same index and version.
//!
//! The replica drives the [`Verifier`] in its periodic housekeeping. It serves `Handle::verify` and
//! the setting `verify_interval`.

use std::cmp::Ordering;
use std::{io, mem};

use clocks::Instant;
use quorum::NodeId;
use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::divergence::Divergence;
use super::env::{Env, log};
use super::proposals::Proposals;
use crate::server::apply::applier::{Batch, Item};
use crate::server::calls::call::{Reply, Slot, answer};
use crate::server::format::envelope::{self, Note, Readers};
use crate::server::prelude::*;
use crate::server::{Error, Machine, Stop, Verification};

/// A member's digest of its state at an index. Index zero stands for none.
#[derive(Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Digested {
    index: u64,
    /// `None` if the state could not be written.
    hash: Option<u64>,
    /// Whether the state machine defines the digest, so that a difference proves a divergence. Only
    /// digests of the same kind are compared.
    is_exact: bool,
}

/// This node's digests, and the calls that wait for a comparison.
pub(super) struct Verifier {
    /// Stops this node, and keeps it stopped, if its state has diverged.
    pub(super) divergence: Divergence,
    /// The end of the log when the node started. A `Verify` entry up to here is being replayed, and
    /// starts no digest unless a caller waits for it.
    pub(super) replayed: LogIndex,
    /// The index of the entry whose digest was begun last, and when it was begun.
    pub(super) begun: (LogIndex, Instant),
    /// This node's latest finished digest.
    pub(super) digested: Digested,
    /// Calls whose entry is not proposed yet.
    unsent: Vec<Reply>,
    /// Calls whose entry is committed, each with the entry's index and the time of its delivery.
    callers: Vec<(LogIndex, Instant, Reply)>,
    /// The call in flight that `verify_interval` has caused.
    periodic: Option<Reply>,
    /// The result of the latest comparison.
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

    /// Whether a digest has been begun and is not finished.
    pub(super) const fn is_digesting(&self) -> bool {
        self.begun.0.value() > self.digested.index
    }

    /// Queues a call of `verify`, for which `propose` then proposes an entry.
    pub(super) fn request(&mut self, reply: Reply) {
        self.unsent.retain(|call| !call.is_done());
        self.unsent.push(reply);
    }

    /// Queues a digest at the delivered entry `index`, in place of any that is still queued.
    /// `caller` is the call that has proposed the entry, if it was made on this node.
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

    /// Lifts the deadlines of the calls up to `index` once the state is frozen, because hashing it
    /// may take longer than any deadline.
    pub(super) fn handle_frozen(&self, env: &Env, index: LogIndex) {
        let served = self.callers.iter().filter(|(at, ..)| *at <= index);
        served.for_each(|(.., reply)| env.shared.open_calls().remove_deadline(reply));
    }

    /// Records this node's digest. If it could not be computed, the calls that wait for it fail.
    pub(super) fn handle_digested(&mut self, env: &Env, index: LogIndex, hash: io::Result<u64>) {
        if let Err(error) = &hash {
            log!(
                warn,
                env,
                "the state at index {index} has no digest: {error}"
            );
            let served = self.callers.extract_if(.., |(at, ..)| *at <= index);
            served.for_each(|(.., reply)| reply.fail(Error::Snapshot(error.to_string())));
        }
        self.digested = Digested {
            index: index.value(),
            hash: hash.ok(),
            is_exact: env.format.has_exact_digest,
        };
    }

    /// Proposes an entry for each new call, and on the leader one when `verify_interval` has
    /// passed.
    pub(super) fn propose(&mut self, env: &Env, raft: &Machine, proposals: &mut Proposals) {
        let interval = env.settings.verify_interval;
        self.periodic.take_if(|call| call.is_done());
        if interval.is_some_and(|interval| env.since(self.begun.1) >= interval.into())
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

    /// A member's hash, if it is comparable with this node's: of the same index, kind and version.
    fn hash_of(&self, env: &Env, node: NodeId) -> Option<u64> {
        let own = self.digested;
        if node == env.shared.id {
            return own.hash;
        }
        let summary = env.peers.latest(node)?;
        let theirs = summary.digested;
        let is_comparable = (theirs.index, theirs.is_exact) == (own.index, own.is_exact);
        theirs
            .hash
            .filter(|_| is_comparable && summary.version == env.format.version)
    }

    /// Compares the digests that have arrived. Fails if this node has to stop.
    pub(super) fn compare(&mut self, env: &Env, raft: &Machine) -> Result<(), Stop> {
        let index = self.digested.index;
        let Some(own) = self.digested.hash else {
            return Ok(());
        };

        // The reference is the hash with the most voters. Ties go to the most members, and then to
        // the highest hash, so that all members choose alike.
        let hash_of = |node| self.hash_of(env, node);
        let votes = |hash| {
            raft.voters()
                .filter(|voter| hash_of(*voter) == Some(hash))
                .count()
        };
        let holders = |hash| {
            raft.nodes()
                .filter(|node| hash_of(*node) == Some(hash))
                .count()
        };
        let hashes = raft.nodes().filter_map(hash_of);
        let commonest = hashes.max_by_key(|hash| (votes(*hash), holders(*hash), *hash));
        let commonest = commonest.unwrap_or(own);
        let is_outvoted = commonest != own && 2 * votes(commonest) > raft.voters().count();

        let (checked, unchecked) = raft
            .nodes()
            .partition::<Vec<_>, _>(|node| hash_of(*node).is_some());
        let is_common = |node: &NodeId| hash_of(*node) == Some(commonest);
        let (agreeing, differing) = checked.into_iter().partition(is_common);
        self.latest = Some(Verification {
            index,
            agreeing,
            differing,
            unchecked,
        });

        // Default digests can differ for equal states, so only an exact one stops the node.
        if !(is_outvoted && self.digested.is_exact) {
            return Ok(());
        }
        Err(self.divergence.stop_outvoted(index))
    }

    /// Whether a member's digest for the comparison at `index` is worth waiting for. `None` if the
    /// member is not known to be ready.
    fn is_expected(&self, env: &Env, raft: &Machine, node: NodeId, index: u64) -> Option<bool> {
        let summary = env.summary(node)?;
        match summary.digested.index.cmp(&index) {
            // The member has a later digest. Wait if this node is still to compute one too.
            Ordering::Greater => {
                Some(self.is_digesting() || raft.delivered().value() < summary.digested.index)
            }
            Ordering::Equal => Some(false),
            Ordering::Less => {
                let is_coming = summary.is_digesting || summary.applied < index;
                summary.is_ready.then_some(is_coming)
            }
        }
    }

    /// Whether the latest comparison still lacks a digest that a member is going to send.
    pub(super) fn awaits_digest(&self, env: &Env, raft: &Machine) -> bool {
        self.latest.as_ref().is_some_and(|latest| {
            raft.others()
                .any(|node| self.is_expected(env, raft, node, latest.index) == Some(true))
        })
    }

    /// Ends the calls once no running member is still expected to send its digest.
    pub(super) fn answer_callers(&mut self, env: &Env, raft: &Machine) {
        // `oldest` is the time at which the entry of the oldest open call was delivered.
        let (Some(latest), Some(&(_, oldest, _))) = (&self.latest, self.callers.first()) else {
            return;
        };

        // A member that is not ready may have only just started, so give it the time for one
        // summary.
        let is_early = env.since(oldest) < env.summary_age_max();
        let is_expected = |node| {
            self.is_expected(env, raft, node, latest.index)
                .unwrap_or(is_early)
        };
        if !raft.others().any(is_expected) {
            let served = self
                .callers
                .extract_if(.., |(at, ..)| at.value() <= latest.index);
            served.for_each(|(.., reply)| answer(&reply, latest.clone()));
        }
    }
}
