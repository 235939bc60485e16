//! A node's data directory: an identity file, and a write-ahead journal of `node-io`.
//!
//! The node collects [frames](crate::frame) in [`Storage::pending`], and each [`Storage::sync`]
//! writes them as one *batch*. [`Storage::open`] replays all batches into the in-memory [`Store`].
//! It also migrates a directory that `legacy` reads.
//!
//! The journal is compacted in place. The node appends all its records once more, a few with each
//! batch, and then drops the batches from before the compaction began. A delta that was written
//! meanwhile may then lack the set that it belongs to. That does no harm, because the whole set
//! follows.

pub(crate) mod legacy;

use anyhow::{Context, ensure};
use hashring::Key;
use node_io::journal::{BLOCK_BYTES, Batch, Options, Position};
use node_io::{ClusterId, Directory, Error, Identity, Journal};

use crate::frame::{self, Damaged, Frame, Message, Note};
use crate::meta::Meta;
use crate::roster::Id;
use crate::state;
use crate::store::Store;
use legacy::OldJournal;

/// The name of the program in the identity and in handshakes.
pub const PROGRAM: &str = "mesh";
/// A batch takes no further request once it has this many bytes.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// The journal is compacted when it exceeds twice the size of the records by this much.
const SLACK_BYTES: u64 = 8 << 20;
/// Compaction writes this many bytes for each byte of other batches, so that it soon ends.
const COMPACTION_PACE: usize = 4;
/// Large batches of records aim at a multiple of this size. No batch spans two segments of the
/// journal, so a batch of just over half a segment would leave the other half empty.
pub const STEP_BYTES: usize = 1 << 20;
/// Room for two steps or two of the largest values, with their headers and a few small batches.
const SEGMENT_BYTES: u64 = 2 * STEP_BYTES as u64 + (128 << 10);
/// Disk space that is set aside, so that a node on a full disk can still delete keys.
const RESERVE_BYTES: u64 = 4 << 20;

/// A node's identity, on its disk and in its handshakes.
pub fn identity(meta: &Meta) -> Identity {
    Identity {
        program: PROGRAM.into(),
        cluster: meta.cluster.map(ClusterId::new),
        node: meta.id.node_id(),
        incarnation: meta.incarnation(),
    }
}

/// The state that is recovered from a directory.
#[derive(Debug)]
pub struct Contents {
    /// Whether the directory has no journal of any release.
    pub is_new: bool,
    /// The stored metadata, or `None` if there is none.
    pub meta: Option<Meta>,
    /// The records. Their owners are not set until [`Store::place`] is called.
    pub store: Store,
}

impl Contents {
    /// Applies the frames of one batch.
    fn replay(&mut self, mut frames: &[u8]) -> Result<(), Damaged> {
        // The record that results from a delta.
        let mut set_frame = Vec::new();
        while let Some(frame) = frame::take(&mut frames)? {
            let record = match frame {
                Frame::Record(record) => Some(record),
                Frame::Delta(delta) => {
                    set_frame.clear();
                    let held = self.store.held(Key::of(delta.key), delta.key);
                    state::apply(&held, delta, &mut set_frame)?;
                    frame::records(&set_frame).next()
                }
                Frame::Note(note) => {
                    self.replay_note(note);
                    None
                }
                Frame::Message(Message::Hello { from, roster, .. }) => {
                    // The journal of release 2 stores the roster as a hello.
                    let members = roster.owners().view.members;
                    self.meta = Some(Meta::new(from, roster, members));
                    None
                }
                Frame::Message(_) => return Err(Damaged),
            };
            if let Some(record) = record {
                self.store
                    .put(Key::of(record.key), Default::default(), record);
            }
        }

        // A batch must end with a complete frame.
        frames.is_empty().ok_or(Damaged)
    }

    fn replay_note(&mut self, note: Note<'_>) {
        match (note, &mut self.meta) {
            (Note::Meta(meta), _) => self.meta = Some(*meta),
            (Note::Position(node, position), Some(meta)) => {
                meta.positions.observe(node, position);
            }
            // After a compaction, the first batch can have positions before the metadata. That
            // batch ends with the metadata, which includes them.
            (Note::Position(..), None) => {}
            (Note::Drop(kind, key), _) => self.store.remove(Key::of(key.0), kind, key.0),
        }
    }

    /// Refuses the directory of another node, unless that node belongs to no mesh yet. A node
    /// whose id was refused leaves such a directory, and may try another id.
    fn check_owner(&mut self, id: Id) -> anyhow::Result<()> {
        if let Some(meta) = self.meta.take_if(|meta| meta.id != id) {
            ensure!(
                meta.is_joining() && self.store.bytes() == 0,
                "the directory belongs to node {}; start each node with its own directory",
                meta.id
            );
        }
        Ok(())
    }
}

