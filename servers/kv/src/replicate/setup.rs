//! Sets up a node's data directory: bootstrapping a group, joining one, or reopening a node.
//!
//! `kv init` calls [`init`], and `kv join` calls [`join`]. `kv serve` starts a node in three steps:
//! [`locate`] locks the directory and reads the settings, [`Located::open`] replays the *journal*
//! (the write-ahead log), and [`RestoredNode::start`] starts the engine. The steps for Raft are
//! here, and those for Paxos in [`paxos::setup`].
//!
//! The *machine* is the consensus state machine, and its *window* is the tail of the log that it
//! keeps in memory. The *map* is the replicated key-value state. An *incarnation* is a random
//! number that tells a node from earlier ones with the same id.

mod admission;
mod joining;
pub mod succession;

use std::path::Path;

use anyhow::{Context, anyhow, bail};
use clocks::Instant;
use node_io::Identity;
use node_io::peer::{Intent, Security};
use raft_core::error::RestoreError;
use raft_core::{GroupId, RECORD_HEADER_BYTES_MAX, Raft, Recovered, Snapshot};
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::info;

use crate::base::protocol::Protocol;
use crate::base::random::seed;
use crate::io::settings::{Changes, Kind, Settings, Timing};
use crate::io::storage::{
    self, DataDirectory, Disk, Done, Format as _, Index, NewDirectory, Opened,
};
use crate::replicate::common::Common;
use crate::replicate::engine::Engine;
use crate::replicate::engine::format::Records;
use crate::replicate::engine::machine::{MEMBERS_MAX, Machine};
use crate::replicate::founding::Founding;
use crate::replicate::paxos;
use crate::replicate::replica::Replica;
use crate::state::store::Store;
use admission::Group;
pub use joining::{Joining, join};

/// A window that is just large enough to write the first record.
pub(crate) const SMALL_WINDOW_BYTES: usize = 64 * 1024;

/// Bootstraps a group: creates the data directory of its first node.
///
/// # Errors
/// A one-line message with the reason. Nothing was changed.
pub fn init(directory: &Path, settings: &Settings, protocol: Protocol) -> anyhow::Result<()> {
    let new_directory = NewDirectory::open(directory)?;
    let bootstrap = || {
        new_directory.begin_bootstrap()?;
        new_directory.store(|folder| Founding::New.store(folder))?;
        match protocol {
            Protocol::Raft => bootstrap_raft(&new_directory, settings),
            Protocol::Paxos => {
                paxos::setup::bootstrap(&new_directory, settings, seed(), Snapshot::default())
            }
        }
    };
    bootstrap().inspect_err(|_| new_directory.undo())
}

/// Stores a Raft node that is the only member of a new group.
fn bootstrap_raft(directory: &NewDirectory, settings: &Settings) -> anyhow::Result<()> {
    let window = vec![0; SMALL_WINDOW_BYTES];
    let raft: Machine = Raft::found(
        settings.config(Timing::DEFAULT)?,
        window,
        seed(),
        Instant::ZERO,
    )?;
    create(directory, settings, raft)
}

/// Creates the directory of a node that will join `group`. Returns its incarnation, which is
/// durable before any peer learns of it.
fn create_newcomer(
    new_directory: &NewDirectory,
    settings: &Settings,
    group: &Group,
) -> anyhow::Result<u32> {
    new_directory.store(|folder| group.phase.store(folder))?;
    match group.protocol {
        Protocol::Raft => join_raft(new_directory, settings, group.id),
        Protocol::Paxos => paxos::setup::join(new_directory, settings, group.id, seed()),
    }
}

/// Stores a Raft node that is not a member of `group` yet, and returns its incarnation.
pub(super) fn join_raft(
    directory: &NewDirectory,
    settings: &Settings,
    group: GroupId,
) -> anyhow::Result<u32> {
    let window = vec![0; SMALL_WINDOW_BYTES];
    let config = settings.config(Timing::DEFAULT)?;
    let raft: Machine = Raft::join(config, group, window, seed(), Instant::ZERO)?;
    let incarnation = raft.identity().incarnation.value();
    create(directory, settings, raft)?;
    Ok(incarnation)
}

