//! The files of one replica, which are in its host's directory under the prefix `replica-N.`.
//!
//! Replicas list their files often, and the directory may have tens of thousands. So the host lists
//! it once, and keeps the names. A replica has no file until it saves or receives a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Result;
use std::sync::{Arc, Mutex};

use node_io::Directory;

use crate::network::lock;
use crate::server::prelude::*;
use crate::server::storage::Storage;

/// The host's directory, and the names that each replica may have in it.
#[derive(Clone)]
pub(super) struct Files {
    directory: Storage,
    names: Arc<Mutex<BTreeMap<u32, BTreeSet<String>>>>,
}

impl Files {
    pub(super) fn open(mut directory: Storage) -> Result<Self> {
        let mut names = BTreeMap::<u32, BTreeSet<String>>::new();
        for file in directory.names()? {
            let parts = file.strip_prefix("replica-");
            if let Some((seat, name)) = parts.and_then(|it| it.split_once('.'))
                && let Ok(seat) = seat.parse()
            {
                names.entry(seat).or_default().insert(name.into());
            }
        }
        let names = Arc::new(Mutex::new(names));
        Ok(Files { directory, names })
    }

    /// The replicas that have files.
    pub(super) fn seats(&self) -> Vec<u32> {
        lock(&self.names).keys().copied().collect()
    }

    pub(super) fn of(&self, seat: u32) -> Storage {
        Storage::new(Scoped(self.clone(), seat))
    }

    /// Removes all files of a replica. What is left is removed at the next start.
    pub(super) fn remove(&self, seat: u32) {
        let mut scoped = Scoped(self.clone(), seat);
        for name in lock(&self.names).remove(&seat).unwrap_or_default() {
            let _ = scoped.0.directory.remove_gradually(&scoped.path(&name));
        }
    }
}

#[derive(Clone)]
struct Scoped(Files, u32);

impl Scoped {
    fn path(&self, name: &str) -> String {
        format!("replica-{}.{name}", self.1)
    }

    /// Call it before a file is created, since a failed operation may leave one.
    fn note(&self, name: &str) {
        let mut names = lock(&self.0.names);
        names.entry(self.1).or_default().insert(name.into());
    }

    fn forget(&self, name: &str) {
        if let Some(names) = lock(&self.0.names).get_mut(&self.1) {
            names.remove(name);
        }
    }
}

impl Directory for Scoped {
    fn names(&mut self) -> Result<Vec<String>> {
        let noted = lock(&self.0.names).get(&self.1).cloned();
        let mut names = Vec::new();
        for name in noted.unwrap_or_default() {
            names.extend(self.len(&name)?.map(|_| name));
        }
        Ok(names)
    }

    fn len(&mut self, name: &str) -> Result<Option<u64>> {
        let is_noted = (lock(&self.0.names).get(&self.1)).is_some_and(|it| it.contains(name));
        match is_noted {
            true => self.0.directory.len(&self.path(name)),
            false => Ok(None),
        }
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        self.0.directory.read(&self.path(name), offset, into)
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        if offset == 0 {
            self.note(name);
        }
        self.0.directory.write(&self.path(name), offset, bytes)
    }

    fn sync(&mut self, name: &str) -> Result<()> {
        self.0.directory.sync(&self.path(name))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        self.note(to);
        self.0.directory.rename(&self.path(from), &self.path(to))?;
        self.forget(from);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        self.0.directory.remove(&self.path(name))?;
        self.forget(name);
        Ok(())
    }

    fn sync_names(&mut self) -> Result<()> {
        self.0.directory.sync_names()
    }

    fn remove_gradually(&mut self, name: &str) -> Result<()> {
        self.0.directory.remove_gradually(&self.path(name))?;
        self.forget(name);
        Ok(())
    }
}
