//! The manifest: the file `journal`, which records the journal's first batch, its newest segment,
//! and how many batches are known to be durable. Recovery checks the segments against it.
//!
//! Its first block is the line `node-io journal 1`. The next two each hold a copy of the manifest:
//! nine little-endian `u64` in the order of [`Manifest::words`], and their CRC-32. The copies are
//! overwritten in place, one after the other. So an update needs no free space, a power cut leaves
//! one of them whole, and the loss of one copy loses nothing.
//!
//! An update begins with the copy that is damaged, or else with the one that was written last.
//! After a kill or a failed sync, that copy may be in the page cache only, while the other is
//! durable.

use super::{BLOCK_BYTES, Position};
use crate::file::{self, take};
use crate::{Directory, Error};

pub(super) const FILE: &str = "journal";
/// The manifest of a journal that is being created.
pub(super) const DRAFT: &str = "journal.tmp";
const BLOCK: usize = BLOCK_BYTES as usize;
/// The number of `u64` in one copy.
const WORDS: usize = 9;

/// The contents of one copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Manifest {
    /// Incremented with each write of a copy; the copy with the higher revision wins. It is zero
    /// until the file's name is known to be durable.
    pub(super) revision: u64,
    /// A random number, chosen at creation, that goes into the checksum of every batch header.
    pub(super) salt: u64,
    /// The oldest batch that was not dropped.
    pub(super) first: Position,
    /// The newest segment: its generation, and its length in bytes.
    pub(super) last: (u64, u64),
    /// Every batch with a lower sequence number is durable.
    pub(super) durable: u64,
    /// Whether the journal was closed cleanly, so that no batch follows the durable ones.
    pub(super) is_closed: bool,
    /// The copy, 1 or 2, that is overwritten first, because the other one is known to be whole.
    /// Subtracting it from 3 gives the other one. This field is not stored.
    pub(super) unsure_copy: u64,
}

impl Manifest {
    /// The stored fields, in the order of the file.
    fn words(&self) -> [u64; WORDS] {
        [
            self.revision,
            self.salt,
            self.first.sequence,
            self.first.generation,
            self.first.offset,
            self.last.0,
            self.last.1,
            self.durable,
            self.is_closed.into(),
        ]
    }

    /// Encodes one copy, padded to a block.
    fn encode(&self) -> Vec<u8> {
        let words = self.words().into_iter();
        let mut block: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
        block.extend(crc32fast::hash(&block).to_le_bytes());
        block.resize(BLOCK, 0);
        block
    }

    /// Decodes the copy at the front of `block`, which is copy number `unsure_copy`. Returns `None`
    /// if its checksum is wrong or its values are impossible.
    fn decode(block: &[u8], unsure_copy: u64) -> Option<Self> {
        let (mut rest, mut trailer) = block.split_at_checked(WORDS * 8)?;
        if crc32fast::hash(rest) != u32::from_le_bytes(take(&mut trailer)?) {
            return None;
        }
        let mut word = || take(&mut rest).map(u64::from_le_bytes);
        let manifest = Self {
            revision: word()?,
            salt: word()?,
            first: Position {
                sequence: word()?,
                generation: word()?,
                offset: word()?,
            },
            last: (word()?, word()?),
            durable: word()?,
            is_closed: word()? != 0,
            unsure_copy,
        };

        // Every word but the salt is far below 2^62. Checking that rules out overflows later.
        let counters = [&manifest.words()[..1], &manifest.words()[2..]].concat();
        let is_sound = counters.iter().all(|word| *word < 1 << 62)
            && manifest.first.generation <= manifest.last.0
            && manifest.first.offset >= BLOCK_BYTES
            && manifest.first.offset.is_multiple_of(BLOCK_BYTES);
        is_sound.then_some(manifest)
    }

    /// Reads the newer of the two copies, or the only one that is whole.
    pub(super) fn load(directory: &mut dyn Directory) -> Result<Self, Error> {
        let bytes = file::read(directory, FILE)?;
        let bytes = bytes.ok_or_else(|| Error::damaged(FILE, 0, "it is missing"))?;
        file::check_header(FILE, FILE, &bytes)?;
        // Some file systems and copying tools pad a file with zeros.
        let padding = bytes.get(3 * BLOCK..);
        if padding.is_none_or(|padding| padding.iter().any(|byte| *byte != 0)) {
            return Err(Error::damaged(FILE, 0, "its length is wrong"));
        }

        // Each decoded copy names itself as `unsure_copy`. That is right for the newer of two whole
        // copies. If one is damaged, the next update has to begin with the damaged one.
        match [1, 2].map(|copy| Self::decode(&bytes[copy * BLOCK..], copy as u64)) {
            [Some(one), Some(two)] => Ok(std::cmp::max_by_key(one, two, |copy| copy.revision)),
            [Some(whole), None] | [None, Some(whole)] => Ok(Self {
                unsure_copy: 3 - whole.unsure_copy,
                ..whole
            }),
            [None, None] => {
                let cause = "both copies in it are wrong";
                Err(Error::damaged(FILE, BLOCK_BYTES, cause))
            }
        }
    }

    /// Writes the whole file under the name `DRAFT`, and renames it to `FILE`. After an error the
    /// draft stays, because it may be all that marks the segments as incomplete.
    pub(super) fn publish(&self, directory: &mut dyn Directory) -> Result<(), Error> {
        let mut bytes = file::header(FILE).into_bytes();
        bytes.resize(BLOCK, 0);
        bytes.extend(self.encode().repeat(2));
        directory
            .write(DRAFT, 0, &bytes)
            .map_err(Error::io(DRAFT))?;
        file::publish(directory, DRAFT, FILE)
    }

    /// Overwrites both copies in place. The first is synced before the second is touched.
    pub(super) fn update(&mut self, directory: &mut dyn Directory) -> std::io::Result<()> {
        for copy in [self.unsure_copy, 3 - self.unsure_copy] {
            self.revision += 1;
            self.unsure_copy = copy;
            directory.write(FILE, copy * BLOCK_BYTES, &self.encode())?;
            directory.sync(FILE)?;
        }
        Ok(())
    }
}
