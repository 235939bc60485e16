//! The implementation of `Protocol`, through which the driver runs the node.
//!
//! `Protocol` is modelled on Raft's API, so this module presents the state of Multi-Paxos as roles,
//! terms and log indexes. Most inputs first read the clock (`observe`), and end with the steps that
//! the input may have enabled (`advance`).
//!
//! The trait documents each method. Here an *epoch* is a period of fixed membership, the *window*
//! is the part of the log that is in memory, and to *lend* is to serve entries or snapshot chunks
//! that the driver reads from storage. A *marker* is a new leader's first entry, which begins a
//! term.

use clocks::{Duration, Instant};
use paxos_core::multi::{self, Multi};
use quorum::{Member, NodeId};
use raft_core::error::{
    ChangeError, CompactError, FrameError, HandleError, LendError, ProposeError, ReadError,
    RestoreError, TransferError,
};
use raft_core::{
    CatchingUp, Change, Committed, Config, Draft, ENTRY_HEADER_BYTES, Entry, EntryId, Event, Fetch,
    GroupId, Identity, LogIndex, MemberProgress, Outgoing, Piece, ReadOutcome, ReadTicket, Ready,
    Receipt, Role, Seat, Snapshot, Term, Ticket, adapter,
};
use raft_driver::protocol::{Members, Protocol, Seats, Store};

use super::{Acceptor, Paxos};
use crate::Value;
use crate::wire::{self, Body, Chunk};

/// Compaction waits for a member that is catching up, until this share of the log window is used.
const HELD_PERCENT: u8 = 75;

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    /// Whether compaction may wait for a slow member, without keeping a command out of the log.
    fn has_room_to_wait(&self) -> bool {
        self.log.room() >= ENTRY_HEADER_BYTES + self.payload_bytes_max()
            && !self.log.is_filled(HELD_PERCENT)
    }
}

impl<B, V, const N: usize, const W: usize> Seats for Paxos<B, V, N, W> {
    fn seat(&self, position: usize) -> Option<Seat> {
        self.configuration.members.get(position).copied()
    }
}

/// Stores `value` in `known`, and returns it if it differs from the old value.
fn update<T: Copy + PartialEq>(known: &mut T, value: T) -> Option<T> {
    (core::mem::replace(known, value) != value).then_some(value)
}

