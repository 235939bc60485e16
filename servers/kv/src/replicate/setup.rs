//! The data directory of a new node: founding a group, joining one, and finding a node again.

mod admission;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use clocks::Instant;
use raft_core::error::RestoreError;
use raft_core::{GroupId, RECORD_HEADER_BYTES_MAX, Raft, Recovered, Snapshot};

use crate::base::endpoint::Endpoint;
use crate::base::protection::Protection;
use crate::base::protocol::Protocol;
use crate::io::access::Access;
use crate::io::settings::{self, Changes, Kind, Settings, fit_for_leases, seed};
use crate::io::storage::{self, FILE_NAME, Journal, Snapshots, start_record};
use crate::replicate::engine::machine::{MEMBERS_MAX, Machine};
use crate::replicate::paxos;
use crate::state::store::Store;
use admission::{Denied, ask_admission, ask_group};

/// A window that is just large enough to write the first record.
pub(crate) const SMALL_WINDOW_BYTES: usize = 64 * 1024;

/// Founds a group: makes the data directory of its first node.
///
/// # Errors
/// One line that says why not; nothing was changed.
pub fn init(directory: &Path, settings: &Settings, protocol: Protocol) -> anyhow::Result<()> {
    let made = make_directory(directory)?;
    if protocol == Protocol::Paxos {
        let founded = paxos::setup::found(directory, settings, seed(), Snapshot::default());
        let founded = founded.and_then(|()| settings.note_announced(directory));
        return founded.inspect_err(|_| made.undo());
    }
    let window = vec![0; SMALL_WINDOW_BYTES];
    let raft: Machine = Raft::found(settings.config(None)?, window, seed(), Instant::ZERO)?;
    let created = create(directory, settings, raft);
    let created = created.and_then(|()| settings.note_announced(directory));
    created.inspect_err(|_| made.undo())
}

/// Joins the group that serves clients at `member`.
///
/// # Errors
/// One line that says why not; if the group refused, nothing was changed.
pub async fn join(
    directory: &Path,
    settings: &Settings,
    member: &Endpoint,
    access: &Access,
) -> anyhow::Result<()> {
    let made = make_directory(directory)?;
    let undo = |_: &anyhow::Error| made.undo();
    let group = ask_group(member, access).await;
    let (group, protocol) = group.inspect_err(undo)?;
    // Before anybody hears of this life of the node, it is on the disk.
    let incarnation = match protocol {
        Protocol::Raft => join_by_raft(directory, settings, group),
        Protocol::Paxos => paxos::setup::join(directory, settings, group, seed()),
    };
    let incarnation = incarnation.inspect_err(undo)?;
    settings.note_announced(directory).inspect_err(undo)?;
    match ask_admission(member, settings, incarnation, access).await {
        Ok(()) => Ok(()),
        Err(Denied::Refused(text)) => {
            made.undo();
            bail!("the group does not let this node in: {text}")
        }
        Err(Denied::Unknown(text)) => bail!(
            "no clear answer from the group ({text}); if `RAFT.STATUS` names node {} there, `kv serve` \
             will do, else remove {} and join again",
            settings.id,
            directory.display()
        ),
    }
}

fn join_by_raft(directory: &Path, settings: &Settings, group: GroupId) -> anyhow::Result<u32> {
    let window = vec![0; SMALL_WINDOW_BYTES];
    let config = settings.config(None)?;
    let raft: Machine = Raft::join(config, group, window, seed(), Instant::ZERO)?;
    let incarnation = raft.identity().incarnation.value();
    create(directory, settings, raft)?;
    Ok(incarnation)
}

/// What `make_directory` did, to be undone if the rest fails.
pub(crate) struct Made {
    directory: PathBuf,
    is_new: bool,
}

impl Made {
    pub(crate) fn undo(&self) {
        // As far as possible: the reason why is already on its way to the user.
        for name in [FILE_NAME, settings::FILE_NAME] {
            let _ = fs::remove_file(self.directory.join(name));
        }
        if self.is_new {
            let _ = fs::remove_dir(&self.directory);
        }
    }
}

pub(crate) fn make_directory(directory: &Path) -> anyhow::Result<Made> {
    let shown = directory.display();
    let is_new = match fs::read_dir(directory) {
        Ok(mut entries) => match entries.next() {
            None => false,
            Some(_) if directory.join(FILE_NAME).exists() => {
                bail!(
                    "{shown} has the data of a node already: run it with `kv serve --dir {shown}`"
                )
            }
            Some(_) => bail!("{shown} is not empty"),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let made = storage::directory::make(directory);
            made.with_context(|| format!("cannot make {shown}"))?;
            true
        }
        Err(error) => return Err(error).with_context(|| format!("cannot read {shown}")),
    };
    Ok(Made {
        directory: directory.to_owned(),
        is_new,
    })
}

/// Stores the first record of a new machine.
fn create(directory: &Path, settings: &Settings, raft: Machine) -> anyhow::Result<()> {
    Journal::create(directory, &settings.encode(), &mut first_record(raft)?)
}

