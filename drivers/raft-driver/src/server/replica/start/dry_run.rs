//! Proposes the lineage of a restore or a recovery as `open` does, without building a replica.

use std::io;

use node_io::peer::Lineage;
use node_io::sorted::SortedMap;
use raft_core::{Config, GroupId, LogIndex};

use super::open::{ReplayedJournal, StartMode, ahead_of_log, unrecoverable};
use super::origin::Origin;
pub(crate) use super::origin::decide_restore;
use super::rebuilt::{final_roster, load_for, newest_snapshot, stored_roster, unusable_snapshot};
use crate::layout::snapshots::file_of;
use crate::server::apply::applier::{App, Format};
use crate::server::format::digest::Occasion;
use crate::server::intent::Decide;
use crate::server::report::error::{catch_panic, invalid_input};
use crate::server::storage::Storage;
use crate::server::storage::first_state::Label;
use crate::server::{Settings, Stop};

/// Decides the lineage of a recovery from this journal of the cluster `lost`. With `app`, it also
/// fails if the recovery could not rebuild that state.
pub(crate) fn decide_recovery(
    lost: GroupId,
    config: Config,
    (settings, format): (&Settings, Format),
    app: Option<&dyn App>,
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
            SortedMap::new(),
        )?;
        if let Some(app) = app {
            origin.check_owner(app)?;
            catch_panic(|| Ok(check_base(app, (settings, format), storage, &replayed)))??;
        }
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
    let applied = app.and_then(App::applied_index).map(LogIndex::new);
    if let Some(ahead) = applied.filter(|applied| *applied > raft.last().index) {
        return Err(ahead_of_log(ahead, raft.last().index));
    }
    let roster = final_roster(roster, &*raft);
    origin.decide_recovery(raft.node(), lost, &roster, survivor.last, decide)
}

/// Fails unless the state fits what the log builds on: the newest snapshot, or else the first
/// state. It changes neither.
fn check_base(
    app: &dyn App,
    (settings, format): (&Settings, Format),
    storage: &mut Storage,
    replayed: &ReplayedJournal,
) -> io::Result<()> {
    if let (_, Some(name)) = newest_snapshot(storage, &replayed.index)? {
        let (file, applied) = (file_of(&name), app.applied_index());
        let opened = storage.open_snapshot(&file);
        let loaded = opened.and_then(|(reader, _)| load_for(applied, format, reader));
        return loaded.map(drop).map_err(|it| unusable_snapshot(&file, it));
    }

    // A start restores a first state that has a copy. Of any other it can only compare the digest.
    let is_compared = format.has_comparable_first_state() && settings.compares_states;
    let Some(stored) = Label::find(storage)?.filter(|_| is_compared) else {
        return Ok(());
    };
    let must_be_equal = match app.applied_index() {
        Some(applied) => applied == 0 && stored.version == format.version,
        None => !stored.has_copy(storage)?,
    };
    if must_be_equal
        && app.digest(Occasion::FirstState)(storage).is_ok_and(|own| own.content != stored.content)
    {
        let cause = "the log builds on another first state than the program has passed";
        return Err(Stop::Mismatched(cause.into()).into_error(io::ErrorKind::InvalidData));
    }
    Ok(())
}
