//! Leadership: establishing a term after an election, proposing commands, and leadership transfer.
//!
//! Winning a ballot in Multi-Paxos does not make a node the driver's leader yet. The node first
//! proposes a *marker*, a value without a command that begins a new term (see `crate::log`). Once
//! that is committed, the node is *established*, and accepts commands.
//!
//! In a leadership transfer, the leader *appoints* a *successor*: it sets a flag in its heartbeats
//! (statuses) to that node, which then campaigns at once. A leader does the same at the end of an
//! *epoch*, a period of fixed membership. The change is *joint* until a majority of the new voters
//! has stored it.

use clocks::Instant;
use paxos_core::Ballot;
use paxos_core::multi::{self, Multi};
use quorum::NodeId;
use raft_core::error::{ProposeError, TransferError};
use raft_core::{ENTRY_HEADER_BYTES, EntryId, Event, LogIndex, Standing, Term};

use super::{Acceptor, Paxos, Peer};
use crate::Value;
use crate::log::slot_after;

/// How far this node has come in establishing its leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    /// This node does not lead in Multi-Paxos, or has not proposed its marker yet.
    #[default]
    Following,
    /// The marker of this ballot is proposed, and will be this entry.
    Marked(Ballot, EntryId),
    /// The marker of this ballot is committed.
    Established(Ballot),
}

/// This node's state as a leader, or as the target of a leadership transfer.
#[derive(Clone, Debug, Default)]
pub(super) struct Leading {
    stage: Stage,
    /// The bytes that the commands in flight will need in the committed log.
    pending_bytes: usize,
    /// The target of a leadership transfer, and when that began. It may be this node.
    successor: Option<(NodeId, Instant)>,
    /// The last term whose leader has made this node its successor.
    appointed_in: Term,
    /// At the last heartbeat, the committed log had no room for a chosen entry.
    was_full: bool,
}

impl Leading {
    /// The target of the leadership transfer in progress.
    pub(super) fn successor(&self) -> Option<NodeId> {
        self.successor.map(|(node, _)| node)
    }

    /// Releases the room that was reserved for a command, which is now in the committed log.
    pub(super) const fn note_chosen(&mut self, payload_bytes: usize) {
        let bytes = ENTRY_HEADER_BYTES.saturating_add(payload_bytes);
        self.pending_bytes = self.pending_bytes.saturating_sub(bytes);
    }

    /// Ends this node's leadership and any transfer, because the term or the epoch has ended.
    pub(super) const fn depose(&mut self) {
        if let Stage::Established(_) = self.stage {
            self.stage = Stage::Following;
        }
        self.successor = None;
    }

