//! What the target holds of a move: the [cargo](super::cargo)'s bytes, and then its keys.
//!
//! It never holds both. The bytes gather in blocks, and the decoder frees each block as it goes, so
//! a move takes the size of its keys and a few blocks. A snapshot that is saved after the last
//! piece encodes the keys again, and so it does not show how far this node's decoder was.
//!
//! An earlier snapshot does not keep the blocks in memory, and the decoder does not wait for it. If
//! a block is freed before it is written, that snapshot is abandoned and the node begins another.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;

use hashring::handoff::Move;

use super::cargo::{Cargo, PIECE_BYTES_MAX};
use super::{Shard, is_planted};
use crate::base::timestamp::Timestamp;
use crate::state::operation::Layout;
use crate::state::store::Store;
use crate::state::store::expiring::Expiring;
use crate::state::store::table::Table;

/// Large enough that the [allocator](crate::base::allocator) returns a freed block to the system.
const BLOCK_BYTES: usize = 8 * PIECE_BYTES_MAX;
/// A larger cargo is decoded on a thread of its own.
const DECODED_HERE_MAX: usize = 1024 * 1024;

type Block = Arc<Vec<u8>>;

/// Whether the source may give the slots of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Not yet: the pieces are being decoded.
    Pending,
    /// Yes.
    Ready,
    /// No: the move is closed, or pieces are missing or damaged.
    Failed,
}

/// A clone shares the memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    first_at: Timestamp,
    len: usize,
    /// In a [snapshot's copy](Shard::for_snapshot), the full blocks that precede `blocks`.
    lent: Vec<Weak<Vec<u8>>>,
    blocks: Vec<Block>,
    /// It has the blocks once all are there.
    decoder: Option<Arc<Decoder>>,
}

/// Only this node knows how far it is. All replicas come to the same result.
#[derive(Debug)]
struct Decoder {
    first_at: Timestamp,
    blocks: Mutex<Vec<Block>>,
    result: OnceLock<Option<Decoded>>,
}

#[derive(Debug)]
pub(super) struct Decoded {
    entries: Table,
    /// It is handed over once, because it cannot be shared.
    expiring: Mutex<Option<Expiring>>,
    /// The milliseconds that were added to the source's times.
    pub(super) shift: i64,
}

impl Pieces {
    pub(super) fn new(first_at: Timestamp) -> Self {
        Self {
            first_at,
            ..Self::default()
        }
    }

    /// Appends some of the `total` bytes.
    pub(super) fn push(&mut self, mut bytes: &[u8], total: u64) {
        let blocks = &mut self.blocks;
        while !bytes.is_empty() {
            let (index, used) = (self.len / BLOCK_BYTES, self.len % BLOCK_BYTES);
            blocks.resize_with(index + 1, Block::default);
            let (block, room) = (Arc::make_mut(&mut blocks[index]), BLOCK_BYTES - used);
            let expected = usize::try_from(total).unwrap_or(usize::MAX);
            block.reserve_exact(room.min(expected.saturating_sub(self.len)));
            let (head, rest) = bytes.split_at(room.min(bytes.len()));
            block.extend_from_slice(head);
            (self.len, bytes) = (self.len + head.len(), rest);
        }
    }

    /// Begins to decode the complete pieces, and does not wait for that if they are large.
    fn begin(&mut self) {
        if self.decoder.is_some() {
            return;
        }
        let decoder = self.decoder.insert(Arc::new(Decoder {
            first_at: self.first_at,
            blocks: Mutex::new(core::mem::take(&mut self.blocks)),
            result: OnceLock::new(),
        }));
        let shared = Arc::clone(decoder);
        let work = move || _ = shared.run(&|| Arc::strong_count(&shared) > 1);
        let thread = thread::Builder::new().name("decode".into());
        if self.len <= DECODED_HERE_MAX || thread.spawn(work).is_err() {
            self.finish();
        }
    }

    /// The keys. A replica that decodes more slowly than its leader waits here for the rest.
    pub(super) fn finish(&self) -> Option<&Decoded> {
        self.decoder.as_ref()?.run(&|| true)
    }

    fn memory(&self) -> usize {
        match self.decoder.as_ref().and_then(|it| it.result.get()) {
            Some(decoded) => decoded.as_ref().map_or(0, |it| it.entries.bytes()),
            None => self.len,
        }
    }

    /// Writes the pieces, or fails with `Interrupted` if a lent block has been freed.
    pub(super) fn save(&self, write: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let cargo = self
            .finish()
            .map(|it| Cargo::arrived(&it.entries, self.first_at, it.shift));
        let len = match &cargo {
            Some(cargo) => cargo.encoded_len()?,
            None if self.decoder.is_some() => 0,
            None => self.len as u64,
        };
        let out = &mut Vec::new();
        (self.first_at, len.div_ceil(PIECE_BYTES_MAX as u64)).put(out);
        write(out)?;
        let mut emit = |piece: &[u8]| {
            out.clear();
            piece.put(out);
            write(out)
        };
        let lent = self.lent.iter().map(Weak::upgrade);
        for block in lent.chain(self.blocks.iter().cloned().map(Some)) {
            let block = block.ok_or(io::ErrorKind::Interrupted)?;
            block.chunks(PIECE_BYTES_MAX).try_for_each(&mut emit)?;
        }
        cargo.map_or(Ok(()), |cargo| cargo.encode(&mut emit))
    }
}

