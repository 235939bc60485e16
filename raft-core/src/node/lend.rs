//! Catch-up from storage: serving a follower compacted entries that the driver still has.
//!
//! A follower that needs compacted entries normally gets the whole snapshot, even if it lacks only
//! a few. Many drivers still have those entries in a file or in flash. So the leader asks its
//! driver for them (`poll_fetch`), and the driver *lends* them: it passes a batch to `lend`, which
//! sends it without storing it. The leader sends the snapshot only if the driver declines.
//!
//! The leader does not know the terms of compacted entries, so the driver supplies `prev`. The rest
//! is ordinary replication, `[Ongaro14 §3.5]`. Until the entries arrive, heartbeats to that
//! follower use the window's base as `prev`, and its rejections show that it is alive.
//!
//! Each follower has at most one batch in flight. As with a snapshot chunk, an unacknowledged batch
//! is fetched again once the follower answers a later heartbeat. A batch is validated before any
//! state changes: its entries must decode, their terms must not decrease or exceed the base's term,
//! and they must match the window where they overlap it.
//!
//! A journal also contains uncommitted entries that were overwritten, and those can pass
//! validation. So a batch that ends before the window advances the follower's commit index only to
//! the batch's `prev`. The commit index passes the batch's own entries once the follower accepts
//! the next append, whose `prev` confirms their last term. If the follower rejects that append, the
//! earlier batch was wrong and the follower gets the snapshot. A driver that consistently serves a
//! wrong log can still make members diverge, as can one that replays a wrong log at restart.
//!
//! Nothing is copied, and the only state is the follower's [`Flow`]. Validation is linear in the
//! batch's size, and `poll_fetch` is O(members).
//!
//! The *window* holds the uncompacted log in the buffer `memory`, and its *base* is the last
//! compacted entry. A *slot* is a member's row in the member table. A *round* is a numbered
//! heartbeat, whose number followers echo.

use clocks::Instant;
use quorum::{Member, NodeId};

use super::{Node, Role};
use crate::compiled;
use crate::configuration::Encoded;
use crate::entry::{ENTRY_HEADER_BYTES, Entries, EntryKind, split_entry};
use crate::error::LendError;
use crate::lend::Fetch;
use crate::message::{Append, Body, Chunk, ChunkData, Transmit};
use crate::slot::{Flow, find, find_identity};
use crate::types::{EntryId, LogIndex, Snapshot};
use crate::wire::{APPEND_HEADER_BYTES, encode};

impl Node {
    /// The request for the next follower that needs compacted entries.
    pub(crate) fn poll_fetch(&mut self) -> Option<Fetch> {
        if !(compiled::LENDING && self.config.lends) || self.fault.is_some() || !self.is_leader() {
            return None;
        }
        let (base, term) = (self.window.base().index, self.term());
        let bytes_max = self.batch_bytes_max();
        let cutoff = self.silence_cutoff();
        for member in self.peers().iter() {
            let slot = self.slots.get_mut(member.index())?;
            if slot.is_witness() {
                // A witness catches up with a single frame anyway.
                continue;
            }
            let progress = &mut slot.progress;
            progress.maybe_catch_up(base, true);
            if progress.is_silent(cutoff) {
                continue;
            }
            if let Flow::Fetch {
                is_requested: is_requested @ false,
                ..
            } = &mut progress.flow
            {
                *is_requested = true;
                let room = match progress.room {
                    // The follower will refuse the entries, but it learns the commit index and can
                    // then compact.
                    0 => u32::MAX,
                    room => room,
                };
                return Some(Fetch {
                    to: slot.identity,
                    term,
                    after: progress.next.previous(),
                    last: base,
                    bytes_max: bytes_max.min(room),
                });
            }
        }
        None
    }

    /// The largest batch: the smaller of one frame and the in-flight limit.
    fn batch_bytes_max(&self) -> u32 {
        let frame = self.config.frame_bytes_max;
        let frame = frame.saturating_sub(APPEND_HEADER_BYTES);
        let frame = u32::try_from(frame).unwrap_or(u32::MAX);
        frame.min(self.config.in_flight.bytes)
    }