impl<B, V, const N: usize, const W: usize> Protocol for Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    fn identity(&self) -> Identity {
        self.owner.identity
    }

    fn group(&self) -> GroupId {
        self.owner.group
    }

    fn role(&self) -> Role {
        match self.multi_role() {
            _ if self.is_established() => Role::Leader,
            // A Multi-Paxos leader counts as a candidate until its marker has begun a new term.
            multi::Role::Candidate | multi::Role::Leader => Role::Candidate,
            // A voter without a leader campaigns as soon as a majority answers.
            _ if self.is_voter() && !self.is_recent(self.leader_heard) => Role::PreCandidate,
            multi::Role::Follower => Role::Follower,
        }
    }

    fn term(&self) -> Term {
        self.term
    }

    fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    fn is_leader(&self) -> bool {
        self.is_established()
    }

    fn is_established(&self) -> bool {
        // This calls the inherent method of the same name.
        self.is_established()
    }

    fn support(&self, voter: NodeId) -> Option<bool> {
        if voter == self.me() {
            return Some(true);
        }

        // A voter that still knows a leader would not help to elect another.
        let status = self
            .peer(voter)
            .filter(|peer| self.is_responsive(peer))?
            .status?;
        Some(!status.has_leader)
    }

    fn transferring_to(&self) -> Option<NodeId> {
        self.leading.successor().filter(|_| self.is_established())
    }

    fn stickiness(&self) -> Duration {
        self.settings.election_timeout_min
    }

    fn members(&self) -> Members<'_> {
        Members::new(self)
    }

    fn configuration_index(&self) -> LogIndex {
        self.log.configuration_index
    }

    fn is_joint(&self) -> bool {
        self.is_joint
    }

    fn is_voter(&self) -> bool {
        // This calls the inherent method. A removed member learns of its removal from a heartbeat,
        // and not from the entry that removed it, so its own configuration still lists it.
        self.is_voter() && !self.is_removed
    }

    fn was_member(&self) -> bool {
        self.owner.was_member
    }

    fn progress(&self, member: NodeId) -> Option<MemberProgress> {
        let position = self.configuration.position(member)?;
        let peer = self.peers.get(position)?;
        let last = self.last().index;
        let request = self.request_of(peer);
        let held = self
            .multi()
            .and_then(|multi| multi.held(Member::new(position)?));

        // A catch-up request says where the member's log ends. Without one, use the commit index
        // that it has reported, or the slots that it has acknowledged to this leader.
        let matched = match request {
            _ if member == self.me() => self.commit_index(),
            Some(request) => request.after,
            None => peer
                .commit
                .max(LogIndex::new(held.unwrap_or_default().number())),
        };

        Some(MemberProgress {
            matched,
            next: request.map_or(last, |request| request.after).next(),
            room: request.map_or(u32::MAX, |request| request.room),
            catching_up: request.map_or(CatchingUp::Replicating, |_| CatchingUp::Lending),
            contact: peer.contact,
        })
    }

    fn matched(&self, member: NodeId) -> Option<LogIndex> {
        self.progress(member).map(|progress| progress.matched)
    }

    fn common_version(&self) -> u8 {
        self.common_capacity().version
    }

    fn members_max(&self, member: NodeId) -> Option<usize> {
        if member == self.me() {
            return Some(N);
        }
        Some(self.peer(member)?.status?.capacity.members.into())
    }

    fn commands_version(&self, member: NodeId) -> Option<u8> {
        Some(self.peer(member)?.status?.capacity.version)
    }

    /// Includes uncommitted proposals only on the leader.
    fn last(&self) -> EntryId {
        let window = self
            .multi()
            .filter(|_| self.is_established())
            .map(Multi::window);
        let proposed = |end: multi::Slot| EntryId::new(LogIndex::new(end.number()), self.term);
        window.map_or(self.log.end.id, |window| proposed(window.end))
    }

    fn base(&self) -> EntryId {
        self.log.base.id
    }

    fn snapshot(&self) -> Snapshot {
        self.log.snapshot
    }

    fn commit(&self) -> LogIndex {
        self.commit_index()
    }

    fn deliverable(&self) -> LogIndex {
        self.storage.deliverable(self.commit_index())
    }

    fn delivered(&self) -> LogIndex {
        self.storage.delivered
    }

    fn last_delivered(&self) -> EntryId {
        self.log.delivered.id
    }

    fn entry(&self, index: LogIndex) -> Option<Entry<'_>> {
        self.log.entry(index)
    }

    fn payload_bytes_max(&self) -> usize {
        self.common_capacity().payload_bytes as usize
    }

    fn is_log_filled(&self, percent: u8) -> bool {
        self.log.is_filled(percent)
    }

    fn is_held(&self, index: LogIndex) -> bool {
        let mut requests = self.others().filter_map(|(_, peer)| self.request_of(peer));
        requests.any(|request| request.after < index) && self.has_room_to_wait()
    }

    fn is_ready_to_compact(&self, index: LogIndex) -> bool {
        // Followers wait too, because a member may ask any peer for the entries that it has missed.
        let dropped = self.log.base.id.index..index;
        let is_needed = self
            .others()
            .any(|(_, peer)| dropped.contains(&peer.commit));
        !(is_needed && self.has_room_to_wait())
    }

    fn found_in(&mut self, config: Config, seed: u64, now: Instant) -> Result<(), RestoreError> {
        self.begin(&config, None, seed, now)
    }

    fn join_in(
        &mut self,
        config: Config,
        group: GroupId,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        self.begin(&config, Some(group), seed, now)
    }

    fn propose(&mut self, payload: &[u8]) -> Result<EntryId, ProposeError> {
        self.propose_command(payload)
    }

    fn read(&mut self, now: Instant) -> Result<ReadTicket, ReadError> {
        self.observe(now);
        // Any member can run a quorum read, but a non-member cannot.
        self.multi().ok_or(ReadError::NoLeader)?;
        let ticket = self.reads.begin();
        self.advance_reads();
        Ok(ticket)
    }

    fn change(&mut self, now: Instant, changes: &[Change]) -> Result<EntryId, ChangeError> {
        self.observe(now);
        self.change_members(changes)
    }

    fn transfer(&mut self, now: Instant, to: NodeId) -> Result<(), TransferError> {
        self.observe(now);
        self.transfer_to(to)
    }

    fn compact(&mut self, index: LogIndex, size: u64, checksum: u32) -> Result<(), CompactError> {
        let base = self.log.base.id.index;
        let delivered = self.storage.delivered;
        if index <= base {
            return Err(CompactError::AlreadyCompacted { base });
        }

        let cursor = self.log.seek(index).filter(|_| index <= delivered);
        let cursor = cursor.ok_or(CompactError::NotDelivered { delivered })?;
        self.log.compact(cursor, size, checksum);
        // The memory of the dropped entries is freed when the next full record is built.
        self.storage.is_full_record_due = true;
        Ok(())
    }

    fn rewrite(&mut self) {
        self.storage.is_full_record_due = true;
    }

    fn handle_frame<'f>(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: &'f [u8],
    ) -> Result<Option<Piece<'f>>, FrameError> {
        self.observe(now);
        let piece = self.receive(from, frame);
        self.advance();
        Ok(piece)
    }

    fn handle_timeout(&mut self, now: Instant) -> Result<(), HandleError> {
        self.observe(now);
        // Only servers report that a peer is down.
        if cfg!(feature = "std") {
            self.fail_over();
        }
        if let Some(Acceptor { multi, survey }) = &mut self.acceptor {
            multi.handle_timeout(self.clock.now());
            survey.handle_timeout(self.clock.now(), multi);
        }

        if self.clock.now() >= self.next_heartbeat {
            self.next_heartbeat = self
                .clock
                .now()
                .saturating_add(self.settings.heartbeat_interval);
            self.review_leadership();
            // Members exchange statuses as heartbeats. A removed member goes on while the change is
            // joint, because the new members may still need it.
            if self.is_joint || self.acceptor.is_some() && !self.is_removed {
                self.schedule_statuses();
            }
        }
        self.advance();
        Ok(())
    }

    fn handle_persisted(&mut self, now: Instant, _: Ticket) -> Result<(), HandleError> {
        self.observe(now);
        self.note_persisted().ok_or(HandleError::ForeignTicket)
    }

    fn handle_persist_failed(&mut self, _: Instant, _: Ticket) -> Result<(), HandleError> {
        self.note_persist_failed().ok_or(HandleError::ForeignTicket)
    }

    fn handle_stored(&mut self, now: Instant, receipt: Receipt) -> Result<(), HandleError> {
        self.observe(now);
        self.note_chunk_stored(&receipt);
        self.advance();
        Ok(())
    }

    fn handle_store_failed(&mut self, _: Instant, _: Receipt) -> Result<(), HandleError> {
        self.note_chunk_failed();
        Ok(())
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let timers = [
            self.multi().map(Multi::poll_timeout),
            self.acceptor
                .as_ref()
                .and_then(|acceptor| acceptor.survey.poll_timeout()),
            self.clock.poll_timeout(),
        ];
        let deadlines = timers.into_iter().flatten();
        Some(deadlines.fold(self.next_heartbeat, Instant::min))
    }

    fn poll_record(&mut self, store: &mut Store<'_>) -> Option<Ticket> {
        self.write(store)
    }

    fn poll_outgoing<'f>(
        &mut self,
        now: Instant,
        ready: Ready<'_>,
        buffer: &'f mut [u8],
    ) -> Option<Draft<'f>> {
        self.observe(now);
        let (to, len, wanted) = self.send(|node| adapter::is_ready(ready, node), buffer)?;
        let bytes = buffer.get_mut(..len)?;
        Some(adapter::draft(Outgoing { to, bytes }, wanted))
    }

    fn poll_committed(&mut self) -> Option<Committed<'_>> {
        self.deliver()
    }

    fn poll_read(&mut self) -> Option<ReadOutcome> {
        self.advance_reads();
        self.reads.poll(self.storage.delivered)
    }

    fn poll_confirmed_read(&mut self) -> Option<ReadOutcome> {
        self.advance_reads();
        self.reads.poll(LogIndex::new(u64::MAX))
    }

    fn poll_event(&mut self) -> Option<Event> {
        let role = self.role();
        let term = self.term;
        let index = self.log.configuration_index;
        let is_stalled = self.multi().is_some_and(Multi::is_stalled);

        // Most events are not queued, but found by comparing the state with the last report.
        let reported = &mut self.reported;
        let event = if update(&mut reported.role, Some((role, term))).is_some() {
            Event::RoleChanged { role, term }
        } else if let Some((leader, term)) = update(&mut reported.leader, (self.leader, term)) {
            Event::LeaderChanged { leader, term }
        } else if update(&mut reported.configuration, (index, self.is_joint)).is_some() {
            Event::ConfigurationChanged { index }
        } else if update(&mut reported.is_stalled, is_stalled) == Some(true) {
            Event::DiskStalled
        } else if update(&mut reported.is_removed, self.is_removed) == Some(true) {
            Event::Removed
        } else {
            self.event.take()?
        };
        Some(event)
    }

    fn poll_fetch(&mut self) -> Option<Fetch> {
        self.next_fetch()
    }

    fn lend_entries<'f>(
        &mut self,
        _: Instant,
        fetch: &Fetch,
        _: EntryId,
        entries: &[u8],
        buffer: &'f mut [u8],
    ) -> Result<&'f [u8], LendError> {
        self.encode_fetched(fetch, entries, buffer)
    }

    fn lend_chunk<'f>(
        &mut self,
        to: NodeId,
        snapshot: Snapshot,
        configuration: &[u8],
        offset: u64,
        data: &[u8],
        buffer: &'f mut [u8],
    ) -> Option<&'f [u8]> {
        let chunk = Chunk {
            snapshot,
            offset,
            configuration,
            data,
        };
        self.send_chunk(to, chunk, buffer)
    }

    fn chunk_bytes_max(&self, to: NodeId, _: usize) -> usize {
        self.chunk_room(to)
    }

    fn stored_bytes(&self, frame: &[u8], snapshot: &Snapshot) -> Option<u64> {
        let (header, Body::CatchUpRequest(request)) = wire::decode(frame)? else {
            return None;
        };
        let is_needed = header.group == self.owner.group && request.after < snapshot.last.index;
        is_needed.then(|| request.stored_of(snapshot))
    }

    fn has_amnesia(&self) -> bool {
        self.has_amnesia
    }

    #[cfg(feature = "std")]
    fn is_contradicted(&self) -> bool {
        self.is_contradicted
    }

    fn may_overtake(&self, frame: &[u8]) -> bool {
        wire::may_overtake(frame)
    }

    fn handle_backlog(&mut self, to: NodeId) {
        if let Some(member) = self.configuration.position(to).and_then(Member::new)
            && let Some(Acceptor { multi, .. }) = &mut self.acceptor
        {
            multi.handle_backlog(member);
        }
    }

    fn handle_partial_frame(&mut self, now: Instant, from: NodeId) {
        self.observe(now);
        self.note_partial_frame(from);
    }

    fn handle_peer_down(&mut self, now: Instant, peer: NodeId) {
        self.observe(now);
        if let Some(member) = self.configuration.position(peer).and_then(Member::new)
            && let Some(Acceptor { multi, .. }) = &mut self.acceptor
        {
            multi.handle_peer_down(self.clock.now(), member, None);
        }
        self.give_up_source(peer);
    }

    fn handle_contacts(&mut self, contacts: &[(NodeId, Instant)]) {
        for (node, at) in contacts {
            self.note_contact(*node, *at);
        }
    }
}
