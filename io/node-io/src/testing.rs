//! An in-memory directory for tests, with power loss, I/O errors, a full disk and corruption.
//!
//! Like a real file system, it has two versions of all contents and names: the *visible* one, which
//! reads return, and the *durable* one. A sync makes the visible version durable, and a power cut
//! loses or tears the changes that were not synced.
//!
//! ```
//! use node_io::file;
//! use node_io::testing::{Fault, SimulatedDirectory};
//!
//! for operation in 0.. {
//!     let mut directory = SimulatedDirectory::new();
//!     file::store(&mut directory, "vote", b"old")?;
//!     directory.inject(operation, Fault::PowerCut);
//!     let is_done = file::store(&mut directory, "vote", b"new").is_ok();
//!     directory.power_cycle(operation);
//!     let vote = file::load(&mut directory, "vote")?.unwrap();
//!     assert!(vote == b"new" || (vote == b"old" && !is_done));
//!     if is_done {
//!         break;
//!     }
//! }
//! # Ok::<(), node_io::Error>(())
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Directory;
use crate::background::Zeroing;

const BLOCK: usize = crate::journal::BLOCK_BYTES as usize;

/// A failure that can be injected into an operation that changes the directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Fault {
    /// The operation and all later ones fail, until [`SimulatedDirectory::power_cycle`] or
    /// [`SimulatedDirectory::restart`]. An interrupted write may still reach the disk, and an
    /// interrupted sync has no effect.
    PowerCut,
    /// Only this operation fails. As on Linux, a failed sync leaves its data visible, and no later
    /// sync stores it.
    Error,
    /// Like [`Error`](Self::Error). In addition, a failed sync of the directory leaves its changes
    /// of names visible, and no later sync stores them.
    ErrorLosingNames,
}

#[derive(Clone, Default, Debug)]
struct File {
    /// The contents that reads return, as from the page cache.
    visible: Vec<u8>,
    /// The contents on the disk.
    durable: Vec<u8>,
    /// The blocks that were written since the last sync.
    dirty_blocks: BTreeSet<usize>,
}

/// One atomic change of the directory: the name that is removed, and the name that is given to a
/// file id. A rename has both.
type NameChange = (Option<String>, Option<(String, usize)>);

#[derive(Clone, Default, Debug)]
struct State {
    /// The files by their id, which is like an inode number.
    files: BTreeMap<usize, File>,
    /// The number of files created so far, and so the id of the newest.
    created: usize,
    /// The file id of each visible name.
    names: BTreeMap<String, usize>,
    /// The file id of each name on the disk.
    durable_names: BTreeMap<String, usize>,
    /// The changes of names since the directory was last synced, the oldest first.
    unsynced_names: Vec<NameChange>,
    /// The number of writes, syncs, renames and removals so far.
    operations: u64,
    /// The number of the operation that is to fail, and the injected fault.
    fault: Option<(u64, Fault)>,
    /// The power is cut, so every operation fails.
    is_off: bool,
    /// The limit on the total length of all files, in bytes.
    capacity: Option<u64>,
    /// The background work that `step_background` advances.
    zeroing: Option<Zeroing>,
}

/// A simulated [`Directory`]. Clones are the same directory; [`fork`](Self::fork) makes a copy.
#[derive(Clone, Default, Debug)]
pub struct SimulatedDirectory(Arc<Mutex<State>>);

impl SimulatedDirectory {
    /// An empty directory.
    pub fn new() -> Self {
        Self::default()
    }

    /// An independent copy, including the changes that are not synced.
    pub fn fork(&self) -> Self {
        Self(Arc::new(Mutex::new(self.state().clone())))
    }

    /// Lets `after` more writes, syncs, renames and removals succeed, and the next one fail.
    pub fn inject(&self, after: u64, fault: Fault) {
        let mut state = self.state();
        state.fault = Some((state.operations + after, fault));
    }

    /// How many writes, syncs, renames and removals were attempted.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Limits the bytes of all files together.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// Takes the next step of [`zero_in_background`](Directory::zero_in_background), as the thread
    /// of a [`Folder`](crate::Folder) would. Without this call, that work never begins.
    pub fn step_background(&self) {
        let zeroing = self.state().zeroing.take();
        let rest = zeroing.and_then(|zeroing| zeroing.step(&mut self.clone()));
        self.state().zeroing = rest;
    }

