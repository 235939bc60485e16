//! Builds a replica from its directory: reads the journal (the write-ahead log),
//! [rebuilds](super::rebuilt) the state, and restarts the protocol. A runtime first obtains a
//! [`ReplayedJournal`], and passes it to [`Replica::open`].
//!
//! A start can also create a cluster, either by *restoring* a backup, or by *recovering* from the
//! directory of one survivor of a lost cluster.
//!
//! The *seeds* are the nodes that this node was told to contact. A *blank* node has no log and no
//! cluster yet. The *log window* is the newest part of the log, which is kept in memory.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use clocks::Instant;
use node_io::Journal;
use node_io::journal::Options;
use node_io::sorted::SortedMap;
use quorum::NodeId;
use raft_core::error::{RecoverError, RestoreError};
use raft_core::{GroupId, LogIndex};

use super::backup;
use super::first_state::{Access, FirstState};
use super::origin::{self, Origin};
use super::rebuilt::{StateRebuilder, final_roster};
use crate::admission::{Admission, MaybeMember};
use crate::layout::prepare_journal;
use crate::layout::snapshots::remove_leftovers;
use crate::protocol::{Engine, Replay, Stored};
use crate::server::apply::applier::{App, Format};
use crate::server::channels::mailbox::{CATALOG_NAME, Mail, Shared};
use crate::server::format::roster::Roster;
use crate::server::intent::Decide;
use crate::server::jobs::fetcher::Fetcher;
use crate::server::jobs::journal::{Log, stored_bytes};
use crate::server::jobs::receiver::Receiver;
use crate::server::jobs::saver::Saver;
use crate::server::replica::applying::Applying;
use crate::server::replica::currency::Currency;
use crate::server::replica::deadlines::Deadlines;
use crate::server::replica::divergence::Divergence;
use crate::server::replica::env::Env;
use crate::server::replica::incoming::Incoming;
use crate::server::replica::membership::Membership;
use crate::server::replica::outgoing::Outgoing;
use crate::server::replica::overload::Overload;
use crate::server::replica::proposals::Proposals;
use crate::server::replica::quota::Quota;
use crate::server::replica::report::Report;
use crate::server::replica::store::Store;
use crate::server::replica::verify::Verifier;
use crate::server::replica::{Pacing, Replica};
use crate::server::report::error::{catch_panic, invalid_data, invalid_input};
use crate::server::settings::wrong;
use crate::server::storage::Storage;
use crate::server::storage::first_state;
use crate::server::storage::index::{Index, Summary};
use crate::server::storage::stream::{RecordAddress, Records};
use crate::server::{Settings, Stop};

/// How a node starts, besides resuming from its directory.
pub(crate) enum StartMode {
    /// With an empty directory, the node bootstraps or joins a cluster, depending on its seeds.
    Seeds,
    /// With an empty directory, the node and all its seeds create a cluster from this backup.
    Restore(PathBuf),
    /// If the directory belongs to this cluster, the node leaves it and creates one of its own.
    Recover(GroupId),
    /// The node has no network and only writes backups, so it may start even if it has diverged.
    Salvage,
}

/// The inputs for building a replica.
pub(crate) struct Parts {
    pub(crate) id: NodeId,
    pub(crate) settings: Settings,
    /// The seeds and their addresses. A node that joins is not among them.
    pub(crate) listed: SortedMap<NodeId, String>,
    /// The length of the longest frame that the node sends.
    pub(crate) frame_bytes: usize,
    pub(crate) mode: StartMode,
    /// The user's state machine, with its type erased.
    pub(crate) app: Box<dyn App>,
    pub(crate) format: Format,
}

/// The contents of a journal that has been read.
pub(crate) struct ReplayedJournal {
    pub(in crate::server::replica) journal: Records,
    /// Where each entry is in the journal.
    pub(in crate::server::replica) index: Index,
    /// The consensus protocol, Raft or Paxos, that has written the records.
    pub(in crate::server::replica) engine: Engine,
    /// The protocol's state after replaying the records.
    pub(in crate::server::replica) recovered: Box<dyn Stored>,
    /// Set on a host of many groups, where handles exist before the replica is open.
    pub(in crate::server::replica) shared: Option<Arc<Shared>>,
}

/// Explains why the protocol cannot be restarted from the journal.
pub(in crate::server::replica) fn unusable(error: RestoreError) -> io::Error {
    match error {
        RestoreError::ForeignRecord => invalid_data(
            "the journal belongs to another node; give each node a directory of its own",
        ),
        RestoreError::WindowTooSmall { .. } => invalid_data(format!(
            "{error}; start the node with the `window_bytes` and `command_bytes_max` that it had, \
             and call `snapshot` there just before you lower them"
        )),
        error => invalid_data(format!("what was stored: {error}")),
    }
}

