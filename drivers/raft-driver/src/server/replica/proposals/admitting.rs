//! Moves the commands of this node's callers into the queue of [`Proposals`], as far as the
//! [control of overload](crate::server::replica::overload) has room for them.
//!
//! A follower that the leader has turned back is *throttled*. It then sends one command, and one
//! more for each that is accepted, so that its whole queue does not travel back and forth.

use std::sync::Arc;

use clocks::{Duration, Instant};
use raft_core::Term;

use super::{Proposal, Proposals, Queued};
use crate::server::calls::call::Reply;
use crate::server::replica::env::Env;
use crate::server::replica::lanes::Calls as _;
use crate::server::replica::overload::{Load, Overload};

impl Proposals {
    /// How many commands have been neither proposed nor forwarded.
    pub(in crate::server::replica) const fn queued(&self) -> u64 {
        self.offered.calls() + self.queue.commands()
    }

    /// How many commands are admitted, and have no index yet.
    pub(in crate::server::replica) fn unlogged(&self) -> u64 {
        self.queue.commands() + (self.retries.len() + self.sent.len()) as u64
    }

    /// Queues the retries. Call it before each turn's first [`dispatch`](Self::dispatch).
    pub(in crate::server::replica) fn requeue(&mut self, term: Term) {
        let has_retries = !self.retries.is_empty();
        while let Some(proposal) = self.retries.pop() {
            self.queue.push_front(Queued::Local(proposal));
        }

        let is_idle = self.queued() == 0;
        self.is_gated &= !is_idle;
        self.throttle
            .take_if(|(refused_in, _)| *refused_in != term || is_idle);
        // Changes overtake the commands that the leader has refused.
        if has_retries && self.throttle.is_some() {
            for queued in self.queue.extract(|queued| !queued.is_internal()) {
                self.queue.push_back(queued);
            }
        }
    }

    /// Queues as many offered commands as there is room for. The state has yet to do `admitted`.
    pub(in crate::server::replica) fn admit(
        &mut self,
        env: &Env,
        overload: &mut Overload,
        mut admitted: Load,
    ) {
        let now = env.real();
        self.offered.shed(env, overload);
        while let unsent_max @ 1.. = self.sent_max().saturating_sub(self.unlogged())
            && let Some((wait, queued, room)) = self.offered.poll(now, overload, admitted)
        {
            let count = queued.count();
            match queued {
                Queued::Bundle(bundle) if count > room.min(unsent_max) => {
                    // They come last to first, so pushing each to the front restores their order.
                    for (bytes, reply) in bundle.split() {
                        let single = Queued::Local(Proposal { bytes, reply });
                        self.offered.push_front(wait, single);
                    }
                }
                queued => {
                    admitted.commands += count;
                    overload.on_admitted(count);
                    if self.timed.as_ref().is_none_or(|(reply, _)| reply.is_done()) {
                        self.timed = queued.replies().first().map(|it| (Arc::clone(it), now));
                    }
                    self.queue.push_back(queued);
                }
            }
        }
        self.is_gated = self.offered.calls() > 0;
    }

    /// How many commands may await the leader's answer.
    pub(super) fn sent_max(&self) -> u64 {
        self.throttle.map_or(u64::MAX, |(_, sent_max)| sent_max)
    }

    /// Returns the time since its admission, if the command that is being timed is among these
    /// committed ones.
    pub(in crate::server::replica) fn take_commit_time(
        &mut self,
        now: Instant,
        committed: &[(u64, Reply)],
    ) -> Option<Duration> {
        let is_committed = |(timed, _): &mut (Reply, _)| {
            committed.iter().any(|(_, reply)| Arc::ptr_eq(reply, timed))
        };
        let (_, admitted_at) = self.timed.take_if(is_committed)?;
        Some(now.saturating_since(admitted_at))
    }
}
