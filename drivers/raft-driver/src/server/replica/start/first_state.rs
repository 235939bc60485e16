//! The *first state*: the state on which the log builds until there is a snapshot.
//!
//! A program passes a state at each start, and that may change with its `Default` or its
//! configuration. Replaying the log onto another state would rewrite history. So the node
//! [stores](crate::server::storage::first_state) the first state before it has a cluster, and a
//! later start restores that copy if the program's state differs. An equal state is not restored,
//! because that would reset the fields that serde skips. The file is removed with the log's first
//! entry. A directory of an earlier release has no file, and adopts the state of its next start.
//!
//! Only the digest is stored of a state on disk, and of a state whose copy cannot be written. A
//! start with another state is then refused.
//!
//! Members also [tell each other](statement) their first states, so that all build on the same.

pub(in crate::server::replica) mod statement;

use std::io::{self, ErrorKind};

use super::rebuilt::StateRebuilder;
use crate::server::Stop;
use crate::server::apply::applier::Content;
use crate::server::format::digest::{Hashes, Occasion};
use crate::server::jobs::saver::Saver;
use crate::server::report::error::catch_panic;
use crate::server::storage::first_state::{self as file, Label};
use statement::Statement;

/// What a start may do with the stored first state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// The node has no cluster, so the program's state replaces the stored one.
    Replace,
    /// The stored state holds. If there is none, the program's is adopted.
    Adopt,
    /// The stored state holds, and nothing is written.
    Read,
}

/// The result of a start.
#[derive(Default)]
pub(super) struct FirstState {
    /// Whether the directory may have the file.
    pub(super) has_file: bool,
    /// `None` if the first state is unknown, or is not compared.
    pub(super) statement: Option<Statement>,
}

impl StateRebuilder {
    /// Sees to it that the state is the one on which the log builds. Call it after the newest
    /// snapshot is loaded, and before a command is applied.
    pub(super) fn settle_first_state(&mut self, access: Access) -> io::Result<FirstState> {
        let stored = Label::find(&mut self.storage)?;
        let is_intact = stored.map_or(Ok(false), |label| label.has_intact_copy(&self.storage))?;
        let binding = stored.filter(|_| access != Access::Replace);
        let is_on_disk = self.app.applied_index().is_some();

        // The state is past its beginning, or nothing can be learned of a state on disk.
        if self.snapshot.is_some()
            || self.app.applied_index().is_some_and(|index| index > 0)
            || (is_on_disk && !self.is_compared)
        {
            let statement = binding.filter(|_| self.is_compared);
            return Ok(FirstState {
                has_file: stored.is_some(),
                statement: statement.map(Statement::of_label),
            });
        }

        let mut hashes = self.hash();
        let own = hashes.as_ref().ok().map(|hashes| Label {
            version: self.format.version,
            content: hashes.content,
            ordered: hashes.ordered,
        });
        // The order counts here, because a needless restore is better than a list in another order.
        let is_same = |stored: &Label| own.is_some_and(|own| own.ordered == stored.ordered);
        match (binding.filter(|stored| !is_same(stored)), own) {
            (Some(stored), _) if !is_on_disk && stored.has_copy(&mut self.storage)? => {
                self.restore_first_state(stored)?;
                hashes = self.hash();
            }
            (Some(stored), Some(own)) if self.proves_difference(stored, own) => {
                return Err(self.mismatch(stored, "has only the digest of that state"));
            }
            _ if access == Access::Read => {}
            (_, Some(own)) => {
                // An equal state keeps the file that an earlier version of the program can read.
                let is_complete = |stored: &Label| is_same(stored) && (is_intact || is_on_disk);
                let kept = stored.filter(is_complete);
                let kept = kept.filter(|stored| binding.is_some() || *stored == own);
                if kept.is_none() {
                    self.store_first_state(own)?;
                }
                file::remove(&mut self.storage, kept.or(Some(own)))?;
            }
            (_, None) => file::remove(&mut self.storage, binding)?,
        }

        if let Err(error) = &hashes {
            node_io::log!(
                warn,
                "the first state is neither stored nor compared, because it cannot be written \
                 ({error}); give the node the same state at each start"
            );
        }
        let hashes = hashes.ok().filter(|_| self.is_compared);
        Ok(FirstState {
            has_file: true,
            statement: hashes.map(|hashes| Statement::new(self.format.version, hashes)),
        })
    }

    /// The digest of the state. A panic is an error here, because a program whose `freeze` is a
    /// stub can run until it needs a snapshot.
    fn hash(&self) -> io::Result<Hashes> {
        catch_panic(|| Ok(self.app.digest(Occasion::FirstState)(&self.storage)))?
    }

    /// Whether the digests show that the program's state is not the stored one.
    fn proves_difference(&self, stored: Label, own: Label) -> bool {
        // A new version may have migrated a database that has no command yet.
        let is_migrated = self.app.applied_index().is_some() && stored.version != own.version;
        self.is_compared && stored.content != own.content && !is_migrated
    }

    fn restore_first_state(&mut self, stored: Label) -> io::Result<()> {
        let name = self.storage.real_name(&stored.file());
        let opened = self.storage.open_snapshot(&stored.file());
        let loaded = opened.and_then(|(reader, _)| self.format.load_state(reader, None));
        let restored = loaded.and_then(|loaded| Ok(self.app.restore(loaded.value)?));
        restored.map_err(|error| self.mismatch(stored, &format!("cannot be used ({error})")))?;
        node_io::log!(
            info,
            "the log builds on another first state than the program has passed, so the node has \
             restored {name}"
        );
        Ok(())
    }

    /// The error for a first state that differs, and cannot be restored. `why` describes its file.
    fn mismatch(&self, stored: Label, why: &str) -> io::Error {
        let name = self.storage.real_name(&stored.file());
        let cause = format!(
            "the log builds on another first state than the program has passed, and the file \
             {name} {why}"
        );
        Stop::Mismatched(cause).into_error(ErrorKind::InvalidData)
    }

    /// Stores the state, or else its digest. A full disk does not keep the node from starting.
    fn store_first_state(&mut self, own: Label) -> io::Result<()> {
        if self.app.applied_index().is_none() {
            let export = self.app.freeze(Content::Full)?;
            let mut saver = Saver::new(self.storage.clone(), self.format);
            let stored = catch_panic(|| Ok(saver.save_first_state(export, &own.file())));
            let Err(error) = stored.unwrap_or_else(|stop| Err(stop.into())) else {
                return Ok(());
            };
            node_io::log!(
                warn,
                "the first state cannot be copied ({error}), so the node needs the same state at \
                 its next start"
            );
        }

        match own.store_empty(&mut self.storage) {
            Err(error) if error.kind() == ErrorKind::StorageFull => {
                node_io::log!(
                    warn,
                    "the next start will not notice another first state, because {error}"
                );
                Ok(())
            }
            stored => stored,
        }
    }
}