impl PartialEq for Pieces {
    fn eq(&self, other: &Self) -> bool {
        let [own, theirs] = [self, other].map(|it| it.finish().map(|it| (&it.entries, it.shift)));
        (self.first_at, &self.blocks, own) == (other.first_at, &other.blocks, theirs)
    }
}

impl Eq for Pieces {}

impl Decoder {
    /// Decodes, or waits for the thread that does. It gives up once the move is not wanted.
    fn run(&self, is_wanted: &dyn Fn() -> bool) -> Option<&Decoded> {
        let decode = || {
            // Held to the end, so that a panic is not mistaken for damaged pieces.
            let mut blocks = self.blocks.lock().expect("a decoder that does not panic");
            self.decode(core::mem::take(&mut *blocks), is_wanted)
        };
        self.result.get_or_init(decode).as_ref()
    }

    fn decode(&self, blocks: Vec<Block>, is_wanted: &dyn Fn() -> bool) -> Option<Decoded> {
        let len: usize = blocks.iter().map(|block| block.len()).sum();
        let mut source = Drain {
            blocks: blocks.into(),
            used: 0,
            is_wanted,
        };
        let mut sent = Store::read(&mut source, len as u64).ok()?.ok()?;
        sent.expiring = Expiring::default();
        let shift = self.first_at.0.wrapping_sub(sent.clock.0).cast_signed();
        let shift = if is_planted("keep-times") { 0 } else { shift };
        let mut keys = Store {
            entries: Table::by_slot(),
            ..Store::default()
        };
        for mut entry in sent.entries.into_entries() {
            entry.shift_times(shift);
            keys.insert_entry(entry);
        }
        Some(Decoded {
            entries: keys.entries,
            expiring: Mutex::new(Some(keys.expiring)),
            shift,
        })
    }
}

/// Reads blocks, and frees each at its end.
struct Drain<'a> {
    blocks: VecDeque<Block>,
    used: usize,
    is_wanted: &'a dyn Fn() -> bool,
}

impl Read for Drain<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(block) = self.blocks.front().filter(|_| (self.is_wanted)()) else {
            return Ok(0);
        };
        let len = (&block[self.used..]).read(out)?;
        self.used += len;
        if self.used == block.len() {
            self.blocks.pop_front();
            self.used = 0;
        }
        Ok(len)
    }
}

impl Decoded {
    /// The keys, shared with any snapshot that is being saved.
    pub(super) fn keys(&self) -> Store {
        let mut keys = Store {
            entries: self.entries.clone(),
            ..Store::default()
        };
        match self.expiring.lock().ok().and_then(|mut it| it.take()) {
            Some(expiring) => keys.expiring = expiring,
            None => (self.entries.iter())
                .for_each(|entry| keys.index(entry.key(), None, entry.expiry())),
        }
        keys
    }
}

impl Shard {
    /// The pieces of a move, if all have arrived.
    pub(super) fn complete_pieces(&self, of: &Move) -> Option<&Pieces> {
        let is_complete = self.undecided().any(|open| open == *of);
        self.pieces.get(&of.source).filter(|_| is_complete)
    }

    /// Whether this shard could take the slots of a move whose last piece it has applied.
    pub fn arrival(&self, of: &Move) -> Arrival {
        let decoder = self.complete_pieces(of).and_then(|it| it.decoder.as_ref());
        match decoder.map(|it| it.result.get()) {
            Some(None) => Arrival::Pending,
            Some(Some(Some(_))) => Arrival::Ready,
            Some(Some(None)) | None => Arrival::Failed,
        }
    }

    /// Begins to decode all complete transfers, so that `Take` need not wait for that.
    pub(in crate::state::store) fn prepare(&mut self) {
        for open in self.handoff.transfers().filter(|open| open.is_complete()) {
            self.pieces.entry(open.of.source).and_modify(Pieces::begin);
        }
    }

    /// For each source, the memory that its open move takes here.
    pub fn staged(&self) -> impl Iterator<Item = (u16, usize)> {
        self.pieces.iter().map(|(id, it)| (*id, it.memory()))
    }

    /// A copy that keeps only the last block of each move in memory, and must not be changed.
    pub(in crate::state::store) fn for_snapshot(&self) -> Self {
        let mut copy = self.clone();
        for pieces in copy.pieces.values_mut() {
            let full = pieces.blocks.drain(..pieces.blocks.len().saturating_sub(1));
            pieces.lent = full.map(|block| Arc::downgrade(&block)).collect();
        }
        copy
    }

    /// A copy that holds no memory for moves, and must not be saved or changed.
    pub(in crate::state::store) fn without_pieces(&self) -> Self {
        let mut copy = self.clone();
        copy.pieces.clear();
        copy
    }
}
