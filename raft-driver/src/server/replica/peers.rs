//! The status summaries that members exchange, once per election timeout and on every change.
//!
//! The message is `11 | postcard`, and may grow at its end. Members of commit 14c6d6c0 drop it and
//! send none, so a member without a summary may be down or of that release.

use std::collections::BTreeMap;
use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;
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
    pub(super) applied: u64,
    /// Its [`VERSION`](crate::server::StateMachine::VERSION).
    pub(super) version: u8,
    pub(super) is_ready: bool,
    /// The longest payload that its window takes, or zero if it does not know yet.
    payload_bytes_max: u64,
    /// Its latest digest, and whether it is computing a later one.
    pub(super) digested: Digested,
    pub(super) is_digesting: bool,
}

#[derive(Default)]
pub(super) struct Peers {
    /// Each member's latest summary, and when it arrived.
    heard: BTreeMap<NodeId, (Summary, Instant)>,
    /// The last summary of this node, and when the next one is due.
    sent: (Summary, Instant),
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

impl Replica {
    pub(super) fn handle_summary(&mut self, from: NodeId, bytes: &[u8]) {
        if let (Some(raft), Ok(mut summary)) = (self.raft(), postcard::from_bytes::<Summary>(bytes))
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
            if before.is_none_or(|(it, _)| it.digested != summary.digested) {
                self.report.next_review = env.now;
            }
        }
    }

    pub(super) fn send_summary(&mut self, link: &mut dyn Link) {
        let is_ready = self.waiting().is_none();
        let (env, Some(raft)) = (&mut self.env, self.machine.raft()) else {
            return;
        };
        (env.peers.heard).retain(|node, _| others(raft).any(|other| other == *node));
        let summary = Summary {
            cluster: raft.group().value(),
            applied: self.applying.applied.value(),
            version: env.format.version,
            is_ready,
            // The protocol's limit is that of this node until it has heard of a smaller one.
            payload_bytes_max: (raft.payload_bytes_max() as u64)
                .max(env.peers.sent.0.payload_bytes_max),
            digested: self.verifier.digested,
            is_digesting: self.verifier.is_digesting(),
        };
        let (sent, due) = &mut env.peers.sent;
        sent.applied = summary.applied;
        if mem::replace(sent, summary) == summary && (env.now < *due || raft.is_quiet()) {
            return;
        }
        *due = env.now.saturating_add(env.election_min);
        // A summary has no part that postcard cannot write.
        let bytes = postcard::to_extend(&summary, vec![KIND]).unwrap_or_default();
        others(raft).for_each(|to| env.send(link, to, DriverMessage::Frame(&bytes)));
    }
}

/// `tests/server/verify.rs` has the bytes of a digest.
#[test]
fn a_summary_keeps_its_bytes() {
    let summary = Summary {
        cluster: 300,
        applied: 4,
        version: 5,
        is_ready: true,
        payload_bytes_max: 6,
        digested: Digested::default(),
        is_digesting: false,
    };
    let bytes = postcard::to_extend(&summary, vec![KIND]).unwrap();
    assert_eq!(bytes, [11, 172, 2, 4, 5, 1, 6, 0, 0, 0, 0]);
}
