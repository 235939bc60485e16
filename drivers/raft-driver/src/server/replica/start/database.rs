//! Keeps a restore from destroying a database, which may lie outside the node's directory.
//!
//! An empty directory says nothing about such a state. A drill may have been given the path of the
//! original's database, or an operator may have moved only the directory aside. So a restore
//! refuses a database that is in use, and saves any other before it replaces it.

use std::io::{self, ErrorKind};
use std::path::Path;

use node_io::Directory as _;

use super::backup;
use super::rebuilt::StateRebuilder;
use crate::layout::snapshots::name_of;
use crate::server::Stop;
use crate::server::apply::applier::{App, Content};
use crate::server::jobs::saver::Saver;
use crate::server::report::error::prefixed;

/// The backup of the database that a restore has replaced. The node never reads or removes it.
const SAVED: &str = "before-restoring.backup";

/// Fails if the state belongs to a cluster, and has applied its commands.
pub(crate) fn check_unused(app: &dyn App) -> io::Result<()> {
    let (Some(owner), Some(index @ 1..)) = (app.owner(), app.applied_index()) else {
        return Ok(());
    };
    let why = format!(
        "a restore would overwrite the database of cluster {owner}, which has applied index \
         {index}; give this node a database of its own, or if that cluster is gone, stop the \
         process and move the database aside, as you do with the directory"
    );
    Err(Stop::State(why).into_error(ErrorKind::InvalidInput))
}

impl StateRebuilder {
    /// Fails unless the backup at `path` may replace the state. The directory has no log.
    pub(super) fn check_replaceable(&mut self, path: &Path) -> io::Result<()> {
        let Err(in_use) = check_unused(&*self.app) else {
            return Ok(());
        };

        // An interrupted restore has left a snapshot here, and a state that ends with the backup.
        let header = backup::inspect(path, self.format);
        let header = header.map_err(|error| backup::within(path, &error))?;
        let last = header.tail.last().map_or(header.last, |it| it.entry().id);
        let files = self.storage.names()?;
        let is_interrupted = files.iter().any(|file| name_of(file).is_some())
            && self.app.applied_index() <= Some(last.index.value());
        if is_interrupted { Ok(()) } else { Err(in_use) }
    }

    /// Saves a state on disk before a backup replaces it, because the node cannot tell whether it
    /// is empty. A repeated restore keeps the first file, since the state may have changed by then.
    pub(super) fn save_database(&mut self) -> io::Result<()> {
        if self.app.applied_index().is_none() || self.storage.len(SAVED)?.is_some() {
            return Ok(());
        }
        let export = self.app.freeze(Content::Full)?;
        let saved = Saver::new(self.storage.clone(), self.format).save_own_data(export, SAVED);
        let why = "the restore would replace this node's database, which cannot be saved first";
        saved.map_err(|error| prefixed(why, error))?;
        node_io::log!(
            info,
            "the backup replaces the database with which this node was started; that database is \
             kept as {SAVED} in the node's directory, which you may delete"
        );
        Ok(())
    }
}