/// Appends the records of `store` from `cursor` on to `frames`, until another one as large as the
/// last would exceed `limit` bytes. Returns the next cursor, or `None` at the end of the store.
fn append_records(frames: &mut Vec<u8>, store: &Store, cursor: u64, limit: usize) -> Option<u64> {
    store.walk(cursor, |entry| {
        frames.extend_from_slice(&entry.frame);
        frames.len() + entry.frame.len() > limit
    })
}

/// A compaction in progress.
#[derive(Debug)]
struct Compaction {
    /// Where [`Store::walk`] continues.
    cursor: u64,
    /// The first batch of the compaction. All earlier batches are dropped when it ends.
    first: Position,
}

/// The open journal of a node.
#[derive(Debug)]
pub struct Storage<D> {
    journal: Journal<D>,
    /// The frames of the next batch.
    pub pending: Vec<u8>,
    /// The buffer in which each batch is encoded.
    batch: Batch,
    /// The contents of the identity file.
    identity: Option<Identity>,
    compaction: Option<Compaction>,
    /// Whether the disk is so full that the reserve is in use.
    is_full: bool,
}

impl<D: Directory> Storage<D> {
    /// Reads a directory, and migrates it if necessary. `complete` receives the recovered contents,
    /// and returns the metadata that the node stores from now on.
    ///
    /// # Errors
    /// The directory cannot be used, is damaged, or belongs to another node or program.
    pub fn open(
        mut directory: D,
        id: Id,
        complete: impl FnOnce(&mut Contents) -> anyhow::Result<Meta>,
    ) -> anyhow::Result<(Self, Meta, Store)> {
        let identity = Identity::load(&mut directory)?;
        if let Some(found) = &identity {
            // This rejects the directory of another program. `check_owner` checks the id later.
            found.check(&Identity::new(PROGRAM, found.node)?)?;
        }
        let old = OldJournal::find(&mut directory)?;

        let mut options = Options::new();
        options.segment_bytes = SEGMENT_BYTES;
        options.spare_bytes = SLACK_BYTES;
        options.reserve_bytes = RESERVE_BYTES;
        let mut storage = Self {
            journal: Journal::new(directory, options),
            pending: Vec::new(),
            batch: Batch::new(),
            identity: identity.clone(),
            compaction: None,
            is_full: false,
        };

        // The identity is stored after the journal. So if there is an identity, a missing journal
        // is lost, and must not be created again.
        let exists =
            identity.is_some() || storage.has_file("journal")? || storage.journal.exists()?;
        let mut contents = Contents {
            is_new: !exists && old.is_empty(),
            meta: None,
            store: Store::new(id.member()),
        };
        if exists {
            old.check_superseded()?;
            storage.recover(&mut contents)?;
        } else {
            old.replay(storage.directory(), |frames| {
                contents.replay(frames).is_ok()
            })?;
        }
        contents.check_owner(id)?;

        let stored = contents.meta.clone();
        let meta = complete(&mut contents)?;

        old.write_guard(storage.directory())?;
        if !exists {
            storage.create(&meta, &contents.store)?;
        } else if stored.as_ref() != Some(&meta) {
            Note::Meta(Box::new(meta.clone())).write(&mut storage.pending);
            storage.append()?;
        }
        old.remove(storage.directory())?;
        storage.store_identity(&meta)?;
        storage.probe();
        Ok((storage, meta, contents.store))
    }

    /// The directory, for the node's other files.
    pub fn directory(&mut self) -> &mut D {
        self.journal.directory()
    }

    /// The size of the journal on disk.
    pub fn bytes(&self) -> u64 {
        self.journal.bytes()
    }

    /// Whether the disk is so full that the reserve is in use.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Makes the pending frames durable. If a compaction is due or in progress, adds some records
    /// of `store` to the batch: enough to keep pace with the writes, and at least about
    /// `step_bytes` in all.
    ///
    /// # Errors
    /// The disk is broken, or full beyond the reserve. The node has to stop.
    pub fn sync(&mut self, meta: &Meta, store: &Store, step_bytes: usize) -> Result<(), Error> {
        // A node that has joined learns the cluster id only after its identity was first stored.
        let lacks_cluster = self
            .identity
            .as_ref()
            .is_some_and(|identity| identity.cluster.is_none());
        if lacks_cluster && meta.cluster.is_some() {
            self.store_identity(meta)?;
        }

        // Where this batch continues the compaction, or `None` if it does no compaction.
        let cursor = match &self.compaction {
            // Pause the compaction, because the remaining records would use up the reserve.
            Some(_) if self.is_full && !self.fits_reserve(store) => None,
            Some(compaction) => Some(compaction.cursor),
            None if self.is_compaction_due(store) => {
                // The stored metadata will be dropped with the old batches.
                Note::Meta(Box::new(meta.clone())).write(&mut self.pending);
                Some(0)
            }
            None => None,
        };
        let Some(cursor) = cursor else {
            return self.append().map(drop);
        };

        // The size of the batch: the pending frames, and `COMPACTION_PACE` times as many bytes of
        // records. Even an empty batch makes some progress.
        let pending_bytes = self
            .pending
            .len()
            .clamp(BLOCK_BYTES as usize, BATCH_BYTES_MAX);
        let mut limit = step_bytes.max(self.pending.len() + COMPACTION_PACE * pending_bytes);
        if limit > STEP_BYTES / 2 {
            limit = limit.next_multiple_of(STEP_BYTES);
        }

        let next = append_records(&mut self.pending, store, cursor, limit);
        let position = self.append()?;

        // The first batch of the compaction, which is this one if the compaction has just begun.
        let first = self
            .compaction
            .take()
            .map(|compaction| compaction.first)
            .or(position);
        let first = first.expect("the first batch is not empty");
        match next {
            Some(cursor) => self.compaction = Some(Compaction { cursor, first }),
            // Every record has been written again, so the earlier batches are obsolete.
            None => self.journal.drop_before(first)?,
        }
        Ok(())
    }

