//! `kv recover`: disaster recovery after the permanent loss of a majority.
//!
//! The data of one surviving node (the *survivor*) can bootstrap a new group.
//! [`raft_core::Raft::recover`] describes which writes that may lose or resurrect. The command runs
//! offline on a stopped node's data directory, and atomically replaces the contents of its journal,
//! the write-ahead log. A crash leaves either the old node or the new one. With Paxos it may also
//! leave a node that asks for the command to be run again.
//!
//! [`losses`] and [`salvage`] only read the node. In all functions, `window_len` is the size of the
//! in-memory log in bytes, as for `kv serve --window`.

use core::fmt::Write;
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use clocks::Instant;
use node_io::{file, peer};
use raft_core::{EntryId, EntryKind, GroupId, LogIndex, Raft, Snapshot, Term};

use super::restore::{forget_members, is_replaced_explicitly, predecessor};
use crate::io::settings::{Changes, Kind, Timing, seed};
use crate::io::storage::history::{self, Succession};
use crate::io::storage::{self, AMNESIA, Failure, Index};
use crate::replicate::engine::machine::Machine;
use crate::replicate::paxos;
use crate::replicate::setup::{self, JournalSummary, Located, first_record};
use crate::state::archive;
use crate::state::operation::Operation;
use crate::state::store::Store;

/// Whether the operator accepts the data loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// The command goes ahead.
    Given,
    /// Nothing is changed. The command only reports.
    Withheld,
}

/// A stopped node whose journal has been read.
struct StoppedNode {
    /// The node's settings and its locked data directory.
    node: Located,
    survivor: JournalSummary,
    /// The index of the journal's contents, with which the map is rebuilt.
    index: Index,
    /// The log position up to which the map can be built from storage. `log` continues from there.
    base: Snapshot,
    log: Log,
}

/// The node's log entries after `base`.
enum Log {
    /// The Raft node, already turned in memory into the only member of a new group.
    Raft(Box<Machine>),
    Paxos(paxos::setup::RestoredNode),
}

impl StoppedNode {
    /// Opens the data directory and replays its journal.
    fn read(directory: &Path, window_len: usize) -> anyhow::Result<Self> {
        let mut node = setup::locate(directory, &Changes::default())?;
        let unrecoverable = || format!("{} cannot be recovered", directory.display());
        let (survivor, index, base, log) = match node.kind {
            Kind::Raft => {
                let (recovered, index) = node.replay_raft(window_len)?;
                let survivor = summary_of(&recovered.survivor().with_context(unrecoverable)?);
                let base = recovered.snapshot();
                let config = node.settings.config(Timing::DEFAULT)?;
                let raft = Raft::recover(config, recovered, base.last.index, seed(), Instant::ZERO);
                let raft = raft.with_context(unrecoverable)?;
                (survivor, index, base, Log::Raft(Box::new(raft)))
            }
            Kind::Paxos { group, incarnation } => {
                let (member, index, base) = paxos::setup::replay(
                    &mut node.directory,
                    &node.settings,
                    (group, incarnation),
                    Timing::DEFAULT,
                )?;
                let survivor = member.journal_summary();
                // `last` is the term and the index of the last entry.
                ensure!(
                    survivor.last.1 > 0,
                    "{}: it has no entry of its group",
                    unrecoverable()
                );
                (survivor, index, base, Log::Paxos(member))
            }
        };
        Ok(Self {
            node,
            survivor,
            index,
            base,
            log,
        })
    }

    /// The map with all entries of the log applied, as a recovery would leave it.
    fn whole_map(&self) -> anyhow::Result<Store> {
        let (_, mut store) = self.node.directory.read_map(&self.index, self.base)?;
        self.log.replay(self.base, &mut store)?;
        Ok(store)
    }
}

impl Log {
    /// Applies all entries after `base` to `store`, whether they are committed or not.
    fn replay(&self, base: Snapshot, store: &mut Store) -> anyhow::Result<()> {
        let operations: Vec<&[u8]> = match self {
            Self::Raft(raft) => {
                let indexes = (base.last.index.value() + 1..).map(LogIndex::new);
                let entries = indexes.map_while(|index| raft.entry(index));
                let commands = entries.filter(|entry| entry.kind == EntryKind::Command);
                commands.map(|entry| entry.payload).collect()
            }
            Self::Paxos(member) => member.operations().collect(),
        };
        for operation in operations {
            store.replay(&Operation::decode(operation)?);
        }
        Ok(())
    }
}