    /// Restarts the transfer's timeout after the clock was corrected backwards.
    pub(super) fn restart_timers(&mut self, now: Instant) {
        self.successor = self.successor.map(|(node, _)| (node, now));
    }
}

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    /// Whether this node leads, and its marker is committed.
    pub(super) const fn is_established(&self) -> bool {
        matches!(self.leading.stage, Stage::Established(_))
    }

    /// Updates the leadership stage from the node's role in Multi-Paxos.
    pub(super) fn update_leadership(&mut self) {
        self.campaign_if_successor();

        let leading = self
            .multi()
            .filter(|multi| multi.role() == multi::Role::Leader);
        let ballot = leading.and_then(Multi::ballot);
        self.leading.stage = match (self.leading.stage, ballot) {
            (stage @ Stage::Established(own), Some(ballot)) if own == ballot => stage,
            (stage @ Stage::Marked(own, marker), Some(ballot)) if own == ballot => {
                if self.commit_index() < marker.index {
                    stage
                } else if self.term == marker.term {
                    // A leader takes no entries from others, so the entry at that index is its
                    // marker.
                    self.leader = Some(self.me());
                    self.leading.pending_bytes = 0;
                    self.schedule_statuses();
                    Stage::Established(ballot)
                } else {
                    // The term is not the one that the marker was to begin.
                    self.resign();
                    Stage::Following
                }
            }
            // This ballot has no marker yet.
            (_, Some(ballot)) => self
                .propose_marker()
                .map_or(Stage::Following, |marker| Stage::Marked(ballot, marker)),
            (_, None) => Stage::Following,
        };

        // This node has just lost its leadership, which the others learn from its status.
        if self.leader == Some(self.me()) && !self.is_established() {
            self.leader = None;
            self.leader_heard = self.clock.now();
            self.schedule_statuses();
        }
    }

    /// Proposes the marker, and returns the id that its entry will have.
    ///
    /// Returns `None` until all slots that earlier leaders left open are committed. The term is
    /// then known, and the driver sees the last of their commands before this node leads.
    fn propose_marker(&mut self) -> Option<EntryId> {
        let multi = &mut self.acceptor.as_mut()?.multi;
        let last = self.log.end.id;
        if multi.window().end != slot_after(last.index) {
            return None;
        }
        let id = EntryId::new(last.index.next(), last.term.next()?);
        // A marker is a value whose 4-byte term is zero.
        multi.propose(V::collect([[0; 4]].into_iter(), 4)?).ok()?;
        Some(id)
    }

    /// Steps down in Multi-Paxos. The next `update_leadership` updates the stage.
    pub(super) fn resign(&mut self) {
        if let Some(Acceptor { multi, .. }) = &mut self.acceptor {
            multi.resign();
        }
    }

    /// Proposes a command, and returns the id under which it will be committed, if at all.
    pub(super) fn propose_command(&mut self, payload: &[u8]) -> Result<EntryId, ProposeError> {
        let payload_bytes_max = self.common_capacity().payload_bytes as usize;
        let too_large = ProposeError::TooLarge { payload_bytes_max };
        let pending = self.leading.pending_bytes;
        // Room in the committed log is reserved now, so that the entry fits when it is chosen.
        let needed = pending
            .saturating_add(ENTRY_HEADER_BYTES)
            .saturating_add(payload.len());
        let in_flight = ProposeError::Uncommitted {
            bytes: u32::try_from(pending).unwrap_or(u32::MAX),
        };

        if !self.is_established() {
            return Err(ProposeError::NotLeader {
                leader: self.leader,
            });
        } else if let Some(to) = self.leading.successor() {
            return Err(ProposeError::Transferring { to });
        } else if payload.len() > payload_bytes_max {
            return Err(too_large);
        } else if pending > 0 && needed > self.log.size() / 4 {
            // The commands in flight may take a quarter of the window. A single one may take more.
            return Err(in_flight);
        } else if needed > self.log.room() {
            return Err(ProposeError::Full);
        }

        // The value begins with the term, so that the command takes no effect in another one.
        let parts = [&self.term.value().to_le_bytes(), payload];
        let value = V::collect(parts.into_iter(), payload.len() + 4).ok_or(too_large)?;
        let slot = self
            .acceptor
            .as_mut()
            .and_then(|acceptor| acceptor.multi.propose(value).ok());
        let index = LogIndex::new(slot.ok_or(in_flight)?.number()).next();
        self.leading.pending_bytes = needed;
        Ok(EntryId::new(index, self.term))
    }

    /// Begins a leadership transfer to the voter `to`.
    pub(super) fn transfer_to(&mut self, to: NodeId) -> Result<(), TransferError> {
        let mut members = self.configuration.members.iter();
        if !self.is_established() {
            return Err(TransferError::NotLeader {
                leader: self.leader,
            });
        } else if to == self.me() {
            return Err(TransferError::ToItself);
        } else if !members.any(|seat| (seat.identity.node, seat.standing) == (to, Standing::Voter))
        {
            return Err(TransferError::NotAVoter(to));
        } else if let Some(to) = self.leading.successor() {
            return Err(TransferError::UnderWay { to });
        }
        self.appoint(to);
        Ok(())
    }

    /// The next leader for the log's epoch: among its voters the responsive target of a transfer,
    /// or else this node, or else the responsive one with the highest commit index, or else any.
    pub(super) fn successor(&self) -> Option<NodeId> {
        let voters = self
            .log
            .configuration
            .members
            .iter()
            .filter(|seat| seat.standing == Standing::Voter);
        let rank = |node: &NodeId| {
            let peer = self.peer(*node).filter(|peer| self.is_responsive(peer));
            let is_target = peer.is_some() && self.leading.successor() == Some(*node);
            (is_target, *node == self.me(), peer.map(|peer| peer.commit))
        };
        voters.map(|seat| seat.identity.node).max_by_key(rank)
    }

    /// Names the next leader, which may be this node. Another node learns it from a status.
    pub(super) fn appoint(&mut self, successor: NodeId) {
        self.leading.successor = Some((successor, self.clock.now()));
        self.schedule_statuses();
    }

    /// Makes this node the successor, as the leader of `term` has asked. That leader repeats the
    /// request in each status, so it is accepted only once.
    pub(super) fn accept_appointment(&mut self, term: Term) {
        if term >= self.term && term > self.leading.appointed_in {
            self.leading.appointed_in = term;
            self.appoint(self.me());
        }
    }

    /// Campaigns at once if this node is the transfer target, has caught up, and the joint phase is
    /// over.
    fn campaign_if_successor(&mut self) {
        let is_ahead =
            |(_, peer): (_, &Peer)| peer.commit > self.commit_index() && self.is_responsive(peer);
        let is_due = self.leading.successor() == Some(self.me()) && !self.is_joint;
        if is_due
            && self.is_voter()
            && !self.others().any(is_ahead)
            && let Some(Acceptor { multi, .. }) = &mut self.acceptor
        {
            self.leading.successor = None;
            if multi.role() == multi::Role::Follower {
                multi.campaign(self.clock.now());
            }
        }
    }

    /// Replaces a leader that is down, unless another voter has a longer log and will do so.
    pub(super) fn fail_over(&mut self) {
        let now = self.clock.now();
        let leader = self.multi().and_then(Multi::leader);
        // The failover is tried only when the timer of Multi-Paxos is due.
        if self.multi().is_none_or(|multi| now < multi.poll_timeout()) {
            return;
        }

        let is_ahead = |peer: &Peer| peer.commit > self.commit_index() && self.is_responsive(peer);
        let mut voters = self
            .configuration
            .voters()
            .iter()
            .filter(|voter| Some(*voter) != leader);
        if !voters.any(|voter| self.peers.get(voter.index()).is_some_and(is_ahead))
            && let Some(Acceptor { multi, .. }) = &mut self.acceptor
        {
            multi.fail_over(now);
        }
    }

    /// Expires a leadership transfer, and steps down if this node cannot lead. Runs once per
    /// heartbeat.
    pub(super) fn review_leadership(&mut self) {
        if let Some((to, since)) = self.leading.successor
            && !self.is_recent(since)
            // This node cannot campaign before the joint phase ends, however long the disks take.
            && !(to == self.me() && self.is_joint)
        {
            self.leading.successor = None;
            if self.is_established() {
                self.event = Some(Event::TransferFailed { to });
            } else {
                // The leader may try again.
                self.leading.appointed_in = Term::ZERO;
            }
        }

        // An established leader steps down without a majority in contact, like Raft's CheckQuorum.
        let present = self.configuration.select(|position, seat| {
            let contact = self.peers.get(position).map(|peer| peer.contact);
            seat.identity.node == self.me() || contact.is_some_and(|at| self.is_recent(at))
        });
        // A chosen slot stays outside the committed log only if the log's window is full. A node in
        // that state cannot commit its marker, and would keep the others from leading.
        let lacks_room = self
            .multi()
            .is_some_and(|multi| multi.chosen() > slot_after(self.commit_index()));
        let must_step_down = if self.is_established() {
            !self.configuration.is_majority(present)
        } else {
            lacks_room && self.leading.was_full
        };
        self.leading.was_full = lacks_room;
        if must_step_down {
            self.resign();
        }

        // Forget a leader that has been silent for an election timeout.
        if !self.is_established() && !self.is_recent(self.leader_heard) {
            self.leader = None;
        }
    }
}