    /// Tries to set the reserve of disk space aside again, and updates [`is_full`](Self::is_full).
    pub fn probe(&mut self) {
        self.is_full = !self.journal.restore_reserve();
    }

    /// Records that the journal is complete. Call [`sync`](Self::sync) first.
    ///
    /// # Errors
    /// The disk is broken.
    pub fn close(&mut self) -> Result<(), Error> {
        self.journal.close()
    }

    /// Brings the identity file up to date with `meta`. On a full disk this is left for later.
    fn store_identity(&mut self, meta: &Meta) -> Result<(), Error> {
        let identity = identity(meta);
        if self.identity.as_ref() != Some(&identity) {
            match identity.store(self.directory()) {
                Err(error) if error.is_full() => return Ok(()),
                stored => stored?,
            }
            self.identity = Some(identity);
        }
        Ok(())
    }

    /// Whether the records are so small that they can be compacted within the reserve.
    fn fits_reserve(&self, store: &Store) -> bool {
        (store.bytes() as u64) < RESERVE_BYTES / 4
    }

    /// Whether the journal has grown enough to be compacted. On a full disk, compaction starts
    /// earlier, but only if the records fit into the reserve.
    fn is_compaction_due(&self, store: &Store) -> bool {
        let waste = self
            .journal
            .bytes()
            .saturating_sub(2 * store.bytes() as u64);
        if self.is_full {
            waste > RESERVE_BYTES / 4 && self.fits_reserve(store)
        } else {
            waste > SLACK_BYTES
        }
    }

    fn has_file(&mut self, name: &str) -> Result<bool, Error> {
        Ok(self
            .directory()
            .len(name)
            .map_err(Error::io(name))?
            .is_some())
    }

    /// Writes and syncs the pending frames as one batch. Returns its position, or `None` if there
    /// were no frames.
    fn append(&mut self) -> Result<Option<Position>, Error> {
        if self.pending.is_empty() {
            return Ok(None);
        }

        // All frames form one journal record, in stream 0, the only one that mesh uses.
        self.batch.push(0, &[&self.pending]);
        self.pending.clear();
        match self.journal.append(&mut self.batch) {
            Err(error) if error.is_full() => {
                // Free the reserve, and try once more.
                self.is_full = true;
                self.journal.release_space();
                self.journal.append(&mut self.batch).map(Some)
            }
            appended => appended.map(Some),
        }
    }

    /// Replays all batches of the journal into `contents`.
    fn recover(&mut self, contents: &mut Contents) -> anyhow::Result<()> {
        let mut replayed = Ok(());
        self.journal.recover(|_, record| {
            replayed = replayed.and_then(|()| contents.replay(record.bytes));
        })?;

        // The journal has verified its checksums, so unreadable frames mean an unknown format.
        let replayed = replayed.ok().and(contents.meta.as_ref());
        replayed.context("its journal was written by a newer release; upgrade this program")?;
        Ok(())
    }

    /// Writes the first journal in one atomic step, from `meta` and the records that were migrated.
    fn create(&mut self, meta: &Meta, store: &Store) -> Result<(), Error> {
        let mut frames = Vec::new();
        let mut batch = Batch::new();
        let mut cursor = Some(0);
        Note::Meta(Box::new(meta.clone())).write(&mut frames);
        let created = self.journal.create(|journal| {
            while let Some(from) = cursor {
                cursor = append_records(&mut frames, store, from, STEP_BYTES);
                batch.push(0, &[&frames]);
                frames.clear();
                journal.append(&mut batch)?;
            }
            Ok::<(), Error>(())
        });

        if created.as_ref().is_err_and(Error::is_full) && matches!(self.journal.exists(), Ok(false))
        {
            legacy::remove_guard(self.directory());
        }
        created
    }
}
