//! The status summaries that members exchange, once per election timeout and on every change.
//!
//! The message is `11 | postcard | unheard members, if any`, and may grow at its end. Members of
//! commit 14c6d6c0 drop it and send none, so a member without a summary may be down or of that
//! release.

use std::collections::BTreeMap;
use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::Replica;
use super::env::Env;
use super::verify::Digested;
use crate::message::DriverMessage;
use crate::network::Link;
use crate::server::Machine;
use crate::server::prelude::*;

pub(super) const KIND: u8 = 11;

/// What a member says about itself.
#[derive(Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Summary {
    cluster: u64,
    /// See [`Peers::stored`].
    pub(super) applied: u64,
    /// Its [`VERSION`](crate::server::StateMachine::VERSION).
    pub(super) version: u8,
    pub(super) is_ready: bool,
    /// The longest payload that its window takes, or zero if it does not know yet.
    payload_bytes_max: u64,
    /// Its latest digest, and whether it is computing a later one.
    pub(super) digested: Digested,
    pub(super) is_digesting: bool,
    /// The [bits](bit_of) of the members whose summaries it lacks. Commit 639d299d sends none.
    #[serde(skip)]
    pub(super) unheard: u64,
}

#[derive(Default)]
pub(super) struct Peers {
    /// Each member's latest summary, and when it arrived.
    heard: BTreeMap<NodeId, (Summary, Instant)>,
    /// The last summary of this node, and when the next one is due.
    sent: (Summary, Instant),
    /// An applied index that the journal has kept up with. Paxos applies entries before it has
    /// stored them, so the applied index alone would hide a disk that hangs.
    pub(super) stored: LogIndex,
    /// The applied index at the last review, and the number of journal writes until then.
    reviewed: (LogIndex, u64),
    /// A probe may be waiting to hear that this node has reached this index.
    pub(super) awaited: LogIndex,
}

impl Peers {
    /// The latest summary of a member, however old it is.
    pub(super) fn latest(&self, node: NodeId) -> Option<&Summary> {
        self.heard.get(&node).map(|(summary, _)| summary)
    }
}

impl Env {
    /// How long a summary counts as current.
    pub(super) const fn summary_age_max(&self) -> Duration {
        self.election_max.saturating_mul(2)
    }

    /// The summary of a member that has sent one lately.
    pub(super) fn summary(&self, node: NodeId) -> Option<&Summary> {
        let (summary, at) = self.peers.heard.get(&node)?;
        (self.silence(*at) < self.summary_age_max()).then_some(summary)
    }

    /// Whether a member is known to lack the room for an entry with this payload.
    pub(super) fn is_too_long_for(&self, node: NodeId, payload: &[u8]) -> bool {
        (self.summary(node))
            .is_some_and(|it| (1..payload.len() as u64).contains(&it.payload_bytes_max))
    }
}

/// The members other than this node.
pub(super) fn others(raft: &Machine) -> impl Iterator<Item = NodeId> {
    let nodes = raft.members().map(|seat| seat.identity.node);
    nodes.filter(|node| *node != raft.identity().node)
}

/// A member's bit in a set of members, by the order of their ids.
pub(super) fn bit_of(raft: &Machine, node: NodeId) -> u64 {
    1 << raft.members().filter(|it| it.identity.node < node).count()
}

impl Summary {
    fn read(bytes: &[u8]) -> Option<Self> {
        let (mut summary, rest) = postcard::take_from_bytes::<Summary>(bytes).ok()?;
        summary.unheard = postcard::from_bytes(rest).unwrap_or(0);
        Some(summary)
    }

    fn to_bytes(self) -> Vec<u8> {
        // A summary has no part that postcard cannot write.
        let written = match self.unheard {
            0 => postcard::to_extend(&self, vec![KIND]),
            unheard => postcard::to_extend(&(self, unheard), vec![KIND]),
        };
        written.unwrap_or_default()
    }
}

impl Replica {
    fn review_stored(&mut self) {
        let (applied, writes) = (self.applying.applied, self.env.counters.journal_writes);
        let peers = &mut self.env.peers;
        let (applied_before, writes_before) = mem::replace(&mut peers.reviewed, (applied, writes));
        if self.store.log.is_some() {
            peers.stored = applied;
        } else if writes > writes_before {
            peers.stored = applied_before;
        }
    }

    pub(super) fn handle_summary(&mut self, from: NodeId, bytes: &[u8]) {
        if let (Some(raft), Some(mut summary)) = (self.raft(), Summary::read(bytes))
            && summary.cluster == raft.group().value()
            && others(raft).any(|node| node == from)
        {
            let env = &mut self.env;
            // A member forgets its digest when it restarts, but a difference is still there.
            if let Some(earlier) = env.peers.latest(from)
                && (summary.digested, summary.version) == (Digested::default(), earlier.version)
            {
                summary.digested = earlier.digested;
            }
            let before = env.peers.heard.insert(from, (summary, env.now));
            let essence = |it: Summary| (it.digested, it.is_ready);
            if before.is_none_or(|(it, _)| essence(it) != essence(summary)) {
                self.report.next_review = env.now;
            }
        }
    }

    pub(super) fn send_summary(&mut self, link: &mut dyn Link) {
        self.review_stored();
        let is_ready = self.waiting().is_none();
        let (env, Some(raft)) = (&mut self.env, self.machine.raft()) else {
            return;
        };
        (env.peers.heard).retain(|node, _| others(raft).any(|other| other == *node));
        let unheard = others(raft).filter(|node| env.summary(*node).is_none());
        let summary = Summary {
            cluster: raft.group().value(),
            applied: env.peers.stored.value(),
            version: env.format.version,
            is_ready,
            // The protocol's limit is that of this node until it has heard of a smaller one.
            payload_bytes_max: (raft.payload_bytes_max() as u64)
                .max(env.peers.sent.0.payload_bytes_max),
            digested: self.verifier.digested,
            is_digesting: self.verifier.is_digesting(),
            unheard: unheard.fold(0, |bits, node| bits | bit_of(raft, node)),
        };
        let (sent, due) = &mut env.peers.sent;
        // The index changes with each command, so only a probe makes it news.
        if sent.applied >= env.peers.awaited.value() {
            sent.applied = summary.applied;
        }
        if mem::replace(sent, summary) == summary && (env.now < *due || raft.is_quiet()) {
            return;
        }
        *due = env.now.saturating_add(env.election_min);
        let bytes = summary.to_bytes();
        others(raft).for_each(|to| env.send(link, to, DriverMessage::Frame(&bytes)));
    }
}

/// `tests/server/verify.rs` has the bytes of a digest.
#[test]
fn a_summary_keeps_its_bytes() {
    let mut summary = Summary {
        cluster: 300,
        applied: 4,
        version: 5,
        is_ready: true,
        payload_bytes_max: 6,
        digested: Digested::default(),
        is_digesting: false,
        unheard: 0,
    };
    assert_eq!(summary.to_bytes(), [11, 172, 2, 4, 5, 1, 6, 0, 0, 0, 0]);
    summary.unheard = 5;
    assert_eq!(summary.to_bytes(), [11, 172, 2, 4, 5, 1, 6, 0, 0, 0, 0, 5]);
    assert!(Summary::read(&summary.to_bytes()[1..]) == Some(summary));
}