    /// Simulates a restart of the process. Faults end, and unsynced changes stay visible without
    /// becoming durable.
    pub fn restart(&self) {
        let mut state = self.state();
        state.fault = None;
        state.is_off = false;
        state.zeroing = None;
    }

    /// Simulates a power loss and a reboot. The seed decides for each unsynced block whether it is
    /// old, new, zeros or garbage from some byte on, and for each unsynced name whether it has
    /// changed.
    pub fn power_cycle(&self, mut seed: u64) {
        // A small deterministic generator of numbers in `0..below`.
        let mut draw = |below: usize| {
            seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (seed ^ (seed >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            (mixed >> 33) as usize % below
        };
        self.restart();
        let state = &mut *self.state();

        for file in state.files.values_mut() {
            // The new length may reach the disk without the data, or not at all.
            if draw(2) == 0 {
                set_len(&mut file.durable, file.visible.len());
            }
            let len = file.visible.len().min(file.durable.len());
            for block in std::mem::take(&mut file.dirty_blocks) {
                let range = (block * BLOCK).min(len)..((block + 1) * BLOCK).min(len);
                let new = &file.visible[range.clone()];
                let stored = &mut file.durable[range];
                // Of 8 outcomes, 2 keep the old block, 1 zeroes it, 1 tears it, and 4 store it.
                match draw(8) {
                    0 | 1 => {}
                    2 => stored.fill(0),
                    3 => {
                        stored.copy_from_slice(new);
                        // The shift favours tears near the start of the block.
                        let torn = stored.iter_mut().skip(draw(BLOCK) >> draw(8));
                        torn.for_each(|byte| *byte = draw(256) as u8);
                    }
                    _ => stored.copy_from_slice(new),
                }
            }
            file.visible = file.durable.clone();
        }

        // Each change of a name survives or is lost independently of the others.
        for change in std::mem::take(&mut state.unsynced_names) {
            if draw(2) == 0 {
                apply(&mut state.durable_names, change);
            }
        }
        state.names = state.durable_names.clone();
    }

    /// The visible contents of all files.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let state = self.state();
        let contents = |(name, id): (&String, _)| (name.clone(), state.files[id].visible.clone());
        state.names.iter().map(contents).collect()
    }

    /// Sets the contents of a file durably: to load a fixture, or to damage the file.
    pub fn put(&self, name: &str, bytes: &[u8]) {
        let mut state = self.state();
        let id = state.open(name);
        state.durable_names.insert(name.to_owned(), id);
        let file = state.files.entry(id).or_default();
        file.visible = bytes.to_vec();
        file.durable = bytes.to_vec();
        file.dirty_blocks.clear();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the state, or fails if the power is cut.
    fn powered(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.state();
        if state.is_off {
            Err(injected())
        } else {
            Ok(state)
        }
    }
}

/// Truncates a file, or extends it with zeros. `Vec::resize` would write them one at a time in the
/// builds that tests use.
fn set_len(contents: &mut Vec<u8>, len: usize) {
    contents.truncate(len);
    contents.extend_from_slice(&vec![0; len - contents.len()]);
}

fn injected() -> Error {
    Error::other("an injected fault")
}

/// Applies a change to the visible or to the durable names.
fn apply(names: &mut BTreeMap<String, usize>, (removed, added): NameChange) {
    if let Some(name) = removed {
        names.remove(&name);
    }
    if let Some((name, id)) = added {
        // A file has one name, even if an earlier rename of it was lost.
        names.retain(|_, other| *other != id);
        names.insert(name, id);
    }
}

impl State {
    /// Counts an operation that changes the directory, and returns the fault that strikes it.
    fn begin_operation(&mut self) -> Option<Fault> {
        let fault = self.fault.take_if(|(at, _)| *at == self.operations);
        self.operations += 1;
        self.is_off = matches!(fault, Some((_, Fault::PowerCut)));
        fault.map(|(_, fault)| fault)
    }

    /// Applies a change to the visible names, and queues it for the next sync of the directory.
    fn change(&mut self, change: NameChange) {
        apply(&mut self.names, change.clone());
        self.unsynced_names.push(change);
    }

    /// The id of the file with this name, or a `NotFound` error.
    fn find(&self, name: &str) -> Result<usize> {
        Ok(*self.names.get(name).ok_or(ErrorKind::NotFound)?)
    }

    /// The id of the file with this name, which is created if it is missing.
    fn open(&mut self, name: &str) -> usize {
        self.find(name).unwrap_or_else(|_| {
            self.created += 1;
            self.files.insert(self.created, File::default());
            self.change((None, Some((name.to_owned(), self.created))));
            self.created
        })
    }
}

impl Directory for SimulatedDirectory {
    fn names(&mut self) -> Result<Vec<String>> {
        Ok(self.powered()?.names.keys().cloned().collect())
    }

    fn len(&mut self, name: &str) -> Result<Option<u64>> {
        let state = self.powered()?;
        let id = state.names.get(name);
        Ok(id.map(|id| state.files[id].visible.len() as u64))
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        let state = self.powered()?;
        let rest = state.files[&state.find(name)?]
            .visible
            .get(offset as usize..);
        let part = rest.and_then(|rest| rest.get(..into.len()));
        into.copy_from_slice(part.ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        let state = &mut *self.powered()?;
        let fault = state.begin_operation();
        let id = state.open(name);
        let others = state.names.values().filter(|other| **other != id);
        let other_bytes: usize = others.map(|other| state.files[other].visible.len()).sum();
        let file = state.files.entry(id).or_default();
        // As `Directory::write` specifies, a write at offset zero empties the file first.
        if offset == 0 {
            file.visible.clear();
        }

        let start = offset as usize;
        let end = start + bytes.len();
        if end > file.visible.len() {
            if state
                .capacity
                .is_some_and(|max| (other_bytes + end) as u64 > max)
            {
                return Err(ErrorKind::StorageFull.into());
            }
            set_len(&mut file.visible, end);
        }

        // A write that reports an injected fault has still changed the file.
        file.visible[start..end].copy_from_slice(bytes);
        file.dirty_blocks.extend(start / BLOCK..end.div_ceil(BLOCK));
        fault.map_or(Ok(()), |_| Err(injected()))
    }

    fn sync(&mut self, name: &str) -> Result<()> {
        let mut state = self.powered()?;
        let fault = state.begin_operation();
        let id = state.find(name)?;
        let file = state.files.entry(id).or_default();
        // As on Linux, a failed sync marks the blocks as clean, so that no later sync stores them.
        if matches!(fault, Some(Fault::Error | Fault::ErrorLosingNames)) {
            file.dirty_blocks.clear();
        }
        if fault.is_some() {
            return Err(injected());
        }

        let len = file.visible.len();
        set_len(&mut file.durable, len);
        for block in std::mem::take(&mut file.dirty_blocks) {
            let range = (block * BLOCK).min(len)..((block + 1) * BLOCK).min(len);
            file.durable[range.clone()].copy_from_slice(&file.visible[range]);
        }
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        let mut state = self.powered()?;
        state
            .begin_operation()
            .map_or(Ok(()), |_| Err(injected()))?;
        let id = state.find(from)?;
        state.change((Some(from.to_owned()), Some((to.to_owned(), id))));
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        let mut state = self.powered()?;
        state
            .begin_operation()
            .map_or(Ok(()), |_| Err(injected()))?;
        state.find(name)?;
        state.change((Some(name.to_owned()), None));
        Ok(())
    }

    fn sync_names(&mut self) -> Result<()> {
        let state = &mut *self.powered()?;
        let fault = state.begin_operation();
        if fault == Some(Fault::ErrorLosingNames) {
            state.unsynced_names.clear();
        }
        fault.map_or(Ok(()), |_| Err(injected()))?;
        for change in std::mem::take(&mut state.unsynced_names) {
            apply(&mut state.durable_names, change);
        }

        // Free the files that have neither a visible nor a durable name.
        let names = state.names.values().chain(state.durable_names.values());
        let named: BTreeSet<usize> = names.copied().collect();
        state.files.retain(|id, _| named.contains(id));
        Ok(())
    }

    fn zero_in_background(&mut self, name: &str, len: u64) {
        self.state().zeroing.get_or_insert(Zeroing::new(name, len));
    }

    fn end_background_work(&mut self) {
        let zeroing = self.state().zeroing.take();
        if let Some(zeroing) = zeroing {
            zeroing.cancel(self);
        }
    }
}
