//! The job that owns the state: it applies commands, serves reads, freezes and restores, in order.

use std::any::Any;
use std::io::{self, Write};
use std::path::PathBuf;

use raft_core::{Entry, EntryId, EntryKind, GroupId, LogIndex};

use super::call::Reply;
use super::prelude::*;
use super::roster::Roster;
use super::storage::Storage;
use super::{SnapshotReader, Stop};

/// A type-erased state machine, so that the rest of the node is compiled once.
pub(crate) trait App: Send {
    /// The user's value, for reads.
    fn state(&self) -> &dyn Any;

    /// For a state that is stored on its own: the last command that it contains.
    fn applied_index(&self) -> Option<u64>;

    /// For a state that is stored on its own: the cluster that it belongs to.
    fn owner(&self) -> Option<GroupId> {
        None
    }

    /// Makes the state belong to this cluster, also after each later `restore`.
    fn bind(&mut self, _cluster: GroupId) -> Result<(), Stop> {
        Ok(())
    }

    fn apply(&mut self, entry: &Entry<'_>, reply: Option<&Reply>) -> Result<(), Stop>;

    fn size_bytes(&self) -> Option<u64> {
        None
    }

    /// Freezes the state for a digest, if it has one.
    fn digest(&self) -> Option<Hasher> {
        None
    }

    fn freeze(&mut self, content: Content) -> Result<Export, Stop>;

    /// Takes the `value` of what [`Format::load`] has returned.
    fn restore(&mut self, value: Box<dyn Any + Send>) -> Result<(), Stop>;
}

/// What a snapshot file holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Content {
    Full,
    /// Only the node's own tables, because the state has made itself durable.
    Checkpoint,
}

/// Writes a frozen state as the snapshot at an entry, and returns its checksum.
pub(crate) type Export =
    Box<dyn FnOnce(EntryId, &Roster, &mut dyn Write) -> io::Result<u32> + Send>;

/// Computes the digest of a frozen state. It ends early once the storage is cancelled.
pub(crate) type Hasher = Box<dyn FnOnce(&Storage) -> io::Result<u64> + Send>;

/// A snapshot that was read.
pub(crate) struct Loaded {
    /// The last command in it, if the format says.
    pub(crate) last: EntryId,
    pub(crate) roster: Roster,
    pub(crate) content: Content,
    pub(crate) value: Box<dyn Any + Send>,
}

/// The operations on an [`App`]'s data that need no instance of it.
#[derive(Clone, Copy)]
pub(crate) struct Format {
    /// Whether entries are [envelopes](super::envelope), or bare commands as in commit a278bbd8.
    pub(crate) has_envelopes: bool,
    pub(crate) version: u8,
    /// Whether the state defines its digest, so that a difference proves a divergence.
    pub(crate) has_exact_digest: bool,
    /// As [`State::checksum`](crate::State::checksum).
    pub(crate) checksum: fn(Option<u64>, &[u8]) -> u64,
    /// The second argument is the name's checksum.
    pub(crate) load: fn(SnapshotReader, Option<u32>, Extent) -> io::Result<Loaded>,
}

/// How much of a snapshot is to be read.
#[derive(Clone, Copy)]
pub(crate) enum Extent {
    Header,
    /// The state too, unless one with this [`App::applied_index`] has all of it.
    State {
        applied: Option<u64>,
    },
}

type Read = Box<dyn FnOnce(&dyn Any) + Send>;

/// An operation that needs the state at one position of the log.
pub(crate) enum Look {
    Read(Read),
    Backup(PathBuf),
}

pub(super) enum Item {
    /// With the length of its payload.
    Command(EntryId, usize, Option<Reply>),
    Look(Look, Reply),
    Freeze(Content),
    Bind(GroupId),
    Digest(LogIndex),
    Restore(Box<dyn Any + Send>),
}

/// A batch of operations on the state, in order.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) items: Vec<Item>,
    pub(super) payloads: Vec<u8>,
    /// An item takes time in proportion to the state.
    pub(super) is_long: bool,
}

impl Batch {
    pub(super) fn push(&mut self, item: Item) {
        self.is_long |= !matches!(item, Item::Command(..) | Item::Look(Look::Read(_), _));
        self.items.push(item);
    }

    pub(super) fn push_command(&mut self, entry: &Entry<'_>, reply: Option<Reply>) {
        self.payloads.extend_from_slice(entry.payload);
        (self.items).push(Item::Command(entry.id, entry.payload.len(), reply));
    }

    pub(super) fn bytes(&self) -> usize {
        self.payloads.len() + self.items.len() * size_of::<Item>()
    }
}

/// A frozen state, and its purpose.
pub(super) enum Output {
    Snapshot(Export),
    Backup(Export, PathBuf, Reply),
    Digest(Hasher, LogIndex),
}

pub(crate) struct Applier {
    pub(super) app: Box<dyn App>,
    pub(super) batch: Batch,
    pub(super) outputs: Vec<Output>,
    /// The size that the state reported after the last batch.
    pub(super) size_bytes: Option<u64>,
}

impl Applier {
    pub(super) fn run(&mut self) -> Result<(), Stop> {
        let mut payloads = self.batch.payloads.as_slice();
        for item in self.batch.items.drain(..) {
            match item {
                Item::Command(id, len, reply) => {
                    let payload = payloads.split_off(..len).unwrap_or_default();
                    let kind = EntryKind::Command;
                    self.app
                        .apply(&Entry { id, kind, payload }, reply.as_ref())?;
                }
                Item::Look(_, reply) if reply.is_done() => {}
                Item::Look(Look::Read(read), _) => read(self.app.state()),
                Item::Look(Look::Backup(path), reply) => {
                    let export = self.app.freeze(Content::Full)?;
                    self.outputs.push(Output::Backup(export, path, reply));
                }
                Item::Freeze(content) => {
                    self.outputs
                        .push(Output::Snapshot(self.app.freeze(content)?));
                }
                Item::Bind(cluster) => self.app.bind(cluster)?,
                Item::Digest(index) => {
                    let frozen = self.app.digest().map(|it| Output::Digest(it, index));
                    self.outputs.extend(frozen);
                }
                Item::Restore(value) => self.app.restore(value)?,
            }
        }
        self.size_bytes = self.app.size_bytes();
        self.batch.payloads.clear();
        self.batch.is_long = false;
        Ok(())
    }
}
