//! `kv recover`: disaster recovery after the permanent loss of a majority.
//!
//! One survivor's data can bootstrap a new group. [`raft_core::Raft::recover`] describes which
//! writes that may lose or resurrect. The command runs offline on a stopped node's data directory,
//! and replaces the journal's contents atomically: a crash leaves either the old node or the new
//! one.

use core::fmt::Write;
use std::path::Path;

use anyhow::{Context, anyhow};
use clocks::Instant;
use raft_core::error::RecoverError;
use raft_core::{EntryKind, Raft, Survivor};

use crate::io::settings::{Changes, Timing, seed};
use crate::io::storage::{self, Failure};
use crate::replicate::engine::machine::Machine;
use crate::replicate::setup::{self, first_record};
use crate::state::operation::Operation;

/// Whether the operator accepts the data loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// The node goes on alone.
    Given,
    /// Nothing is changed; the report says what the node holds.
    Withheld,
}

/// Says what a recovery from the node in this directory would lose. It changes nothing.
///
/// # Errors
/// The node cannot be read or recovered.
pub fn losses(directory: &Path, window_len: usize) -> anyhow::Result<String> {
    let mut node = setup::locate(directory, &Changes::default())?;
    let (recovered, index) = node.replay_raft(window_len)?;
    let (base, config) = (recovered.snapshot(), node.settings.config(Timing::DEFAULT)?);
    let (snapshot, mut store) = node.directory.read_map(&index, base)?;
    let mut last = base.last.index;
    let raft: Machine = Raft::recover(config, recovered, last, seed(), Instant::ZERO)?;
    last = last.max(snapshot.last.index);
    while let Some(entry) = raft.entry(last.next()) {
        if entry.kind == EntryKind::Command {
            store.replay(&Operation::decode(entry.payload)?);
        }
        last = last.next();
    }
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

/// Says what the node in this directory holds, and with consent makes it a group of its own.
///
/// # Errors
/// One line that says why not. Nothing was changed, but for one error that says that this is not known: the
/// disk failed while the new group was written, and the directory holds the old node or the new one.
pub fn recover(directory: &Path, window_len: usize, consent: Consent) -> anyhow::Result<String> {
    let shown = directory.display();
    let mut node = setup::locate(directory, &Changes::default())?;
    let (recovered, index) = node.replay_raft(window_len)?;
    let survivor = recovered.survivor();
    let survivor = survivor.with_context(|| format!("{shown} cannot be recovered"))?;
    let mut report = describe(&survivor);
    if consent == Consent::Withheld {
        writeln!(
            report,
            "nothing was changed; --accept-data-loss recovers from this state"
        )?;
        return Ok(report);
    }
    let base = recovered.snapshot();
    let applied = base.last.index;
    let config = node.settings.config(Timing::DEFAULT)?;
    let raft: Result<Machine, RecoverError> =
        Raft::recover(config, recovered, applied, seed(), Instant::ZERO);
    let raft = raft.with_context(|| format!("{shown} cannot be recovered"))?;
    let group = raft.group();
    let identity = storage::identity(group, raft.identity());
    let record = first_record(raft)?;
    let former = storage::identity(survivor.group, survivor.identity);
    let rebuilt = node.directory.rebuild(index, base, former);
    let (mut opened, mut store) =
        rebuilt.with_context(|| format!("the snapshot in {shown} cannot be used"))?;
    if opened.snapshot.last.index < applied {
        // The new journal will lack the log before the window.
        opened.journal.release_space();
        let saved = opened.snapshots.save(&store.freeze(), base.last);
        saved.with_context(|| format!("cannot save a snapshot in {shown}"))?;
    }
    let stored = opened.journal.begin_group(identity, &record);
    stored.map_err(|failure| unknown_outcome(failure, &shown.to_string()))?;
    writeln!(
        report,
        "this node is now the only one of group {group}: run it with `kv serve --dir {shown}`, and let the \
         others join it with empty directories"
    )?;
    Ok(report)
}

fn unknown_outcome(failure: Failure, shown: &str) -> anyhow::Error {
    anyhow!(failure.text).context(format!(
        "cannot write to {shown}, and whether the new group is stored there is not known: run `kv recover` \
         without --accept-data-loss and look before another survivor is chosen"
    ))
}

fn describe(survivor: &Survivor) -> String {
    let Survivor {
        group,
        identity,
        standing,
        last,
        commit,
        term,
    } = survivor;
    let standing = match standing {
        Some(standing) => format!("{standing:?}").to_lowercase(),
        None => "about to be removed".into(),
    };
    format!(
        "node {}, {standing} of group {group}\nlast term {}, last entry {}\ncommitted at least up to entry \
         {commit}, has seen term {term}\n",
        identity.node, last.term, last.index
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
