//! Detects when all members run this firmware's [`StateMachine::VERSION`].
//!
//! Only then may the application use new commands, and snapshots the new format. A node sends its
//! version to each member, with exponential backoff, until that member echoes it. The message has
//! four bytes:
//!
//! ```text
//! 12 | the sender's version | the receiver's version as last heard | 1 in an answer, else 0
//! ```
//!
//! A member's version is valid only until its link restarts, because it may come back with older
//! firmware. Firmware with version 0, and release 3, neither send nor answer the message. Raft's
//! capability handshake is not enough: followers do not repeat it, and it cannot change when an
//! update is confirmed.

use clocks::{Duration, Instant};
use heapless::Vec;
use links::sealed::Sessions;
use quorum::NodeId;

use super::calls::{Maybe, Shared};
use super::membership::{Raft, incarnation};
use super::outbox::Outbox;
use super::{Handle, StateMachine};

/// The first byte of the message.
const VERSION: u8 = 12;
/// The pauses between announcements double from one election timeout to 128. A quiescent node then
/// stops announcing.
const DOUBLINGS_MAX: u8 = 7;

impl<S: StateMachine> Handle<'_, S> {
    /// Whether every member runs this [`VERSION`](StateMachine::VERSION) or a later one, and none
    /// [can revert](super::Settings::on_trial) to an earlier one. From then on, new commands may be
    /// used.
    ///
    /// This node must vote, and have heard each member since either of them started. So a dead
    /// member keeps the result false until it is removed. With version 0 it is always true.
    /// [`wait_for`](Self::wait_for) looks again when it changes.
    #[must_use]
    pub fn is_group_updated(&self) -> bool {
        S::VERSION == 0 || self.shared.is_group_updated.get()
    }

    /// The version to which the bootloader can revert, during [a trial](super::Settings::on_trial).
    #[must_use]
    pub fn trial(&self) -> Option<u8> {
        self.shared.trial.get().into_option()
    }

    /// Ends [the trial](super::Settings::on_trial). Call it once the bootloader can no longer
    /// revert this firmware.
    pub fn confirm_update(&self) {
        self.shared.trial.set(Maybe::None);
        self.shared.wake_runner();
    }
}

/// The version that a member has announced.
struct PeerVersion {
    node: NodeId,
    /// The start number of the member's link at the time of the announcement. It changes when the
    /// member restarts.
    start: u32,
    version: u8,
    /// This node's version, as the member has echoed it.
    echoed: Option<u8>,
}

/// The versions of the other members, and the schedule of this node's announcements.
#[derive(Default)]
pub(super) struct Versions<const MEMBERS: usize> {
    peers: Vec<PeerVersion, MEMBERS>,
    /// The version that this node announced in the previous turn.
    own: u8,
    /// How often the pause between announcements has doubled.
    doublings: u8,
    /// When to repeat the announcement, if a member has not echoed it.
    pub(super) announce_at: Option<Instant>,
}

impl<const MEMBERS: usize> Versions<MEMBERS> {
    /// Handles this turn's message, sends the announcements that are due, and publishes whether
    /// all members are updated.
    #[inline(never)]
    pub(super) fn turn<S: StateMachine>(
        &mut self,
        shared: &Shared<S>,
        (raft, sessions): (&Raft<'_, MEMBERS>, &Sessions<MEMBERS>),
        message: Option<(NodeId, &[u8])>,
        outbox: &mut Outbox<'_>,
        (now, election_timeout): (Instant, Duration),
    ) {
        // During a trial, this node announces the version to which it can revert.
        let own = shared.trial.get().into_option().unwrap_or(S::VERSION);
        let own = own.min(S::VERSION);
        if core::mem::replace(&mut self.own, own) != own {
            self.doublings = 0;
            self.announce_at = None;
        }

        // Forget the members that were removed or have restarted.
        self.peers.retain(|peer| {
            incarnation(raft, peer.node).is_some() && sessions.peer_start(peer.node) == peer.start
        });

        // A sender that is not yet known as a member gets no answer, so that it retries.
        if let Some((from, &[VERSION, version, echoed, is_answer, ..])) = message
            && incarnation(raft, from).is_some()
            && let Some(peer) = self.entry(from, sessions.peer_start(from))
        {
            // Messages may be reordered, but both versions only rise until the sender restarts.
            peer.version = peer.version.max(version);
            peer.echoed = peer.echoed.max(Some(echoed));
            if is_answer == 0 {
                let _ = outbox.push(from, &[VERSION, own, peer.version, 1]);
            }
        }

        // Announce the version to each member that has not echoed it.
        // A quiescent group must stay silent, so its nodes give up after the longest pause.
        let has_given_up = self.doublings > DOUBLINGS_MAX && raft.is_quiet();
        let is_due =
            self.announce_at.take_if(|at| *at <= now).is_some() || self.announce_at.is_none();
        let mut is_updated = own >= S::VERSION && raft.is_voter();
        let mut have_all_echoed = true;
        let members = raft.members().map(|seat| seat.identity.node);
        for node in members.filter(|node| *node != raft.identity().node) {
            let peer = self.peers.iter().find(|peer| peer.node == node);
            let version = peer.map_or(0, |peer| peer.version);
            is_updated &= version >= S::VERSION;
            if peer.and_then(|peer| peer.echoed) < Some(own) {
                have_all_echoed = false;
                if is_due && !has_given_up {
                    let _ = outbox.push(node, &[VERSION, own, version, 0]);
                }
            }
        }

        // Schedule the next announcement.
        if have_all_echoed {
            self.doublings = 0;
            self.announce_at = None;
        } else if is_due && !has_given_up {
            let doublings = self.doublings.min(DOUBLINGS_MAX);
            self.doublings = doublings + 1;
            let pause = election_timeout.saturating_mul(1 << doublings);
            self.announce_at = Some(now.saturating_add(pause));
        }
        shared.publish(&shared.is_group_updated, is_updated);
    }

    /// Finds or adds the entry of a member. Returns `None` if the table is full.
    fn entry(&mut self, node: NodeId, start: u32) -> Option<&mut PeerVersion> {
        if self.peers.iter().all(|peer| peer.node != node) {
            let _ = self.peers.push(PeerVersion {
                node,
                start,
                version: 0,
                echoed: None,
            });
        }
        self.peers.iter_mut().find(|peer| peer.node == node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::DriverMessage;

    #[test]
    fn message_keeps_its_kind_and_is_no_message_of_the_node() {
        assert_eq!(VERSION, 12);
        assert_eq!(DriverMessage::read(&[VERSION, 1, 1, 0]), None);
    }
}
