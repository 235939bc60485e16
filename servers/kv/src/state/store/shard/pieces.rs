//! The data of an incoming slot move at its target. The source sends the slots' keys (the
//! [cargo](super::cargo)) in chunks called *pieces*, one log entry each. The target holds first
//! these bytes, and then the decoded keys, until the source commits or aborts the move.
//!
//! The target never holds both in full. The bytes are collected in blocks, and the decoder frees
//! each block once it has read it, so a move takes the memory of its keys plus a few blocks. A
//! snapshot that is saved after the last piece encodes the keys again, so it does not depend on the
//! progress of this node's decoder.
//!
//! A snapshot that began before the last piece holds only weak references to the full blocks, and
//! the decoder does not wait for it. If a block is freed before that snapshot has written it, the
//! snapshot is abandoned and the node begins another.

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

/// The size of a block of received bytes. It is large enough that the
/// [allocator](crate::base::allocator) returns a freed block to the system.
const BLOCK_BYTES: usize = 8 * PIECE_BYTES_MAX;
/// A larger cargo is decoded on a thread of its own.
const INLINE_DECODE_BYTES_MAX: usize = 1024 * 1024;

type Block = Arc<Vec<u8>>;

/// Whether the target can take the slots of a move, so that the source may give them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Not yet: the pieces are being decoded.
    Pending,
    /// Yes: all pieces have arrived and are decoded.
    Ready,
    /// No: the move is closed, or pieces are missing or damaged.
    Failed,
}

/// The pieces of one incoming move. A clone shares their memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    /// This shard's clock at the first piece.
    first_at: Timestamp,
    /// The number of bytes received.
    len: usize,
    /// In a [snapshot's copy](Shard::for_snapshot), the full blocks that precede `blocks`.
    weak_blocks: Vec<Weak<Vec<u8>>>,
    /// The bytes received so far. All blocks but the last are full.
    blocks: Vec<Block>,
    /// Takes over the blocks once all pieces have arrived.
    decoder: Option<Arc<Decoder>>,
}

/// Decodes a complete cargo once. Its progress is local to this node, but all replicas get the same
/// result.
#[derive(Debug)]
struct Decoder {
    /// This shard's clock at the first piece.
    first_at: Timestamp,
    blocks: Mutex<Vec<Block>>,
    /// Unset while decoding, and `None` if the pieces are damaged.
    result: OnceLock<Option<Decoded>>,
}

/// The keys of a cargo, with their times shifted to this shard's clock.
#[derive(Debug)]
pub(super) struct Decoded {
    entries: Table,
    /// The expiry index. It cannot be shared, so the first call of `keys` takes it.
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

    /// Appends a piece of a cargo that has `total` bytes.
    pub(super) fn push(&mut self, mut bytes: &[u8], total: u64) {
        let blocks = &mut self.blocks;
        while !bytes.is_empty() {
            let index = self.len / BLOCK_BYTES;
            let used = self.len % BLOCK_BYTES;
            blocks.resize_with(index + 1, Block::default);
            let block = Arc::make_mut(&mut blocks[index]);
            let room = BLOCK_BYTES - used;

            // Allocate the block once, and no larger than the rest of the cargo needs.
            let expected = usize::try_from(total).unwrap_or(usize::MAX);
            block.reserve_exact(room.min(expected.saturating_sub(self.len)));

            let (head, rest) = bytes.split_at(room.min(bytes.len()));
            block.extend_from_slice(head);
            self.len += head.len();
            bytes = rest;
        }
    }

    /// Starts to decode the complete cargo: at once if it is small, and otherwise on another
    /// thread.
    fn start_decoding(&mut self) {
        if self.decoder.is_some() {
            return;
        }

        let decoder = self.decoder.insert(Arc::new(Decoder {
            first_at: self.first_at,
            blocks: Mutex::new(core::mem::take(&mut self.blocks)),
            result: OnceLock::new(),
        }));

        // The thread gives up once it holds the last reference, because the move has then ended.
        let shared = Arc::clone(decoder);
        let work = move || _ = shared.run(&|| Arc::strong_count(&shared) > 1);
        let thread = thread::Builder::new().name("decode".into());
        if self.len <= INLINE_DECODE_BYTES_MAX || thread.spawn(work).is_err() {
            self.finish();
        }
    }

    /// The decoded keys, or `None` if the pieces are incomplete or damaged. A replica that decodes
    /// more slowly than its leader blocks here until it is done.
    pub(super) fn finish(&self) -> Option<&Decoded> {
        self.decoder.as_ref()?.run(&|| true)
    }

    /// The bytes of memory that the move takes: those received, or the keys once they are decoded.
    fn memory(&self) -> usize {
        let decoder = self.decoder.as_ref();
        match decoder.and_then(|decoder| decoder.result.get()) {
            Some(result) => result.as_ref().map_or(0, |decoded| decoded.entries.bytes()),
            None => self.len,
        }
    }

