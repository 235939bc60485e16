//! A node with a hand-written event loop instead of `raft-driver`. It understands frames but no
//! other driver messages, and is not added to the cluster automatically.

use clocks::Instant;
use proof_kit::Out;
use quorum::NodeId;
use raft_core::error::{Fault, FrameError, HandleError, ProposeError};
use raft_core::{
    Committed, EntryId, GroupId, RECORD_HEADER_BYTES_MAX, Raft, Ready, Recovered, Snapshot, Ticket,
};
use raft_driver::{Disk, Failure, Outcome, Part, State as _, Stored, Why, load};

use super::disk::Slow;
use super::driven::{Fact, Machine, Stop, WINDOW_BYTES, client, post, settings};
use super::state::{Asked, Witnessed};

type Store<S> = dyn Disk<Witnessed<S>, Error = &'static str>;

#[derive(Clone, Debug)]
pub(super) struct Bare<S> {
    pub(super) raft: Machine,
    pub(super) state: Witnessed<S>,
    pub(super) disk: Slow,
    writing: Option<Ticket>,
    waiting: Vec<(EntryId, u32)>,
    /// The snapshot that waits until the members have the entries that it covers.
    pub(super) next_snapshot: Option<Snapshot>,
    /// The length of the longest command that this node was asked to propose.
    command_bytes_max: usize,
}

impl<S: Asked> Bare<S> {
    /// Comes back with what is stored, or joins a group.
    pub(super) fn start(
        me: usize,
        group: Option<GroupId>,
        mut disk: Slow,
        (seed, now): (u64, Instant),
    ) -> Result<Self, Stop> {
        let config = settings(me).build().map_err(Failure::Config)?;
        let recovered = Recovered::new(vec![0; WINDOW_BYTES]);
        let (mut recovered, mut replayed) = (recovered.map_err(Failure::Restore)?, Ok(()));
        let mut replay =
            |record: &[u8]| replayed = replayed.and_then(|()| recovered.replay(record));
        let store: &mut Store<S> = &mut disk;
        store.open(&mut replay).map_err(Failure::Disk)?;
        replayed.map_err(Failure::Restore)?;
        let name = recovered.snapshot();
        let raft = match group {
            Some(group) => Raft::join(config, group, recovered.into_memory(), seed, now),
            None => Raft::restore(config, recovered, name.last.index, seed, now),
        };
        let state = match name.size {
            0 => Some(Witnessed::default()),
            _ => load(disk.image(&name)),
        };
        Ok(Bare {
            raft: raft.map_err(Failure::Restore)?,
            state: state.ok_or(Failure::Snapshot)?,
            disk,
            writing: None,
            waiting: Vec::new(),
            next_snapshot: None,
            command_bytes_max: 0,
        })
    }

    pub(super) fn handle(&mut self, now: Instant, from: NodeId, frame: &[u8]) -> Result<(), Stop> {
        let piece = match self.raft.handle_frame(now, from, frame) {
            Ok(Some(piece)) => piece,
            Ok(None) | Err(FrameError::Malformed(_)) => return Ok(()),
            Err(FrameError::Faulted(Fault::Amnesia)) => return Err(Failure::Amnesia),
            Err(FrameError::Faulted(fault)) => return Err(HandleError::Faulted(fault).into()),
        };
        let (of, offset, bytes) = (piece.snapshot(), piece.offset(), piece.data());
        let part = Part { of, offset, bytes };
        let store: &mut Store<S> = &mut self.disk;
        // It becomes durable together with the record that names it.
        if store.keep(&part).map_err(Failure::Disk)? == Stored::Full {
            return Err(Failure::Full);
        }
        Ok(self.raft.handle_stored(now, piece.into_receipt())?)
    }

