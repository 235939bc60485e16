//! Leadership transfer, on an operator's request or before shutdown.
//!
//! Writes wait during the transfer. The successor requests votes before it can announce itself, so
//! this node briefly knows no leader. That gap is called the *vacancy* here. Requests keep waiting
//! through it instead of failing.
//!
//! This module also starts the first election of a node that is its group's only voter.
//!
//! The engine owns one `Leadership`, and calls it in each turn. `Machine` is the Raft node, a
//! `Standing` is a member's role in the configuration, and `Clock` is a time for timers.

use core::time::Duration;
use quorum::NodeId;
use raft_core::{LogIndex, Standing};

use super::machine::Machine;
use crate::base::watch::{Instant as Clock, Watch};
use crate::io::transport::Links;
use crate::replicate::orders::{Step, Waiting};

/// How long clients wait for the successor to announce itself after this node has voted for it.
const VACANCY_TIME_MAX: Duration = Duration::from_secs(1);

/// The state of leadership transfers, and of the requests that wait for them.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    /// The operators that wait for the result of a transfer, each with its target.
    pub(super) waiting: Waiting<NodeId>,
    /// The target of the latest transfer, whether or not it succeeded.
    last_target: Option<NodeId>,
    /// Until when clients wait if this node loses leadership, during and after a transfer.
    vacancy_end: Option<Clock>,
    /// When this node campaigns because it has started as the only voter.
    campaign_at: Option<Clock>,
}

impl Leadership {
    /// Schedules an early election if this node is the only voter. The node waits for the
    /// stickiness period, in which it refuses to vote, but not for the whole election timeout,
    /// which may be long.
    pub(super) fn new(raft: &Machine, watch: &Watch) -> Self {
        let voters = raft
            .members()
            .filter(|member| member.standing != Standing::Learner);
        let is_alone = raft.is_voter() && voters.count() == 1;
        let at = watch.now().saturating_add(raft.stickiness());
        Self {
            campaign_at: is_alone.then(|| watch.when(at)),
            ..Self::default()
        }
    }

    /// Starts the election that `new` has scheduled, once its time has come.
    pub(super) fn campaign_if_due(&mut self, raft: &mut Machine, watch: &Watch) {
        if self.campaign_at.take_if(|at| *at <= Clock::now()).is_some() {
            // If Raft refuses, the election timeout still starts an election later.
            let _ = raft.campaign(watch.now());
        }
    }

    /// When the engine must next call this module.
    pub(super) fn deadline(&self) -> Option<Clock> {
        [self.waiting.deadline(), self.vacancy_end, self.campaign_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether this node has transferred its leadership, and still waits to learn the new leader.
    pub(super) fn is_vacant(&self, raft: &Machine) -> bool {
        raft.leader().is_none() && self.vacancy_end.is_some_and(|end| Clock::now() < end)
    }

    /// The target of the latest transfer. It is the best guess at the leader for a node that was
    /// removed, and gets no more messages.
    pub(super) fn last_target(&self) -> Option<NodeId> {
        self.last_target
    }

    /// Ends the vacancy now, because this node will never learn the new leader.
    pub(super) fn end_vacancy(&mut self) {
        self.vacancy_end = self.vacancy_end.map(|end| end.min(Clock::now()));
    }

    /// Notes a transfer in progress, and the end of the vacancy after it. Returns `true` once, when
    /// the clients that waited can proceed.
    pub(super) fn track_transfer(&mut self, raft: &Machine) -> bool {
        if let Some(target) = raft.transferring_to() {
            self.last_target = Some(target);
            // Renewed in every turn, so that the vacancy is timed from the end of the transfer.
            self.vacancy_end = Some(Clock::now() + VACANCY_TIME_MAX);
            return false;
        }
        !self.is_vacant(raft) && self.vacancy_end.take().is_some()
    }

    /// Answers the operators whose transfers have succeeded, failed or timed out.
    pub(super) fn tick(&mut self, raft: &Machine) {
        self.waiting.advance(|to, is_overdue| {
            if raft.leader() == Some(*to) {
                Step::Done
            } else if raft.is_leader() && raft.transferring_to().is_none() {
                Step::Refused(format!(
                    "ERR node {to} did not take over in time; this node goes on"
                ))
            } else if let Some(other) = raft.leader().filter(|_| !raft.is_leader()) {
                Step::Refused(format!("ERR node {other} leads instead of node {to}"))
            } else if is_overdue {
                Step::Refused("UNCERTAIN the leader is unknown".into())
            } else {
                Step::Wait
            }
        });
    }
}

/// The other voters that are connected and can lead.
pub(super) fn candidates(raft: &Machine, links: &Links) -> impl Iterator<Item = NodeId> {
    let own = raft.identity().node;
    raft.members()
        .filter(|member| can_succeed(member.standing))
        .map(|member| member.identity.node)
        .filter(move |node| *node != own)
        .filter(|node| links.is_connected(*node))
}

/// The candidate with the highest match index. The lowest id breaks a tie.
pub(super) fn successor(raft: &Machine, links: &Links) -> Option<NodeId> {
    candidates(raft, links).min_by_key(|node| {
        let matched = raft.matched(*node).unwrap_or(LogIndex::ZERO);
        (core::cmp::Reverse(matched), *node)
    })
}

/// Whether a member can become the next leader. It must vote in the incoming (new) half of a joint
/// configuration, or in the only one, and must not be a witness, which votes but cannot lead.
fn can_succeed(standing: Standing) -> bool {
    standing.is_in_incoming() && !standing.is_witness()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leadership_goes_only_to_voters_that_are_not_witnesses() {
        for standing in [Standing::Voter, Standing::Incoming] {
            assert!(can_succeed(standing), "{standing:?}");
        }
        for standing in [
            Standing::Witness,
            Standing::IncomingWitness,
            Standing::OutgoingWitness,
            Standing::Outgoing,
            Standing::Demoted,
            Standing::Learner,
        ] {
            assert!(!can_succeed(standing), "{standing:?}");
        }
    }
}
