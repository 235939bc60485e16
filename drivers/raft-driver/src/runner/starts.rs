//! The start number of the sealed (encrypted) link, and the mark of a storage that was rolled back
//! to an older copy. A *start* is one run of the node, from its storage until it fails or restarts.
//!
//! The link's nonces contain the start number, so each start needs a higher number than all earlier
//! ones. Peers remember the highest number that they have seen, and object to a lower one.
//!
//! Every rewrite of the journal begins with a record of five bytes: `n` and the number, little
//! endian. Once a peer has proved that the journal is an older copy, the tag is `x`. Without that
//! mark each restart would raise the number, until no peer objected to the old votes and log. A
//! node whose id another board (microcontroller) has taken gets the same mark, so that it stays
//! silent.

use core::num::NonZeroU32;

use links::sealed::Start;
use quorum::NodeId;

use crate::state::fnv1a;

/// The first byte of an ordinary start record.
const CURRENT: u8 = b'n';
/// The first byte of a start record with the rollback mark.
const ROLLED_BACK: u8 = b'x';

/// The journal record that holds the start number and the rollback mark.
#[derive(Clone, Copy, Default)]
pub(super) struct StartRecord {
    /// Zero if the journal has no such record.
    pub(super) number: u32,
    pub(super) is_rolled_back: bool,
}

impl StartRecord {
    /// Decodes a start record. Returns `None` for any other kind of record.
    pub(super) fn decode(record: &[u8]) -> Option<Self> {
        let [tag @ (CURRENT | ROLLED_BACK), a, b, c, d] = *record else {
            return None;
        };
        Some(Self {
            number: u32::from_le_bytes([a, b, c, d]),
            is_rolled_back: tag == ROLLED_BACK,
        })
    }

    pub(super) fn encode(self) -> [u8; 5] {
        let [a, b, c, d] = self.number.to_le_bytes();
        if self.is_rolled_back {
            [ROLLED_BACK, a, b, c, d]
        } else {
            [CURRENT, a, b, c, d]
        }
    }
}

/// A runner's knowledge of start numbers. It is kept in RAM, so it survives changes to the storage.
pub(super) struct Starts {
    /// The state of the generator behind `draw`.
    entropy: u64,
    /// The number of the latest start.
    pub(super) number: u32,
    /// The lowest acceptable start number, from the last peer that has objected.
    pub(super) start_min: NonZeroU32,
    /// Whether that peer objected because of another board with this id, which implies no rollback
    /// here.
    pub(super) is_outnumbered: bool,
    /// Whether a peer has proved a rollback. The mark may not be stored yet.
    pub(super) is_rolled_back: bool,
}

impl Starts {
    pub(super) fn new(entropy: u64, node: NodeId) -> Self {
        Self {
            entropy: fnv1a(Some(entropy), &node.value().to_le_bytes()),
            number: 0,
            start_min: NonZeroU32::MIN,
            is_outnumbered: false,
            is_rolled_back: false,
        }
    }

    /// Derives a new value from the entropy at each call. With the time as its salt, the value also
    /// differs between most runners that were given the same entropy.
    #[inline(never)]
    pub(super) fn draw(&mut self, salt: u64) -> u64 {
        self.entropy = fnv1a(Some(self.entropy), &salt.to_le_bytes());
        self.entropy
    }

    /// Chooses the start after the number `stored`, and returns it with the record that must be
    /// durable before it is used. `micros` is the current time, as a salt. Returns `None` if the
    /// numbers are used up.
    #[inline(never)]
    pub(super) fn next(&mut self, stored: u32, micros: u64) -> Option<(Start, StartRecord)> {
        let start = Start::next(stored, self.start_min, self.draw(micros))?;
        self.number = start.number().get();
        let record = StartRecord {
            number: self.number,
            is_rolled_back: self.is_rolled_back,
        };
        Some((start, record))
    }
}
