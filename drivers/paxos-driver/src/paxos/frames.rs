//! Handles incoming frames and builds outgoing ones.
//!
//! Every frame names its sender's group, incarnation, epoch and commit index; `crate::wire` has the
//! format. An *epoch* is a period of fixed membership, and only a frame from a member of the same
//! epoch reaches Multi-Paxos. Catch-up frames and *statuses*, which are the heartbeats between all
//! members, also pass between epochs, so that a node that is behind can learn of a change.
//!
//! Statuses also reveal a disk that was rolled back. The affected node sets `has_amnesia`, and then
//! neither sends nor receives. Checks under `cfg!(feature = "std")` run only on servers.

use clocks::Instant;
use paxos_core::multi::{self, Multi, Slot};
use quorum::systems::Threshold;
use quorum::{Member, NodeId};
use raft_core::{Identity, LogIndex, Piece, Wanted};

use super::{Acceptor, Paxos};
use crate::Value;
use crate::log::{slot_after, value_bytes};
use crate::wire::{self, Body, COMMAND_OVERHEAD_BYTES, Capacity, HEADER_BYTES, Header, Status};

/// The maximum length of a Multi-Paxos frame without a value.
const SHORT_FRAME_BYTES: usize = 33;

/// The lengths of the values that this node has voted for, in the slots that `multi` still holds.
fn vote_lengths<V: Value, const N: usize, const W: usize>(
    multi: &Multi<V, Threshold, Threshold, N, W>,
) -> impl Iterator<Item = usize> {
    let slots = (multi.window().start.number()..multi.window().end.number()).map(Slot::new);
    slots.filter_map(|slot| Some(value_bytes(multi.vote(slot)?.1)))
}

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    pub(super) const fn header(&self) -> Header {
        Header {
            group: self.owner.group,
            incarnation: self.owner.identity.incarnation,
            epoch: self.configuration.epoch,
            commit: self.commit_index(),
        }
    }

    /// This node's own limits, which it announces in each status.
    fn capacity(&self) -> Capacity {
        let frame_bytes = self.settings.frame_bytes_max;
        // A command has to fit into a frame, into half of the window, and into a value after its
        // 4-byte term. A window that is less than half full then has room for any entry.
        let payload_bytes = frame_bytes
            .saturating_sub(COMMAND_OVERHEAD_BYTES)
            .min((self.log.size() / 2).saturating_sub(raft_core::ENTRY_HEADER_BYTES))
            .min(V::BYTES_MAX.saturating_sub(4));
        Capacity {
            version: self.settings.commands_version,
            members: u8::try_from(N).unwrap_or(u8::MAX),
            frame_bytes: u32::try_from(frame_bytes).unwrap_or(u32::MAX),
            payload_bytes: u32::try_from(payload_bytes).unwrap_or(u32::MAX),
        }
    }

    /// The limits that all members support. A member that has sent no status counts as version
    /// zero, with no other limit.
    pub(super) fn common_capacity(&self) -> Capacity {
        self.others()
            .fold(self.capacity(), |all, (_, peer)| match peer.status {
                None => Capacity { version: 0, ..all },
                Some(Status { capacity, .. }) => Capacity {
                    version: all.version.min(capacity.version),
                    members: all.members.min(capacity.members),
                    frame_bytes: all.frame_bytes.min(capacity.frame_bytes),
                    payload_bytes: all.payload_bytes.min(capacity.payload_bytes),
                },
            })
    }

    /// Handles a frame. Returns the snapshot chunk in it, if the driver has to store one.
    pub(super) fn receive<'f>(&mut self, from: NodeId, frame: &'f [u8]) -> Option<Piece<'f>> {
        let (header, body) = wire::decode(frame)?;
        if header.group != self.owner.group || from == self.me() || self.has_amnesia {
            return None;
        }

        // Another incarnation of a member has lost that member's votes, so it is a non-member.
        let member = self
            .configuration
            .member(Identity::new(from, header.incarnation));
        if let Body::Status(status) = body {
            self.take_status((from, member), header, status)?;
        }

        let now = self.clock.now();
        let me = self.owner.identity.incarnation;
        // If the logs end in different terms, the sender needs a status to compare them before it
        // trusts this node's answer to a read.
        let is_status_due = matches!(body, Body::Multi(_) | Body::CatchUpRequest(_))
            && self
                .peer(from)
                .and_then(|peer| peer.status)
                .is_some_and(|status| self.ends_in_other_term(status));
        let peer = member.and_then(|member| self.peers.get_mut(member.index()));
        // Whether the sender counts this incarnation of this node as a member.
        let mut knows_me =
            matches!(body, Body::Status(status) if status.your_incarnation == Some(me));
        if let Some(peer) = peer {
            // A member's frames are ignored until its first status has passed the checks.
            let status = peer.status?;
            peer.heard = now;
            peer.commit = header.commit;
            peer.contact = if status.hears_you { now } else { peer.contact };
            knows_me |= status.your_incarnation == Some(me);
            peer.is_status_due |= is_status_due;
            if let Body::CatchUpRequest(request) = body {
                peer.request = Some((request, now));
                peer.is_answer_due = true;
            }
        }

        // A leader that has lost its disk returns under the same id, and must not reset the timer.
        if knows_me && self.leader == Some(from) {
            self.leader_heard = now;
        }
        // A frame that has overtaken others must not start a catch-up, because the entries up to
        // its commit index may still be in flight. Only servers reorder frames.
        let has_overtaken = cfg!(feature = "std") && wire::may_overtake(frame);
        if !has_overtaken && (knows_me || self.is_source(from)) {
            self.note_source(from, header);
        }
        // A sender in a later epoch proves that this node's epoch has ended.
        if header.epoch > self.configuration.epoch {
            self.resign();
        }

        match (body, member) {
            // The sender may have committed entries that this log lacks, and would serve the read
            // from them. If it only lags, it has to catch up for the read anyway, and asks again.
            (Body::Multi(frame), _) if self.lacks_term(from, frame) => {}
            #[cfg(feature = "std")]
            (Body::Multi(_), _) if self.is_uncompared(from) => {}
            (Body::Multi(frame), Some(member)) if header.epoch == self.configuration.epoch => {
                self.handle_multi_frame(member, frame, header.commit);
            }
            (Body::Entries(after, entries), _) if self.is_source(from) => {
                self.take_entries(after, entries)
            }
            (Body::Chunk(chunk), _) if self.is_source(from) => return self.take_chunk(chunk),
            _ => {}
        }
        None
    }

    /// Records that a long transfer to or from a member made progress at the time `at`. That counts
    /// like an empty frame from the member. Returns `None` if the report was ignored.
    pub(super) fn note_contact(&mut self, node: NodeId, at: Instant) -> Option<()> {
        let position = self.configuration.position(node)?;
        let me = self.owner.identity.incarnation;
        let peer = self.peers.get_mut(position)?;
        peer.status
            .filter(|status| status.hears_you && status.your_incarnation == Some(me))?;
        let at = at.min(self.clock.now());
        peer.heard = peer.heard.max(at);
        peer.contact = peer.contact.max(at);
        if self.leader == Some(node) {
            self.leader_heard = self.leader_heard.max(at);
        }
        self.acceptor
            .as_mut()?
            .multi
            .handle_contact(Member::new(position)?);
        Some(())
    }

    /// Whether the sender's committed log ends in another term than this node's, so that the two
    /// have to be compared.
    ///
    /// With the fast failover of servers, logs can diverge without a break in contact. Firmware has
    /// no disk images to roll back to, so it leaves this check out to save code.
    fn ends_in_other_term(&self, status: Status) -> bool {
        cfg!(feature = "std") && status.commit_term != self.log.end.id.term
    }

    /// Whether `frame` is the query of a quorum read, from a member whose log is not known to have
    /// reached this log's last term. Only servers check this.
    fn lacks_term(&self, from: NodeId, frame: &[u8]) -> bool {
        cfg!(feature = "std") && multi::is_read_query(frame) && self.has_earlier_term(from)
    }

    /// Whether the last status of a member showed a log that ends in an earlier term than this one.
    fn has_earlier_term(&self, node: NodeId) -> bool {
        let status = self.peer(node).and_then(|peer| peer.status);
        status.is_some_and(|status| status.commit_term < self.log.end.id.term)
    }

    /// Whether this log has begun a term since the last status of a member, and no status has come
    /// for the shortest election timeout. After a rolled-back disk, only a status shows that the
    /// logs differ, so this node must not lead or read with that member's help.
    #[cfg(feature = "std")]
    fn is_uncompared(&self, from: NodeId) -> bool {
        let is_old = |heard| self.since(heard) >= self.settings.election_timeout_min;
        self.has_earlier_term(from) && self.peer(from).is_some_and(|it| is_old(it.status_heard))
    }

    /// Handles a status from the node `from`, which is `member` in this epoch, if it is one.
    /// Returns `None` if the status shows that this node has to stop.
    fn take_status(
        &mut self,
        (from, member): (NodeId, Option<Member>),
        header: Header,
        status: Status,
    ) -> Option<()> {
        // Whether the sender counts this incarnation of this node as a member.
        let is_listed = status.your_incarnation == Some(self.owner.identity.incarnation);

        // `held` is the end of the votes that this node has acknowledged to the sender. If those
        // were in a later epoch than this node is in now, it has lost them.
        let has_lost = |held| {
            if header.epoch == self.configuration.epoch {
                self.multi().is_some_and(|multi| multi.has_lost(held))
            } else {
                header.epoch > self.configuration.epoch
            }
        };

        // This node has less than it once reported, so its disk is an older copy. A `your_stored`
        // of `INDEX_MAX` means instead that the sender has found the two logs in conflict.
        if is_listed
            && (status.your_stored > self.storage.stored || status.held.is_some_and(has_lost))
        {
            self.has_amnesia = true;
            #[cfg(feature = "std")]
            {
                self.is_contradicted = status.your_stored == wire::INDEX_MAX;
            }
            return None;
        }

        // Whether the sender was already in contact before this status.
        let was_heard = self
            .peer(from)
            .is_some_and(|peer| peer.status.is_some() && self.is_recent(peer.heard));

        // After a rolled-back disk has voted, two logs can have different committed entries. The
        // node with the earlier term stops. The lookup is slow, so it runs only when contact
        // begins, if the logs end in different terms, or if both may have begun that term apart.
        let may_differ =
            member.is_some() && is_listed && (!was_heard || self.ends_in_other_term(status));
        #[cfg(feature = "std")]
        let may_differ = may_differ || (member.is_some() && is_listed && self.is_uncompared(from));
        let own_entry = may_differ.then(|| self.log.seek(header.commit)).flatten();
        let own_term = own_entry.map_or(status.commit_term, |cursor| cursor.id.term);
        if own_term < status.commit_term {
            self.stop_contradicted();
            return None;
        }

        match member.and_then(|member| self.peers.get_mut(member.index())) {
            Some(peer) => {
                if own_term > status.commit_term {
                    // The sender has the earlier term. This value stops it when it is echoed.
                    peer.stored = wire::INDEX_MAX;
                }
                peer.status = Some(status);
                #[cfg(feature = "std")]
                {
                    peer.status_heard = self.clock.now();
                }
                peer.stored = peer.stored.max(status.stored);
                // Reply at once while contact is not yet established in both directions.
                peer.is_status_due |= !(status.is_answer || was_heard && status.hears_you);
            }
            None if status.is_answer || self.non_members.contains(&from) => {}
            // If the list is full, the sender retries.
            None => drop(self.non_members.push(from)),
        }

        // The sender does not count this node as a member. If it is in a later epoch whose change
        // is complete, this node was removed.
        if !is_listed {
            let is_over = header.epoch > self.configuration.epoch && !status.is_joint;
            self.is_removed |= is_over && self.acceptor.is_some();
            return Some(());
        }

        // Follow the sender's term, and its claim to lead.
        if self.is_established() && status.term > self.term {
            self.resign();
        }
        self.note_term(status.term);
        if status.term == self.term && status.leads {
            self.leader = Some(from);
        } else if status.term == self.term && self.leader == Some(from) {
            // The former leader may be the only node that knows how its epoch ended.
            self.note_source(from, header);
            self.leader = None;
        }
        if status.is_successor && header.epoch == self.configuration.epoch {
            self.accept_appointment(status.term);
        }
        Some(())
    }

    /// Passes a Multi-Paxos frame to the acceptor and to the quorum reads. `commit` is the sender's
    /// commit index.
    fn handle_multi_frame(&mut self, from: Member, frame: &[u8], commit: LogIndex) {
        let Some(Acceptor { multi, survey }) = &mut self.acceptor else {
            return;
        };
        // `vote_bytes` only grows between these recounts, which keeps the common case cheap.
        if self.vote_bytes > self.log.size() {
            self.vote_bytes = vote_lengths(multi).fold(0, usize::saturating_add);
            // Drop values while this node lags, or its votes would grow to `W` of the longest
            // commands.
            let is_behind = slot_after(commit) > multi.window().start;
            if self.vote_bytes > self.log.size() && is_behind && frame.len() > SHORT_FRAME_BYTES {
                return;
            }
        }

        self.vote_bytes = self.vote_bytes.saturating_add(frame.len());
        // A refused frame counts as lost.
        let _ = multi.handle_frame(self.clock.now(), from, frame);
        survey.handle_frame(self.clock.now(), from, frame, multi);
    }

    /// Builds the status for the node `to`. `position` is its position among the members, or `None`
    /// if the status answers a non-member.
    fn status(&self, to: NodeId, position: Option<usize>) -> Status {
        let peer = position.and_then(|position| self.peers.get(position));
        // A non-member may have become a member since it asked.
        let seat = self
            .configuration
            .members
            .iter()
            .find(|seat| seat.identity.node == to);
        let member = position.and_then(Member::new);
        // A leader tells its successor to campaign only once no slot is in flight.
        let is_drained = self
            .multi()
            .is_none_or(|multi| multi.role() != multi::Role::Leader || multi.window().is_empty());

        Status {
            term: self.term,
            leads: self.is_established(),
            has_leader: self.leader.is_some(),
            is_joint: self.is_joint,
            hears_you: peer.is_none_or(|peer| peer.status.is_some() && self.is_recent(peer.heard)),
            is_answer: peer.is_none(),
            is_successor: self.leading.successor() == Some(to) && is_drained,
            your_incarnation: seat.map(|seat| seat.identity.incarnation),
            stored: self.storage.stored,
            stored_epoch: self.storage.epoch,
            your_stored: peer.map_or(LogIndex::ZERO, |peer| peer.stored),
            held: self
                .multi()
                .zip(member)
                .and_then(|(multi, member)| multi.held(member)),
            capacity: self.capacity(),
            commit_term: self.log.end.id.term,
        }
    }

    /// Writes the next frame for a node that `is_ready` accepts. Returns its receiver, its length,
    /// and the range of the snapshot that the driver has to fill in, if it is a chunk.
    pub(super) fn send(
        &mut self,
        is_ready: impl Copy + Fn(NodeId) -> bool,
        buffer: &mut [u8],
    ) -> Option<(NodeId, usize, Option<Wanted>)> {
        if self.has_amnesia {
            return None;
        }

        // Statuses and requests go first, then Multi-Paxos, and answers to catch-up requests last.
        let control = self.next_status(is_ready).or_else(|| {
            let (to, request) = self.poll_request(is_ready)?;
            Some((to, Body::CatchUpRequest(request)))
        });
        if let Some((to, body)) = control {
            return Some((to, wire::encode(self.header(), body, buffer)?, None));
        }
        match self.send_multi_frame(is_ready, buffer) {
            Some((to, len)) => Some((to, len, None)),
            None => self.answer_request(is_ready, buffer),
        }
    }

    /// The next status that is due: first for a member, and otherwise for a non-member that has
    /// asked.
    fn next_status(
        &mut self,
        is_ready: impl Fn(NodeId) -> bool,
    ) -> Option<(NodeId, Body<'static>)> {
        let due = self
            .others()
            .find(|(node, peer)| peer.is_status_due && is_ready(*node));
        let (to, position) = match due.map(|(node, _)| node) {
            Some(node) => (node, self.configuration.position(node)),
            None => (self.non_members.pop()?, None),
        };
        if let Some(peer) = position.and_then(|position| self.peers.get_mut(position)) {
            peer.is_status_due = false;
        }
        Some((to, Body::Status(self.status(to, position))))
    }

    /// Writes the next frame of Multi-Paxos or of a quorum read. Returns its receiver and length.
    fn send_multi_frame(
        &mut self,
        is_ready: impl Fn(NodeId) -> bool,
        buffer: &mut [u8],
    ) -> Option<(NodeId, usize)> {
        let header = self.header();
        let mut frame_bytes = self.common_capacity().frame_bytes as usize;
        if frame_bytes < buffer.len() {
            // A member may have announced a lower frame limit after a longer value was proposed.
            let longest = self.multi().and_then(|multi| vote_lengths(multi).max());
            // The value's length already includes its 4-byte term.
            frame_bytes =
                frame_bytes.max(longest.map_or(0, |len| len + COMMAND_OVERHEAD_BYTES - 4));
        }

        let ready = self
            .configuration
            .select(|_, seat| is_ready(seat.identity.node));
        let Acceptor { multi, survey } = self.acceptor.as_mut()?;
        let body = buffer.get_mut(HEADER_BYTES..frame_bytes.min(buffer.len()))?;
        let frame = match multi.poll_short_frame_to(ready, body).ok()? {
            Some(frame) => frame,
            None => survey.poll_frame(body, multi).ok()??,
        };
        let to = self.configuration.members.get(frame.to.index())?;
        let len = frame.bytes.len();
        // Within an epoch a learner neither leads nor counts in a quorum, so a server's learners
        // need no heartbeats or queries of each other.
        #[cfg(feature = "std")]
        if to.standing == raft_core::Standing::Learner && !self.is_voter() {
            return self.send_multi_frame(is_ready, buffer);
        }
        // The body is already in the buffer, so only the header is written.
        wire::encode(header, Body::Multi(&[]), buffer)?;
        Some((to.identity.node, HEADER_BYTES + len))
    }
}

#[cfg(all(test, feature = "std"))]
mod tests;