/// Converts Raft's description of a survivor into the one that both protocols share.
fn summary_of(raft: &raft_core::Survivor) -> JournalSummary {
    JournalSummary {
        group: raft.group,
        own: raft.identity,
        standing: raft.standing.map(|standing| format!("{standing:?}")),
        last: (raft.last.term.value().into(), raft.last.index.value()),
        commit: raft.commit.value(),
        term: raft.term.value().into(),
    }
}

/// Returns a text that describes which data a recovery from the node in this directory would lose.
/// It changes nothing.
///
/// # Errors
/// The node cannot be read or recovered.
pub fn losses(directory: &Path, window_len: usize) -> anyhow::Result<String> {
    let store = StoppedNode::read(directory, window_len)?.whole_map()?;
    let mut text = format!(
        "a recovery keeps the {} keys of this node, and loses all writes that it lacks, even \
         acknowledged ones\n",
        store.len()
    );
    let Some(shard) = store.shard() else {
        return Ok(text
            + "this node is in no cluster of shards; if its group joined or created one later, it \
               serves all slots beside that cluster, and its writes never reach it\n");
    };

    // A recovered shard waits only for the shards that it knows, and the survivor may be out of
    // date.
    let known = Vec::from_iter(shard.peers().map(|peer| peer.id.to_string()));
    match &known[..] {
        [] => write!(text, "it knows no other shard, so it serves at once")?,
        _ => write!(text, "it waits only for these shards: {}", known.join(", "))?,
    }
    Ok(text
        + "; if a shard that was added later has taken slots from it, writes to those slots are \
           deleted when the two meet, so keep clients away until `kv cluster status` at another \
           shard shows each slot once\n\
           slots that arrived after its last entry lose their keys, and need `kv cluster adopt`\n")
}

/// Writes the node's whole map as a backup file, and returns a summary line. It changes nothing
/// else.
///
/// # Errors
/// The node cannot be read, or the file cannot be created.
pub fn salvage(directory: &Path, window_len: usize, path: &Path) -> anyhow::Result<String> {
    let stopped = StoppedNode::read(directory, window_len)?;
    let mut store = stopped.whole_map()?;
    let (term, index) = stopped.survivor.last;
    let term = Term::new(u32::try_from(term).unwrap_or(u32::MAX));
    let last = EntryId::new(LogIndex::new(index), term);
    archive::write(path, stopped.survivor.group.value(), last, &mut store)?;
    Ok(format!(
        "{} holds the {} keys of this node; `kv export` prints them, and `kv restore` serves them",
        path.display(),
        store.len()
    ))
}

