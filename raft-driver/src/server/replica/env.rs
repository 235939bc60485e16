//! The context that all parts of a replica share: the time, the settings and the outputs.

use std::collections::VecDeque;
use std::sync::Arc;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{LogIndex, MemberProgress};

use super::peers::{Peers, others};
use crate::message::{COMMAND_HEADER_BYTES, DriverMessage};
use crate::network::Link;
use crate::server::Machine;
use crate::server::applier::Format;
use crate::server::envelope::{Body, Envelope};
use crate::server::job::{Job, Work};
use crate::server::prelude::*;
use crate::server::shared::Shared;
use crate::server::{Counters, Error, Event, Settings};

pub(super) struct Env {
    pub(super) now: Instant,
    /// On a host of many groups: the microseconds by which `now` is behind [real](Self::real) time.
    pub(super) lag: i64,
    /// The offset of the wall clock from real time, in microseconds.
    pub(super) wall_offset: u64,
    /// When the last frame of the leader arrived.
    pub(super) leader_heard: Instant,
    /// On a host of many groups: when the group last fell quiet, and until when it was.
    pub(super) quiet: Option<(Instant, Instant)>,
    /// The commit index at the last two samples, and when the next one is due.
    pub(super) commit_samples: ([LogIndex; 2], Instant),
    pub(super) heartbeat: Duration,
    pub(super) election_min: Duration,
    pub(super) election_max: Duration,
    pub(super) settings: Settings,
    pub(super) peers: Peers,
    pub(super) format: Format,
    pub(super) shared: Arc<Shared>,
    pub(super) counters: Counters,
    pub(super) jobs: VecDeque<Job>,
    /// Room for the longest frame. A host of many groups lends its own for each turn.
    pub(super) frame: Vec<u8>,
    pub(super) message: Vec<u8>,
    /// What a host of many groups lets a queue of forwarded commands or of chunks hold.
    pub(super) queued_bytes_max: usize,
}

impl Env {
    pub(super) fn send(&mut self, link: &mut dyn Link, to: NodeId, message: DriverMessage<'_>) {
        self.message.clear();
        message.write_to(&mut self.message);
        self.counters.sent_bytes += self.message.len() as u64;
        link.send(to, &self.message);
    }

    pub(super) fn start(&mut self, work: Work) {
        self.jobs.push_back(work.into());
    }

    pub(super) fn report(&self, event: Event) {
        self.shared.report(event);
    }

    pub(super) const fn since(&self, earlier: Instant) -> Duration {
        self.now.saturating_since(earlier)
    }

    /// The time for deadlines and for the clocks of commands.
    pub(super) const fn real(&self) -> Instant {
        Instant::from_micros(self.now.as_micros().saturating_add_signed(self.lag))
    }

    pub(super) const fn is_hosted(&self) -> bool {
        self.quiet.is_some()
    }

    /// For how long a member that was last heard `at` has been silent. The time in which the group
    /// was quiet does not count, unless the member was silent before.
    pub(super) fn silence(&self, at: Instant) -> Duration {
        let quiet = (self.quiet).filter(|(from, _)| at.saturating_add(self.election_max) >= *from);
        self.since(quiet.map_or(at, |(_, until)| at.max(until)))
    }

    pub(super) fn sample_commit(&mut self, commit: LogIndex) {
        let ([_, newer], due) = self.commit_samples;
        if self.now >= due {
            let next = self.now.saturating_add(self.election_min.saturating_div(2));
            self.commit_samples = ([newer, commit], next);
        }
    }

    /// A member whose log reaches this index lags by less than an election timeout.
    pub(super) const fn caught_up(&self) -> LogIndex {
        self.commit_samples.0[0]
    }

    pub(super) const fn after_election_min(&self) -> Instant {
        self.now.saturating_add(self.election_min)
    }

    /// A node that makes no progress for this long is not ready. That is well before its calls time
    /// out, but no sooner than the longest election timeout.
    pub(super) fn stall_timeout(&self) -> Duration {
        let half_call = Duration::from(self.settings.call_timeout).saturating_div(2);
        half_call.clamp(self.election_max, self.election_max.saturating_mul(4))
    }

    /// The leader, unless it is another node that has been silent for an election timeout.
    pub(super) fn live_leader(&self, raft: &Machine) -> Option<NodeId> {
        let is_live = raft.is_leader() || self.silence(self.leader_heard) < self.election_max;
        raft.leader().filter(|_| is_live)
    }

    /// The longest payload, which is the same at the leader and at a follower.
    pub(super) fn payload_bytes_max(&self, raft: &Machine) -> usize {
        let of_frame = (self.frame.len()).saturating_sub(COMMAND_HEADER_BYTES + size_of::<u64>());
        // A witness holds no commands, so its own window says nothing about the group's limit.
        match raft.is_witness() {
            true => of_frame,
            false => of_frame.min(raft.payload_bytes_max()),
        }
    }

    /// The error for a payload that is longer.
    pub(super) fn too_large(&self, raft: &Machine, payload: &[u8]) -> Error {
        let envelope = Envelope::read(payload).filter(|_| self.format.has_envelopes);
        let header_bytes = match envelope.map(|it| it.body) {
            Some(Body::Command { bytes, .. }) => payload.len() - bytes.len(),
            Some(Body::Change { .. } | Body::Note(_)) | None => 0,
        };
        let bytes_max = self.payload_bytes_max(raft).saturating_sub(header_bytes);
        Error::TooLarge { bytes_max }
    }

    /// At the leader: the other members.
    pub(super) fn followers(raft: &Machine) -> impl Iterator<Item = (NodeId, MemberProgress)> {
        others(raft).filter_map(|node| Some((node, raft.progress(node)?)))
    }

    /// At the leader: whether a member is this node, or has answered lately.
    pub(super) fn is_heard(&self, raft: &Machine, node: NodeId) -> bool {
        let is_fresh = |it: MemberProgress| self.silence(it.contact) < self.election_max;
        node == raft.identity().node || raft.progress(node).is_some_and(is_fresh)
    }
}

/// A pause that doubles with each failure in a row.
#[derive(Default)]
pub(super) struct Backoff {
    until: Instant,
    pause: Duration,
}

impl Backoff {
    pub(super) fn fail(&mut self, env: &Env) {
        let longest = env.election_max.saturating_mul(64);
        self.pause = self
            .pause
            .saturating_mul(2)
            .clamp(env.election_max, longest);
        self.until = env.now.saturating_add(self.pause);
    }

    pub(super) fn is_over(&self, env: &Env) -> bool {
        env.now >= self.until
    }
}
