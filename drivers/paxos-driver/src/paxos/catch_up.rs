//! Catch-up: fetching chosen entries that this member has missed, and serving them to others.
//!
//! The member sends one source a request (`CatchUpRequest`) for the entries after its own log, and
//! receives one frame of entries or chunks of a snapshot. It asks again at once if that made
//! progress, and otherwise after a timeout. The entries are already chosen, so it does not matter
//! which member sends them, or how late.
//!
//! The *source* is the member that this node fetches from. The *window* is the part of the
//! committed log that is in memory. An *epoch* is a period of fixed membership, and a *marker* is
//! the entry with which a leader begins its term.

use clocks::{Duration, Instant};
use paxos_core::multi;
use quorum::NodeId;
use raft_core::error::LendError;
use raft_core::{Entries, EntryKind, Fetch, LogIndex, Piece, Receipt, Snapshot, Wanted, adapter};

use super::{Acceptor, Paxos, Peer};
use crate::Value;
use crate::configuration::Configuration;
use crate::log::slot_after;
use crate::wire::{self, Body, CHUNK_HEADER_BYTES, CatchUpRequest, Chunk, HEADER_BYTES, Header};

/// The number of election timeouts without progress for which arriving bytes may postpone a new
/// request. It is bounded because the bytes may belong to frames other than the answer.
const TRANSFER_TIMEOUTS_MAX: u64 = 16;

/// The member that this node fetches from, because its log is longer.
#[derive(Clone, Copy, Debug)]
struct Source {
    node: NodeId,
    /// The header of the member's latest frame, with its epoch and commit index.
    header: Header,
    /// When bytes last arrived from the member.
    heard: Instant,
}

/// A snapshot that is being received.
#[derive(Clone, Debug)]
struct Receiving<const N: usize> {
    snapshot: Snapshot,
    configuration: Configuration<N>,
    /// The bytes that the driver has stored, and so the offset of the next chunk.
    stored: u64,
}

/// The fetching side of catch-up. The requests that this node serves are kept in `Peer`.
#[derive(Clone, Debug, Default)]
pub(super) struct CatchUp<const N: usize> {
    source: Option<Source>,
    /// When the log has last grown, or the source was chosen.
    progressed: Instant,
    /// When the request in flight was sent.
    asked: Option<Instant>,
    receiving: Option<Receiving<N>>,
}

impl<const N: usize> CatchUp<N> {
    /// Records progress, which allows the next request at once.
    pub(super) const fn note_progress(&mut self, now: Instant) {
        self.progressed = now;
        self.asked = None;
    }