/// The record with which a machine begins.
pub(crate) fn first_record(mut raft: Machine) -> anyhow::Result<Vec<u8>> {
    let write = raft.poll_persist();
    let write = write.ok_or_else(|| anyhow!("a new node has nothing to store"))?;
    let mut record = Vec::new();
    start_record(&mut record);
    let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
    for part in write.record(&mut scratch) {
        record.extend_from_slice(part);
    }
    Ok(record)
}

/// A node as it was found on the disk.
#[derive(Debug)]
pub enum Member {
    /// Its group agrees by Raft.
    Raft(Box<Found>),
    /// Its group agrees by Paxos.
    Paxos(Settings, Box<paxos::setup::Found>),
}

/// Finds the node in a data directory, whichever protocol it was made for.
///
/// # Errors
/// One line that says what is wrong: no node, in use, damaged, an option that is not for it.
pub fn open(directory: &Path, window_len: usize, drift: Option<u32>) -> anyhow::Result<Member> {
    let (settings, kind) = decode(directory, &Journal::settings(directory)?)?;
    let Kind::Paxos { group, life } = kind else {
        return find(directory, window_len, drift).map(|found| Member::Raft(Box::new(found)));
    };
    let drift = fit_for_leases(drift)?;
    let found = paxos::setup::find(directory, &settings, group, life, drift)?;
    Ok(Member::Paxos(settings, Box::new(found)))
}

fn decode(directory: &Path, settings: &[u8]) -> anyhow::Result<(Settings, Kind)> {
    let decoded = Settings::decode(settings);
    let (mut settings, kind) =
        decoded.ok_or_else(|| anyhow!("the settings in {} make no sense", directory.display()))?;
    settings.amend(directory)?;
    Ok((settings, kind))
}

/// Moves the node in a data directory: it listens elsewhere, or tells others so, from now on.
///
/// # Errors
/// What is wrong with the directory or an address; nothing was changed.
pub fn relocate(
    directory: &Path,
    changes: &Changes,
    protection: &Protection,
) -> anyhow::Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let (settings, _) = decode(directory, &Journal::settings(directory)?)?;
    let moved = settings.with(changes);
    if moved == settings {
        return Ok(());
    }
    moved.check(protection)?;
    moved.note(directory)
}

/// A node whose group agrees by Raft, as it was found on the disk.
#[derive(Debug)]
pub struct Found {
    /// What it was made with.
    pub settings: Settings,
    /// Its Raft node.
    pub raft: Machine,
    /// The map as the node's snapshot has it.
    pub store: Store,
    /// Where it stores things.
    pub journal: Journal,
    /// Its snapshots.
    pub snapshots: Snapshots,
}

/// Finds the Raft node in a data directory.
///
/// # Errors
/// One line that says what is wrong: no node, in use, damaged.
pub fn find(directory: &Path, window_len: usize, drift: Option<u32>) -> anyhow::Result<Found> {
    let Stored {
        settings,
        recovered,
        journal,
    } = read(directory, window_len)?;
    let snapshots = Snapshots::new(directory.to_owned());
    let snapshot = recovered.snapshot();
    let store = match snapshot.last.index.value() {
        0 => Store::default(),
        _ => snapshots.load(&snapshot)?,
    };
    snapshots.clean_up(&snapshot);
    let applied = snapshot.last.index;
    let raft = Raft::restore(
        settings.config(drift)?,
        recovered,
        applied,
        seed(),
        Instant::ZERO,
    )
    .with_context(|| format!("the journal in {} cannot be used", directory.display()))?;
    Ok(Found {
        settings,
        raft,
        store,
        journal,
        snapshots,
    })
}

/// What the journal in a data directory holds.
pub(crate) struct Stored {
    pub(crate) settings: Settings,
    pub(crate) recovered: Memory,
    pub(crate) journal: Journal,
}

/// What a machine is restored from.
type Memory = Recovered<Vec<u8>, MEMBERS_MAX>;

/// Reads the journal in a data directory, which belongs to this process from then on.
pub(crate) fn read(directory: &Path, window_len: usize) -> anyhow::Result<Stored> {
    let (_, kind) = decode(directory, &Journal::settings(directory)?)?;
    if kind != Kind::Raft {
        bail!(
            "the node in {} is not of a group that agrees by Raft",
            directory.display()
        );
    }
    let mut recovered = Recovered::new(vec![0; window_len])
        .with_context(|| format!("a window of {window_len} bytes"))?;
    let mut refused = None;
    let opened = Journal::open(directory, |record| {
        recovered.replay(record).map_err(|refusal| {
            refused = Some(refusal);
            anyhow!(refusal)
        })
    });
    let opened = match (opened, refused) {
        (Err(_), Some(refusal)) => {
            let shown = directory.display();
            let hint = match refusal {
                RestoreError::WindowTooSmall { .. } => "; give a larger --window",
                _ => "",
            };
            Err(anyhow!(
                "the journal in {shown} cannot be used: {refusal}{hint}"
            ))
        }
        (opened, _) => opened,
    };
    let (journal, settings) = opened?;
    let (settings, _) = decode(directory, &settings)?;
    Ok(Stored {
        settings,
        recovered,
        journal,
    })
}
