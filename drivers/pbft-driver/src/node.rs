//! The driver of a replica: it stores records and snapshots on a [`Disk`], executes requests, and
//! outputs frames.
//!
//! It uses the storage trait of `raft-driver`, so that crate's file and flash backends work here
//! too. A node starts no thread and reads no clock.
//!
//! The [`Replica`] of `pbft-core` only decides; this module does the work that it asks for. An
//! *errand* is such work that an incoming frame causes, and a *part* is a snapshot chunk. A *full
//! record* holds the replica's whole durable state, and replaces the journal.

mod start;

use core::fmt;

use pbft_core::{
    Batching, Checkpoint, Committed, ConfigError, Errand, Instant, Keys, Party, Refusal, Replica,
    Replicated, Request, RestoreError, Sequence, Service, Ticket,
};
use raft_driver::{Disk, Part, Snapshot, Stored};

use crate::event::{Event, Reporter};
use crate::snapshot::{Saved, load, snapshot_id};

/// A PBFT node with its service `S`, its disk `D`, and a buffer `M` of at least
/// [`BUFFER_BYTES`](Node::BUFFER_BYTES). `K` is its [`Keys`]. The capacities are those of
/// [`Replica`]: `F` faulty members, `W` slots, `C` clients, and commands of `B` bytes.
///
/// Pass it frames with [`handle_frame`](Node::handle_frame). Call [`serve`](Node::serve) after the
/// start, after frames, at [`poll_timeout`](Node::poll_timeout), and when the disk has completed a
/// pending write.
#[derive(Clone, Debug)]
pub struct Node<S, D, K, M, const F: usize, const W: usize, const C: usize, const B: usize> {
    replica: Replica<K, F, W, C, B>,
    state: Saved<S, C, B>,
    disk: D,
    buffer: M,
    /// The journal write in flight.
    journal_write: Option<Ticket>,
    /// The snapshot write in flight.
    snapshot_write: Option<SnapshotWrite>,
    reporter: Reporter,
    /// Whether a call has failed. The node must then be started again.
    has_stopped: bool,
}

/// The purpose of a write to the snapshot storage.
#[derive(Clone, Copy, Debug)]
enum SnapshotWrite {
    /// Saves the node's own state.
    Save,
    /// Stores a chunk of a snapshot that is being fetched from another member.
    Part,
    /// Stores the last chunk, after which the snapshot of this checkpoint is loaded.
    LastPart(Checkpoint),
}

/// An output of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Output<'a> {
    /// Send this frame. It may be lost, duplicated or delayed. It has at most
    /// [`Replica::FRAME_BYTES`].
    Send(Party, &'a [u8]),
    /// A slot was executed; `None` is the null request. Use this only for logging: slots are
    /// repeated after a restart, and a snapshot skips some. It is output once for each request of a
    /// [batch](Batching).
    Executed(Sequence, Option<Request<'a>>),
    /// A frame was refused.
    Refused(Refusal),
}

/// Why a node has not started, or has stopped. Nothing that a peer sends causes this.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Failure<E> {
    /// The settings are wrong.
    Config(ConfigError),
    /// The buffer is shorter than [`Node::BUFFER_BYTES`].
    Buffer,
    /// The stored state cannot be used.
    Restore(RestoreError),
    /// The disk has failed. Start the node again.
    Disk(E),
    /// The disk has no room for the longest record or for two snapshots. Give it more.
    Full,
    /// An earlier call has failed. Start the node again.
    Stopped,
}

impl<E: fmt::Debug> fmt::Display for Failure<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => fmt::Display::fmt(error, f),
            Self::Buffer => f.write_str("the buffer is shorter than Node::BUFFER_BYTES"),
            Self::Restore(error) => fmt::Display::fmt(error, f),
            Self::Disk(error) => write!(f, "the disk has failed: {error:?}"),
            Self::Full => f.write_str("the disk has no room for a record or a snapshot"),
            Self::Stopped => f.write_str("the node has stopped: start it again"),
        }
    }
}

