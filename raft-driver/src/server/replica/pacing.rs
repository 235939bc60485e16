//! Sends Raft's frames, except to members whose link is busy.
//!
//! When a leader has committed all of its log, it briefly delays the new commit index, to send it
//! with the next append. With one client that saves each follower a wake-up per command.
//!
//! On a slow link one frame can take longer than an election timeout. So votes, heartbeats and
//! acknowledgements overtake entries, a transfer that advances counts as contact, and the protocol
//! is told what not to send again.

use std::mem;

use clocks::{Duration, Instant};
use node_io::peer::Contact;
use quorum::NodeId;
use raft_core::{LogIndex, Ready};

use super::Replica;
use crate::network::Link;
use crate::server::prelude::*;

/// How long a new commit index waits for the next append, if no follower waits for it.
const COMMIT_DELAY: Duration = Duration::from_millis(2);
/// A link with a larger backlog is congested. A smaller one may only await its receipt.
const CONGESTED_BYTES: usize = 64 << 10;

pub(super) fn is_congested(link: &dyn Link, to: NodeId) -> bool {
    link.backlog(to) > CONGESTED_BYTES || link.is_delayed(to)
}

/// The time of each node's last activity, if that was recent.
#[derive(Default)]
struct Recent(Vec<(NodeId, Instant)>);

impl Recent {
    fn note(&mut self, node: NodeId, now: Instant) {
        self.0.retain(|(other, _)| *other != node);
        self.0.push((node, now));
    }

    fn since(&mut self, oldest: Instant) -> &[(NodeId, Instant)] {
        self.0.retain(|(_, at)| *at >= oldest);
        &self.0
    }
}

/// When a leader next tells its followers what is committed.
#[derive(Default)]
pub(super) struct Pacing {
    commit: LogIndex,
    pub(super) held_until: Option<Instant>,
    /// Something other than an acknowledgement of entries has happened since the last turn.
    pub(super) is_urgent: bool,
    /// The members that get no frame in this turn.
    skipped: Vec<NodeId>,
    contacts: Recent,
    backlogs: Recent,
    congestions: Recent,
}

impl Replica {
    /// A long transfer has advanced. Call it before the frames that arrived with it are handled.
    pub(crate) fn handle_contact(&mut self, now: Instant, peer: NodeId, contact: Contact) {
        let Some(raft) = self.machine.raft_mut() else {
            return;
        };
        match contact {
            Contact::Sending => {
                raft.handle_partial_frame(now, peer);
                if raft.leader() == Some(peer) {
                    self.env.leader_heard = now;
                }
            }
            Contact::Receiving => self.pacing.backlogs.note(peer, now),
        }
        raft.handle_contacts(&[(peer, now)]);
        self.pacing.contacts.note(peer, now);
    }

    /// A peer's process seems to have ended. Call it after the frames that arrived before.
    pub(crate) fn handle_peer_down(&mut self, now: Instant, peer: NodeId) {
        if let Some(raft) = self.machine.raft_mut() {
            raft.handle_peer_down(now, peer);
        }
    }

    /// Tells the protocol which transfers are in progress.
    fn review_links(&mut self, link: &dyn Link) {
        let (pacing, env) = (&mut self.pacing, &self.env);
        let Some(raft) = self.machine.raft_mut() else {
            return;
        };
        let half = env.election_min.saturating_div(2);
        if let contacts @ [_, ..] = pacing.contacts.since(env.now.saturating_sub(half)) {
            raft.handle_contacts(contacts);
        }
        if !raft.is_leader() {
            return;
        }
        raft.waive_lease();
        for node in raft.members().map(|seat| seat.identity.node) {
            if is_congested(link, node) {
                pacing.congestions.note(node, env.now);
                pacing.backlogs.note(node, env.now);
            }
        }
        // The member needs some time to store what has arrived.
        for (node, at) in (pacing.backlogs).since(env.now.saturating_sub(env.election_max)) {
            raft.handle_backlog(*node);
            self.outgoing.handle_backlog(*node, *at);
        }
    }

    /// Chooses the members that get no frame in this turn.
    pub(super) fn pace(&mut self, link: &dyn Link) {
        self.review_links(link);
        let (pacing, now) = (&mut self.pacing, self.env.now);
        let is_urgent = mem::take(&mut pacing.is_urgent);
        pacing.skipped.clear();
        let Some(raft) = self.machine.raft().filter(|raft| raft.is_leader()) else {
            pacing.held_until = None;
            return;
        };
        let (commit, last) = (raft.commit(), raft.last().index);
        let before = mem::replace(&mut pacing.commit, commit);
        if commit > before {
            pacing.held_until = Some(now.saturating_add(COMMIT_DELAY));
        }
        let is_awaited = self.proposals.last_forwarded > before || !self.reads.is_empty();
        let may_hold = !is_urgent && !is_awaited && last == commit;
        pacing.held_until = pacing.held_until.filter(|until| may_hold && now < *until);
        for node in raft.members().map(|seat| seat.identity.node) {
            let has_all = || raft.progress(node).is_some_and(|it| it.next > last);
            if (pacing.held_until.is_some() && has_all()) || link.is_busy(node) {
                pacing.skipped.push(node);
            }
        }
    }

    pub(super) fn transmit(&mut self, link: &mut dyn Link) {
        let Some(raft) = self.machine.raft_mut() else {
            return;
        };
        let (env, skipped) = (&mut self.env, &mut self.pacing.skipped);
        let mut has_sent_much = false;
        // The answer to an ordinary heartbeat would bring the entries again while they are being stored.
        for &(to, _) in (self.pacing.congestions).since(env.now.saturating_sub(env.election_min)) {
            if let Some(frame) = raft.poll_overtaking_heartbeat(to, &mut env.frame) {
                env.counters.sent_bytes += frame.len() as u64;
                link.send_urgent(to, frame);
            }
        }
        while let Some(draft) = raft.poll_outgoing(env.now, Ready::Except(skipped), &mut env.frame)
        {
            if draft.wanted().is_some() {
                // It names a cut, which has no bytes.
                self.outgoing.want_snapshot(draft.to());
            } else if let Some(frame) = draft.fill(0, &[]) {
                env.counters.sent_bytes += frame.bytes.len() as u64;
                match is_congested(link, frame.to) && raft.may_overtake(frame.bytes) {
                    true => link.send_urgent(frame.to, frame.bytes),
                    false => link.send(frame.to, frame.bytes),
                }
                has_sent_much |= frame.bytes.len() > 1024;
                if frame.bytes.len() > 1024 && link.is_busy(frame.to) {
                    skipped.push(frame.to);
                }
            }
        }
        if has_sent_much {
            // The next turn handles the protocol's timeouts before it looks at the links.
            self.review_links(link);
        }
    }
}
