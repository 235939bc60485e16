//! The node driver: it meets the requirements of `raft-core` on flash, without an allocator.
//!
//! Elections without commits write records but leave nothing to compact, so compaction alone does
//! not bound the journal. A full journal is rewritten (`Raft::rewrite`).

mod snapshot;

use core::fmt;

use clocks::Instant;
use embedded_storage::nor_flash::NorFlash;
use flashlog::Journal;
use heapless::Vec;
use quorum::NodeId;
use raft_core::error::{ConfigError, FrameError, HandleError, RestoreError};
use raft_core::{
    Committed, ConfigBuilder, Entry, Event, GroupId, RECORD_HEADER_BYTES_MAX, Raft, Ready,
    Recovered,
};

use crate::State;

/// The longest frame that a node sends.
pub const FRAME_BYTES_MAX: usize = 256;

/// The first byte of a journal record is a tag that gives its type.
const RECORD: &[u8] = b"r";
const SNAPSHOT: &[u8] = b"s";

/// What a node does if its flash is empty: bootstrap a cluster, join one, or refuse to start.
#[doc(alias = "Bootstrap")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Origin {
    /// It bootstraps a new cluster.
    #[doc(alias = "Bootstrap")]
    Found,
    /// It waits to be added to this cluster.
    Join(GroupId),
    /// It has run before. Empty flash then means that it has lost its state, and must not start.
    Before,
}

/// An output of a node.
#[derive(Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Output<'a, S> {
    /// To be sent; it may be lost.
    Frame {
        /// The receiver.
        to: NodeId,
        /// At most [`FRAME_BYTES_MAX`].
        bytes: &'a [u8],
    },
    /// A command was committed.
    Applied {
        /// The command.
        command: Entry<'a>,
        /// The state after the command.
        state: &'a S,
    },
    /// An event of the Raft node.
    Event(Event),
}

/// Why a node does not start, or has stopped. Start it again from its flash; if that fails too, its storage or its settings are at fault.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Failure<E> {
    /// The settings contradict each other.
    Config(ConfigError),
    /// The settings allow frames of more than [`FRAME_BYTES_MAX`].
    FramesTooLong,
    /// The journal could not be read or written.
    Journal(flashlog::Error<E>),
    /// The journal is inconsistent, or does not match these settings.
    Restore(RestoreError),
    /// The snapshot in the journal is malformed.
    Snapshot,
    /// The Raft state machine has stopped.
    Machine(HandleError),
}

impl<E: fmt::Debug> fmt::Display for Failure<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Config(error) => write!(f, "the settings: {error}"),
            Failure::FramesTooLong => {
                write!(f, "frames have at most {FRAME_BYTES_MAX} bytes here")
            }
            Failure::Journal(error) => write!(f, "the journal: {error}"),
            Failure::Restore(error) => write!(f, "what was stored: {error}"),
            Failure::Snapshot => f.write_str("the stored snapshot is missing or damaged"),
            Failure::Machine(error) => write!(f, "the machine: {error}"),
        }
    }
}

impl<E: fmt::Debug> core::error::Error for Failure<E> {}

impl<E> From<HandleError> for Failure<E> {
    fn from(error: HandleError) -> Self {
        Failure::Machine(error)
    }
}

/// A Raft node with its driver, for a cluster of up to `N` members and snapshots of up to `BYTES`.
///
/// Pass it inputs ([`handle_frame`](Node::handle_frame), [`handle_timeout`](Node::handle_timeout),
/// and calls of the [Raft state machine](Node::raft)). Then call [`serve`](Node::serve), and sleep
/// until [`poll_timeout`](Node::poll_timeout) or the next frame.
#[doc(alias("RaftNode", "Driver"))]
#[derive(Debug)]
pub struct Node<B, F, S, const N: usize, const BYTES: usize> {
    raft: Raft<B, N>,
    journal: Journal<F>,
    /// A buffer for the longest record.
    record: B,
    state: S,
    /// The snapshot that replaces the log before the window.
    snapshot: Vec<u8, BYTES>,
    /// The chunks of a leader's snapshot that have arrived so far.
    incoming: Vec<u8, BYTES>,
}

