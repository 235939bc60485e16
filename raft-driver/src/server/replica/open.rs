//! Builds a replica from its directory: reads the journal, loads the snapshot, and applies the log
//! that no longer fits the window. It also begins a cluster from a backup or from one survivor.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clocks::Instant;
use node_io::journal::Options;
use node_io::{Directory as _, Journal};
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{Config, Entries, Entry, EntryId, EntryKind, GroupId, LogIndex, Snapshot};

use super::applying::Applying;
use super::deadlines::Deadlines;
use super::env::Env;
use super::incoming::Incoming;
use super::membership::Membership;
use super::origin::{self, Origin};
use super::outgoing::Outgoing;
use super::proposals::Proposals;
use super::quota::Quota;
use super::report::Report;
use super::store::{Kept, Store};
use super::verify::Verifier;
use super::{Pacing, Replica, backup};
use crate::admission::{Admission, Machine};
use crate::files::prepare_journal;
use crate::files::snapshots::{file_of, name_of, remove_leftovers};
use crate::protocol::{CUT_SIZE, Engine, Hosted, Replay, Stored};
use crate::server::applier::{App, Batch, Content, Extent, Format};
use crate::server::envelope::{Body, Envelope, Note};
use crate::server::prelude::*;
use crate::server::roster::Roster;
use crate::server::shared::{Mail, Shared};
use crate::server::storage::Storage;
use crate::server::storage::fetcher::Fetcher;
use crate::server::storage::index::{Index, Summary};
use crate::server::storage::log::{Log, stored_bytes};
use crate::server::storage::receiver::Receiver;
use crate::server::storage::saver::Saver;
use crate::server::storage::stream::{Place, Records};
use crate::server::{Settings, Stop};

const REJOIN: &str = "start the node with an empty directory, and it joins again";

/// What a start does besides resuming from the directory.
pub(crate) enum Begin {
    /// With an empty directory it bootstraps or joins, by its seeds.
    Seeds,
    /// With an empty directory it creates a cluster from this backup.
    Restore(PathBuf),
    /// If the directory belongs to this cluster, it leaves it and creates one of its own.
    Recover(GroupId),
}

/// The inputs for building a replica.
pub(crate) struct Parts {
    pub(crate) id: NodeId,
    pub(crate) settings: Settings,
    /// The seeds and their addresses. A node that joins is not among them.
    pub(crate) listed: BTreeMap<NodeId, String>,
    pub(crate) frame_bytes: usize,
    pub(crate) begin: Begin,
    pub(crate) app: Box<dyn App>,
    pub(crate) format: Format,
}

/// What the journal holds.
pub(crate) struct Found {
    pub(super) journal: Records,
    pub(super) index: Index,
    pub(super) engine: Engine,
    pub(super) recovered: Box<dyn Stored>,
    /// On a host of many groups, whose handles exist before the replica is open.
    pub(super) shared: Option<Arc<Shared>>,
}