    /// Writes the time of the first piece, the number of pieces, and the pieces. Fails with
    /// `Interrupted` if one of `weak_blocks` has been freed.
    pub(super) fn save(&self, write: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let cargo = self
            .finish()
            .map(|decoded| Cargo::arrived(&decoded.entries, self.first_at, decoded.shift));
        let len = match &cargo {
            Some(cargo) => cargo.encoded_len()?,
            // Damaged pieces are gone. They are saved as an empty cargo, which fails to decode too.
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

        // An incomplete move has only blocks, and a decoded one only a cargo.
        let weak_blocks = self.weak_blocks.iter().map(Weak::upgrade);
        for block in weak_blocks.chain(self.blocks.iter().cloned().map(Some)) {
            let block = block.ok_or(io::ErrorKind::Interrupted)?;
            block.chunks(PIECE_BYTES_MAX).try_for_each(&mut emit)?;
        }
        cargo.map_or(Ok(()), |cargo| cargo.encode(&mut emit))
    }
}

impl PartialEq for Pieces {
    fn eq(&self, other: &Self) -> bool {
        let [own, theirs] = [self, other].map(|pieces| {
            pieces
                .finish()
                .map(|decoded| (&decoded.entries, decoded.shift))
        });
        (self.first_at, &self.blocks, own) == (other.first_at, &other.blocks, theirs)
    }
}

impl Decoder {
    /// Decodes the cargo, or waits for the thread that does. Returns `None` if the pieces are
    /// damaged, or if `is_wanted` became false before the end.
    fn run(&self, is_wanted: &dyn Fn() -> bool) -> Option<&Decoded> {
        let decode = || {
            // The lock is held to the end, so that a panic poisons it and is not mistaken for
            // damaged pieces.
            let mut blocks = self.blocks.lock().expect("a decoder that does not panic");
            self.decode(core::mem::take(&mut *blocks), is_wanted)
        };
        self.result.get_or_init(decode).as_ref()
    }

    /// Loads the cargo, which is a snapshot, and converts its times to this shard's clock.
    fn decode(&self, blocks: Vec<Block>, is_wanted: &dyn Fn() -> bool) -> Option<Decoded> {
        let len: usize = blocks.iter().map(|block| block.len()).sum();
        let mut source = Drain {
            blocks: blocks.into(),
            used: 0,
            is_wanted,
        };
        let mut sent = Store::read(&mut source, len as u64).ok()?.ok()?;

        // Free the index early. It is rebuilt below, with the shifted times.
        sent.expiring = Expiring::default();

        let shift = self.first_at.0.wrapping_sub(sent.clock.0).cast_signed();
        // `is_planted` guards a deliberate bug for tests, and is `false` in production.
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

/// Reads blocks in order, and frees each at its end. The input ends early once `is_wanted` is
/// false.
struct Drain<'a> {
    blocks: VecDeque<Block>,
    /// The number of bytes of the first block that have been read.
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
    /// Returns the keys as a store of their own. They share their memory with any snapshot that is
    /// being saved.
    pub(super) fn keys(&self) -> Store {
        let mut keys = Store {
            entries: self.entries.clone(),
            ..Store::default()
        };
        match self.expiring.lock().ok().and_then(|mut index| index.take()) {
            Some(expiring) => keys.expiring = expiring,
            // An earlier call has taken the index, so it is built again.
            None => {
                for entry in self.entries.iter() {
                    keys.reindex_expiry(entry.key(), None, entry.expiry());
                }
            }
        }
        keys
    }
}

impl Shard {
    /// The pieces of a move, if all have arrived.
    pub(super) fn complete_pieces(&self, of: &Move) -> Option<&Pieces> {
        let is_complete = self.undecided().any(|undecided| undecided == *of);
        self.pieces.get(&of.source).filter(|_| is_complete)
    }

    /// Whether this shard could take the slots of a move whose last piece it has applied.
    pub fn arrival(&self, of: &Move) -> Arrival {
        let decoder = self
            .complete_pieces(of)
            .and_then(|pieces| pieces.decoder.as_ref());
        // The outer option is the decoder, the next one whether it has finished, and the innermost
        // one whether the pieces were intact.
        match decoder.map(|decoder| decoder.result.get()) {
            Some(None) => Arrival::Pending,
            Some(Some(Some(_))) => Arrival::Ready,
            Some(Some(None)) | None => Arrival::Failed,
        }
    }

    /// Begins to decode all complete transfers, so that `Take` need not wait for that.
    pub(in crate::state::store) fn prepare(&mut self) {
        for of in Vec::from_iter(self.undecided()) {
            self.pieces
                .entry(of.source)
                .and_modify(Pieces::start_decoding);
        }
    }

    /// The id of each source shard with a move in progress, and the bytes of memory that the move
    /// takes here.
    pub fn staged(&self) -> impl Iterator<Item = (u16, usize)> {
        self.pieces
            .iter()
            .map(|(id, pieces)| (*id, pieces.memory()))
    }

    /// A copy that keeps only the last block of each move in memory, and must not be changed.
    pub(in crate::state::store) fn for_snapshot(&self) -> Self {
        let mut copy = self.clone();
        for pieces in copy.pieces.values_mut() {
            let full = pieces.blocks.drain(..pieces.blocks.len().saturating_sub(1));
            pieces.weak_blocks = full.map(|block| Arc::downgrade(&block)).collect();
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
