//! Turns link errors and admission problems into rate-limited events.
//!
//! The runner's event loop keeps one [`Reports`] until the node restarts, and the application reads
//! the events from its handle. A *newcomer* is a node that asks the leader to add it, and the
//! *seeds* are the initial members.

use core::mem::{Discriminant, discriminant};

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::ChangeError;

use super::calls::{Maybe, Shared};
use super::{Event, StateMachine};

/// The minimum interval between two events of a kind, in election timeouts. After as long without a
/// leader, the majority counts as lost.
const PAUSE: u64 = 20;
/// How many election timeouts a wait for the seeds or for an admission lasts before it is first
/// reported.
const GRACE: u64 = 4;

/// The rate limits of the runner's events.
pub(super) struct Reports<'a, S> {
    shared: &'a Shared<S>,
    /// [`PAUSE`] election timeouts.
    pause: Duration,
    /// The kind of the link error that was last reported.
    link_error: Option<Discriminant<links::Error<()>>>,
    /// The earliest time for the next [`Event::Unauthentic`].
    next_unauthentic_at: Instant,
    /// The earliest time for the next [`Event::WaitingForSeed`].
    next_waiting_at: Instant,
    /// The newcomer that is being refused, and the earliest time at which to report that.
    refused: Option<(NodeId, Instant)>,
    /// When the newcomer in `refused` last asked to join.
    last_asked_at: Instant,
    /// When the majority counts as lost, while this member knows no leader.
    lost_at: Option<Instant>,
}

impl<'a, S: StateMachine> Reports<'a, S> {
    pub(super) fn new(shared: &'a Shared<S>, election_timeout: Duration, now: Instant) -> Self {
        Self {
            shared,
            pause: election_timeout.saturating_mul(PAUSE),
            link_error: None,
            next_unauthentic_at: Instant::ZERO,
            next_waiting_at: now.saturating_add(election_timeout.saturating_mul(GRACE)),
            refused: None,
            last_asked_at: Instant::ZERO,
            lost_at: None,
        }
    }

    /// Turns an error that only loses one message into an event, and returns `Ok`. A fatal error is
    /// returned to the caller.
    #[inline(never)]
    pub(super) fn note_link_error<E>(
        &mut self,
        error: links::Error<E>,
        now: Instant,
    ) -> Result<(), links::Error<E>> {
        if error.is_fatal() {
            return Err(error);
        }

        // `NotConnected` is not reported, because it is normal until a handshake completes.
        let error = error.map_driver(drop);
        let kind = discriminant(&error);
        if let links::Error::Unauthentic { from } = error {
            if now >= self.next_unauthentic_at {
                self.next_unauthentic_at = now.saturating_add(self.pause);
                self.shared.report(Event::Unauthentic { from });
            }
        } else if error != links::Error::NotConnected && self.link_error.replace(kind) != Some(kind)
        {
            self.shared.report(Event::Link(error));
        }
        Ok(())
    }

    /// Records the result of a newcomer's request. A refusal is reported only if it persists, since
    /// a newcomer normally has to wait for the previous membership change.
    #[inline(never)]
    pub(super) fn note_admission(
        &mut self,
        node: NodeId,
        result: Result<(), ChangeError>,
        now: Instant,
    ) {
        let Err(reason) = result else {
            self.refused.take_if(|(tracked, _)| *tracked == node);
            return;
        };

        // Only one newcomer is tracked at a time. Another replaces it once it has stopped asking.
        // `grace` is `GRACE` election timeouts.
        let grace = self.pause.saturating_div(PAUSE / GRACE);
        let is_gone = now >= self.last_asked_at.saturating_add(grace);
        self.refused
            .take_if(|(tracked, _)| *tracked != node && is_gone);
        let first = (node, now.saturating_add(grace));
        let (tracked, report_at) = self.refused.get_or_insert(first);
        if *tracked != node {
            return;
        }

        self.last_asked_at = now;
        if now >= *report_at {
            *report_at = now.saturating_add(self.pause);
            self.shared.report(Event::AdmissionRefused { node, reason });
        }
    }

    /// Publishes whether this member has known no leader for [`PAUSE`] election timeouts. That
    /// needs no timer, because the member wakes up for each of its campaigns.
    #[inline(never)]
    pub(super) fn watch_leader(&mut self, now: Instant) {
        let shared = self.shared;
        let end = now.saturating_add(self.pause);
        let status = shared.status.get();
        let is_leaderless = matches!(status, Maybe::Some(status) if status.leader.is_none())
            && !shared.is_removed.get();
        self.lost_at = is_leaderless.then(|| self.lost_at.unwrap_or(end));
        let is_lost = self.lost_at.is_some_and(|at| at <= now);
        shared.publish(&shared.is_majority_lost, is_lost);
    }

    /// Reports the seeds that a node without a group has not heard from.
    #[inline(never)]
    pub(super) fn note_silent_seeds(&mut self, seeds: impl Iterator<Item = NodeId>, now: Instant) {
        if now >= self.next_waiting_at {
            self.next_waiting_at = now.saturating_add(self.pause);
            seeds.for_each(|seed| self.shared.report(Event::WaitingForSeed { seed }));
        }
    }
}
