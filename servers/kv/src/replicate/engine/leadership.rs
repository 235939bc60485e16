//! Leadership transfer, on an operator's request or before shutdown.
//!
//! Writes wait during the transfer. The successor requests votes before it can announce itself, so
//! this node briefly knows no leader. Requests keep waiting through that gap instead of failing.

use std::time::Instant as Clock;

use core::time::Duration;
use quorum::NodeId;
use raft_core::{LogIndex, Standing};

use super::machine::Machine;
use crate::base::outbox::Asker;
use crate::base::watch::Watch;
use crate::io::transport::Links;

/// How long an operator waits to hear who leads: longer than the Raft node tries.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// How often to look whether a successor leads.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// How long clients wait for a successor to make itself known after it was voted for.
const VACANCY_TIME_MAX: Duration = Duration::from_secs(1);

/// Who waits for a transfer.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    /// Operators.
    waiting: Vec<Waiting>,
    /// Whom this node has handed over to, or tried to.
    heir: Option<NodeId>,
    /// Until when clients wait if this node loses leadership, during and after a transfer.
    vacancy_end: Option<Clock>,
    /// When this node campaigns because it has started as the only voter.
    campaign_at: Option<Clock>,
}

#[derive(Debug)]
struct Waiting {
    to: NodeId,
    asker: Asker,
    end: Clock,
}

impl Leadership {
    /// The only voter waits out the stickiness period, but not a long election timeout.
    pub(super) fn new(raft: &Machine, watch: &Watch) -> Self {
        let voters = raft.members().filter(|it| it.standing != Standing::Learner);
        let is_alone = raft.is_voter() && voters.count() == 1;
        let at = watch.now().saturating_add(raft.stickiness());
        Self {
            campaign_at: is_alone.then(|| watch.when(at)),
            ..Self::default()
        }
    }

    pub(super) fn campaign_if_due(&mut self, raft: &mut Machine, watch: &Watch) {
        if self.campaign_at.take_if(|at| *at <= Clock::now()).is_some() {
            // After a refusal, the election timeout still runs.
            let _ = raft.campaign(watch.now());
        }
    }

    /// Hands over to `to`, or to the member that is closest to this one; answers when that is done, or cannot be.
    pub(super) fn transfer(
        &mut self,
        raft: &mut Machine,
        now: clocks::Instant,
        links: &Links,
        to: Option<NodeId>,
        asker: Asker,
    ) {
        let Some(to) = to.or_else(|| successor(raft, links)) else {
            return asker.refuse("ERR no other member that could lead is connected");
        };
        match raft.transfer(now, to) {
            Ok(()) => self.waiting.push(Waiting {
                to,
                asker,
                end: Clock::now() + TRANSFER_TIMEOUT,
            }),
            Err(refused) => asker.refuse(&format!("ERR {refused}")),
        }
    }

    pub(super) fn deadline(&self) -> Option<Clock> {
        let look = (!self.waiting.is_empty()).then(|| Clock::now() + LOOK_INTERVAL);
        [look, self.vacancy_end, self.campaign_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether this node has handed over, and does not know yet who leads.
    pub(super) fn is_vacant(&self, raft: &Machine) -> bool {
        raft.leader().is_none() && self.vacancy_end.is_some_and(|end| Clock::now() < end)
    }

    /// Who leads after this node, if it was removed on the way and does not hear of that any more.
    pub(super) fn heir(&self) -> Option<NodeId> {
        self.heir
    }

    /// This node will never hear who leads: clients that wait for that can go on.
    pub(super) fn end_vacancy(&mut self) {
        self.vacancy_end = self.vacancy_end.map(|end| end.min(Clock::now()));
    }

    /// Tracks a leadership transfer. Returns whether the clients that waited for it can proceed.
    pub(super) fn follow(&mut self, raft: &Machine) -> bool {
        if let Some(heir) = raft.transferring_to() {
            self.heir = Some(heir);
            self.vacancy_end = Some(Clock::now() + VACANCY_TIME_MAX);
            return false;
        }
        !self.is_vacant(raft) && self.vacancy_end.take().is_some()
    }

    /// Answers those whose transfer has come to an end.
    pub(super) fn tick(&mut self, raft: &Machine) {
        let now = Clock::now();
        self.waiting.retain(|Waiting { to, asker, end }| {
            if raft.leader() == Some(*to) {
                asker
                    .outbox
                    .fill(asker.place, asker.protocol, |encoder| encoder.ok());
            } else if raft.is_leader() && raft.transferring_to().is_none() {
                asker.refuse(&format!(
                    "ERR node {to} did not take over in time; this node goes on"
                ));
            } else if let Some(other) = raft.leader().filter(|_| !raft.is_leader()) {
                asker.refuse(&format!("ERR node {other} leads instead of node {to}"));
            } else if now >= *end {
                asker.refuse("UNCERTAIN the leader is unknown");
            } else {
                return true;
            }
            false
        });
    }

    /// Answers all of them: there is no time to wait.
    pub(super) fn give_up(&mut self) {
        for Waiting { asker, .. } in self.waiting.drain(..) {
            asker.refuse("UNCERTAIN this node is ending");
        }
    }
}

/// The other voters that are connected and can lead.
pub(super) fn candidates(raft: &Machine, links: &Links) -> impl Iterator<Item = NodeId> {
    let own = raft.identity().node;
    raft.members()
        .filter(|seat| can_succeed(seat.standing))
        .map(|seat| seat.identity.node)
        .filter(move |node| *node != own)
        .filter(|node| links.find(*node).is_some_and(|link| link.is_connected()))
}

/// The candidate whose log is closest to that of this leader, the lowest id of equals.
pub(super) fn successor(raft: &Machine, links: &Links) -> Option<NodeId> {
    candidates(raft, links).min_by_key(|node| {
        let matched = raft.matched(*node).unwrap_or(LogIndex::ZERO);
        (core::cmp::Reverse(matched), *node)
    })
}

/// A witness votes and cannot lead.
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
