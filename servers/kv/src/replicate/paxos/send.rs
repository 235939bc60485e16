//! Sends a Paxos node's messages.
//!
//! In each pass of the engine, `turn` calls `transmit` for the *frames* (protocol messages) of the
//! *machine*, `paxos-core`'s state machine. It calls `exchange_offers` for snapshots: a node that
//! lags is sent an *offer* of one, or asks for an offer, and then fetches the snapshot
//! (`transfer`).
//!
//! Messages are only queued here, on the peer's *link*; a task for each peer writes them to the
//! network. The machine identifies a member by its *rank* in id order. The *window* is the log's
//! tail in memory, and an *epoch* is a period of fixed membership.

use anyhow::anyhow;
use paxos_core::multi::may_overtake;
use quorum::{MemberSet, NodeId};

use super::Engine;
use super::message::{self, Body, Progress};
use super::state::State;
use crate::base::version::Version;
use crate::base::watch::Instant as Clock;
use crate::io::transport::Links;

impl Engine {
    /// The progress that this node reports in its messages.
    pub(super) fn own_progress(&self) -> Progress {
        Progress {
            epoch: self.state.members.epoch(),
            decided: self.machine.chosen().number(),
            last_run: self.common.decided.last_run(),
        }
    }

    /// Tells the machine which links are busy with large frames, so that a slow link causes neither
    /// an election nor a retransmission.
    pub(super) fn report_links(&mut self) {
        for (node, link) in self.common.peers.links.iter() {
            let Some(rank) = self.state.members.rank_of(node) else {
                continue;
            };
            if link.advanced().is_some() {
                self.machine.handle_contact(rank);
            }
            if link.is_carrying() {
                self.machine.handle_backlog(rank);
            }
        }
    }

    /// Queues the machine's frames on the links that have room for them.
    pub(super) fn transmit(&mut self) -> anyhow::Result<()> {
        let progress = self.own_progress();
        let members = &self.state.members;
        // A node that is not a member takes no part in the protocol.
        if members.rank_of(self.own.node).is_none() {
            return Ok(());
        }

        // A leader that has only a decision to announce holds it back briefly, so that the next
        // proposal can carry it. It does not wait if its epoch is ending.
        let is_staying = self.leadership.is_some() && !self.epoch_change.is_under_way();
        let is_idle = is_staying
            && self.machine.window().end == self.applied
            && self.reads.waiting.is_empty();
        if self
            .common
            .peers
            .pacing
            .holds(is_idle.then_some(progress.decided), Clock::now())
        {
            return Ok(());
        }

        self.common.peers.find_ready(|_| true);
        if self.versions_known_in != self.leadership {
            // A new leader proposes again the entries that it has learned from others. Until
            // `persist` has checked their versions, only peers that read every version are sent
            // any.
            self.common.peers.keep_readers_of(Version::LATEST);
        }
        // Lagging members are served from the journal instead, see `catch_up`.
        let ready = self
            .common
            .peers
            .ready()
            .iter()
            .filter_map(|node| members.rank_of(*node));
        let mut ready = ready
            .collect::<MemberSet>()
            .difference(self.machine.lagging());

        while let Some(frame) = self
            .machine
            .poll_short_frame_to(ready, &mut self.frame)
            .map_err(|error| anyhow!(error))?
        {
            let node = members.node_at(frame.to);
            let Some(link) = node.and_then(|node| self.common.peers.links.connected(node)) else {
                continue;
            };

            // The header and the frame are passed separately, which saves a copy.
            let parts = [
                &message::encode(progress, &Body::Frame(&[]))[..],
                frame.bytes,
            ];
            // Frames without values, such as heartbeats, need not wait behind queued batches.
            if may_overtake(frame.bytes) {
                link.push_urgent(&parts);
            } else {
                link.push_parts(&parts);
            }
            if link.is_full() {
                ready.remove(frame.to);
            }
        }
        Ok(())
    }

    /// Sends each message to its node, with this node's current progress.
    pub(super) fn send_all<'a>(&self, messages: impl IntoIterator<Item = (NodeId, Body<'a>)>) {
        for (to, body) in messages {
            send(&self.common.peers.links, self.own_progress(), to, &body);
        }
    }

    /// Sends `to` the current members, and the snapshot that it can fetch. An offer without a
    /// snapshot still tells a node that it was removed.
    pub(super) fn offer(&self, to: NodeId) {
        let members = self.state.members.clone();
        let snapshot = self.common.disk.log.sendable().unwrap_or_default();
        self.send_all([(to, Body::Offer(State { members, snapshot }))]);
    }

    /// Asks a peer for an offer, unless this node is about to enter the next epoch or is already
    /// receiving a snapshot.
    pub(super) fn ask(&mut self, peer: NodeId) {
        if !self.epoch_change.is_decided() && !self.transfer.is_receiving() {
            self.send_all([(peer, Body::Ask)]);
        }
    }

    /// Periodically offers a snapshot to members that need one, and asks for one if this node does.
    pub(super) fn exchange_offers(&mut self) {
        if !self.transfer.is_due() {
            return;
        }

        let retry = self.transfer.tick();
        self.send_all(retry);

        for (node, first) in self.lagging_members() {
            // Lagging members get no ordinary frames, so this is their heartbeat.
            self.send_slots(node, first, &[]);
            if !self.common.disk.log.reaches(first.number()) {
                self.offer(node);
            }
        }

        // Another member has compacted slots that this node needs before it can lead.
        if let Some(rank) = self.machine.ahead() {
            // The obstacle may instead be that this node's own window is full, so request a
            // compaction too.
            self.common.disk.cuts.note_window_full();
            if let Some(node) = self.state.members.node_at(rank) {
                self.ask(node);
            }
        }
    }
}

/// Sends a message if its receiver is connected, and drops it otherwise. Callers rely on retries.
pub(super) fn send(links: &Links, progress: Progress, to: NodeId, body: &Body<'_>) {
    let Some(link) = links.connected(to) else {
        return;
    };
    let payload = match body {
        Body::Frame(bytes) | Body::Piece(_, _, bytes) => *bytes,
        Body::Ask
        | Body::Offer(_)
        | Body::Fetch(..)
        | Body::TakeOver
        | Body::Waiver(_)
        | Body::Acknowledged { .. } => &[],
    };
    link.push_parts(&[&message::encode(progress, body), payload]);
}