    /// Restarts the timers after the clock was corrected backwards.
    pub(super) const fn restart_timers(&mut self, now: Instant) {
        self.note_progress(now);
        self.source = None;
    }
}

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    /// The current source, as long as it is ahead of this node and was heard from recently.
    fn source(&self) -> Option<Source> {
        let is_useful = |source: &Source| {
            source.header.commit > self.commit_index() && self.is_recent(source.heard)
        };
        self.catch_up.source.filter(is_useful)
    }

    /// Decides whether to fetch from `node`, which has sent `header` and counts this node as a
    /// member. The leader is preferred, but a snapshot is fetched from a single node.
    pub(super) fn note_source(&mut self, node: NodeId, header: Header) {
        let current = self.source();
        let heard = self.clock.now();
        let cannot_hear_us = |node| {
            self.peer(node)
                .and_then(|peer| peer.status)
                .is_some_and(|status| !status.hears_you)
        };
        let is_leader = |node| self.leader == Some(node) && !cannot_hear_us(node);
        let may_switch = self.catch_up.receiving.is_none();

        let is_selected = match current.map(|current| current.node) {
            Some(current) if current == node => true,
            _ if header.commit <= self.commit_index() => false,
            // A source that cannot hear this node never receives its requests.
            Some(current) if cannot_hear_us(current) => !cannot_hear_us(node),
            Some(current) if is_leader(current) => false,
            // Switch to the leader, or away from a stalled source, but not within a snapshot.
            Some(_) => may_switch && (is_leader(node) || !self.is_recent(self.catch_up.progressed)),
            None if self.leader == Some(node) => true,
            // Another member is used only if the leader is silent, or if waiting for one could
            // block the next epoch.
            None => {
                self.since(self.leader_heard) > self.request_timeout()
                    || self.leader.is_none() && self.is_behind_an_epoch(header)
            }
        };

        if is_selected {
            self.catch_up.source = Some(Source {
                node,
                header,
                heard,
            });
            if current.is_none_or(|current| current.node != node) {
                self.catch_up.note_progress(heard);
            }
        }
    }

    /// Stops fetching from a node that seems to be down. If that node leads, its last contact is
    /// backdated, so that any member can become the source without the usual wait. The next leader
    /// may commit nothing until this node has caught up.
    pub(super) fn give_up_source(&mut self, node: NodeId) {
        self.catch_up.source.take_if(|source| source.node == node);
        if self.leader == Some(node) {
            let timeout = self.settings.election_timeout_min;
            let long_ago = self.clock.now().saturating_sub(timeout);
            self.leader_heard = self.leader_heard.min(long_ago);
            self.schedule_statuses();
        }
    }

    /// Whether `other` is in a later epoch. This node then fetches without waiting for a leader,
    /// because the next epoch may need this node to elect one.
    const fn is_behind_an_epoch(&self, other: Header) -> bool {
        self.acceptor.is_some() && other.epoch > self.configuration.epoch
    }

    /// The timeout for a catch-up request.
    const fn request_timeout(&self) -> Duration {
        self.settings.election_timeout_min.saturating_div(2)
    }

    pub(super) fn is_source(&self, node: NodeId) -> bool {
        self.source().is_some_and(|source| source.node == node)
    }

    /// Handles the arrival of a part of a frame. If it is from the source, the next request is
    /// postponed, because the frame may hold the missing entries.
    pub(super) fn note_partial_frame(&mut self, from: NodeId) {
        let now = self.clock.now();
        let timeout = self.settings.election_timeout_max;
        let is_late =
            self.since(self.catch_up.progressed) > timeout.saturating_mul(TRANSFER_TIMEOUTS_MAX);
        if let Some(source) = self
            .catch_up
            .source
            .as_mut()
            .filter(|source| source.node == from)
        {
            source.heard = now;
            self.catch_up.asked = if is_late {
                self.catch_up.asked
            } else {
                Some(now)
            };
        }
    }

    /// The next request and its receiver, unless Multi-Paxos is about to deliver the next entry
    /// itself.
    pub(super) fn poll_request(
        &mut self,
        is_ready: impl Fn(NodeId) -> bool,
    ) -> Option<(NodeId, CatchUpRequest)> {
        let source = self.source()?;
        let after = self.commit_index();
        let request_timeout = self.request_timeout();

        // No request is needed if this node leads, or already knows the next slot to be chosen. If
        // it has voted there in the current ballot, it waits one timeout for the decision.
        let is_expected = self.multi().is_some_and(|multi| {
            let vote = multi.vote(slot_after(after));
            let is_current = vote.is_some_and(|(ballot, _)| Some(ballot) == multi.ballot());
            multi.role() == multi::Role::Leader
                || multi.chosen() > slot_after(after)
                || is_current
                    && source.header.epoch == self.configuration.epoch
                    && self.since(self.catch_up.progressed) < request_timeout
        });
        let is_asked = self
            .catch_up
            .asked
            .is_some_and(|at| self.since(at) < request_timeout);
        if is_expected || is_asked || !is_ready(source.node) {
            return None;
        }

        self.catch_up.asked = Some(self.clock.now());
        // Abandon a snapshot that the log has overtaken meanwhile.
        self.catch_up
            .receiving
            .take_if(|receiving| receiving.snapshot.last.index <= after);
        let receiving = self.catch_up.receiving.as_ref();

        // The answer has to fit into the window, and into a frame after its header and 8-byte
        // index.
        let room = self.log.room().min(
            self.settings
                .frame_bytes_max
                .saturating_sub(HEADER_BYTES + 8),
        );
        let request = CatchUpRequest {
            after,
            room: u32::try_from(room).unwrap_or(u32::MAX),
            snapshot: receiving
                .map(|receiving| receiving.snapshot)
                .unwrap_or_default(),
            stored: receiving.map_or(0, |receiving| receiving.stored),
        };
        Some((source.node, request))
    }

    /// Whether this node may learn slots from others. A leader must not: it would announce the slot
    /// as chosen in its own ballot, and a follower would commit the value that this leader proposed
    /// there.
    fn may_skip_slots(&self) -> bool {
        self.multi_role() != multi::Role::Leader
    }

    /// Appends the fetched entries that follow the index `after`, unless that would leave a gap.
    pub(super) fn take_entries(&mut self, after: LogIndex, entries: &[u8]) {
        let before = self.commit_index();
        if after > before || !self.may_skip_slots() {
            return;
        }

        // A late or repeated answer may overlap the log.
        let new_entries = || {
            let all = Entries::from_bytes(entries).iter(after.next());
            all.filter(|entry| entry.id.index > before)
        };

        // Only a marker begins a term. Otherwise the two logs differ, because a disk was rolled
        // back, and the node with the earlier term stops.
        if cfg!(feature = "std")
            && let Some(first) = new_entries().next()
            && let term = self.log.end.id.term
            && first.id.term != term
            && !(first.kind == EntryKind::NoOp && Some(first.id.term) == term.next())
        {
            if first.id.term > term {
                self.stop_contradicted();
            }
            return;
        }

        let pushed = new_entries().try_for_each(|entry| self.log.push(&entry));
        if let Err(refusal) = pushed {
            self.note_refusal(refusal);
        }
        if self.commit_index() > before {
            self.note_fetched(before);
        }
    }

    /// Updates storage and Multi-Paxos after fetched entries or a snapshot have extended the log
    /// beyond `before`.
    fn note_fetched(&mut self, before: LogIndex) {
        let commit = self.commit_index();
        self.storage.note_fetched(before, commit);
        let was_behind_as_candidate = self.multi().is_some_and(|multi| multi.ahead().is_some());
        if let Some(Acceptor { multi, .. }) = &mut self.acceptor {
            multi.install(slot_after(commit));
        }
        self.note_committed();

        if was_behind_as_candidate && self.leader.is_none() {
            // This node could not lead for lack of these entries, so it campaigns again.
            self.appoint(self.me());
        }
        if self.source().is_none() {
            // This node has caught up, which the others learn from its status.
            self.schedule_statuses();
        }
    }

    /// Checks a received snapshot chunk. If it is the next one, returns it as a `Piece` for the
    /// driver to store.
    pub(super) fn take_chunk<'f>(&mut self, chunk: Chunk<'f>) -> Option<Piece<'f>> {
        let snapshot = chunk.snapshot;
        let offset = chunk.offset;
        let end = offset.checked_add(chunk.data.len() as u64)?;
        if snapshot.last.index <= self.commit_index() || end > snapshot.size {
            return None;
        }

        // Chunks are taken strictly in order. Only the first chunk of another snapshot replaces the
        // transfer in progress.
        match &self.catch_up.receiving {
            Some(receiving) if receiving.snapshot == snapshot => {
                (receiving.stored == offset).then_some(())?
            }
            _ if offset > 0 => return None,
            _ => {
                let is_current = |configuration: &Configuration<N>| {
                    configuration.epoch >= self.configuration.epoch
                };
                self.catch_up.receiving = Some(Receiving {
                    snapshot,
                    configuration: Configuration::decode(chunk.configuration).filter(is_current)?,
                    stored: 0,
                });
            }
        }
        Some(adapter::piece(snapshot, offset, chunk.data))
    }

    /// Records that the driver has stored a chunk, and installs the snapshot after its last one.
    /// Returns `None` if the receipt is stale, or more chunks are needed.
    pub(super) fn note_chunk_stored(&mut self, receipt: &Receipt) -> Option<()> {
        let (snapshot, offset, len) = adapter::open_receipt(receipt);
        let receiving = self.catch_up.receiving.as_mut();
        let receiving = receiving
            .filter(|receiving| (receiving.snapshot, receiving.stored) == (snapshot, offset))?;
        receiving.stored = offset.saturating_add(len);
        // The next request acknowledges this chunk, and may go out at once.
        self.catch_up.asked = None;

        let whole = self
            .catch_up
            .receiving
            .take_if(|receiving| receiving.stored >= snapshot.size)?;
        let before = self.commit_index();
        // While the chunk was being stored, the log may have grown or this node may have become
        // leader.
        if snapshot.last.index > before && self.may_skip_slots() {
            self.log.reset(snapshot, whole.configuration);
            self.storage.is_snapshot_due = true;
            self.storage.is_full_record_due = true;
            self.note_fetched(before);
        }
        Some(())
    }

    /// Abandons the snapshot, so that the next request asks for it from the start.
    pub(super) fn note_chunk_failed(&mut self) {
        self.catch_up.receiving = None;
    }

    /// A member's recent request, unless its log has grown since it asked.
    pub(super) fn request_of(&self, peer: &Peer) -> Option<CatchUpRequest> {
        let is_open = |(request, at): &(CatchUpRequest, Instant)| {
            peer.commit <= request.after && self.is_recent(*at)
        };
        peer.request.filter(is_open).map(|(request, _)| request)
    }

    /// Takes the first unanswered request that satisfies `predicate`.
    fn next_request(
        &mut self,
        predicate: impl Fn(NodeId, &CatchUpRequest) -> bool,
    ) -> Option<(NodeId, CatchUpRequest)> {
        let mut due = self.others().filter(|(_, peer)| peer.is_answer_due);
        let open = |(node, peer)| {
            Some((
                node,
                self.request_of(peer)
                    .filter(|request| predicate(node, request))?,
            ))
        };
        let (node, request) = due.find_map(open)?;
        drop(due);
        self.peers
            .get_mut(self.configuration.position(node)?)?
            .is_answer_due = false;
        Some((node, request))
    }

    /// The longest frame that both this node and `node` accept.
    pub(super) fn frame_bytes_to(&self, node: NodeId) -> usize {
        let status = self.peer(node).and_then(|peer| peer.status);
        let theirs = status.map_or(usize::MAX, |status| status.capacity.frame_bytes as usize);
        theirs.min(self.settings.frame_bytes_max)
    }

    /// Writes the answer to a request: entries from the window, or a snapshot chunk. Returns the
    /// receiver, the frame's length, and the range of the snapshot that the driver has to fill in.
    pub(super) fn answer_request(
        &mut self,
        is_ready: impl Fn(NodeId) -> bool,
        buffer: &mut [u8],
    ) -> Option<(NodeId, usize, Option<Wanted>)> {
        let base = self.log.base.id.index;
        let commit = self.commit_index();
        let lends = self.settings.lends;
        // If the driver serves compacted entries from storage, `next_fetch` takes those requests.
        let can_serve =
            |request: &CatchUpRequest| request.after < commit && (request.after >= base || !lends);
        let (to, request) =
            self.next_request(|node, request| is_ready(node) && can_serve(request))?;
        let frame_bytes = self.frame_bytes_to(to);

        if let Some(start) = self.log.seek(request.after) {
            // The entries follow the header and an 8-byte index.
            let room = frame_bytes
                .saturating_sub(HEADER_BYTES + 8)
                .min(request.room as usize);
            let body = Body::Entries(request.after, self.log.batch(start, room));
            return Some((to, wire::encode(self.header(), body, buffer)?, None));
        }

        // The entries were compacted, so continue the snapshot where the requester has got to.
        let snapshot = self.log.snapshot;
        let configuration = self.log.base_configuration.encode();
        let chunk = Chunk {
            snapshot,
            offset: request.stored_of(&snapshot).min(snapshot.size),
            configuration: configuration.as_ref(),
            data: &[],
        };
        let head = wire::encode(self.header(), Body::Chunk(chunk), buffer)?;
        let room = frame_bytes.min(buffer.len()).checked_sub(head)?;
        let len = u32::try_from((snapshot.size - chunk.offset).min(room as u64)).ok()?;
        let offset = chunk.offset;
        Some((
            to,
            head + len as usize,
            (len > 0).then_some(Wanted { offset, len }),
        ))
    }

    /// The next request for compacted entries, which the driver has to read from storage.
    pub(super) fn next_fetch(&mut self) -> Option<Fetch> {
        let base = self.log.base.id.index;
        let lends = self.settings.lends;
        let (to, request) = self.next_request(|_, request| lends && request.after < base)?;
        let room = self.frame_bytes_to(to).saturating_sub(HEADER_BYTES + 8);
        let room = u32::try_from(room).unwrap_or(u32::MAX).min(request.room);
        let seat = self
            .configuration
            .members
            .get(self.configuration.position(to)?)?;
        Some(adapter::fetch(seat.identity, request.after, base, room))
    }

    /// Writes the frame that answers `fetch` with the entries that the driver has read.
    pub(super) fn encode_fetched<'f>(
        &self,
        fetch: &Fetch,
        entries: &[u8],
        buffer: &'f mut [u8],
    ) -> Result<&'f [u8], LendError> {
        let len = wire::encode(self.header(), Body::Entries(fetch.after(), entries), buffer);
        let bytes_max = fetch.bytes_max();
        len.and_then(|len| buffer.get(..len))
            .ok_or(LendError::TooLong { bytes_max })
    }

    /// Writes the frame for a chunk that the driver has read, if the receiver still needs it.
    pub(super) fn send_chunk<'f>(
        &self,
        to: NodeId,
        chunk: Chunk<'_>,
        buffer: &'f mut [u8],
    ) -> Option<&'f [u8]> {
        let request = self.request_of(self.peer(to)?);
        request.filter(|request| request.after < chunk.snapshot.last.index)?;
        let len = wire::encode(self.header(), Body::Chunk(chunk), buffer)?;
        buffer.get(..len)
    }

    /// The room for the configuration and the data in a chunk for this member.
    pub(super) fn chunk_room(&self, to: NodeId) -> usize {
        self.frame_bytes_to(to).saturating_sub(CHUNK_HEADER_BYTES)
    }
}
