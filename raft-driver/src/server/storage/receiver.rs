//! The job that stores the chunks of a leader's snapshot, and loads it once it is whole.

use std::io::{self, ErrorKind};

use node_io::Directory as _;
use node_io::snapshot::Writer;
use raft_core::Snapshot;

use super::Storage;
use crate::disk::low_half;
use crate::files::snapshots::{RECEIVED, file_of};
use crate::server::applier::{Content, Extent, Format, Loaded};
use crate::server::prelude::*;

/// The bytes at `offset` of the snapshot `of`.
pub(crate) struct Chunk {
    pub(crate) of: Snapshot,
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
}

pub(crate) struct Receiver {
    storage: Storage,
    format: Format,
    /// The file that is being received, and the checksum of its bytes so far.
    writer: Option<(Writer, u64)>,
    /// The chunks to store, in order. A chunk at offset zero begins a new snapshot.
    pub(crate) chunks: Vec<Chunk>,
    /// The loaded snapshot once it is complete, or why its chunks were rejected. A snapshot that is
    /// left here is dropped by the next run, because dropping takes time in proportion to the
    /// state.
    pub(crate) result: Option<io::Result<Loaded>>,
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

impl Receiver {
    pub(crate) const fn new(storage: Storage, format: Format) -> Self {
        Receiver {
            storage,
            format,
            writer: None,
            chunks: Vec::new(),
            result: None,
        }
    }

    pub(crate) fn run(&mut self) {
        self.result = None;
        for chunk in std::mem::take(&mut self.chunks) {
            self.result = self.store(&chunk).transpose();
            if let Some(Err(_)) = self.result {
                // The partial file would only take space.
                let _ = self.storage.remove(RECEIVED);
                return;
            }
        }
    }

    /// Appends a chunk to the file. After the last chunk, it checks and loads the snapshot.
    pub(crate) fn store(&mut self, chunk: &Chunk) -> io::Result<Option<Loaded>> {
        let name = chunk.of;
        let sum = self.format.checksum;
        let begun = self.writer.take();
        let begun = match chunk.offset {
            0 => Some((Writer::new(RECEIVED), sum(None, &[]))),
            offset => begun.filter(|(writer, _)| writer.size() == offset),
        };
        let (mut writer, checksum) = begun.ok_or_else(|| invalid("a chunk came out of order"))?;

        writer.write(&mut self.storage, &chunk.bytes)?;
        let checksum = sum(Some(checksum), &chunk.bytes);
        if writer.size() < name.size {
            self.writer = Some((writer, checksum));
            return Ok(None);
        }

        if low_half(checksum) != name.checksum {
            return Err(invalid("its checksum is wrong"));
        }
        // The file can get its final name now: no record names it yet, so a restart ignores it.
        let file = file_of(&name);
        writer.finish(&mut self.storage, &file)?;
        let loaded = self
            .storage
            .open_snapshot(&file)
            .and_then(|(reader, _)| {
                (self.format.load)(reader, None, Extent::State { applied: None })
            })
            .and_then(|loaded| match loaded.content {
                Content::Full => Ok(Some(loaded)),
                Content::Checkpoint => Err(invalid("it holds no state")),
            });
        if loaded.is_err() {
            let _ = self.storage.remove(&file);
        }
        loaded
    }
}
