//! One turn of the event loop: send frames and answers, store records, send the frames and answers
//! that waited for them, and compact the log.
//!
//! The application calls [`Node::serve`] after each input and each timeout. A *record* is one write
//! to the log on disk, and a *frame* is one message of the protocol. Compaction produces a new
//! record to store, so the steps repeat until there is nothing to compact.

use clocks::Instant;
use raft_core::{Committed, EntryId, Event, LogIndex, ReadOutcome, Ready, Snapshot, Term};

use super::comparison::{Digest, Digests};
use super::forward::{answer, answer_read};
use super::heap::Loaded;
use super::snapshot::SMALL_BYTES;
use super::{MaybeMember, Node, Out, RecordKind};
use crate::protocol::Start;
use crate::{Disk, Failure, Outcome, Output, Place, State, Stored, Why};

/// How many of the due frames one call sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Frames {
    All,
    /// One frame, of at most this configured size in bytes.
    #[cfg(feature = "runner")]
    One(usize),
}

/// Saves a state for a comparison at `index`. Returns `None` if it is too large for that.
#[inline(never)]
fn digests_of<S: State>(state: &S, index: LogIndex) -> Option<Digests> {
    let saved = crate::save(state, EntryId::new(index, Term::ZERO), |_| {});
    let current = Digest::new(S::VERSION, saved.checksum);
    (saved.size <= SMALL_BYTES).then_some(Digests {
        current,
        oldest: current,
    })
}

