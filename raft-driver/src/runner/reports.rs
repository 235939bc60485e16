//! Turns link errors and admission problems into rate-limited events.

use core::mem::{Discriminant, discriminant};

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::ChangeError;

use super::calls::{Maybe, Shared};
use super::{Event, StateMachine};

/// In election timeouts: the minimum interval between two events of a kind, and how long a wait for
/// the seeds or for an admission lasts before it is first reported.
const PAUSE: u64 = 20;
const GRACE: u64 = 4;

pub(super) struct Reports<'a, S> {
    shared: &'a Shared<S>,
    pause: Duration,
    link_error: Option<Discriminant<links::Error<()>>>,
    /// The earliest time at which the next event of each kind may be reported.
    unauthentic_from: Instant,
    waiting_from: Instant,
    refused: Option<(NodeId, Instant)>,
    /// When the newcomer in `refused` last asked to join.
    asked: Instant,
    /// When the majority counts as lost, while this member knows no leader.
    lost_at: Option<Instant>,
}

impl<'a, S: StateMachine> Reports<'a, S> {
    pub(super) fn new(shared: &'a Shared<S>, election_timeout: Duration, now: Instant) -> Self {
        Self {
            shared,
            pause: election_timeout.saturating_mul(PAUSE),
            link_error: None,
            unauthentic_from: Instant::ZERO,
            waiting_from: now.saturating_add(election_timeout.saturating_mul(GRACE)),
            refused: None,
            asked: Instant::ZERO,
            lost_at: None,
        }
    }

    /// Reports an error that only loses one message as an event. Returns any other error.
    #[inline(never)]
    pub(super) fn tolerate<E>(
        &mut self,
        error: links::Error<E>,
        now: Instant,
    ) -> Result<(), links::Error<E>> {
        if error.is_fatal() {
            return Err(error);
        }
        let error = error.map_driver(drop);
        let kind = discriminant(&error);
        if let links::Error::Unauthentic { from } = error {
            if now >= self.unauthentic_from {
                self.unauthentic_from = now.saturating_add(self.pause);
                self.shared.report(Event::Unauthentic { from });
            }
        } else if error != links::Error::NotConnected && self.link_error.replace(kind) != Some(kind)
        {
            self.shared.report(Event::Link(error));
        }
        Ok(())
    }

    /// Reports a refusal only if it persists, since a newcomer normally has to wait for the
    /// previous membership change.
    #[inline(never)]
    pub(super) fn note_admission(
        &mut self,
        node: NodeId,
        result: Result<(), ChangeError>,
        now: Instant,
    ) {
        let Err(reason) = result else {
            self.refused.take_if(|it| it.0 == node);
            return;
        };
        // Only one newcomer is tracked at a time. Another replaces it once it has stopped asking.
        let grace = self.pause.saturating_div(PAUSE / GRACE);
        let is_gone = now >= self.asked.saturating_add(grace);
        self.refused.take_if(|it| it.0 != node && is_gone);
        let first = (node, now.saturating_add(grace));
        let (watched, from) = self.refused.get_or_insert(first);
        if *watched != node {
            return;
        }
        self.asked = now;
        if now >= *from {
            *from = now.saturating_add(self.pause);
            self.shared.report(Event::AdmissionRefused { node, reason });
        }
    }

    /// Publishes whether this member has known no leader for long. Its campaigns keep it awake.
    #[inline(never)]
    pub(super) fn watch_leader(&mut self, now: Instant) {
        let (shared, end) = (self.shared, now.saturating_add(self.pause));
        let is_leaderless = matches!(shared.status.get(), Maybe::Some(it) if it.leader.is_none())
            && !shared.is_removed.get();
        self.lost_at = is_leaderless.then(|| self.lost_at.unwrap_or(end));
        let is_lost = self.lost_at.is_some_and(|at| at <= now);
        shared.publish(&shared.is_majority_lost, is_lost);
    }

    /// Reports the seeds that a node without a group has not heard from.
    #[inline(never)]
    pub(super) fn wait_for(&mut self, seeds: impl Iterator<Item = NodeId>, now: Instant) {
        if now >= self.waiting_from {
            self.waiting_from = now.saturating_add(self.pause);
            seeds.for_each(|seed| self.shared.report(Event::WaitingForSeed { seed }));
        }
    }
}
