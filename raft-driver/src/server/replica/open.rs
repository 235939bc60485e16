//! Builds a replica from its directory: reads the journal, [rebuilds](super::rebuilt) the state, and
//! restarts the protocol. It also begins a cluster from a backup or from one survivor.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use clocks::Instant;
use node_io::Journal;
use node_io::journal::Options;
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{GroupId, LogIndex};

use super::applying::Applying;
use super::deadlines::Deadlines;
use super::divergence::Divergence;
use super::env::Env;
use super::incoming::Incoming;
use super::membership::Membership;
use super::origin::{self, Origin};
use super::outgoing::Outgoing;
use super::proposals::Proposals;
use super::quota::Quota;
use super::rebuilt::Rebuilt;
use super::report::Report;
use super::store::Store;
use super::verify::Verifier;
use super::{Pacing, Replica, backup};
use crate::admission::{Admission, Machine};
use crate::data::REJOIN;
use crate::files::prepare_journal;
use crate::files::snapshots::remove_leftovers;
use crate::protocol::{Engine, Replay, Stored};
use crate::server::applier::{App, Format};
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

/// What a start does besides resuming from the directory.
pub(crate) enum Begin {
    /// With an empty directory it bootstraps or joins, by its seeds.
    Seeds,
    /// With an empty directory it creates a cluster from this backup, with all of its seeds.
    Restore(PathBuf),
    /// If the directory belongs to this cluster, it leaves it and creates one of its own.
    Recover(GroupId),
    /// It has no network and only writes backups, so it may have diverged.
    Salvage,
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

pub(super) fn invalid(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

pub(super) fn unusable(error: RestoreError) -> io::Error {
    match error {
        RestoreError::ForeignRecord => invalid(
            "the journal belongs to another node; give each node a directory of its own".into(),
        ),
        RestoreError::WindowTooSmall { .. } => invalid(format!(
            "{error}; start the node with the `window_bytes` and `command_bytes_max` that it had, \
             and call `snapshot` there just before you lower them"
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
        let seeds: Vec<NodeId> = parts.listed.keys().copied().collect();
        let is_new = found.is_new_cluster(&parts.begin, storage)?;
        let own_files = (!is_hosted).then(|| storage.clone());
        let mut origin = Origin::load(own_files, found.stored(), parts.listed)?;
        let mut divergence = Divergence::new(state.storage.clone());
        if !(is_new || origin.is_recovering() || matches!(parts.begin, Begin::Salvage)) {
            divergence.check_start()?;
        }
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
            // The first member sends the others the state, as it would to any newcomer.
            Begin::Restore(path) if is_new && seeds.first() != Some(&parts.id) => {
                let file = backup::read(path, format, |_| Ok(()));
                origin.note_backup(Some(file.map_err(|error| backup::within(path, &error))?))?;
                Machine::blank(config, recovered.vacant())
            }
            Begin::Restore(path) if is_new => {
                let names = state.import(path);
                let (file, first) = names.map_err(|error| backup::within(path, &error))?;
                let raft = recovered.found_after(config.clone(), first, seed);
                let raft = raft.map_err(unusable)?;
                origin.note_backup(Some(file))?;
                origin.note_lineage(&*raft, state.roster.predecessor(first.last))?;
                if seeds.len() == 1 {
                    origin.note_restore(&*raft, file)?;
                    state.app.bind(raft.group())?;
                    Machine::Member(raft)
                } else {
                    // It may only have lost its disk. So it stays blank, as in a bootstrap, and
                    // the snapshot counts once a record names it.
                    state.snapshot = None;
                    origin.prepared = Some(raft);
                    let spare = (found.engine.open)(vec![0; settings.window()]);
                    Machine::blank(config, spare.map_err(unusable)?.vacant())
                }
            }
            Begin::Recover(lost) if is_new => {
                let survivor = recovered.records().survivor().map_err(io::Error::other)?;
                let raft = recovered.recover(config, base, seed);
                let raft = raft.map_err(io::Error::other)?;
                origin.note_recovery(&*raft, *lost, &state.final_roster(&*raft), survivor.last)?;
                Machine::Member(raft)
            }
            _ if is_blank => {
                origin.note_backup(None)?;
                Machine::blank(config, recovered.vacant())
            }
            _ => Machine::Member(state.resume(config, recovered, seed)?),
        };
        let contained = state.app.applied_index().map(LogIndex::new);
        let (applied, last) = machine
            .raft()
            .map_or_else(Default::default, |it| (it.delivered(), it.last().index));
        if let Some(contained) = contained.filter(|it| *it > last && origin.prepared.is_none()) {
            return Err(invalid(format!(
                "the state has applied index {contained}, and the log ends at {last}, so they do not \
                 belong together; put the right directory back, or {REJOIN}"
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
        divergence.contained = contained;
        let mut verifier = Verifier::new(divergence);
        verifier.replayed = last;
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
            vitals: Default::default(),
            probes: Vec::new(),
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