impl<E: fmt::Debug> core::error::Error for Failure<E> {}

impl<S, D, K, M, const F: usize, const W: usize, const C: usize, const B: usize>
    Node<S, D, K, M, F, W, C, B>
where
    S: Service,
    D: Disk<Saved<S, C, B>>,
    K: Keys,
    M: AsMut<[u8]>,
{
    /// The shortest buffer. It holds a record, or a snapshot chunk and its frame.
    pub const BUFFER_BYTES: usize = {
        let record = Replica::<K, F, W, C, B>::RECORD_BYTES;
        let frames = 2 * Self::FRAME_BYTES;
        if record > frames { record } else { frames }
    };

    const FRAME_BYTES: usize = Replica::<K, F, W, C, B>::FRAME_BYTES;

    /// Handles a frame from any sender. Several frames before one [`serve`](Node::serve) share one
    /// write.
    ///
    /// # Errors
    ///
    /// See [`Failure`]. The node has stopped.
    pub fn handle_frame(
        &mut self,
        now: Instant,
        frame: &[u8],
        out: &mut impl FnMut(Output<'_>),
    ) -> Result<(), Failure<D::Error>> {
        self.stop_on_failure(|node| match node.replica.handle_frame(now, frame) {
            Ok(errand) => errand.map_or(Ok(()), |errand| node.run_errand(now, errand, out)),
            Err(refusal) => {
                out(Output::Refused(refusal));
                Ok(())
            }
        })
    }

    /// Does all pending work: timers, writes, execution and sending.
    ///
    /// # Errors
    ///
    /// See [`Failure`]. The node has stopped.
    pub fn serve(
        &mut self,
        now: Instant,
        out: &mut impl FnMut(Output<'_>),
    ) -> Result<(), Failure<D::Error>> {
        self.stop_on_failure(|node| {
            // Execute before checking timers, so that a late call does not make the node suspect
            // the primary.
            node.work(now, out)?;

            let is_due = node.replica.poll_timeout().is_some_and(|at| at <= now);
            // Called even if no timer is due, so that the replica notices a corrected clock.
            node.replica.handle_timeout(now);
            if is_due {
                node.work(now, out)?;
            }
            Ok(())
        })
    }

    /// Stops the node, and [closes](Disk::close) its disk.
    ///
    /// # Errors
    ///
    /// The disk failed. Acknowledged writes are still durable.
    pub fn close(mut self) -> Result<(), Failure<D::Error>> {
        self.disk.close().map_err(Failure::Disk)
    }

    /// Suspects the primary, and starts a view change. See [`Replica::suspect`].
    pub fn suspect(&mut self, now: Instant) {
        self.replica.suspect(now);
    }

    /// Sets how requests are batched. See [`Replica::set_batching`].
    pub const fn set_batching(&mut self, batching: Batching) {
        self.replica.set_batching(batching);
    }

    /// The next change in the node's health. Call it after [`serve`](Node::serve) until it gives
    /// `None`. The node does not wait for that, and changes between two polls are merged: of
    /// several view changes only the latest is reported, and likewise of several faults.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.reporter.poll(&self.replica)
    }

    /// When to [`serve`](Node::serve) at the latest.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.replica.poll_timeout().filter(|_| !self.has_stopped)
    }

    /// The protocol's state machine, for inspecting its view and its progress.
    pub const fn replica(&self) -> &Replica<K, F, W, C, B> {
        &self.replica
    }

    /// The replicated state: the service and the clients' sessions.
    pub const fn state(&self) -> &Replicated<S, C, B> {
        &self.state.0
    }

    /// The storage backend that the node was started with.
    pub const fn disk(&mut self) -> &mut D {
        &mut self.disk
    }

    /// Runs `call` unless the node has stopped, and stops the node if `call` fails.
    fn stop_on_failure(
        &mut self,
        call: impl FnOnce(&mut Self) -> Result<(), Failure<D::Error>>,
    ) -> Result<(), Failure<D::Error>> {
        if self.has_stopped {
            return Err(Failure::Stopped);
        }

        let result = call(self);
        self.has_stopped = result.is_err();
        self.reporter.note_diverged(self.replica.diverged());
        result
    }

    /// Stores, sends and executes until none of these makes progress.
    fn work(
        &mut self,
        now: Instant,
        out: &mut impl FnMut(Output<'_>),
    ) -> Result<(), Failure<D::Error>> {
        loop {
            // `|` does not short-circuit, so both writes are polled.
            let has_completed_write = self.persist(now)? | self.poll_snapshot_write(now)?;

            // Votes are sent before the next step, which may be a slow save.
            while let Some((to, frame)) = self.replica.poll_transmit(self.buffer.as_mut()) {
                out(Output::Send(to, frame));
            }

            if !(self.execute(now, out)? || has_completed_write) {
                return Ok(());
            }
        }
    }

    /// Starts or completes a journal write, and returns whether one has completed.
    fn persist(&mut self, now: Instant) -> Result<bool, Failure<D::Error>> {
        let (stored, ticket, is_rewrite) = if let Some(ticket) = self.journal_write.take() {
            (self.disk.poll_append(), ticket, false)
        } else if let Some(write) = self.replica.poll_persist() {
            let record = write.encode(self.buffer.as_mut()).ok_or(Failure::Buffer)?;
            // A full record replaces the journal, and names the snapshot that it builds on.
            let stable = write.stable().as_ref().map(snapshot_id).unwrap_or_default();
            let rewrite = write.is_anew().then_some(&stable);
            (
                self.disk.append(&[record], rewrite),
                write.into_ticket(),
                rewrite.is_some(),
            )
        } else {
            return Ok(false);
        };

        match stored.map_err(Failure::Disk)? {
            Stored::Done(()) => self.replica.handle_persisted(now, ticket),
            Stored::Later => self.journal_write = Some(ticket),
            // Not even a rewritten journal fits, so retrying cannot help.
            Stored::Full if is_rewrite => return Err(Failure::Full),
            // The next record is then a full one, which frees the journal.
            Stored::Full => self.replica.handle_persist_failed(ticket),
        }
        Ok(self.journal_write.is_none())
    }

    /// Runs the next action on the service's state, and returns whether there was one.
    fn execute(
        &mut self,
        now: Instant,
        out: &mut impl FnMut(Output<'_>),
    ) -> Result<bool, Failure<D::Error>> {
        match self.replica.poll_committed() {
            None => return Ok(false),
            Some(Committed::Execute(sequence, request)) => {
                // The null request and a duplicate are not executed, and get no reply here.
                let client = request
                    .filter(|request| self.state.0.execute(request))
                    .map(|request| request.client);
                out(Output::Executed(sequence, request));
                if let Some(client) = client {
                    self.reply(client, out);
                }
            }
            Some(Committed::Checkpoint) => self.replica.checkpoint(&self.state.0),
            Some(Committed::Save(checkpoint)) => {
                let stored = self.disk.save(&self.state, snapshot_id(&checkpoint).last);
                self.on_stored(now, SnapshotWrite::Save, stored.map(without_snapshot))?;
            }
        }
        Ok(true)
    }

    /// Sends a client the reply that its session holds, if there is one.
    fn reply(&mut self, client: u16, out: &mut impl FnMut(Output<'_>)) {
        if let Some(frame) = self
            .replica
            .reply(client, &self.state.0, self.buffer.as_mut())
        {
            out(Output::Send(Party::Client(client), frame));
        }
    }

    /// Does the work that a frame requires outside the replica: it repeats a reply, or reads or
    /// stores a chunk of a snapshot.
    fn run_errand(
        &mut self,
        now: Instant,
        errand: Errand<'_>,
        out: &mut impl FnMut(Output<'_>),
    ) -> Result<(), Failure<D::Error>> {
        match errand {
            Errand::Reply(client) => self.reply(client, out),
            Errand::Serve {
                to,
                checkpoint,
                offset,
            } => {
                let len =
                    Replica::<K, F, W, C, B>::part_len(&checkpoint, offset, Self::FRAME_BYTES);
                // The chunk is read into the front of the buffer, and its frame is built behind it.
                let (part, rest) = self
                    .buffer
                    .as_mut()
                    .split_at_mut_checked(len)
                    .ok_or(Failure::Buffer)?;

                // A damaged snapshot does not stop the node, because the state in memory is intact.
                // The peer gets no answer, and asks another member.
                let was_read = match self.disk.read(&snapshot_id(&checkpoint), offset, part) {
                    Err(error) if self.disk.is_damage(&error) => false,
                    read => read.map_err(Failure::Disk)?,
                };
                if was_read && let Some(frame) = self.replica.part(to, offset, part, rest) {
                    out(Output::Send(Party::Member(to), frame));
                }
            }
            Errand::Store {
                checkpoint,
                offset,
                bytes,
            } => {
                let part = Part {
                    of: snapshot_id(&checkpoint),
                    offset,
                    bytes,
                };
                let write = if part.is_last() {
                    SnapshotWrite::LastPart(checkpoint)
                } else {
                    SnapshotWrite::Part
                };
                let stored = self.disk.keep(&part);
                self.on_stored(now, write, stored)?;
            }
        }
        Ok(())
    }

    /// Polls the snapshot write in flight, and returns whether it has completed.
    fn poll_snapshot_write(&mut self, now: Instant) -> Result<bool, Failure<D::Error>> {
        let Some(write) = self.snapshot_write.take() else {
            return Ok(false);
        };
        let stored = match write {
            SnapshotWrite::Save => self.disk.poll_save().map(without_snapshot),
            SnapshotWrite::Part | SnapshotWrite::LastPart(_) => self.disk.poll_keep(),
        };
        self.on_stored(now, write, stored)?;
        Ok(self.snapshot_write.is_none())
    }

    /// Handles the result of starting or polling a snapshot write.
    fn on_stored(
        &mut self,
        now: Instant,
        write: SnapshotWrite,
        stored: Result<Stored, D::Error>,
    ) -> Result<(), Failure<D::Error>> {
        match (stored.map_err(Failure::Disk)?, write) {
            (Stored::Full, _) => return Err(Failure::Full),
            (Stored::Later, write) => self.snapshot_write = Some(write),
            (Stored::Done(()), SnapshotWrite::Save) => self.replica.handle_saved(now),
            (Stored::Done(()), SnapshotWrite::Part) => self.replica.handle_stored(now),
            (Stored::Done(()), SnapshotWrite::LastPart(checkpoint)) => {
                // The fetched snapshot is complete. `handle_loaded` checks the loaded state against
                // the checkpoint.
                self.state = load(&mut self.disk, &checkpoint, self.buffer.as_mut())?;
                self.replica
                    .handle_loaded(now, &self.state.0)
                    .map_err(Failure::Restore)?;
            }
        }
        Ok(())
    }
}

/// Drops the id of a saved snapshot, which the node can derive from the checkpoint.
const fn without_snapshot(stored: Stored<Snapshot>) -> Stored {
    match stored {
        Stored::Done(_) => Stored::Done(()),
        Stored::Later => Stored::Later,
        Stored::Full => Stored::Full,
    }
}

/// Leaves the keys, the state and the disk out.
#[cfg(feature = "defmt")]
impl<S, D, K: Keys, M, const F: usize, const W: usize, const C: usize, const B: usize> defmt::Format
    for Node<S, D, K, M, F, W, C, B>
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Node {{ replica: {}, has_stopped: {}, .. }}",
            self.replica,
            self.has_stopped
        );
    }
}
