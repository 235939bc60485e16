//! The fault model of storage: power cuts, failed operations and bit rot.

use core::fmt;

/// Simulated storage, into which the tester injects faults.
///
/// An *operation* is anything that can fail or be torn by a power cut: a write, a sync, a rename, a
/// page erase. [`Files`](super::Files) and [`Flash`](super::Flash) implement this trait. Another
/// implementation must count its operations and keep unsynced data separate.
#[doc(alias = "Storage")]
pub trait Medium {
    /// The number of operations started so far. Reads do not count.
    fn operations(&self) -> u64;

    /// Schedules `fault` for operation number `at`, counted from zero. Replaces any earlier
    /// schedule.
    fn strike(&mut self, at: u64, fault: Fault);

    /// Whether power is on. Once it is out, every operation fails and the node sends nothing.
    fn is_powered(&self) -> bool;

    /// The lengths in bytes of the operations that a power cut may undo, oldest first, including
    /// the interrupted one.
    fn unsynced(&self) -> Vec<usize>;

    /// Whether any subset of the unsynced operations can survive, rather than only a prefix.
    fn reorders(&self) -> bool;

    /// Cuts power if it is still on, keeps the unsynced operations that `fate` selects, and
    /// restores power.
    fn settle(&mut self, fate: &Fate);

    /// The number of bits in acknowledged records that the tester may flip.
    ///
    /// Exclude the latest record if the driver cannot tell corruption there from a torn write, and
    /// say so in the driver's documentation.
    fn decaying_bits(&self) -> u64;

    /// Flips the bit with this number.
    fn flip(&mut self, bit: u64);

    /// Erases everything. A scheduled fault stays scheduled.
    fn wipe(&mut self);

    /// Describes the first forbidden operation that the driver performed, if any.
    fn misuse(&self) -> Option<String> {
        None
    }
}

/// A fault of a storage operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Power fails during the operation.
    PowerCut,
    /// The operation fails without any effect.
    Refused,
    /// The operation fails halfway. A failed sync drops the data that it should have made durable,
    /// although reads still return it until the next power cut.
    Broken,
}

/// The outcome of a power cut: which unsynced operations survive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fate {
    /// The bit set of operations that survive completely, with the oldest in the lowest bit.
    pub kept: u64,
    /// The operation that is torn, if any.
    pub torn: Option<Torn>,
}

/// A torn write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Torn {
    /// The operation's index, counted from the oldest.
    pub operation: u32,
    /// How many of its bytes were written.
    pub bytes: usize,
    /// What fills the rest.
    pub rest: Rest,
}

/// What fills the unwritten part of a torn write. Storage that tears differently from a file
/// documents how it interprets these.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rest {
    /// The old contents, or nothing at the end of a file.
    Old,
    /// Zeros: the length was stored before the bytes.
    Zeros,
}

impl Fate {
    /// Nothing survives that was not synced.
    pub const NOTHING: Fate = Fate {
        kept: 0,
        torn: None,
    };

    /// Everything survives.
    pub const EVERYTHING: Fate = Fate {
        kept: u64::MAX,
        torn: None,
    };

    /// Whether the operation with this number survives as a whole.
    pub const fn keeps(&self, operation: usize) -> bool {
        operation < 64 && self.kept & (1 << operation) != 0
    }

    /// All outcomes of a power cut for unsynced operations of these lengths.
    ///
    /// Any prefix may survive, or any subset if the storage reorders (up to six operations). The
    /// next operation is torn at every byte if it has at most `exact_bytes_max`, and otherwise at
    /// its ends and at some offsets between.
    pub fn all(unsynced: &[usize], reorders: bool, exact_bytes_max: usize) -> Vec<Fate> {
        let count = unsynced.len().min(63);
        let whole: Vec<u64> = if reorders && count <= 6 {
            (0..1 << count).collect()
        } else {
            (0..=count).map(|kept| (1 << kept) - 1).collect()
        };
        let mut fates = Vec::new();
        for kept in whole {
            fates.push(Fate { kept, torn: None });
            let next = (!kept).trailing_zeros();
            let Some(len) = unsynced.get(next as usize).copied() else {
                continue;
            };
            for bytes in cuts(len, exact_bytes_max) {
                for rest in [Rest::Old, Rest::Zeros] {
                    let operation = next;
                    let torn = Some(Torn {
                        operation,
                        bytes,
                        rest,
                    });
                    fates.push(Fate { kept, torn });
                }
            }
        }
        fates
    }
}

/// The offsets at which a write of `len` bytes is torn.
pub fn cuts(len: usize, exact_bytes_max: usize) -> Vec<usize> {
    if len <= exact_bytes_max {
        return (1..len).collect();
    }
    let mut cuts = vec![1, 4, 8, 12, 16, len / 4, len / 2, len / 4 * 3, len - 1];
    cuts.retain(|cut| (1..len).contains(cut));
    cuts.sort_unstable();
    cuts.dedup();
    cuts
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kept, self.torn) {
            (u64::MAX, _) => f.write_str("all of it survives"),
            (0, None) => f.write_str("nothing of it survives"),
            (kept, None) => write!(f, "the operations {kept:#b} survive"),
            (kept, Some(torn)) => write!(
                f,
                "the operations {kept:#b} survive, and {} bytes of number {} ({:?} behind them)",
                torn.bytes, torn.operation, torn.rest
            ),
        }
    }
}

/// A storage operation failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failed;

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the storage failed")
    }
}

impl core::error::Error for Failed {}