/// Returns a report on the state of the node in this directory. With consent, also makes the node
/// the only member of a new group.
///
/// `replace` is the value of `--replace`: the id of the old group, whose members are then stopped
/// even if this node gets another address.
///
/// # Errors
/// The reason, in one line. Nothing was changed, unless the error says that the outcome is not
/// known: then the disk failed while the new group was written, and the directory holds the old
/// node or the new one.
pub fn recover(
    directory: &Path,
    window_len: usize,
    consent: Consent,
    replace: Option<u64>,
) -> anyhow::Result<String> {
    let shown = directory.display();
    let StoppedNode {
        node,
        survivor,
        index,
        base,
        log,
    } = StoppedNode::read(directory, window_len)?;
    let is_explicit = is_replaced_explicitly(replace, survivor.group.value())?;
    let mut report = describe(&survivor);
    if consent == Consent::Withheld {
        writeln!(
            report,
            "nothing was changed; --accept-data-loss recovers from this state"
        )?;
        return Ok(report);
    }

    // Rebuild the map as of `base`, and open the journal for writing.
    let former = storage::identity(survivor.group, survivor.own);
    let rebuilt = node.directory.rebuild(index, base, former);
    let (mut opened, mut store) =
        rebuilt.with_context(|| format!("the snapshot in {shown} cannot be used"))?;
    let mut save = |store: &mut Store, last: EntryId| {
        opened.journal.release_space();
        let saved = opened.snapshots.save(&store.freeze(), last);
        saved.with_context(|| format!("cannot save a snapshot in {shown}"))
    };

    // The new journal will lack the entries up to `base`, so a snapshot has to cover them.
    if matches!(log, Log::Raft(_)) && opened.snapshot.last.index < base.last.index {
        save(&mut store, base.last)?;
    }
    log.replay(base, &mut store)?;

    let mut predecessor = predecessor(survivor.group.value(), &store, survivor.last);
    // The map of a group that has not run yet has no addresses, so add at least this node's.
    predecessor.addresses.push(node.settings.peer().to_string());

    // At another address, a recovered shard may be a copy that the other shards would mistake for
    // the original. So it must first start at its old address, unless `--replace` was given.
    let pin = (store.shard().is_some() && !is_explicit).then(|| node.settings.peer());
    let pinned = history::pin(&mut opened.snapshots.folder(), pin.as_deref());
    pinned.with_context(|| format!("cannot write to {shown}"))?;

    // Make the new group's id, the node's identity in it, and the first record of the new journal.
    let (group, own, kind, record) = match log {
        Log::Raft(raft) => (
            raft.group(),
            raft.identity(),
            Kind::Raft,
            first_record(*raft)?,
        ),
        Log::Paxos(member) => {
            forget_members(&mut store);
            // The snapshot gets an index beyond the old log, and so beyond all of the old node's
            // snapshots. After a crash, the old node then never mistakes it for one of its own.
            let last = EntryId::new(LogIndex::new(survivor.last.1 + 1), Term::new(0));
            let record = member.record_of_founder(save(&mut store, last)?);
            let group = seed();
            let incarnation = survivor.own.incarnation.value();
            (
                GroupId::new(group),
                survivor.own,
                Kind::Paxos { group, incarnation },
                record,
            )
        }
    };

    // Record which group the new one replaces, so that the old members stop when they reach it.
    let succession = Succession {
        predecessor,
        is_explicit,
    };
    let stored = succession.store(&mut opened.snapshots.folder(), group.value());
    stored.with_context(|| format!("cannot write to {shown}"))?;

    // With Paxos, the settings name the new group before the journal has its members. The file
    // `AMNESIA` keeps the node from starting after a crash in between. `begin_group` removes it.
    if kind != Kind::Raft {
        let reason = b"`kv recover` was interrupted in this directory: run it again";
        file::store(&mut opened.snapshots.folder(), AMNESIA, reason)?;
    }

    let identity = storage::identity(group, own);
    let settings = node.settings.encode(kind);
    let stored = opened.journal.begin_group(identity, &settings, &record);
    stored.map_err(|failure| unknown_outcome(failure, &shown.to_string()))?;
    writeln!(
        report,
        "this node is now the only one of group {group}: run it with `kv serve --dir {shown}`, and let the \
         others join it with empty directories"
    )?;
    Ok(report)
}

/// Allows a node to run again after it has stopped because its group was replaced. Returns a
/// summary line.
///
/// # Errors
/// The directory holds no node, is in use, or cannot be written.
pub fn resume(directory: &Path) -> anyhow::Result<&'static str> {
    let node = setup::locate(directory, &Changes::default())?;
    if peer::resume(&mut node.directory.snapshots().folder())? {
        return Ok(
            "the node can be started; it stops again if it reaches the group that replaced its own",
        );
    }
    Ok("nothing was changed: this node has not stopped because its group was replaced")
}

/// The error for a write that failed while the journal was being replaced.
fn unknown_outcome(failure: Failure, shown: &str) -> anyhow::Error {
    anyhow!(failure.text).context(format!(
        "cannot write to {shown}, and whether the new group is stored there is not known: run `kv recover` \
         without --accept-data-loss and look before another survivor is chosen"
    ))
}

/// The report by which the operator chooses among the survivors.
fn describe(survivor: &JournalSummary) -> String {
    let JournalSummary {
        group,
        own,
        standing,
        last: (last_term, last_index),
        commit,
        term,
    } = survivor;
    let standing = standing
        .as_deref()
        .unwrap_or("about to be removed")
        .to_lowercase();
    format!(
        "node {}, {standing} of group {group}\nlast term {last_term}, last entry {last_index}\ncommitted at least up to entry \
         {commit}, has seen term {term}\n",
        own.node
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_write_says_that_the_outcome_is_unknown_and_what_to_do() {
        let failed = node_io::Error::Failed(Some(std::io::ErrorKind::StorageFull.into()));
        let error = unknown_outcome(failed.into(), "n1");
        let said = format!("{error:#}");
        for part in [
            "to n1",
            "is not known",
            "without --accept-data-loss and look",
        ] {
            assert!(said.contains(part), "{said}");
        }
    }
}
