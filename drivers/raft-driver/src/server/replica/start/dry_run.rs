//! Proposes the lineage of a restore or a recovery as `open` does, without building a replica.

use std::collections::BTreeMap;
use std::io;

use node_io::peer::Lineage;
use raft_core::{Config, GroupId};

use super::open::{ReplayedJournal, StartMode, unrecoverable};
use super::origin::Origin;
pub(crate) use super::origin::decide_restore;
use super::rebuilt::{final_roster, stored_roster};
use crate::server::apply::applier::Format;
use crate::server::intent::Decide;
use crate::server::report::error::invalid_input;
use crate::server::storage::Storage;

/// Decides the lineage of a recovery from this journal of the cluster `lost`.
pub(crate) fn decide_recovery(
    lost: GroupId,
    config: Config,
    format: Format,
    mut storage: Storage,
    replayed: ReplayedJournal,
    decide: Decide<'_>,
) -> io::Result<Lineage> {
    let prepare = |storage: &mut Storage| {
        if !replayed.is_new_cluster(&StartMode::Recover(lost), storage)? {
            return Err(invalid_input(
                "it is recovered already, so a start asks nobody",
            ));
        }
        let origin = Origin::load(
            Some(storage.clone()),
            Some(replayed.records()),
            BTreeMap::new(),
        )?;
        Ok((origin, stored_roster(storage, &replayed, format)?))
    };
    let prepared = prepare(&mut storage);
    if let Some(mut journal) = replayed.journal.into_own() {
        journal.close()?;
    }
    let (mut origin, roster) = prepared?;

    // The recovered protocol exists only in memory, to read the entries in its log window.
    let records = replayed.recovered.records();
    let base = records.snapshot().last.index;
    let survivor = records.survivor().map_err(io::Error::other)?;
    let raft = replayed.recovered.recover(config, base, node_io::random()?);
    let raft = raft.map_err(unrecoverable)?;
    let roster = final_roster(roster, &*raft);
    origin.decide_recovery(raft.node(), lost, &roster, survivor.last, decide)
}