    /// Builds the append for entries that the driver read from storage.
    pub(crate) fn lend<'m>(
        &mut self,
        memory: &[u8],
        now: Instant,
        fetch: &Fetch,
        prev: EntryId,
        entries: &'m [u8],
    ) -> Result<Transmit<'m>, LendError> {
        self.check_alive().map_err(LendError::Faulted)?;
        let member = self.fetch_target(fetch).ok_or(LendError::NotWanted)?;
        let end = self.check_batch(memory, fetch, member, prev, entries)?;
        self.observe_time(now);
        let reaches_window = end >= self.window.base().index;
        let commit = self
            .commit
            .min(if reaches_window { end } else { prev.index });
        let not_wanted = LendError::NotWanted;
        let Role::Leader(leader) = &mut self.role else {
            return Err(not_wanted);
        };
        let slot = self.slots.get_mut(member.index()).ok_or(not_wanted)?;
        let progress = &mut slot.progress;
        progress.flow = Flow::Fetch {
            is_requested: true,
            overdue: None,
        };
        progress.commit_sent = progress.commit_sent.max(commit);
        progress.round_sent = leader.round;
        leader.round_sent_max = leader.round;
        let body = Body::Append(Append {
            prev,
            commit,
            round: leader.round,
            entries: Entries::from_bytes(entries),
        });
        let message = self.storage.sender().with_body(body);
        Ok(Transmit {
            to: fetch.to.node,
            message,
        })
    }

    /// Encodes a chunk of a snapshot that the driver keeps.
    pub(crate) fn lend_chunk<'f>(
        &mut self,
        to: NodeId,
        snapshot: Snapshot,
        configuration: &[u8],
        offset: u64,
        data: &[u8],
        buffer: &'f mut [u8],
    ) -> Option<&'f [u8]> {
        let lends = compiled::LENDING && self.config.lends;
        if !lends || self.fault.is_some() || !self.storage.is_term_durable() {
            return None;
        }
        self.check_configuration(configuration).ok()?;
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let member = find(&self.slots, to)?;
        let slot = self.slots.get_mut(member.index())?;
        let is_behind = matches!(
            slot.progress.flow,
            Flow::Fetch { .. } | Flow::Snapshot { .. }
        );
        // An older snapshot could replace entries that the member has acknowledged.
        let oldest = slot.progress.matched.max(LogIndex::ZERO.next());
        let is_valid = (oldest..=self.commit).contains(&snapshot.last.index)
            && offset.checked_add(data.len() as u64)? <= snapshot.size;
        if slot.is_witness() || !is_behind || !is_valid {
            return None;
        }
        let body = Body::Chunk(Chunk {
            snapshot,
            configuration,
            round: leader.round,
            offset,
            data: ChunkData::Received(data),
        });
        let frame = encode(&self.storage.sender().with_body(body), buffer).ok()?;
        // Leave `round_sent` unchanged, so that this round's heartbeat is still sent separately
        // from the chunks.
        leader.round_sent_max = leader.round;
        if let Flow::Snapshot { .. } = slot.progress.flow {
            slot.progress.flow = Flow::FETCH_DUE;
        }
        Some(frame)
    }

    /// Falls back to the snapshot, because the driver does not have the requested entries.
    pub(crate) fn decline(&mut self, fetch: &Fetch) {
        let index = self.window.base().index;
        if let Some(member) = self.fetch_target(fetch)
            && let Some(slot) = self.slot_mut(member)
            && let Flow::Fetch { overdue, .. } = slot.progress.flow
        {
            slot.progress.flow = Flow::Snapshot {
                index,
                offset: 0,
                // If the follower has been silent, wait for it to answer a heartbeat first.
                sent: overdue.is_some(),
                overdue,
            };
            self.sending.append_due.insert(member);
        }
    }

    /// The follower that `fetch` was for, if it still needs those entries.
    fn fetch_target(&self, fetch: &Fetch) -> Option<Member> {
        if !self.is_leader() || self.term() != fetch.term || !self.storage.is_term_durable() {
            return None;
        }
        let member = find_identity(&self.slots, fetch.to).filter(|_| compiled::LENDING)?;
        let progress = &self.slot(member)?.progress;
        let is_wanted =
            matches!(progress.flow, Flow::Fetch { .. }) && progress.next.previous() == fetch.after;
        is_wanted.then_some(member)
    }

    /// Validates a batch against this log, and returns its last index.
    fn check_batch(
        &self,
        memory: &[u8],
        fetch: &Fetch,
        member: Member,
        prev: EntryId,
        mut entries: &[u8],
    ) -> Result<LogIndex, LendError> {
        let base = self.window.base();
        let is_log_start = prev.index == LogIndex::ZERO;
        let is_possible = prev.term <= base.term && (!is_log_start || prev == EntryId::ZERO);
        if prev.index != fetch.after || !is_possible {
            return Err(LendError::WrongPlace { after: fetch.after });
        }
        if entries.is_empty() {
            return Err(LendError::Empty);
        }
        let bytes_max = fetch.bytes_max;
        // An entry that is too long for the follower would be fetched again forever.
        let follower_entry_bytes_max = self
            .slot(member)
            .map_or(0, |slot| slot.capacity.entry_bytes_max);
        let longest = self.batch_bytes_max().min(follower_entry_bytes_max);
        let is_within = |len: usize, limit: u32| u32::try_from(len).is_ok_and(|len| len <= limit);
        let is_within_limit = is_within(entries.len(), bytes_max);
        let mut last = prev;
        while !entries.is_empty() {
            let index = last.index.next();
            let malformed = LendError::Malformed { index };
            let (header, bytes, rest) = split_entry(entries).ok_or(malformed)?;
            // A single entry may exceed the free space that the follower reported. The response
            // shows whether it fitted.
            let is_only_entry = index == prev.index.next() && rest.is_empty();
            let fits = (is_within_limit || is_only_entry) && is_within(bytes.len(), longest);
            if !fits {
                return Err(LendError::TooLong { bytes_max });
            }
            if header.kind == EntryKind::Configuration {
                let payload = bytes.get(ENTRY_HEADER_BYTES..).unwrap_or_default();
                let configuration = Encoded::decode(payload, self.slots.capacity());
                if !configuration.is_ok_and(|configuration| configuration.count > 0) {
                    return Err(malformed);
                }
            }
            let matches_log = if index < base.index {
                header.term <= base.term
            } else {
                self.window.term(memory, index) == Some(header.term)
            };
            if header.term < last.term || !matches_log {
                return Err(LendError::Contradiction { index });
            }
            (last, entries) = (EntryId::new(index, header.term), rest);
        }
        Ok(last.index)
    }

    /// Builds the heartbeat for a follower that waits for stored entries or a snapshot chunk. It is
    /// an empty append after the window's base, which the follower rejects.
    pub(super) fn catch_up_heartbeat(
        &mut self,
        member: Member,
        out: &mut Transmit<'_>,
    ) -> Option<()> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let (base, round) = (self.window.base(), leader.round);
        let progress = &mut self.slots.get_mut(member.index())?.progress;
        if round <= progress.round_sent {
            return None;
        }
        progress.round_sent = round;
        leader.round_sent_max = round;
        out.message.body = Body::Append(Append {
            prev: base,
            commit: base.index,
            round,
            entries: Entries::EMPTY,
        });
        Some(())
    }
}
