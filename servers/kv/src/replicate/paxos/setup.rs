//! The data directory of a Paxos node. Its journal holds what one of Raft does, and each record begins with the state
//! that a restart needs first: the members, and which snapshot counts.

use anyhow::{Context, anyhow};
use clocks::{Canonical, DecodeError, Instant};
use paxos_core::Ballot;
use paxos_core::multi::{Entry, Slot};
use quorum::NodeId;
use raft_core::{GroupId, Identity, Incarnation, Snapshot};

use super::batch::{self, Batch};
use super::machine::{self, Machine, Memory, with_room};
use super::state::{Seats, State};
use crate::base::version::Version;
use crate::io::settings::{Kind, Settings};
use crate::io::storage::{self, DataDirectory, Journal, NewDirectory, Snapshots};
use crate::state::store::Store;

/// A node as it was found on the disk.
#[derive(Debug)]
pub struct Found {
    /// Who it is, and what it holds.
    pub member: Member,
    /// Where it stores things.
    pub journal: Journal,
    /// Its snapshots.
    pub snapshots: Snapshots,
}

/// What an engine begins with.
#[derive(Debug)]
pub struct Member {
    pub(super) own: Identity,
    pub(super) group: GroupId,
    pub(super) state: State,
    pub(super) machine: Box<Machine>,
    pub(super) store: Store,
    /// That of the latest operation in the log.
    pub(super) version: Version,
    pub(super) drift: Option<u32>,
}

impl Member {
    /// Its group.
    pub fn group(&self) -> GroupId {
        self.group
    }
}

/// Makes the data directory of a node that founds a group.
///
/// `snapshot` is the saved map that it begins with, if it has a size.
///
/// # Errors
/// What the file system says.
pub fn found(
    directory: &NewDirectory,
    settings: &Settings,
    seed: u64,
    snapshot: Snapshot,
) -> anyhow::Result<()> {
    let life = incarnation(seed);
    let seats = Seats::of_founder(NodeId::new(settings.id), life);
    create(directory, settings, seed, life, State { seats, snapshot })
}

/// Makes the data directory of a node that wants to join a group. Returns which life of its id it is.
///
/// # Errors
/// What the file system says.
pub fn join(
    directory: &NewDirectory,
    settings: &Settings,
    group: GroupId,
    seed: u64,
) -> anyhow::Result<u32> {
    let life = incarnation(seed);
    create(directory, settings, group.value(), life, State::default())?;
    Ok(life)
}

/// A number that another life of the same id hardly has.
fn incarnation(seed: u64) -> u32 {
    let [.., a, b, c, d] = seed.to_be_bytes();
    u32::from_be_bytes([a, b, c, d]).max(1)
}

fn create(
    directory: &NewDirectory,
    settings: &Settings,
    group: u64,
    life: u32,
    state: State,
) -> anyhow::Result<()> {
    let mut record = Vec::new();
    state.encode(&mut record);
    let own = Identity::new(NodeId::new(settings.id), Incarnation::new(life));
    let identity = storage::identity(GroupId::new(group), own);
    let settings = settings.encode(Kind::Paxos { group, life });
    directory.create(&identity, &settings, &record)
}

/// Finds the node in a data directory.
///
/// # Errors
/// One line that says what is wrong: in use, damaged.
pub fn find(
    directory: DataDirectory,
    settings: &Settings,
    group: u64,
    life: u32,
    drift: Option<u32>,
) -> anyhow::Result<Found> {
    with_room(|| read(directory, settings, group, life, drift))?
}

fn read(
    mut directory: DataDirectory,
    settings: &Settings,
    group: u64,
    life: u32,
    drift: Option<u32>,
) -> anyhow::Result<Found> {
    let mut memory = Memory::blank();
    let mut state = State::default();
    let mut version = Version::FIRST;
    directory.replay(|record| {
        let (known, rest) = State::take(record).context("a record makes no sense")?;
        if known.seats.epoch() > state.seats.epoch() {
            // What the members of an epoch have promised means nothing in the next.
            memory = Memory::blank();
        }
        state = known;
        match rest {
            [] => Ok(()),
            rest => {
                memory.replay(rest).map_err(|error| anyhow!(error))?;
                version = version.max(version_in(rest));
                Ok(())
            }
        }
    })?;
    let snapshots = directory.snapshots();
    let store = match state.snapshot.size {
        0 => Store::default(),
        _ => snapshots.load(&state.snapshot)?,
    };
    let own = Identity::new(NodeId::new(settings.id), Incarnation::new(life));
    let machine = machine::restore(memory, &state, own.node, Instant::ZERO, drift)
        .with_context(|| format!("the journal in {} cannot be used", directory.shown()))?;
    // First, because a migration needs room.
    snapshots.clean_up(&state.snapshot);
    let journal = directory.into_journal(storage::identity(GroupId::new(group), own))?;
    let member = Member {
        own,
        group: GroupId::new(group),
        state,
        machine,
        store,
        version,
        drift,
    };
    Ok(Found {
        member,
        journal,
        snapshots,
    })
}

/// That of the latest operation in a record of the machine. The node may be asked for all of them before it has applied any.
fn version_in(record: &[u8]) -> Version {
    // Behind the promise and two slots.
    let mut votes = record.get(24..).unwrap_or_default();
    let mut version = Version::FIRST;
    while let Ok((entry, rest)) = take_entry(votes) {
        version = version.max(batch::version(&entry));
        votes = rest;
    }
    version
}

fn take_entry(vote: &[u8]) -> Result<(Entry<Batch>, &[u8]), DecodeError> {
    let (_, rest) = Slot::take(vote)?;
    let (_, rest) = Ballot::take(rest)?;
    Entry::take(rest)
}