impl<B, F, S, const N: usize, const BYTES: usize> Node<B, F, S, N, BYTES>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    F: NorFlash,
    S: State,
{
    /// Resumes from flash, or starts as `origin` says if that is empty. `window` holds the log.
    /// `record` holds the longest record: the window, a configuration and 200 bytes more. `seed`
    /// must differ at every start.
    ///
    /// # Errors
    ///
    /// [`Failure`]. Acknowledged writes are still on the flash.
    pub fn start(
        settings: ConfigBuilder,
        origin: Origin,
        flash: F,
        [window, mut record]: [B; 2],
        seed: u64,
        now: Instant,
    ) -> Result<Self, Failure<F::Error>> {
        let config = settings.build().map_err(Failure::Config)?;
        if config.frame_bytes_max() > FRAME_BYTES_MAX {
            return Err(Failure::FramesTooLong);
        }
        let mut recovered = Recovered::new(window).map_err(Failure::Restore)?;
        let (mut snapshot, mut replayed, mut is_blank) = (Vec::new(), Ok(()), true);
        let range = flashlog::whole_flash(&flash);
        let journal = Journal::open_range(flash, range, record.as_mut(), |item| {
            is_blank = false;
            match item.split_at_checked(SNAPSHOT.len()) {
                Some((SNAPSHOT, bytes)) => snapshot = Vec::from_slice(bytes).unwrap_or_default(),
                Some((_, bytes)) if replayed.is_ok() => replayed = recovered.replay(bytes),
                Some(_) | None => {}
            }
        });
        let journal = journal.map_err(|error| Failure::Journal(error.into()))?;
        replayed.map_err(Failure::Restore)?;
        let mut state = S::default();
        let raft = if is_blank {
            let window = recovered.into_memory();
            match origin {
                Origin::Found => Raft::found(config, window, seed, now),
                Origin::Join(group) => Raft::join(config, group, window, seed, now),
                Origin::Before => Err(RestoreError::NoBeginning),
            }
        } else {
            let name = recovered.snapshot();
            if name.size > 0 {
                state = snapshot::load(&name, &snapshot).ok_or(Failure::Snapshot)?;
            }
            Raft::restore(config, recovered, name.last.index, seed, now)
        };
        Ok(Node {
            raft: raft.map_err(Failure::Restore)?,
            journal,
            record,
            state,
            snapshot,
            incoming: Vec::new(),
        })
    }

    /// The Raft state machine, for proposals, reads, membership changes and queries. Call
    /// [`serve`](Node::serve) afterwards.
    pub fn raft(&mut self) -> &mut Raft<B, N> {
        &mut self.raft
    }

    /// The state, as far as commands were applied.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// The flash, for other uses.
    pub fn flash(&mut self) -> &mut F {
        self.journal.flash()
    }

    /// The next deadline.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.raft.poll_timeout()
    }

    /// Advances the node's timers.
    ///
    /// # Errors
    ///
    /// [`Failure::Machine`].
    pub fn handle_timeout(&mut self, now: Instant) -> Result<(), Failure<F::Error>> {
        Ok(self.raft.handle_timeout(now)?)
    }

    /// Handles an undamaged frame from this sender. A malformed message is dropped.
    ///
    /// # Errors
    ///
    /// [`Failure::Machine`].
    pub fn handle_frame(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: &[u8],
    ) -> Result<(), Failure<F::Error>> {
        match self.raft.handle_frame(now, from, frame) {
            Ok(None) | Err(FrameError::Malformed(_)) => Ok(()),
            Ok(Some(piece)) => self.take_piece(now, piece),
            Err(FrameError::Faulted(fault)) => Err(HandleError::Faulted(fault).into()),
        }
    }

    /// Does all pending work: persists, sends, applies and compacts.
    ///
    /// # Errors
    ///
    /// [`Failure`]. The outcome of the last write is unknown, so start the node again.
    pub fn serve(
        &mut self,
        now: Instant,
        out: &mut dyn FnMut(Output<'_, S>),
    ) -> Result<(), Failure<F::Error>> {
        loop {
            self.persist(now)?;
            self.transmit(now, out);
            self.apply(out);
            if !self.raft.is_log_filled(50) || !self.compact() {
                return Ok(());
            }
        }
    }

    fn persist(&mut self, now: Instant) -> Result<(), Failure<F::Error>> {
        while let Some(write) = self.raft.poll_persist() {
            let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
            let [header, configuration, head, tail] = write.record(&mut scratch);
            let record = [RECORD, header, configuration, head, tail];
            let stored = if write.begins_anew() {
                // Replace the snapshot and the log after it atomically.
                let records: [&[&[u8]]; 2] = [&[SNAPSHOT, &self.snapshot], &record];
                self.journal.begin_anew(&records)
            } else {
                self.journal.append(&record, self.record.as_mut())
            };
            if matches!(stored, Err(flashlog::Error::Full)) && !write.begins_anew() {
                drop(write);
                self.raft.rewrite();
                continue;
            }
            stored.map_err(Failure::Journal)?;
            let ticket = write.into_ticket();
            self.raft.handle_persisted(now, ticket)?;
        }
        Ok(())
    }

    fn transmit(&mut self, now: Instant, out: &mut dyn FnMut(Output<'_, S>)) {
        let mut buffer = [0; FRAME_BYTES_MAX];
        while let Ok(Some(draft)) = self.raft.poll_draft(now, Ready::All, &mut buffer) {
            if let Some(frame) = draft.fill(0, &self.snapshot) {
                let (to, bytes) = (frame.to, &*frame.bytes);
                out(Output::Frame { to, bytes });
            }
        }
    }

    fn apply(&mut self, out: &mut dyn FnMut(Output<'_, S>)) {
        while let Some(committed) = self.raft.poll_committed() {
            match committed {
                Committed::Command(command) => {
                    self.state.apply(&command);
                    let state = &self.state;
                    out(Output::Applied { command, state });
                }
                Committed::Snapshot(name) => {
                    // The snapshot was validated when its last chunk arrived.
                    self.state = snapshot::load(&name, &self.snapshot).unwrap_or_default();
                }
            }
        }
        while let Some(event) = self.raft.poll_event() {
            out(Output::Event(event));
        }
    }
}

#[cfg(feature = "defmt")]
impl<B: AsRef<[u8]> + AsMut<[u8]>, F, S, const N: usize, const BYTES: usize> defmt::Format
    for Node<B, F, S, N, BYTES>
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Node {{ raft: {}, journal: {}, .. }}",
            self.raft,
            self.journal
        );
    }
}
