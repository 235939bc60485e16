//! Creates the data directory of a Paxos node, and restores the node from it.
//!
//! [`replicate::setup`](crate::replicate::setup) calls these functions for groups that use Paxos.
//! The directory has the same files as a Raft node's. Each record of the *journal* (the write-ahead
//! log) begins with the state that a restart needs first: the members, and the last snapshot
//! received. The node's promise and its *votes* (accepted entries) follow.
//!
//! An *epoch* is a period of fixed membership, and the *map* is the replicated key-value state. An
//! *incarnation* is a random number that tells a node from earlier ones with the same id.

use anyhow::{Context, anyhow};
use clocks::Instant;
use paxos_core::Ballot;
use paxos_core::multi::{Entry, Slot};
use quorum::NodeId;
use raft_core::{GroupId, Identity, Incarnation, Snapshot};

use super::batch::{self, Batch};
use super::format::Records;
use super::machine::{self, Machine, blank_log};
use super::state::{Members, State};
use crate::base::version::Version;
use crate::io::settings::{Kind, Settings, Timing};
use crate::io::storage::{self, DataDirectory, Format, Index, NewDirectory};
use crate::replicate::setup::JournalSummary;
use crate::state::operation::version_of;

/// A Paxos node as restored from its data directory, from which an engine is created.
#[derive(Debug)]
pub struct RestoredNode {
    /// This node's id and incarnation.
    pub(crate) own: Identity,
    pub(crate) group: GroupId,
    pub(super) state: State,
    /// `paxos-core`'s state machine, with the replayed promise and votes.
    pub(super) machine: Box<Machine>,
    /// The first slot of the current epoch that the journal has.
    pub(super) epoch_start: u64,
    /// The latest version of an operation in the log.
    pub(super) version: Version,
    pub(super) timing: Timing,
}

impl RestoredNode {
    /// Summarises the node's journal in Raft's terms. The term of its last entry is the highest
    /// ballot in which it has voted.
    pub(crate) fn journal_summary(&self) -> JournalSummary {
        let member = self.state.members.find(self.own.node);
        let highest = self.votes().map(|(ballot, _)| ballot).max();
        // After a membership change the node may not have voted in its epoch yet.
        let term = |ballot: Option<Ballot>| machine::term_at(&self.state.members, ballot);
        JournalSummary {
            group: self.group,
            own: self.own,
            standing: member.map(|member| format!("{:?}", member.standing)),
            last: (term(highest), self.machine.window().end.number()),
            commit: self.machine.chosen().number(),
            term: term(self.machine.ballot()),
        }
    }

    /// The accepted entries that the machine holds in memory, each with its ballot.
    fn votes(&self) -> impl Iterator<Item = (Ballot, &Entry<Batch>)> {
        let window = self.machine.window();
        let slots = (window.start.number()..window.end.number()).map(Slot::new);
        slots.filter_map(|slot| self.machine.vote(slot))
    }

    /// The operations of all accepted entries after the stored map, whether they are decided or
    /// not.
    pub(crate) fn operations(&self) -> impl Iterator<Item = &[u8]> {
        self.votes().flat_map(|(_, entry)| batch::operations(entry))
    }

    /// Encodes the first record of a new group whose only member is this node, and whose map is
    /// `snapshot`.
    pub(crate) fn record_of_founder(&self, snapshot: Snapshot) -> Vec<u8> {
        let members = Members::bootstrap(self.own.node, self.own.incarnation.value());
        let mut record = Vec::new();
        State { members, snapshot }.encode(&mut record);
        record
    }
}

/// Creates the data directory of a group's first node.
///
/// `seed` is a random number, which becomes the group's id and yields the node's incarnation.
/// `snapshot` is the saved map that the group begins with; one of size 0 stands for an empty map.
///
/// # Errors
/// The file system's error.
pub fn bootstrap(
    directory: &NewDirectory,
    settings: &Settings,
    seed: u64,
    snapshot: Snapshot,
) -> anyhow::Result<()> {
    let incarnation = incarnation_from(seed);
    let members = Members::bootstrap(NodeId::new(settings.id), incarnation);
    create(
        directory,
        settings,
        seed,
        incarnation,
        State { members, snapshot },
    )
}

/// Creates the data directory of a node that will join a group, and returns its incarnation.
///
/// # Errors
/// The file system's error.
pub fn join(
    directory: &NewDirectory,
    settings: &Settings,
    group: GroupId,
    seed: u64,
) -> anyhow::Result<u32> {
    let incarnation = incarnation_from(seed);
    create(
        directory,
        settings,
        group.value(),
        incarnation,
        State::default(),
    )?;
    Ok(incarnation)
}

/// Derives a nonzero incarnation from the low bits of `seed`. Another incarnation of the same id is
/// unlikely to have it.
fn incarnation_from(seed: u64) -> u32 {
    (seed as u32).max(1)
}

/// Writes the identity, the settings and the first record, which holds only `state`.
fn create(
    directory: &NewDirectory,
    settings: &Settings,
    group: u64,
    incarnation: u32,
    state: State,
) -> anyhow::Result<()> {
    let mut record = Vec::new();
    state.encode(&mut record);
    let own = Identity::new(NodeId::new(settings.id), Incarnation::new(incarnation));
    let identity = storage::identity(GroupId::new(group), own);
    let settings = settings.encode(Kind::Paxos { group, incarnation });
    directory.create(&identity, &settings, &record)
}

/// Reads the journal without changing any file. Returns the node, the journal's index, and the
/// position in the log at which the stored map ends.
pub(crate) fn replay(
    directory: &mut DataDirectory,
    settings: &Settings,
    (group, incarnation): (u64, u32),
    timing: Timing,
) -> anyhow::Result<(RestoredNode, Index, Snapshot)> {
    let mut recovered = blank_log();
    let mut state = State::default();
    let mut version = Version::FIRST;
    let mut base = Snapshot::default();
    let mut epoch_start = 0;

    let index = directory.replay(&Records, |record| {
        let (recorded, rest) = State::take(record).context("a record is invalid")?;
        base = Records.base(record).unwrap_or_default().snapshot;
        if recorded.members.epoch() > state.members.epoch() {
            // Promises and votes of one epoch mean nothing in the next.
            recovered = blank_log();
            epoch_start = base.last.index.value();
        }
        state = recorded;
        // A new node's first record has only the state.
        if !rest.is_empty() {
            recovered.replay(rest).map_err(|error| anyhow!(error))?;
            version = version.max(version_in(record));
        }
        Ok(())
    })?;

    // The restored map will contain all slots before the base of the last record.
    let applied = Slot::new(base.last.index.value());
    let own = Identity::new(NodeId::new(settings.id), Incarnation::new(incarnation));
    let machine = machine::restore(
        recovered,
        (&state.members, applied),
        own.node,
        Instant::ZERO,
        timing,
    )
    .with_context(|| format!("the journal in {} cannot be used", directory.shown()))?;
    let node = RestoredNode {
        own,
        group: GroupId::new(group),
        state,
        machine,
        epoch_start,
        version,
        timing,
    };
    Ok((node, index, base))
}

/// Returns the latest version of an operation in a record. The node may have to send these
/// operations to peers before it has applied any of them.
fn version_in(record: &[u8]) -> Version {
    let mut version = Version::FIRST;
    Records.entries(record, &mut |_, entry| {
        Records.operations(entry, &mut |operation| {
            version = version.max(version_of(operation))
        });
    });
    version
}
