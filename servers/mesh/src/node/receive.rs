//! Handles the frames that a node receives from its peers.
//!
//! `peers::talk` passes in the bytes of each connection. Records and deltas are *joined*, that is
//! merged as CRDTs, into the store. Messages are passed to the part of the node that they belong
//! to: the failure detector, the repair, the barrier, the routing or the sweep. The [crate
//! documentation](crate#terms) defines these terms.

use hashring::Key;
use node_io::Directory;
use replication_core::Instant;
use replication_core::reconcile::{answer, is_question};

use super::{Link, Node};
use crate::frame::{self, Bytes, Damaged, Frame, Message, Note, Record, SetDelta, Status};
use crate::repair::FRAME_LEN;
use crate::roster::Id;
use crate::scan::{Items, PATTERN_LEN_MAX, Scan};
use crate::slots::TOTALS_FLOOR_MAX;
use crate::state::{self, Joined};

/// The number of frames whose records are prefetched together.
const FRAMES_AT_ONCE: usize = 64;

impl<D: Directory> Node<D> {
    /// Takes all complete frames from `bytes`, and handles them. Call [`advance`](Self::advance)
    /// afterwards.
    ///
    /// # Errors
    /// The peer has broken the protocol, and has to be disconnected.
    pub fn handle_frames(
        &mut self,
        now: Instant,
        from: Id,
        bytes: &mut &[u8],
    ) -> Result<(), Damaged> {
        let mut frames = Vec::new();
        loop {
            while frames.len() < FRAMES_AT_ONCE
                && let Some(frame) = frame::take(bytes)?
            {
                frames.push(frame);
            }
            if frames.is_empty() {
                return Ok(());
            }

            // Prefetching the stored records of many keys at once overlaps their cache misses.
            let keys = frames.iter().filter_map(|frame| match frame {
                Frame::Record(record) => Some(Key::of(record.key)),
                Frame::Message(_) | Frame::Delta(_) | Frame::Note(_) => None,
            });
            self.store.warm(keys);
            for frame in frames.drain(..) {
                self.handle_frame(now, from, frame)?;
            }
        }
    }

    /// Handles one frame. It is ignored if the peer is not connected, or this node has failed.
    ///
    /// # Errors
    /// As [`handle_frames`](Self::handle_frames).
    pub fn handle_frame(
        &mut self,
        now: Instant,
        from: Id,
        frame: Frame<'_>,
    ) -> Result<(), Damaged> {
        if self.failure.is_some() || !self.links.contains_key(&from) {
            return Ok(());
        }

        match frame {
            // On a full disk, records and deltas are discarded. The repair brings them again when
            // the disk has room.
            Frame::Record(_) | Frame::Delta(_) if self.storage.is_full() => Ok(()),
            Frame::Record(record) if !self.admits_record(record) => Ok(()),
            // If a delta shrinks its set, the repair brings the smaller record.
            Frame::Delta(_) if !self.admits_growth() => Ok(()),
            Frame::Record(record) => self.on_record(from, record),
            Frame::Delta(delta) => self.on_delta(from, delta),
            Frame::Message(message) => self.on_message(now, from, message),
            // Notes belong only in the journal.
            Frame::Note(_) => Err(Damaged),
        }
    }

    /// The link to a peer, which must be connected.
    fn link(&mut self, peer: Id) -> &mut Link {
        self.links
            .get_mut(&peer)
            .expect("only connected peers are heard")
    }

    fn on_message(&mut self, now: Instant, from: Id, message: Message<'_>) -> Result<(), Damaged> {
        match message {
            // These messages belong to the handshake, which is over.
            Message::Hello { .. } | Message::Refused(_) | Message::Expelled(_) => {
                return Err(Damaged);
            }
            Message::Roster(roster) => self.on_roster(&roster),
            Message::Swim(frame) => self.swim.handle_frame(now, frame.0).map_err(|_| Damaged)?,
            Message::Compare(theirs) => {
                // Bit `n` is set if segment `n` differs.
                let pairs = self.store.summaries(from.member()).iter().zip(&theirs);
                let differing = pairs.rev().fold(0, |bits, (own, theirs)| {
                    bits << 1 | u64::from(own != theirs)
                });
                self.link(from).send_now(&Message::Differing(differing));
            }
            Message::Differing(segments) => self.link(from).repair.handle_differing(now, segments),
            Message::Reconcile(frame) if is_question(frame.0) => self.on_question(from, frame.0)?,
            Message::Reconcile(frame) => self.link(from).repair.handle_answer(frame.0)?,
            // A record has two bytes for the length of its key.
            Message::Forward(_, key, _) if u16::try_from(key.0.len()).is_err() => {
                return Err(Damaged);
            }
            // The limit on the pattern bounds the time that matching takes.
            Message::Scan(
                _,
                Scan {
                    items:
                        Items::Keys {
                            pattern: Some(pattern),
                            ..
                        },
                    ..
                },
            ) if pattern.0.len() > PATTERN_LEN_MAX => {
                return Err(Damaged);
            }
            // Like a local request, a forwarded one waits for a barrier. `advance_forwards` then
            // executes it.
            Message::Forward(..) | Message::Scan(..) => {
                let barrier = self.barrier.request();
                self.link(from)
                    .requests
                    .push_back((barrier, message.to_frame()));
            }
            Message::Answer(number, answer) => self.forwards.handle_answer(number, answer),
            Message::Status(status) => self.on_status(from, *status),
            Message::Position(position) => self.on_position(from, position),
            Message::CaughtUp(view) => {
                let link = self.link(from);
                link.caught_up = Some(view);
                link.flush.handle_caught_up();
            }
            Message::Flush(barrier) => {
                let link = self.link(from);
                link.flush.handle_flush(barrier);
                link.send_marker();
            }
            Message::Flushed(barrier) => self.link(from).flush.handle_flushed(barrier),
            Message::Want(key) => self.on_want(from, key),
            Message::Whole(key) => {
                let link = self.link(from);
                link.flush.handle_whole(key.0);
                link.send_marker();
            }
            Message::Confirm(round, view) => self.on_confirm(from, round, view),
            Message::Prepare(round, view, records) => {
                self.on_prepare(from, round, view, records.0)?
            }
            Message::Confirmed(round, is_done) => self.on_confirmed(from, round, is_done),
            Message::Collect(round) => self.on_collect(from, round),
        }
        Ok(())
    }