    pub(super) fn execute(&mut self, command: &[u8], out: &mut Out<Fact>) -> Result<(), Stop> {
        self.command_bytes_max = self.command_bytes_max.max(command.len());
        let why = match self.raft.propose(command) {
            Ok(id) => {
                self.waiting.push((id, client(command)));
                return Ok(());
            }
            Err(ProposeError::Faulted(fault)) => return Err(HandleError::Faulted(fault).into()),
            Err(ProposeError::NotLeader { .. }) => Why::NoLeader,
            Err(ProposeError::TooLarge { payload_bytes_max }) => Why::TooLarge {
                command_bytes_max: payload_bytes_max,
            },
            Err(_) => Why::Busy,
        };
        out.tell(Fact::Answered(client(command), Outcome::Not(why)));
        Ok(())
    }

    pub(super) fn serve(&mut self, now: Instant, out: &mut Out<Fact>) -> Result<(), Stop> {
        self.raft.handle_timeout(now)?;
        let store: &mut Store<S> = &mut self.disk;
        if store.poll_append().map_err(Failure::Disk)? == Stored::Done(()) {
            if let Some(ticket) = self.writing.take() {
                self.raft.handle_persisted(now, ticket)?;
            }
            self.compact()?;
            if let Some(write) = self.raft.poll_persist() {
                let (mut scratch, base_snapshot) = ([0; RECORD_HEADER_BYTES_MAX], write.snapshot());
                let record = write.record(&mut scratch);
                let store: &mut Store<S> = &mut self.disk;
                let stored = store.append(&record, base_snapshot.as_ref());
                if stored.map_err(Failure::Disk)? == Stored::Full {
                    return Err(Failure::Full);
                }
                self.writing = Some(write.into_ticket());
            }
        }
        let mut buffer = [0; 256];
        loop {
            let draft = self.raft.poll_draft(now, Ready::All, &mut buffer);
            let Some(draft) = draft.expect("the buffer has the configured length") else {
                break;
            };
            if let Some(frame) = draft.fill(0, self.disk.image(&self.raft.snapshot())) {
                post(frame.to, frame.bytes, out);
            }
        }
        while let Some(committed) = self.raft.poll_committed() {
            match committed {
                Committed::Command(command) => {
                    let done = Outcome::Done(self.state.apply(&command));
                    // Clients whose entry was overwritten hear nothing, as of a member that
                    // crashed.
                    let asked = self.waiting.iter().find(|(id, _)| *id == command.id);
                    asked
                        .into_iter()
                        .for_each(|(_, client)| out.tell(Fact::Answered(*client, done)));
                }
                Committed::Snapshot(name) => {
                    self.state = load(self.disk.image(&name)).ok_or(Failure::Snapshot)?;
                }
            }
        }
        while self.raft.poll_event().is_some() {}
        Ok(())
    }

    /// Takes snapshots and compacts the log when `raft-core` advises it.
    fn compact(&mut self) -> Result<(), Stop> {
        let base = self.raft.base().index;
        // A leader's snapshot may have replaced the log meanwhile.
        self.next_snapshot.take_if(|name| name.last.index <= base);
        if self.next_snapshot.is_none()
            && let Some(index) = self.raft.snapshot_due(self.command_bytes_max)
        {
            let last = self.raft.entry(index).expect("it is in the window").id;
            let store: &mut Store<S> = &mut self.disk;
            let saved = match store.save(&self.state, last).map_err(Failure::Disk)? {
                Stored::Later => store.poll_save().map_err(Failure::Disk)?,
                saved @ (Stored::Done(_) | Stored::Full) => saved,
            };
            if let Stored::Done(name) = saved {
                self.next_snapshot = Some(name);
            }
        }
        if let Some(name) = self.next_snapshot
            && self
                .raft
                .can_compact(name.last.index, self.command_bytes_max)
        {
            let compacted = self.raft.compact(name.last.index, name.size, name.checksum);
            compacted.expect("the entry is applied and in the window, and nothing holds it");
            self.next_snapshot = None;
        }
        Ok(())
    }
}