/// Explains why the survivor's journal cannot begin a new cluster.
pub(super) fn unrecoverable(error: RecoverError) -> io::Error {
    match error {
        // A recovery adds a configuration to the log, and with Paxos also the survivor's votes.
        RecoverError::Restore(RestoreError::WindowTooSmall { .. }) => io::Error::other(format!(
            "{error}; raise `window_bytes` to that, or at most to 1 GiB, for the recovery, and call \
             `snapshot` there just before you lower it again"
        )),
        error => io::Error::other(error),
    }
}

/// The error for a state on disk that has applied more than the log has.
pub(super) fn ahead_of_log(applied: LogIndex, last: LogIndex) -> io::Error {
    let cause = format!(
        "the state has applied index {applied}, and the log ends at {last}, so they do not belong \
         together"
    );
    Stop::Mismatched(cause).into_error(io::ErrorKind::InvalidData)
}

impl ReplayedJournal {
    /// Reads and replays the journal of a standalone node.
    pub(crate) fn read(engine: Engine, storage: &Storage, settings: &Settings) -> io::Result<Self> {
        let mut options = Options::new();
        // A test's small log should not take as much room as a real one.
        options.segment_bytes = options
            .segment_bytes
            .min(settings.snapshot_log_bytes_min.max(64 << 10));
        options.reserve_bytes = options.reserve_bytes.min(options.segment_bytes);
        let mut journal = Journal::new(storage.clone(), options);
        prepare_journal(&mut journal)?;

        let mut recovered = engine.open(settings.window()).map_err(unusable)?;
        let mut index = Index::default();
        let mut replayed = Ok(());
        // The position and the number of the previous record.
        let mut last = None;
        journal.recover(|position, record| {
            // The records of one batch share a position, and are numbered within it.
            let number = last
                .filter(|(at, _)| *at == position)
                .map_or(0, |(_, previous)| previous + 1);
            last = Some((position, number));

            // The callback cannot fail, so keep the first error and skip the remaining records.
            replayed = replayed.and_then(|()| recovered.replay(record.bytes));
            if let (Ok(()), Some(decoded)) = (replayed, (engine.decode)(record.bytes)) {
                let len = record.bytes.len();
                // The overhead of a batch is counted with its first record.
                let bytes = if number == 0 {
                    stored_bytes(len)
                } else {
                    len as u64
                };
                index.push(
                    RecordAddress::Batch(position),
                    number,
                    bytes,
                    Summary::of(&decoded),
                );
            }
        })?;
        replayed.map_err(unusable)?;

        Ok(ReplayedJournal {
            journal: Records::Own(Box::new(journal)),
            index,
            engine,
            recovered,
            shared: None,
        })
    }

    /// The protocol's view of the replayed records.
    pub(crate) fn records(&self) -> &dyn Replay {
        self.recovered.records()
    }

    /// Whether the journal holds no log, as in a new directory.
    pub(crate) fn is_blank(&self) -> bool {
        self.index.cuts().next().is_none()
    }

    /// Like [`records`](Self::records), but `None` if the journal holds no log.
    fn stored(&self) -> Option<&dyn Replay> {
        (!self.is_blank()).then(|| self.records())
    }

    /// Whether this start creates a cluster, from a backup or from the directory.
    pub(crate) fn is_new_cluster(&self, mode: &StartMode, storage: &Storage) -> io::Result<bool> {
        origin::is_new_cluster(mode, self.stored(), &mut storage.clone())
    }

    pub(crate) fn close(self) -> io::Result<()> {
        if let Some(mut journal) = self.journal.into_own() {
            journal.close()?;
        }
        Ok(())
    }
}

impl Replica {
    /// Builds a replica, whose clock begins at zero. `seed` seeds its random choices, and must
    /// differ at every start. A new cluster's first record is durable when this returns.
    pub(crate) fn open(
        parts: Parts,
        storage: &Storage,
        replayed: ReplayedJournal,
        seed: u64,
    ) -> io::Result<Self> {
        Self::open_deciding(parts, storage, replayed, seed, &mut |proposal, _| {
            Ok(proposal)
        })
    }

    /// Like [`open`](Self::open), for a node that has handshakes of its own.
    pub(crate) fn open_deciding(
        parts: Parts,
        storage: &Storage,
        replayed: ReplayedJournal,
        seed: u64,
        decide: Decide<'_>,
    ) -> io::Result<Self> {
        // After a panic in the state machine, the state is never used again.
        catch_panic(|| Ok(Self::build(parts, storage, replayed, seed, decide)))?
    }