/// Stores a new node with the first record of its machine.
pub(crate) fn create(
    directory: &NewDirectory,
    settings: &Settings,
    raft: Machine,
) -> anyhow::Result<()> {
    let identity = storage::identity(raft.group(), raft.identity());
    directory.create(
        &identity,
        &settings.encode(Kind::Raft),
        &first_record(raft)?,
    )
}

/// The first journal record of a new Raft node.
pub(crate) fn first_record(mut raft: Machine) -> anyhow::Result<Vec<u8>> {
    let write = raft.poll_persist();
    let write = write.ok_or_else(|| anyhow!("a new node has nothing to store"))?;
    Ok(write.record(&mut [0; RECORD_HEADER_BYTES_MAX]).concat())
}

/// A node as restored from its data directory, before its engine starts.
#[derive(Debug)]
pub struct RestoredNode {
    settings: Settings,
    /// Its storage, and the map as of the start of its window.
    pub(super) stored: (Opened, Store),
    machine: Restored,
}

/// The restored state machine of either protocol.
#[derive(Debug)]
enum Restored {
    Raft(Box<Machine>),
    Paxos(paxos::setup::RestoredNode),
}

impl RestoredNode {
    /// A handle to the node's locked directory.
    pub fn folder(&self) -> Disk {
        self.stored.0.snapshots.folder()
    }

    /// The identity in the node's directory.
    pub fn identity(&self) -> &Identity {
        self.stored.0.journal.identity()
    }

    /// Starts the node's engine and storage threads, with a window of `window_len` bytes. Returns
    /// the engine, and the channel on which the storage threads report finished jobs.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(
        self,
        window_len: usize,
    ) -> anyhow::Result<(Box<dyn Replica>, UnboundedReceiver<Done>)> {
        let id = self.settings.id;
        let keys = self.stored.1.len();
        let (common, reports) = Common::start(self.stored, self.settings, window_len)?;
        if let Founding::Restoring { members, .. } = &common.founding {
            info!(
                "the restored group takes no write until all of the nodes {members:?} have joined"
            );
        }

        match self.machine {
            Restored::Raft(raft) => {
                let group = raft.group();
                let last = raft.last().index;
                info!("node {id} of group {group}: {keys} keys, log up to entry {last}");
                Ok((Box::new(Engine::new(*raft, common)), reports))
            }
            Restored::Paxos(node) => {
                info!("node {id} of group {}, which agrees by Paxos", node.group);
                Ok((Box::new(paxos::Engine::new(node, common)), reports))
            }
        }
    }
}

/// A summary of a stopped node's journal, with either protocol, for `kv recover`.
#[derive(Debug)]
pub(crate) struct JournalSummary {
    pub(crate) group: GroupId,
    pub(crate) own: raft_core::Identity,
    /// Its role in the membership, such as `Voter`; `None` if the node is about to be removed.
    pub(crate) standing: Option<String>,
    /// The term and the index of its last entry.
    pub(crate) last: (u64, u64),
    /// Its commit index.
    pub(crate) commit: u64,
    /// Its current term.
    pub(crate) term: u64,
}

/// A node whose directory is locked, and whose journal is not read yet.
#[derive(Debug)]
pub struct Located {
    /// Its settings, with the changes that it was given.
    pub settings: Settings,
    /// The node's consensus protocol, as its settings record it.
    pub(crate) kind: Kind,
    pub(crate) directory: DataDirectory,
    /// The settings differ from the stored ones.
    has_changed: bool,
}

/// Finds the node in a data directory, and applies changes to its addresses in memory.
///
/// # Errors
/// A one-line message if the directory holds no node, is in use, or is damaged.
pub fn locate(path: &Path, changes: &Changes) -> anyhow::Result<Located> {
    let directory = DataDirectory::open(path)?;
    let (stored, kind) = Settings::decode(directory.settings()).ok_or_else(|| {
        anyhow!(
            "the settings in {} are damaged; correct the file `addresses` if there is one, or remove \
             this node from its cluster and let it join again with an empty directory",
            directory.shown()
        )
    })?;

    let mut settings = stored.with(changes);
    let has_changed = settings != stored;
    settings.is_moved |= has_changed;
    Ok(Located {
        settings,
        kind,
        directory,
        has_changed,
    })
}

