//! Passes peer frames and storage completions to the Raft node.
//!
//! The event loop calls `Engine::receive` and `Engine::report`. The resulting messages, disk writes
//! and replies are left to the engine's next turn (`Engine::pump`).
//!
//! This module also keeps the node's *history*, the terms of its committed entries, which peers
//! compare to detect divergence. And it watches the leader's messages to learn when the node has
//! caught up (see `readiness`).

use anyhow::bail;
use quorum::NodeId;
use raft_core::error::{Fault, FrameError};
use raft_core::message::Body;
use raft_core::{EntryId, LogIndex, Piece, wire};
use tracing::{debug, error, warn};

use super::readiness::Room;
use super::{Engine, amnesia};
use crate::io::storage::Done;
use crate::replicate::amnesia::stop;
use crate::replicate::decided::Run;

/// The precision of `Engine::leader_contact`. Within this time, further frames of the leader are
/// not decoded a second time.
const CONTACT_PRECISION: clocks::Duration = clocks::Duration::from_millis(10);

/// The leader may be holding entries back if less than `1 / HOLDING_BACK_SHARE` of a follower's
/// in-memory log window is free.
const HOLDING_BACK_SHARE: usize = 8;

/// An entry as a history run of length one.
fn run_of(entry: EntryId) -> Run {
    Run::single(entry.index.value(), entry.term.value().into())
}

impl Engine {
    /// Handles a frame from a peer.
    pub fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()> {
        let common = &mut self.common;
        // Drop the frames of a peer whose history conflicts with this node's. A notice of lost
        // entries is not meant for the Raft node either.
        if !common.shares_history(from, None)?
            || amnesia::intercept(
                &self.raft,
                &common.peers.links,
                &common.disk.storage,
                from,
                frame,
            )?
        {
            return Ok(());
        }

        let now = self.now();
        self.catch_up.observe_frame(from, frame);
        match self.raft.handle_frame(now, from, frame) {
            Ok(None) => {}
            Ok(Some(chunk)) => self.receive_chunk(from, chunk)?,
            Err(FrameError::Malformed(damage)) => {
                warn!("a frame of node {from} is damaged: {damage}");
                self.common.metrics.bad_frames.inc();
            }
            Err(FrameError::Faulted(Fault::Amnesia)) => {
                let own = self.raft.identity().node;
                return Err(stop(&self.common.disk.storage, own, from));
            }
            Err(stopped @ FrameError::Faulted(_)) => bail!(stopped),
        }

        // Readiness depends on the leader's messages, so the frame is decoded again here. A node
        // that has caught up needs only the time of the last contact, and skips most frames.
        let is_recent =
            |(leader, at)| leader == from && now.saturating_since(at) < CONTACT_PRECISION;
        let can_skip =
            self.common.health.has_caught_up() && self.leader_contact.is_some_and(is_recent);
        if !can_skip
            && self.raft.leader() == Some(from)
            && let Ok(message) = wire::decode(frame)
            && message.term == self.raft.term()
        {
            self.leader_contact = Some((from, now));
            let room = self.room();
            let readiness = &mut self.common.health.readiness;
            if let Body::ReadReply(reply) = &message.body {
                // Take the index from the reply itself. The read's outcome would be a failure if
                // applying up to that index takes long.
                readiness.set_target(message.term, reply.index);
            } else if let Body::Append(append) = &message.body
                && readiness.observe_append(message.term, append, room)
                // Near the end of the log, send a ReadIndex request, unless one is in flight.
                && self.raft.reads() == 0
                && let Err(refused) = self.raft.read(now)
            {
                debug!("cannot ask for the leader's commit index: {refused}");
            }
        }
        Ok(())
    }

    /// Stores a snapshot chunk if the snapshot is known to continue this node's committed log.
    /// Otherwise the chunk is dropped, and the leader sends it again.
    fn receive_chunk(&mut self, from: NodeId, chunk: Piece<'_>) -> anyhow::Result<()> {
        self.record_commits();
        let last = run_of(chunk.snapshot().last);
        if self.common.shares_history(from, Some(last))? {
            self.common.decided.expect_snapshot(from);
            self.catch_up.store(chunk, &self.common.disk.storage);
        }
        Ok(())
    }

    /// Extends this node's [history](crate::replicate::decided) to the commit index.
    pub(super) fn record_commits(&mut self) {
        let decided = &mut self.common.decided;
        let base = self.raft.base();
        // A received snapshot may have moved the start of the log beyond the recorded history.
        decided.skip_to(base.index.value(), &self.common.disk.storage);
        decided.push(run_of(base));

        // Terms never decrease along a log, so the commits usually just continue the last run.
        let commit = self.raft.commit();
        if decided.end() < commit.value()
            && let Some(entry) = self.raft.entry(commit)
        {
            decided.continue_to(run_of(entry.id));
        }
        while decided.end() < commit.value()
            && let Some(entry) = self.raft.entry(LogIndex::new(decided.end() + 1))
        {
            decided.push(run_of(entry.id));
        }
        decided.announce(&self.common.peers.links);
    }

    /// Judges whether the log window has so much room that the leader sends all the entries that it
    /// has.
    fn room(&self) -> Room {
        let free = self.raft.log_bytes_max() - self.raft.log_bytes();
        if free < self.raft.log_bytes_max() / HOLDING_BACK_SHARE {
            Room::Scarce
        } else {
            Room::Ample
        }
    }

    /// Handles a storage completion.
    pub fn report(&mut self, done: Done) -> anyhow::Result<()> {
        let now = self.now();
        match done {
            Done::Appended(record, stored) => {
                match (
                    self.ticket.take(),
                    self.common.disk.appended(record, stored)?,
                ) {
                    (Some(ticket), true) => self.raft.handle_persisted(now, ticket)?,
                    (Some(ticket), false) => self.raft.handle_persist_failed(now, ticket)?,
                    (None, _) => {}
                }
            }
            Done::Stored(stored) => match (self.catch_up.storing.take(), stored) {
                (Some(receipt), Ok(())) => self.raft.handle_stored(now, receipt)?,
                (Some(receipt), Err(failure)) => {
                    error!("cannot store a snapshot chunk: {failure:#}");
                    self.raft.handle_store_failed(now, receipt)?;
                }
                (None, _) => {}
            },
            Done::EntriesRead(stored) => {
                let stored = self.common.disk.log.finish_read(stored);
                self.catch_up.send_fetched(
                    stored,
                    &mut self.raft,
                    &mut self.common,
                    &mut self.frame,
                );
            }
            Done::Loaded(loaded) => self.common.loaded(loaded, self.raft.delivered())?,
            Done::Saved(saved) => self.common.disk.log.saved(saved),
        }
        Ok(())
    }
}