    fn build(
        parts: Parts,
        storage: &Storage,
        replayed: ReplayedJournal,
        seed: u64,
        decide: Decide<'_>,
    ) -> io::Result<Self> {
        let settings = parts.settings;
        let format = Format {
            read_back_bytes_max: settings.read_back_bytes_max,
            ..parts.format
        };
        let now = Instant::ZERO;

        if settings.lease_drift_ppm.is_some() && !replayed.engine.has_leases {
            return Err(wrong("lease reads need Raft; leave them out with Paxos"));
        }
        let mut config = settings.raft(parts.id).frame_bytes_max(parts.frame_bytes);
        config = config.commands_version(format.version.min(settings.version_held));
        let is_hosted = replayed.shared.is_some();
        if is_hosted {
            config = config.quiet_after(settings.election_timeout_max.into());
        }
        // A voter that is down then does not keep a new node from joining.
        let config = config.members_alike().build().map_err(invalid_input)?;

        if let Some(why) = parts.app.shared_part() {
            return Err(Stop::State(why).into_error(io::ErrorKind::InvalidInput));
        }
        let compares_states = format.is_comparable() && settings.compares_states;
        let mut state = StateRebuilder {
            app: parts.app,
            format,
            is_compared: format.has_comparable_first_state() && settings.compares_states,
            storage: storage.detach(),
            roster: Roster::default(),
            snapshot: None,
        };
        let seeds: Vec<NodeId> = parts.listed.keys().copied().collect();
        let is_new = replayed.is_new_cluster(&parts.mode, storage)?;
        // A host of many groups keeps the origin of each group in its catalog, and not in a file.
        let own_files = (!is_hosted).then(|| storage.clone());
        let mut origin = Origin::load(own_files, replayed.stored(), parts.listed)?;

        let mut divergence = Divergence::new(state.storage.clone(), is_hosted);
        // A diverged node must not rejoin its cluster, but its data may still be recovered or
        // salvaged.
        if !(is_new || origin.is_recovering() || matches!(parts.mode, StartMode::Salvage)) {
            divergence.check_start(compares_states)?;
        }
        origin.check_owner(&*state.app)?;
        match &parts.mode {
            StartMode::Restore(path) if is_new => state.check_replaceable(path)?,
            StartMode::Restore(path) => origin.check_backup(path, format)?,
            StartMode::Seeds | StartMode::Recover(_) | StartMode::Salvage => {}
        }

        // Rebuild the state up to the start of the log window.
        remove_leftovers(&mut state.storage);
        let is_blank = replayed.is_blank();
        let applied = (!is_blank).then(|| state.load(&replayed.index));
        let applied = applied.transpose()?;
        let is_importing = is_blank && seeds.first() == Some(&parts.id);
        let group = replayed.shared.as_ref().and_then(|shared| shared.group());
        let first = match parts.mode {
            // A host makes the first state of its catalog from stored data.
            _ if group == Some(CATALOG_NAME) => FirstState::default(),
            // The backup takes the place of the first state.
            StartMode::Restore(_) if is_importing => {
                first_state::remove(&mut state.storage, None)?;
                FirstState::default()
            }
            StartMode::Salvage => state.settle_first_state(Access::Read)?,
            _ if is_blank => state.settle_first_state(Access::Replace)?,
            _ => state.settle_first_state(Access::Adopt)?,
        };
        if let Some(applied) = applied {
            state.replay(&replayed, applied)?;
        }

        // Start the protocol: blank, as the first member of a new cluster, or from its journal.
        let base = replayed.records().snapshot().last.index;
        let recovered = replayed.recovered;
        let machine = match &parts.mode {
            // Only the first seed imports the backup. It sends the state to the other seeds as it
            // would to any new member, and they read their own copies only to identify the backup.
            StartMode::Restore(path) if is_new && seeds.first() != Some(&parts.id) => {
                origin::decide_restore(path, format, decide)?;
                let file = backup::read(path, format, |_| Ok(()));
                origin.note_backup(Some(file.map_err(|error| backup::within(path, &error))?))?;
                MaybeMember::blank(config, recovered.vacant())
            }
            StartMode::Restore(path) if is_new => {
                let lineage = origin::decide_restore(path, format, decide)?;
                // A replica on a host begins in a directory of its own.
                if !is_hosted {
                    state.save_database()?;
                }
                let imported = state.import(path);
                // `file` identifies the backup, and `first` is the snapshot that begins the log.
                let (file, first) = imported.map_err(|error| backup::within(path, &error))?;
                let raft = recovered.found_after(config, first, seed);
                let raft = raft.map_err(unusable)?;
                origin.note_backup(Some(file))?;
                origin.note_lineage(&*raft, lineage)?;
                if seeds.len() == 1 {
                    origin.note_restore(&*raft, file)?;
                    state.app.bind(raft.group())?;
                    MaybeMember::Member(raft)
                } else {
                    // The node may only have lost its disk while its cluster still runs. So it
                    // stays blank until all seeds are known to be blank, as in a bootstrap. The
                    // imported snapshot is used only once a journal record refers to it.
                    state.snapshot = None;
                    origin.prepared = Some(raft);
                    let spare = replayed.engine.open(settings.window());
                    MaybeMember::blank(config, spare.map_err(unusable)?.vacant())
                }
            }
            StartMode::Recover(lost) if is_new => {
                let survivor = recovered.records().survivor().map_err(io::Error::other)?;
                let raft = recovered.recover(config, base, seed);
                let raft = raft.map_err(unrecoverable)?;
                let roster = final_roster(state.roster.clone(), &*raft);
                let lineage =
                    origin.decide_recovery(parts.id, *lost, &roster, survivor.last, decide)?;
                origin.note_recovery(&*raft, *lost, lineage)?;
                MaybeMember::Member(raft)
            }
            _ if is_blank => {
                origin.note_backup(None)?;
                MaybeMember::blank(config, recovered.vacant())
            }
            _ => MaybeMember::Member(state.resume(config, recovered, seed)?),
        };

        // A state on disk must not be ahead of the log. A prepared restore is exempt, because it
        // has no log yet.
        let applied_at_start = state.app.applied_index().map(LogIndex::new);
        let (applied, last) = machine.raft().map_or_else(Default::default, |raft| {
            (raft.delivered(), raft.last().index)
        });
        if let Some(ahead) =
            applied_at_start.filter(|index| *index > last && origin.prepared.is_none())
        {
            return Err(ahead_of_log(ahead, last));
        }

        let mut admission = Admission::new(parts.id, seed, &seeds, &machine)
            .with_election_timeout(settings.election_timeout_min.into());
        if let Some(raft) = machine.raft() {
            origin.recall(raft, &mut admission)?;
            // Not every journal names its cluster before the protocol is restarted.
            origin.check_owner(&*state.app)?;
        }

        let files = &state.storage;
        let saver = Saver::new(files.clone(), format);
        let quota = Quota::new(&settings, &*state.app)?;
        divergence.applied_at_start = applied_at_start;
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
                commit_samples: Default::default(),
                heartbeat: settings.heartbeat_interval.into(),
                election_min: settings.election_timeout_min.into(),
                election_max: settings.election_timeout_max.into(),
                settings: settings.clone(),
                summaries: Default::default(),
                signals: Default::default(),
                format,
                first_state: first.statement,
                shared: replayed.shared.unwrap_or_else(own_shared),
                counters: Default::default(),
                jobs: VecDeque::new(),
                frame: vec![0; if is_hosted { 0 } else { parts.frame_bytes }],
                message: Vec::new(),
                queued_bytes_max: usize::MAX,
            },
            deadlines: Deadlines::new(),
            proposals: Proposals::new(seed.rotate_left(32)),
            overload: Overload::new(settings.stall_timeout().into()),
            reads: Default::default(),
            applying: Applying::new(state.app, applied),
            incoming: Incoming::new(Receiver::new(files.clone(), format)),
            outgoing: Outgoing::new(Fetcher::new(replayed.journal.clone(), replayed.engine)),
            store: Store::new(
                (Log::new(replayed.journal.into_own()), replayed.index),
                (files.clone(), saver),
                state.snapshot,
                applied_at_start,
                quota,
            ),
            backups: Default::default(),
            membership: Membership::new(state.roster, origin.addresses.clone()),
            additions: Default::default(),
            floor: Default::default(),
            preference: Default::default(),
            verifier: Verifier::new(divergence, last),
            vitals: Default::default(),
            stop_checks: Vec::new(),
            currency: Currency::new(last),
            report: Report::new(seeds.into_iter().filter(|seed| *seed != parts.id)),
            pacing: Pacing::default(),
            closing: None,
            origin,
            creation: Default::default(),
        };

        replica.store.has_first_state = first.has_file;
        replica.store.defers_cuts = replayed.engine.lists_uncommitted;

        // Write a new cluster's first record now, by running its jobs on this thread. On a host,
        // only the shared journal's task can write it.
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
        replica.env.review_soon();
        Ok(replica)
    }

    pub(crate) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.env.shared)
    }
}