impl Located {
    /// Stores changed addresses, reads the node, and migrates the directory of an earlier release.
    ///
    /// # Errors
    /// A one-line message if the directory is damaged, the disk is full, or an option does not
    /// suit this node.
    pub fn open(mut self, window_len: usize, timing: Timing) -> anyhow::Result<RestoredNode> {
        timing.check()?;
        self.directory.check_not_retired()?;
        if self.has_changed {
            let settings = self.settings.encode(self.kind);
            self.directory.set_settings(settings)?;
        }

        let (machine, index, base, identity) = match self.kind {
            Kind::Raft => {
                let (recovered, index) = self.replay_raft(window_len)?;
                let config = self.settings.config(timing)?;
                let base = recovered.snapshot();
                let raft: Machine =
                    Raft::restore(config, recovered, base.last.index, seed(), Instant::ZERO)
                        .with_context(|| {
                            format!("the journal in {} cannot be used", self.directory.shown())
                        })?;
                let identity = storage::identity(raft.group(), raft.identity());
                (Restored::Raft(Box::new(raft)), index, base, identity)
            }
            Kind::Paxos { group, incarnation } => {
                let (node, index, base) = paxos::setup::replay(
                    &mut self.directory,
                    &self.settings,
                    (group, incarnation),
                    timing,
                )?;
                let identity = storage::identity(node.group, node.own);
                (Restored::Paxos(node), index, base, identity)
            }
        };
        Ok(RestoredNode {
            settings: self.settings,
            stored: self.directory.rebuild(index, base, identity)?,
            machine,
        })
    }

    /// Decides whether a restored or recovered group is a successor or a copy. Call it before
    /// [`open`](Self::open), so that a refusal stores no address.
    ///
    /// # Errors
    /// The node must not start, or its directory has failed.
    pub fn review(&mut self, intent: Option<Intent>, security: &Security) -> anyhow::Result<()> {
        self.directory.check_not_retired()?;
        succession::review(
            self.directory.snapshots().folder().real().clone(),
            &self.settings,
            intent,
            security,
        )
    }

    /// Reads the journal of a Raft node. Returns the recovered log, and the journal's index.
    pub(crate) fn replay_raft(
        &mut self,
        window_len: usize,
    ) -> anyhow::Result<(RecoveredLog, Index)> {
        let mut recovered = Recovered::new(vec![0; window_len])
            .with_context(|| format!("a window of {window_len} bytes"))?;

        // Only the last window has to fit into memory. A record that has a base (the position at
        // which its window begins) needs no earlier record. So after a record that is too large,
        // skip to the next one that has a base.
        let mut too_large = None;
        let index = self.directory.replay(&Records, |record| {
            if too_large.is_none() || Records.base(record).is_some() {
                too_large = match recovered.replay(record) {
                    Err(refusal @ RestoreError::WindowTooSmall { .. }) => Some(refusal),
                    replayed => replayed.map(|()| None)?,
                };
            }
            Ok(())
        })?;
        if let Some(refusal) = too_large {
            let shown = self.directory.shown();
            bail!("the journal in {shown} cannot be used: {refusal}; give a larger --window");
        }
        Ok((recovered, index))
    }
}

/// The state that replaying a Raft journal yields.
type RecoveredLog = Recovered<Vec<u8>, MEMBERS_MAX>;

#[test]
fn a_long_start_does_not_count_as_a_stalled_disk() {
    let root = tempfile::tempdir().unwrap();
    let (settings, _) = Settings::decode(b"1 127.0.0.1:1 127.0.0.1:2").unwrap();
    init(root.path(), &settings, Protocol::Raft).unwrap();
    let located = locate(root.path(), &Changes::default()).unwrap();
    let member = located.open(SMALL_WINDOW_BYTES, Timing::DEFAULT).unwrap();
    let since_loaded = crate::base::watch::Watch::start();
    let (engine, _) = member.start(SMALL_WINDOW_BYTES).unwrap();
    assert!(engine.common().watch.elapsed() <= since_loaded.elapsed());
}

#[test]
fn a_volume_with_only_lost_and_found_counts_as_empty() {
    let root = tempfile::tempdir().unwrap();
    let (settings, _) = Settings::decode(b"1 127.0.0.1:1 127.0.0.1:2").unwrap();
    std::fs::create_dir(root.path().join("lost+found")).unwrap();
    init(root.path(), &settings, Protocol::Raft).unwrap();
    let located = locate(root.path(), &Changes::default()).unwrap();
    located.open(SMALL_WINDOW_BYTES, Timing::DEFAULT).unwrap();
}
