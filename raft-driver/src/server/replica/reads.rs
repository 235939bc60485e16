//! Linearizable reads. All that arrive in one turn share one ticket. A follower also takes a ticket
//! without a caller, to learn whether it is [up to date](super::health).

use std::mem;

use clocks::{Duration, Instant};
use raft_core::{ReadOutcome, ReadTicket};

use super::env::Env;
use crate::server::Machine;
use crate::server::applier::{Batch, Item, Look};
use crate::server::call::Reply;
use crate::server::prelude::*;

#[derive(Default)]
pub(super) struct Reads {
    /// Without a ticket. They are tried in every turn.
    waiting: Vec<(Look, Reply)>,
    asked: Vec<Round>,
    /// All that was committed at this time has been delivered here.
    confirmed: Option<Instant>,
    /// Each read keeps a group awake, so the followers of one that may fall quiet probe less often.
    pub(super) probe_delay: Duration,
}

struct Round {
    ticket: ReadTicket,
    began: Instant,
    reads: Vec<(Look, Reply)>,
}

/// More tickets would only wait for the same rounds.
const TICKETS_MAX: usize = 16;

impl Reads {
    pub(super) fn push(&mut self, look: Look, reply: Reply) {
        self.waiting.push((look, reply));
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.asked.is_empty()
    }

    fn probe_interval(&self, env: &Env) -> Duration {
        env.election_max.saturating_add(self.probe_delay)
    }

    /// A follower is quiet only while it has the leader's whole log.
    pub(super) fn note_quiet(&mut self, now: Instant) {
        self.confirmed = self.confirmed.map(|_| now);
    }

    /// Whether no recent read has shown that this node has what is committed.
    pub(super) fn is_behind(&self, env: &Env) -> bool {
        let age_max = (self.probe_interval(env)).saturating_add(env.stall_timeout());
        env.format.has_envelopes && self.confirmed.is_none_or(|at| env.since(at) > age_max)
    }

    pub(super) fn begin(&mut self, env: &Env, raft: &mut Machine) {
        if raft.is_established() {
            self.confirmed = Some(env.now);
        }
        let (now, is_due) = (env.now, |at| env.since(at) >= self.probe_interval(env));
        let probes = self.asked.is_empty()
            && self.confirmed.is_none_or(is_due)
            && env.format.has_envelopes
            && raft.is_seated();
        if (probes || !self.waiting.is_empty())
            && self.asked.len() < TICKETS_MAX
            && let Ok(ticket) = raft.read(now)
        {
            let (began, reads) = (now, mem::take(&mut self.waiting));
            self.asked.push(Round {
                ticket,
                began,
                reads,
            });
        }
    }

    /// Puts confirmed reads behind all delivered commands. Says whether a ticket has ended.
    pub(super) fn finish(&mut self, raft: &mut Machine, batch: &mut Batch) -> bool {
        let mut has_ended = false;
        while let Some(outcome) = raft.poll_read() {
            has_ended = true;
            let ended = self
                .asked
                .extract_if(.., |it| it.ticket == outcome.ticket());
            for round in ended {
                match outcome {
                    // The node uses no leases, so no clock check is needed.
                    ReadOutcome::Ready { .. } if raft.has_matched_leader() => {
                        self.confirmed = self.confirmed.max(Some(round.began));
                        for (look, reply) in round.reads {
                            batch.push(Item::Look(look, reply));
                        }
                    }
                    // A log that the leader contradicts can be long enough for its read index.
                    ReadOutcome::Ready { .. } | ReadOutcome::Failed { .. } => {
                        self.waiting.extend(round.reads);
                    }
                }
            }
        }
        has_ended
    }

    pub(super) fn purge(&mut self) {
        self.waiting.retain(|(_, reply)| !reply.is_done());
    }
}