fn invalid(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

pub(super) fn unusable(error: RestoreError) -> io::Error {
    match error {
        RestoreError::ForeignRecord => invalid(
            "the journal belongs to another node; give each node a directory of its own".into(),
        ),
        RestoreError::WindowTooSmall { .. } => invalid(format!(
            "{error}; start the node with the `window_bytes` and `command_bytes_max` that it had"
        )),
        error => invalid(format!("what was stored: {error}")),
    }
}

impl Found {
    pub(crate) fn read(engine: Engine, storage: &Storage, settings: &Settings) -> io::Result<Self> {
        let mut options = Options::new();
        // A test's small log should not take as much room as a real one.
        options.segment_bytes = options
            .segment_bytes
            .min(settings.snapshot_log_bytes_min.max(64 << 10));
        options.reserve_bytes = options.reserve_bytes.min(options.segment_bytes);
        let mut journal = Journal::new(storage.clone(), options);
        prepare_journal(&mut journal)?;
        let mut recovered = (engine.open)(vec![0; settings.window()]).map_err(unusable)?;
        let (mut index, mut replayed, mut last) = (Index::default(), Ok(()), None);
        journal.recover(|position, record| {
            let number = last
                .filter(|(at, _)| *at == position)
                .map_or(0, |(_, it)| it + 1);
            last = Some((position, number));
            replayed = replayed.and_then(|()| recovered.replay(record.bytes));
            if let (Ok(()), Some(decoded)) = (replayed, (engine.decode)(record.bytes)) {
                let len = record.bytes.len();
                let bytes = if number == 0 {
                    stored_bytes(len)
                } else {
                    len as u64
                };
                index.push(Place::Batch(position), number, bytes, Summary::of(&decoded));
            }
        })?;
        replayed.map_err(unusable)?;
        Ok(Found {
            journal: Records::Own(Box::new(journal)),
            index,
            engine,
            recovered,
            shared: None,
        })
    }

    pub(crate) fn records(&self) -> &dyn Replay {
        self.recovered.records()
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.index.cuts().next().is_none()
    }

    fn stored(&self) -> Option<&dyn Replay> {
        (!self.is_blank()).then(|| self.records())
    }

    /// Whether this start creates a cluster, from a backup or from the directory.
    pub(crate) fn is_new_cluster(&self, begin: &Begin, storage: &Storage) -> io::Result<bool> {
        origin::is_new_cluster(begin, self.stored(), &mut storage.clone())
    }

    pub(crate) fn close(self) -> io::Result<()> {
        Ok((self.journal.into_own()).map_or(Ok(()), |mut it| it.close())?)
    }
}

/// The state as it is rebuilt.
struct Rebuilt {
    app: Box<dyn App>,
    format: Format,
    storage: Storage,
    roster: Roster,
    snapshot: Option<Kept>,
}

impl Rebuilt {
    /// Restores the newest snapshot, and returns the index that the state then has.
    fn load(&mut self, index: &Index) -> io::Result<LogIndex> {
        let files: Vec<_> = self
            .storage
            .names()?
            .iter()
            .filter_map(|it| name_of(it))
            .collect();
        for name in index.cuts().rev().map(|cut| cut.name) {
            let file = files.iter().find(|(last, _)| *last == name.last);
            match file {
                // A snapshot without bytes is the initial state.
                None if name.size == 0 => return Ok(name.last.index),
                None => {}
                Some(&(last, checksum)) => {
                    let file = file_of(&Snapshot { checksum, ..name });
                    self.restore(last, checksum, self.app.applied_index())
                        .map_err(|error| {
                            let cure = match error.kind() {
                                ErrorKind::Unsupported => String::new(),
                                _ => format!("; if the program is the one that wrote it, {REJOIN}"),
                            };
                            io::Error::new(
                                error.kind(),
                                format!("the snapshot {file} cannot be used: {error}{cure}"),
                            )
                        })?;
                    return Ok(last.index);
                }
            }
        }
        let index = index.start().index;
        Err(invalid(format!(
            "the snapshot for the log after index {index} is missing; {REJOIN}"
        )))
    }

    fn restore(&mut self, last: EntryId, checksum: u32, applied: Option<u64>) -> io::Result<()> {
        let mut name = Snapshot {
            last,
            size: CUT_SIZE,
            checksum,
        };
        let (reader, size) = self.storage.open_snapshot(&file_of(&name))?;
        let loaded = (self.format.load)(reader, Some(checksum), Extent::State { applied })?;
        if loaded.content == Content::Checkpoint && applied.is_none() {
            let why = "it is for a state on disk, and this state has no `applied_index`";
            return Err(invalid(why.into()));
        }
        self.app.restore(loaded.value)?;
        name.size = size;
        let is_sendable = loaded.content == Content::Full;
        (self.roster, self.snapshot) = (loaded.roster, Some(Kept { name, is_sendable }));
        Ok(())
    }

    /// Applies the entries after `applied` that are not in the window.
    fn replay(&mut self, found: &Found, mut applied: LogIndex) -> io::Result<()> {
        let (base, mut fetcher) = (
            found.records().snapshot().last.index,
            Fetcher::new(found.journal.clone(), found.engine),
        );
        while applied < base {
            fetcher.read_entries(&found.index.plan(applied, base, 4 << 20))?;
            let entries = Entries::from_bytes(&fetcher.bytes).iter(applied.next());
            self.apply(entries.inspect(|entry| applied = entry.id.index))?;
        }
        Ok(())
    }

    fn apply<'a>(&mut self, entries: impl Iterator<Item = Entry<'a>>) -> io::Result<()> {
        let mut batch = Batch::default();
        for entry in entries.filter(|entry| entry.kind == EntryKind::Command) {
            let envelope = Envelope::read(entry.payload).filter(|_| self.format.has_envelopes);
            match envelope.map(|it| it.body) {
                Some(Body::Change {
                    group,
                    is_refused,
                    change,
                }) => drop(self.roster.apply(group, is_refused, &change)),
                Some(Body::Note(Note::Floor(version))) => self.roster.raise_floor(version),
                Some(Body::Command { .. } | Body::Note(Note::Verify)) | None => {}
            }
            batch.push_command(&entry, None);
        }
        Ok(batch.replay(&mut *self.app)?)
    }

    /// Restarts the protocol after the commands that a state on disk contains. They are committed, though
    /// the journal may not say so. A leader that waited for a majority to confirm them could not
    /// freeze its state for the member that it needs for that majority.
    fn resume(
        &mut self,
        config: Config,
        recovered: Box<dyn Stored>,
        seed: u64,
    ) -> io::Result<Box<dyn Hosted>> {
        let base = recovered.records().snapshot().last.index;
        // `build` refuses a state that is ahead of the log.
        let last = recovered
            .records()
            .survivor()
            .map_or(base, |it| it.last.index);
        let contained = LogIndex::new(self.app.applied_index().unwrap_or(0));
        let applied = contained.min(last).max(base);
        let raft = recovered.restore(config, applied, seed).map_err(unusable)?;
        let indexes = (base.value()..applied.value()).map(|it| LogIndex::new(it).next());
        self.apply(indexes.filter_map(|index| raft.entry(index)))?;
        Ok(raft)
    }

    /// Copies a backup into the directory, and restores the state from the copy.
    fn import(&mut self, path: &Path) -> io::Result<Snapshot> {
        let name = backup::copy(path, self.format, &mut self.storage)?;
        if let Err(error) = self.restore(name.last, name.checksum, None) {
            let _ = self.storage.remove(&file_of(&name));
            return Err(error);
        }
        Ok(name)
    }
}

