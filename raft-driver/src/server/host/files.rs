//! The files of one replica, which are in its host's directory under the prefix `replica-N.`.
//!
//! Replicas list their files often, and the directory may have tens of thousands. So the host lists
//! it once, and keeps the names. A replica has no file until it saves or receives a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Result;
use std::sync::{Arc, Mutex};

use node_io::{Directory, file};

use crate::data::{LOST, lost_entries};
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
        if directory.len(LOST)?.is_some() {
            return Err(lost_entries());
        }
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

    /// Keeps the host from starting from this directory again.
    pub(super) fn note_amnesia(&mut self) {
        if let Err(error) = file::store(&mut self.directory, LOST, b"") {
            tracing::error!("do not restart this host from its directory: {error}");
        }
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
        let names = lock(&self.names).remove(&seat);
        for name in names.unwrap_or_default() {
            let _ = scoped.0.directory.remove_gradually(&scoped.path(&name));
        }
    }
}

/// It writes through clones of the directory, which close their files. Thousands of replicas may be
/// receiving snapshots, and a process that is out of descriptors cannot write its journal.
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
        (self.0.directory.clone()).write(&self.path(name), offset, bytes)
    }

    fn sync(&mut self, name: &str) -> Result<()> {
        self.0.directory.clone().sync(&self.path(name))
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

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn each_replica_that_received_a_snapshot_kept_a_file_open() {
        let root = tempfile::tempdir().unwrap();
        let files = Files::open(Storage::new(node_io::Folder::unlocked(root.path()))).unwrap();
        let mut replica = files.of(7);
        replica.write("received", 0, b"one").unwrap();
        replica.write("received", 3, b"two").unwrap();
        replica.sync("received").unwrap();
        let path = fs::canonicalize(root.path().join("replica-7.received")).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"onetwo");
        let mut open = fs::read_dir("/proc/self/fd").unwrap().flatten();
        assert!(!open.any(|it| fs::read_link(it.path()).is_ok_and(|it| it == path)));
    }
}
