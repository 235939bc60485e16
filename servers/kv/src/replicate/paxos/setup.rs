//! The data directory of a Paxos node.
//!
//! Its journal holds the same as a Raft node's. Each record begins with the state that a restart
//! needs first: the members, and the last snapshot received.

use anyhow::{Context, anyhow};
use clocks::Instant;
use paxos_core::Ballot;
use paxos_core::multi::{Entry, Slot};
use quorum::NodeId;
use raft_core::{GroupId, Identity, Incarnation, Snapshot};

use super::batch::Batch;
use super::format::Records;
use super::machine::{self, Machine, Memory, with_room};
use super::state::{Seats, State};
use crate::base::version::Version;
use crate::io::settings::{Kind, Settings, Timing};
use crate::io::storage::{self, DataDirectory, Format, Index, NewDirectory, Opened};
use crate::replicate::setup::Survivor;
use crate::state::operation::version_of;
use crate::state::store::Store;

/// What an engine begins with.
#[derive(Debug)]
pub struct Member {
    pub(super) own: Identity,
    pub(super) group: GroupId,
    pub(super) state: State,
    pub(super) machine: Box<Machine>,
    /// The first slot of its epoch that the journal has.
    pub(super) epoch_start: u64,
    /// That of the latest operation in the log.
    pub(super) version: Version,
    pub(super) timing: Timing,
}

impl Member {
    /// Its group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// What the node holds, in the terms of a Raft survivor. Its last term is its highest ballot.
    pub(crate) fn survivor(&self) -> Survivor {
        let seat = self.state.seats.find(self.own.node);
        let highest = self.votes().map(|(ballot, _)| ballot).max();
        // After a change of members the node may have no vote in its epoch yet.
        let term = |ballot: Option<Ballot>| machine::term_at(&self.state.seats, ballot);
        Survivor {
            group: self.group,
            own: self.own,
            standing: seat.map(|seat| format!("{:?}", seat.standing)),
            last: (term(highest), self.machine.window().end.number()),
            commit: self.machine.chosen().number(),
            term: term(self.machine.ballot()),
        }
    }

    fn votes(&self) -> impl Iterator<Item = (Ballot, &Entry<Batch>)> {
        let window = self.machine.window();
        let slots = (window.start.number()..window.end.number()).map(Slot::new);
        slots.filter_map(|slot| self.machine.vote(slot))
    }

    /// The operations of all its votes behind the stored map, whether they are decided or not.
    pub(crate) fn operations(&self) -> impl Iterator<Item = &[u8]> {
        let batches = self.votes().filter_map(|(_, entry)| match entry {
            Entry::Command(batch) => batch.read(),
            Entry::Noop | Entry::Stop(_) => None,
        });
        batches.flat_map(|(_, operations)| operations)
    }

    /// The first record of a group in which this node is alone, and which begins with `snapshot`.
    pub(crate) fn record_of_founder(&self, snapshot: Snapshot) -> Vec<u8> {
        let seats = Seats::of_founder(self.own.node, self.own.incarnation.value());
        let mut record = Vec::new();
        State { seats, snapshot }.encode(&mut record);
        record
    }
}

/// Creates the data directory of a group's bootstrap node.
///
/// `snapshot` is the saved map that it begins with, if it has a size.
///
/// # Errors
/// The file system's error.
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
    let life = incarnation(seed);
    create(directory, settings, group.value(), life, State::default())?;
    Ok(life)
}

/// A number that another incarnation of the same id is unlikely to have.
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
    mut directory: DataDirectory,
    settings: &Settings,
    group: u64,
    life: u32,
    timing: Timing,
) -> anyhow::Result<(Member, (Opened, Store))> {
    let (member, index, base) = replay(&mut directory, settings, (group, life), timing)?;
    let identity = storage::identity(member.group, member.own);
    Ok((member, directory.rebuild(index, base, identity)?))
}

/// Reads the journal, and also returns the map's position. It changes no file.
pub(crate) fn replay(
    directory: &mut DataDirectory,
    settings: &Settings,
    (group, life): (u64, u32),
    timing: Timing,
) -> anyhow::Result<(Member, Index, Snapshot)> {
    with_room(|| read(directory, settings, group, life, timing))?
}

fn read(
    directory: &mut DataDirectory,
    settings: &Settings,
    group: u64,
    life: u32,
    timing: Timing,
) -> anyhow::Result<(Member, Index, Snapshot)> {
    let mut memory = Memory::blank();
    let mut state = State::default();
    let mut version = Version::FIRST;
    let (mut base, mut epoch_start) = (Snapshot::default(), 0);
    let index = directory.replay(&Records, |record| {
        let (known, rest) = State::take(record).context("a record is invalid")?;
        base = Records.base(record).unwrap_or_default().snapshot;
        if known.seats.epoch() > state.seats.epoch() {
            // What the members of an epoch have promised means nothing in the next.
            memory = Memory::blank();
            epoch_start = base.last.index.value();
        }
        state = known;
        match rest {
            [] => Ok(()),
            rest => {
                memory.replay(rest).map_err(|error| anyhow!(error))?;
                version = version.max(version_in(record));
                Ok(())
            }
        }
    })?;
    let applied = Slot::new(base.last.index.value());
    let own = Identity::new(NodeId::new(settings.id), Incarnation::new(life));
    let machine = machine::restore(
        memory,
        (&state.seats, applied),
        own.node,
        Instant::ZERO,
        timing,
    )
    .with_context(|| format!("the journal in {} cannot be used", directory.shown()))?;
    let member = Member {
        own,
        group: GroupId::new(group),
        state,
        machine,
        epoch_start,
        version,
        timing,
    };
    Ok((member, index, base))
}

/// That of the latest operation in a record of the machine. The node may be asked for all of them before it has applied any.
fn version_in(record: &[u8]) -> Version {
    let mut version = Version::FIRST;
    Records.entries(record, &mut |_, entry| {
        Records.operations(entry, &mut |it| version = version.max(version_of(it)));
    });
    version
}
