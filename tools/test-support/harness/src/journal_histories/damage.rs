//! Corruption of a stored file, and the results that recovery may then have.

use node_io::journal::{BLOCK_BYTES, Recovery};
use node_io::testing::SimulatedDirectory;
use node_io::{Directory as _, Error, Journal};

use super::{Contents, Left, Step, World, is_same, outline, recover};
use crate::bytes::Bytes;

const BLOCK: usize = BLOCK_BYTES as usize;

/// What happens to one file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Damage {
    /// The block with this index reads as zeros.
    Zero(usize),
    /// The bit with this index is inverted.
    Flip(usize),
    /// The file is truncated to this many bytes.
    Truncate(usize),
    /// The file is gone.
    Remove,
    /// The file has these earlier contents.
    Older(Vec<u8>),
}

impl Damage {
    /// Any damage but an older copy, to a file of this length.
    pub fn any(bytes: &mut Bytes<'_>, len: usize) -> Self {
        let block = bytes.below(len / BLOCK + 1);
        let within = usize::from(bytes.u16()) % (BLOCK * 8);
        match bytes.below(7) {
            0 | 1 => Self::Zero(block),
            2 => Self::Flip(block * BLOCK * 8 + within),
            3 => Self::Flip(block * BLOCK * 8 + within % 640),
            4 => Self::Truncate(block * BLOCK),
            5 => Self::Truncate(block * BLOCK + within / 8),
            _ => Self::Remove,
        }
    }

    /// Zeros, flips at the front and further back, and cuts, for each block of a file. `turn` varies
    /// the bits.
    pub fn all(len: usize, turn: usize) -> Vec<Self> {
        let each = |block: usize| {
            let (start, turn) = (block * BLOCK, turn + block);
            let bits = (len - start).min(BLOCK) * 8;
            [
                Self::Zero(block),
                Self::Flip(start * 8 + turn * 37 % bits.min(352)),
                Self::Flip(start * 8 + turn * 7919 % bits),
                Self::Truncate(start),
                Self::Truncate(start + turn * 613 % (bits / 8)),
            ]
        };
        let blocks = (0..len.div_ceil(BLOCK)).flat_map(each);
        blocks.chain([Self::Remove]).collect()
    }

    /// Damages a file, and returns whether that has changed it.
    pub fn inflict(&self, directory: &SimulatedDirectory, name: &str) -> bool {
        let mut directory = directory.clone();
        let before = node_io::file::read(&mut directory, name).unwrap().unwrap();
        let mut bytes = before.clone();
        match self {
            Self::Zero(block) => {
                let block = bytes.chunks_mut(BLOCK).nth(*block);
                block.unwrap_or_default().fill(0);
            }
            Self::Flip(bit) => {
                if let Some(byte) = bytes.get_mut(bit / 8) {
                    *byte ^= 1 << (bit % 8);
                }
            }
            Self::Truncate(len) => bytes.truncate(*len),
            Self::Older(older) => bytes.clone_from(older),
            Self::Remove => {
                directory.remove(name).unwrap();
                directory.sync_names().unwrap();
                return true;
            }
        }
        directory.put(name, &bytes);
        bytes != before
    }
}

impl World {
    /// Damages a copy of the disk after a power cut, and starts on it. The last step must have
    /// succeeded.
    ///
    /// The start refuses and changes nothing, or it shows all acknowledged batches. Only after a
    /// crash may it show fewer, as the journal's documentation says, and then it logs a warning.
    pub fn check_damage(&self, name: &str, damage: &Damage) {
        let mut world = self.fork();
        world.run(&[Step::Capacity(None), Step::PowerCut(0)]);
        let directory = world.directory.clone();
        let exists = directory.clone().len(name).unwrap().is_some();
        if !exists || !damage.inflict(&directory, name) {
            return;
        }
        let newest = world.segments().pop();
        let (files, operations) = (directory.files(), directory.operations());
        let mut journal = Journal::new(directory.clone(), self.options);
        assert!(journal.exists().unwrap(), "damage is no fresh start");
        let (found, _, shown) = match recover(&mut journal) {
            Ok(recovered) => recovered,
            Err(
                ref error @ (Error::Damaged { ref file, .. } | Error::NewerFormat { ref file, .. }),
            ) => {
                assert!(file == "journal" || file.starts_with("segment-"), "{file}");
                // An older copy is valid in itself, so the file that contradicts it may be named.
                let is_candidate = name.starts_with("segment-") && error.to_string().contains(name);
                let is_named = file == name || is_candidate;
                assert!(
                    is_named || matches!(damage, Damage::Older(_)),
                    "{name}: {error}"
                );
                let is_unchanged = directory.files() == files;
                assert!(is_unchanged && directory.operations() == operations);
                return self.counters.add("refused");
            }
            Err(error) => panic!("{error}"),
        };
        let batches = self.batches();
        let lacks = |lost: usize| is_same(&shown, &batches[..batches.len() - lost]);
        let is_older = matches!(damage, Damage::Older(_));
        let was = |model: &Contents| is_same(&shown, model.as_deref().unwrap_or_default());
        if lacks(0) {
            self.counters.add("harmless");
        } else if is_older && name == "journal" && self.undone.iter().any(was) {
            self.counters.add("drop undone by an older manifest");
        } else {
            let is_rollback = is_older && newest.is_some_and(|newest| newest == name);
            let lost_max = self.exposed.min(if is_rollback { usize::MAX } else { 1 });
            let outlines = (outline(&shown), outline(&batches));
            assert!((1..=lost_max).any(lacks), "silent loss: {outlines:?}");
            assert!(self.left != Left::Closed && found != Recovery::Closed);
            self.counters.add(match found {
                _ if is_rollback => "newest segment rolled back",
                Recovery::Torn => "last batch lost as torn",
                _ => "last batch lost without a trace",
            });
        }
        // The recovered batches must persist, and the journal must keep working.
        (world.acknowledged, world.left) = (Some(shown), Left::Open);
        world.run(&[Step::Append(vec![(0, 9)]), Step::PowerCut(1), Step::Start]);
    }
}