    /// Joins a peer's record with the stored one.
    pub(super) fn on_record(&mut self, from: Id, record: Record<'_>) -> Result<(), Damaged> {
        let hash = Key::of(record.key);
        let own_slot = (self.id.member(), self.meta.floor);
        let held = self.store.held(hash, record.key);
        match state::join(own_slot, &held, record, &mut self.change.records)? {
            Joined::Plain => self.keep_change(hash),
            Joined::Amnesia => self.fail_with_data_loss(from),
            Joined::Rescued(slot) => {
                tracing::warn!(
                    "node {} has written two values of the key \"{}\" under one version; both are kept",
                    slot.index() + 1,
                    record.key[..record.key.len().min(64)].escape_ascii()
                );
                // Writing both values again is a change of this node, so the other owners need
                // copies.
                self.publish_change(hash);
            }
        }
        Ok(())
    }

    /// Applies the delta of a set, or asks the peer for the whole set if the delta does not fit.
    fn on_delta(&mut self, from: Id, delta: SetDelta<'_>) -> Result<(), Damaged> {
        let hash = Key::of(delta.key);
        let held = self.store.held(hash, delta.key);
        let is_applied = state::apply(&held, delta, &mut self.change.records)?;
        if !is_applied {
            let link = self.link(from);
            if link.flush.want(delta.key) {
                link.send_now(&Message::Want(Bytes(delta.key)));
            }
        } else if !self.change.records.is_empty() {
            // The journal gets only the delta, and the store the whole set.
            self.storage.pending.extend_from_slice(delta.frame);
            self.put_change(hash);
        }
        Ok(())
    }

    /// Sends the whole state of a key to a peer that could not apply a delta.
    fn on_want(&mut self, from: Id, key: Bytes<'_>) {
        if let Some(link) = self.links.get_mut(&from) {
            let frames = self.store.sendable(Key::of(key.0).hash());
            frames.for_each(|frame| link.send_record(frame));
            link.send(&Message::Whole(key));
        }
    }

    /// Checks that this node has lost no batch that the peer remembers, and learns from its status.
    fn on_status(&mut self, from: Id, status: Status) {
        let own_index = self.id.member().index();
        if self
            .meta
            .positions
            .is_lost(self.id, status.positions[own_index])
        {
            return self.fail_with_data_loss(from);
        }

        // Remembering the positions of third nodes lets this node detect their losses too.
        for (node, position) in Id::all().zip(status.positions) {
            self.on_position(node, position);
        }
        self.adopt_cluster(status.cluster);

        // All nodes adopt the highest floor for counters. See `Floor::totals`.
        let floor = status.totals_floor.min(TOTALS_FLOOR_MAX);
        if floor > self.meta.floor.totals && !self.storage.is_full() {
            self.meta.floor.totals = floor;
            self.store_meta();
        }

        // The peer's first status has passed the check above, so the peer may now learn this node's
        // position.
        let position = self.meta.positions.latest[own_index];
        let link = self.link(from);
        if link.status.replace(status).is_none() {
            link.send(&Message::Position(position));
        }
    }

    /// Remembers a journal position of another node, and stores it if it is new.
    fn on_position(&mut self, node: Id, position: u64) {
        if node != self.id && self.meta.positions.observe(node, position) && !self.storage.is_full()
        {
            Note::Position(node, position).write(&mut self.storage.pending);
        }
    }

    /// Answers a question of the peer's `reconcile` session, which searches for the records that
    /// differ.
    #[inline(never)]
    fn on_question(&mut self, from: Id, question: &[u8]) -> Result<(), Damaged> {
        let mut buffer = [0; FRAME_LEN];
        // The keys that `reconcile` compares are hashes of 8 bytes.
        let frame = answer::<8, _>(self.store.shared(from.member()), question, &mut buffer);
        let message = Message::Reconcile(Bytes(frame.map_err(|_| Damaged)?));
        self.link(from).send_now(&message);
        Ok(())
    }
}