impl<S, D, C, B, W, const N: usize, const F: usize, P> Node<S, D, C, B, W, N, F, P>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    B: AsRef<[u8]> + AsMut<[u8]>,
    W: AsMut<[Place<C>]>,
    P: Start<B>,
{
    /// Does all pending work: sends, stores, applies, answers, compacts, admits new members and
    /// compares states.
    ///
    /// A leader outputs its entries before it stores them. If the disk blocks, send each frame from
    /// within `out`, so that the followers store meanwhile and a write waits for only one sync.
    ///
    /// # Errors
    ///
    /// [`Failure`]: the result of the last write is unknown, so restart the node. Erase the disk
    /// first only after [`Failure::Amnesia`].
    pub fn serve(
        &mut self,
        now: Instant,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        self.serve_ready(now, Ready::All, out)
    }

    /// Like `serve`, but sends frames only to members that are `ready`.
    ///
    /// Data for the others waits and is batched, which is better than queueing frames. Driver
    /// messages of at most 30 bytes and forwarded commands are sent regardless.
    ///
    /// # Errors
    ///
    /// As [`serve`](Node::serve).
    pub fn serve_ready(
        &mut self,
        now: Instant,
        ready: Ready<'_>,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        // The log must not build on `Default`, which an update can change. So its first entries
        // are compacted at once, and each member that joins gets a snapshot.
        if (self.raft()).is_some_and(|raft| raft.base().index == LogIndex::ZERO) {
            self.snapshots.request_first();
        }
        self.serve_with(
            now,
            ready,
            |loaded, disk, descriptor| loaded.take(disk, descriptor),
            digests_of,
            out,
        )
    }

    /// Like `serve_ready`, with `load` to build the state from a received snapshot, and `digests`
    /// to save it for a comparison.
    pub(super) fn serve_with(
        &mut self,
        now: Instant,
        ready: Ready<'_>,
        load: impl Copy + Fn(&mut Loaded<S>, &mut D, &Snapshot) -> Result<Option<S>, D::Error>,
        digests: impl Copy + Fn(&S, LogIndex) -> Option<Digests>,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        // A node that has lost acknowledged entries must not vote or acknowledge again.
        if self.has_amnesia {
            return Err(Failure::Amnesia);
        }

        self.observe(now);
        self.drive_admission(now, out)?;
        let MaybeMember::Member(raft) = &mut self.machine else {
            return Ok(());
        };
        raft.handle_timeout(now)?;

        loop {
            self.finish_snapshot(now)?;
            // The disk may block, so the frames and answers that need no write go first. The
            // protocol builds no vote or acknowledgement before its record is durable.
            self.output(now, ready, load, digests, out)?;
            self.persist(now)?;
            self.output(now, ready, load, digests, out)?;
            if !self.compact(out)? {
                break;
            }
        }

        self.retransmit(out);
        self.compare(digests, out);

        // End the commands and reads that have waited too long.
        let now = self.latest.now();
        let client_timeout = self.client_timeout();
        self.clients.expire(now, client_timeout, |client, is_read| {
            if is_read {
                answer_read::<S, C>(client, None, None, out);
            } else {
                answer(client, Outcome::Unknown, out);
            }
        });
        Ok(())
    }

    /// Does this node's part in comparing the members' states, and reports a difference.
    fn compare(
        &mut self,
        digests: impl Fn(&S, LogIndex) -> Option<Digests>,
        out: &mut Out<'_, S, C>,
    ) {
        let time = (self.latest.now(), self.client_timeout());
        let digests = |index| digests(&self.state, index);
        let send = |to, bytes: &[u8]| out(Output::Send { to, bytes });
        if let Some(raft) = self.machine.member()
            && !self.admission.is_bootstrapping()
            && let Some(notice) = self.comparison.turn(raft, time, digests, send)
        {
            self.report(notice);
        }
        // An outvoted leader would pass its state on in snapshots, and so make it the majority's.
        if let Some(raft) = self.machine.member()
            && let Some(successor) = self.comparison.poll_successor(raft)
            && let Some(raft) = self.machine.raft_mut()
        {
            let _ = raft.transfer(time.0, successor);
        }
    }

    /// Outputs the frames that are due, applies the committed commands, and answers the clients.
    fn output(
        &mut self,
        now: Instant,
        ready: Ready<'_>,
        load: impl Fn(&mut Loaded<S>, &mut D, &Snapshot) -> Result<Option<S>, D::Error>,
        digests: impl Fn(&S, LogIndex) -> Option<Digests>,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        self.transmit(now, ready, Frames::All, out)?;
        self.apply(load, digests, out)?;
        if self.answer_readers(out) {
            // The next heartbeat round for reads can start once the previous one is answered.
            self.transmit(now, ready, Frames::All, out)?;
        }
        Ok(())
    }

    /// Writes the protocol's pending records, one at a time.
    fn persist(&mut self, now: Instant) -> Result<(), Failure<D::Error>> {
        let MaybeMember::Member(raft) = &mut self.machine else {
            return Ok(());
        };
        loop {
            // Poll the write in flight, or start the next one.
            let stored = if self.writing.is_some() {
                self.disk.poll_append()
            } else {
                // The callback overwrites `stored` and `kind` if there is a record to store.
                let mut stored = Ok(Stored::Later);
                let mut kind = RecordKind::Incremental;
                let ticket = raft.poll_record(&mut |parts, record| {
                    let append =
                        |parts: &[&[u8]]| self.disk.append(parts, record.snapshot.as_ref());
                    stored = self.admission.with_founders(parts, append);
                    kind = match record.snapshot {
                        None => RecordKind::Incremental,
                        Some(_) if self.snapshots.awaits_record() => RecordKind::FirstWithSnapshot,
                        Some(_) => RecordKind::Rewrite,
                    };
                });
                let Some(ticket) = ticket else {
                    return Ok(());
                };
                self.writing = Some((ticket, kind));
                stored
            };

            let stored = stored.map_err(Failure::Disk)?;
            if stored == Stored::Later {
                return Ok(());
            }
            let Some((ticket, kind)) = self.writing.take() else {
                return Ok(());
            };

            if stored == Stored::Full {
                if kind != RecordKind::Incremental {
                    return Err(Failure::Full);
                }
                // A full record replaces all others, so it may fit where this incremental one did
                // not.
                raft.handle_persist_failed(now, ticket)?;
                raft.rewrite();
                continue;
            }

            raft.handle_persisted(now, ticket)?;
            self.admission.note_stored();
            if kind == RecordKind::FirstWithSnapshot {
                self.snapshots.note_recorded();
            }
        }
    }

    /// Outputs the frames that are due, and fills in snapshot data from the disk where needed.
    pub(super) fn transmit(
        &mut self,
        now: Instant,
        ready: Ready<'_>,
        frames: Frames,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        let MaybeMember::Member(raft) = &mut self.machine else {
            return Ok(());
        };
        let mut buffer = self.frame.bytes();
        let buffer = match frames {
            Frames::All => buffer.as_mut(),
            #[cfg(feature = "runner")]
            Frames::One(bytes) => buffer.as_mut().get_mut(..bytes).unwrap_or_default(),
        };

        loop {
            let Some(draft) = raft.poll_outgoing(now, ready, buffer) else {
                return Ok(());
            };
            // A draft is a frame that may still lack a range of the snapshot.
            let frame = match draft.wanted() {
                None => draft.fill(0, &[]),
                Some(wanted) => {
                    let mut chunk = self.chunk.bytes();
                    let len = usize::try_from(wanted.len).unwrap_or(usize::MAX);
                    let data = chunk.as_mut().get_mut(..len).unwrap_or_default();
                    let read = self.disk.read(&raft.snapshot(), wanted.offset, data);
                    let exists = read.map_err(Failure::Disk)?;
                    // Without its data the frame is dropped, as if the network had lost it.
                    exists.then(|| draft.fill(wanted.offset, data)).flatten()
                }
            };
            if let Some(frame) = frame {
                let to = frame.to;
                let bytes = &*frame.bytes;
                out(Output::Send { to, bytes });
                if frames != Frames::All {
                    return Ok(());
                }
            }
        }
    }

    /// Applies the committed commands and snapshots, answers their clients, and outputs events.
    ///
    /// Not inlined: it would compile to more code inside the caller's loop.
    #[inline(never)]
    fn apply(
        &mut self,
        load: impl Fn(&mut Loaded<S>, &mut D, &Snapshot) -> Result<Option<S>, D::Error>,
        digests: impl Fn(&S, LogIndex) -> Option<Digests>,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        let MaybeMember::Member(raft) = &mut self.machine else {
            return Ok(());
        };
        // Pause before a command that this node may have forwarded, until the leader has reported
        // its index. Otherwise its result could not be matched with its client.
        while !self.forward.awaits_index(raft, &mut self.clients)
            && let Some(committed) = raft.poll_committed()
        {
            match committed {
                Committed::Command(command) => {
                    if let Some(index) = self.comparison.index_before(command.id.index) {
                        self.comparison.note_saved(digests(&self.state, index));
                    }
                    let result = self.state.apply(&command);
                    match self.clients.take_committed(command.id) {
                        Some((client, true)) => {
                            let outcome = Outcome::Done(result);
                            out(Output::Answer { client, outcome });
                        }
                        // An entry of another term was committed at the client's index.
                        Some((client, false)) => {
                            answer(client, Outcome::Not(Why::Overwritten), out);
                        }
                        None => {}
                    }
                }
                Committed::Snapshot(descriptor) => {
                    self.comparison.note_snapshot(descriptor.last.index);
                    let state = load(&mut self.loaded, &mut self.disk, &descriptor);
                    self.state = state.map_err(Failure::Disk)?.ok_or(Failure::Snapshot)?;
                    // The snapshot does not tell the outcomes of the commands that it covers.
                    while let Some(client) = self.clients.take_next_overtaken(descriptor.last.index)
                    {
                        answer(client, Outcome::Unknown, out);
                    }
                }
            }
        }

        // If a client still waits for a delivered index, an entry that is not a command has
        // overwritten the client's.
        while let Some(client) = self.clients.take_next_overtaken(raft.delivered()) {
            answer(client, Outcome::Not(Why::Overwritten), out);
        }

        while let Some(event) = raft.poll_event() {
            if matches!(event, Event::WindowFull) {
                self.snapshots.note_lack_of_room();
            }
            out(Output::Event(event));
        }
        Ok(())
    }

    /// Answers the reads that have completed, and returns whether there were any.
    fn answer_readers(&mut self, out: &mut Out<'_, S, C>) -> bool {
        let MaybeMember::Member(raft) = &mut self.machine else {
            return false;
        };
        let mut has_completed = false;
        while let Some(outcome) = raft.poll_read() {
            has_completed = true;
            // The client is gone if it has timed out.
            let Some(client) = self.clients.take_reader(outcome.ticket()) else {
                continue;
            };
            let (state, valid_until) = match outcome {
                ReadOutcome::Ready { valid_until, .. } => (Some(&self.state), valid_until),
                ReadOutcome::Failed { .. } => (None, None),
            };
            answer_read(client, state, valid_until, out);
        }
        has_completed
    }
}