impl Replica {
    /// `seed` differs at every start. The replica's clock begins at zero. A new cluster's first
    /// record is durable when this returns.
    pub(crate) fn open(
        parts: Parts,
        storage: &Storage,
        found: Found,
        seed: u64,
    ) -> io::Result<Self> {
        // After a panic in the state machine, the state is never used again.
        let build = AssertUnwindSafe(|| Self::build(parts, storage, found, seed));
        catch_unwind(build).unwrap_or_else(|panic| Err(Stop::panicked(&*panic).into()))
    }

    fn build(parts: Parts, storage: &Storage, found: Found, seed: u64) -> io::Result<Self> {
        let (settings, format, now) = (parts.settings, parts.format, Instant::ZERO);
        let mut config = settings.raft(parts.id).frame_bytes_max(parts.frame_bytes);
        config = config.commands_version(format.version.min(settings.version_held));
        let is_hosted = found.shared.is_some();
        if is_hosted {
            config = config.quiet_after(settings.election_timeout_max.into());
        }
        if settings.are_members_alike {
            config = config.members_alike();
        }
        let config = config
            .build()
            .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        let mut state = Rebuilt {
            app: parts.app,
            format,
            storage: storage.detach(),
            roster: Roster::default(),
            snapshot: None,
        };
        let mut verifier = Verifier::open(state.storage.clone())?;
        let seeds: Vec<NodeId> = parts.listed.keys().copied().collect();
        let is_new = found.is_new_cluster(&parts.begin, storage)?;
        let own_files = (!is_hosted).then(|| storage.clone());
        let mut origin = Origin::load(own_files, found.stored(), parts.listed)?;
        origin.check_owner(&*state.app)?;
        if let (Begin::Restore(path), false) = (&parts.begin, is_new) {
            origin.check_backup(path, format)?;
        }
        remove_leftovers(&mut state.storage);
        if !found.is_blank() {
            let applied = state.load(&found.index)?;
            state.replay(&found, applied)?;
        }
        let (is_blank, base) = (found.is_blank(), found.records().snapshot().last.index);
        let recovered = found.recovered;
        let machine = match &parts.begin {
            Begin::Restore(path) if is_new => {
                let name = state.import(path);
                let name = name.map_err(|error| backup::within(path, &error))?;
                let raft = recovered.found_after(config, name, seed);
                let raft = raft.map_err(unusable)?;
                origin.note_restore(&*raft, name)?;
                state.app.bind(raft.group())?;
                Machine::Member(raft)
            }
            Begin::Recover(lost) if is_new => {
                let raft = recovered.recover(config, base, seed);
                let raft = raft.map_err(io::Error::other)?;
                origin.note_recovery(&*raft, *lost)?;
                Machine::Member(raft)
            }
            _ if is_blank => Machine::blank(config, recovered.vacant()),
            _ => Machine::Member(state.resume(config, recovered, seed)?),
        };
        let contained = state.app.applied_index().map(LogIndex::new);
        let (applied, last) = machine
            .raft()
            .map_or_else(Default::default, |it| (it.delivered(), it.last().index));
        if let Some(contained) = contained.filter(|contained| *contained > last) {
            return Err(invalid(format!(
                "the state has applied index {contained}, and the log ends at {last}, so they do not \
                 belong together; put the right directory back, or remove both, and let the node \
                 join again"
            )));
        }
        let mut admission = Admission::new(parts.id, seed, crate::Origin::Seeds(&seeds), &machine)
            .with_election_timeout(settings.election_timeout_min.into());
        if let Some(raft) = machine.raft() {
            origin.recall(raft, &mut admission, format)?;
            // Not every journal names its cluster before the protocol is restarted.
            origin.check_owner(&*state.app)?;
        }
        let (files, quota) = (&state.storage, Quota::new(&settings, &*state.app)?);
        (verifier.replayed, verifier.contained) = (last, contained);
        let own_shared = || Arc::new(Shared::new(parts.id, settings.queue_bytes_max));
        let mut replica = Replica {
            admission,
            machine,
            env: Env {
                now,
                lag: 0,
                wall_offset: 0,
                leader_heard: now,
                quiet: is_hosted.then_some((now, now)),
                heartbeat: settings.heartbeat_interval.into(),
                election_min: settings.election_timeout_min.into(),
                election_max: settings.election_timeout_max.into(),
                settings: settings.clone(),
                peers: Default::default(),
                format,
                shared: found.shared.unwrap_or_else(own_shared),
                counters: Default::default(),
                jobs: VecDeque::new(),
                frame: vec![0; if is_hosted { 0 } else { parts.frame_bytes }],
                message: Vec::new(),
                queued_bytes_max: usize::MAX,
            },
            deadlines: Deadlines::new(),
            proposals: Proposals::new(seed.rotate_left(32)),
            reads: Default::default(),
            applying: Applying::new(state.app, applied),
            incoming: Incoming::new(Receiver::new(files.clone(), format)),
            outgoing: Outgoing::new(Fetcher::new(found.journal.clone(), found.engine)),
            store: Store::new(
                (Log::new(found.journal.into_own()), found.index),
                (files.clone(), Saver::new(files.clone(), format)),
                state.snapshot,
                settings.snapshot_log_bytes_min,
                contained,
                quota,
            ),
            membership: Membership::new(state.roster, origin.addresses.clone()),
            floor: Default::default(),
            verifier,
            health: Default::default(),
            report: Report::new(seeds.into_iter().filter(|seed| *seed != parts.id)),
            pacing: Pacing::default(),
            closing: None,
            origin,
        };
        if let Some(raft) = replica.machine.raft_mut().filter(|_| is_new && !is_hosted) {
            replica.store.start(&mut replica.env, raft);
            while let Some(mut job) = replica.poll_job() {
                job.run();
                replica.handle_mail(now, Mail::Done(job))?;
            }
        }
        replica.finish_origin()?;
        replica.store.enforce_quota(&replica.env);
        replica.publish();
        replica.report.next_review = now;
        Ok(replica)
    }

    pub(crate) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.env.shared)
    }
}
