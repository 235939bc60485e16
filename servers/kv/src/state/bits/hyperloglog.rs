//! HyperLogLog in the format of Redis, so that values can move between the two.
//!
//! The low 14 bits of an element's hash choose a register, which keeps the highest rank that it has
//! seen: one more than the trailing zeros of the other 50 bits. The count is the improved raw
//! estimate of Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017). It
//! needs only operations that IEEE 754 rounds exactly, so it is the same on every platform.
//!
//! `BitChange` and `BitRead` call this module for `PFADD`, `PFMERGE` and `PFCOUNT`. Their work is
//! charged to the request's [budget](crate::base::budget), in *steps*.
//!
//! # Format
//!
//! The header has `HYLL`, one byte for the encoding, three unused bytes, and a cached count of
//! eight bytes, little-endian. That count is stale if its highest bit is set. kv never uses it, and
//! every write leaves it stale. The registers follow:
//!
//! - encoding 0, dense: 6 bits for each register, from the lowest bit of the first byte on;
//! - encoding 1, sparse: runs. `00xxxxxx` and `01xxxxxx xxxxxxxx` are x + 1 registers of 0, and
//!   `1vvvvvxx` is x + 1 registers of v + 1.

use core::iter::once;

use resp::encode::Encoder;

use super::BitChange;
use crate::base::budget::VISIT;
use crate::state::operation::Strings;
use crate::state::store::{Estimate, Outcome, Store, WrongType, count};

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The rank of a hash whose 50 upper bits are all zero.
const RANK_MAX: usize = 51;

const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * 6 / 8;
/// A longer string becomes dense, as with Redis's default settings.
const SPARSE_BYTES_MAX: usize = 3000;
/// The highest rank that the five value bits of a sparse run can hold.
const SPARSE_RANK_MAX: u8 = 32;

/// The budget steps for one pass over all registers.
const PASS: usize = REGISTERS;

const NOT_HYPERLOGLOG: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
const DAMAGED: &str = "INVALIDOBJ Corrupted HLL object detected";

/// The union of some HyperLogLogs, unpacked to one byte per register.
struct Union {
    ranks: Vec<u8>,
    /// Whether any input was dense. The union is then stored dense too.
    is_dense: bool,
}

impl Union {
    /// Decodes and merges HyperLogLog strings. The error is the text of the reply.
    fn of(strings: &[&[u8]]) -> Result<Self, &'static str> {
        let mut ranks = vec![0; REGISTERS];
        let mut is_dense = false;
        for string in strings {
            match body(string)? {
                (DENSE, packed) => {
                    is_dense = true;
                    for (index, rank) in ranks.iter_mut().enumerate() {
                        *rank = register(packed, index).max(*rank);
                    }
                }
                (_, runs) => merge_runs(runs, &mut ranks).ok_or(DAMAGED)?,
            }
        }
        Ok(Self { ranks, is_dense })
    }

    /// The sparse encoding, or `None` if the union must be dense: an input was dense, a rank is too
    /// high, or the encoding is too long.
    fn runs(&self) -> Option<Vec<u8>> {
        let mut runs = Vec::new();
        for run in self.ranks.chunk_by(u8::eq) {
            // A run is stored with its length minus one.
            match (run[0], run.len() - 1) {
                (0, extra @ ..64) => runs.push(extra as u8),
                (0, extra) => runs.extend((0x4000 | extra as u16).to_be_bytes()),
                (rank @ ..=SPARSE_RANK_MAX, _) => {
                    // One byte covers at most four registers with a rank above 0.
                    runs.extend(
                        run.chunks(4)
                            .map(|part| 0x80 | ((rank - 1) << 2) | (part.len() as u8 - 1)),
                    );
                }
                _ => return None,
            }
        }
        Some(runs).filter(|runs| !self.is_dense && HEADER_BYTES + runs.len() <= SPARSE_BYTES_MAX)
    }

    /// Encodes the union as the value of `key`, which keeps its expiry.
    fn store(&self, store: &mut Store, key: &[u8]) {
        // The header of a dense string, with the cached count marked as stale.
        let mut string = b"HYLL\0\0\0\0\0\0\0\0\0\0\0\x80".to_vec();
        if let Some(runs) = self.runs() {
            string[4] = SPARSE;
            string.extend(runs);
        } else {
            string.resize(DENSE_BYTES, 0);
            for (index, rank) in self.ranks.iter().enumerate() {
                raise(&mut string[HEADER_BYTES..], index, *rank);
            }
        }
        store.put(key, &string, store.expiry(key, store.clock()).flatten());
    }

    /// Estimates the number of distinct elements, with Ertl's improved raw estimator.
    fn count(&self) -> f64 {
        // The number of registers with each rank. A damaged dense string may hold any 6-bit value.
        let mut histogram = [0.0; 64];
        self.ranks
            .iter()
            .for_each(|rank| histogram[usize::from(*rank)] += 1.0);

        let all = REGISTERS as f64;
        let saturated = all * tau((all - histogram[RANK_MAX]) / all);
        let between = histogram[1..RANK_MAX].iter().rev();
        let sum = between.fold(saturated, |sum, registers| (sum + registers) / 2.0);
        let alpha = core::f64::consts::LOG2_E / 2.0;
        (alpha * all * all / (sum + all * sigma(histogram[0] / all))).round()
    }
}

/// Ertl's correction for empty registers: x + Σ x^(2^k) · 2^(k-1).
fn sigma(share: f64) -> f64 {
    if share == 1.0 {
        return f64::INFINITY;
    }

    let mut sum = share;
    let mut power = share * share;
    let mut weight = 1.0;
    // Add terms until they are too small to change the sum.
    while sum + power * weight != sum {
        sum += power * weight;
        power *= power;
        weight *= 2.0;
    }
    sum
}

/// Ertl's correction for full registers: (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3.
fn tau(share: f64) -> f64 {
    let mut sum = 1.0 - share;
    let mut root = share;
    let mut weight = 1.0;
    loop {
        root = root.sqrt();
        weight /= 2.0;
        let next = sum - (1.0 - root) * (1.0 - root) * weight;
        if next == sum {
            return sum / 3.0;
        }
        sum = next;
    }
}

/// Validates a string's header. Returns the encoding, and the bytes after the header.
fn body(string: &[u8]) -> Result<(u8, &[u8]), &'static str> {
    match string.split_first_chunk::<HEADER_BYTES>() {
        Some(([b'H', b'Y', b'L', b'L', encoding, ..], rest))
            if *encoding == SPARSE || (*encoding, string.len()) == (DENSE, DENSE_BYTES) =>
        {
            Ok((*encoding, rest))
        }
        _ => Err(NOT_HYPERLOGLOG),
    }
}

/// Merges sparse runs into `ranks`. Returns `None` unless they cover exactly all registers.
fn merge_runs(mut runs: &[u8], mut ranks: &mut [u8]) -> Option<()> {
    while let Some(&first) = runs.split_off_first() {
        let low = usize::from(first & 0x3f);
        // The top two bits select the kind of run; see the module's format. `extra` is the run's
        // length minus one.
        let (rank, extra) = match first >> 6 {
            0 => (0, low),
            1 => (0, (low << 8) | usize::from(*runs.split_off_first()?)),
            _ => (((first >> 2) & 0x1f) + 1, low % 4),
        };
        let run = ranks.split_off_mut(..=extra)?;
        if rank > 0 {
            run.iter_mut().for_each(|held| *held = rank.max(*held));
        }
    }
    ranks.is_empty().then_some(())
}

/// Reads a register of a dense string, in which four registers fill three bytes.
fn register(packed: &[u8], index: usize) -> u8 {
    let [low, middle, high] = packed.as_chunks().0[index / 4];
    (u32::from_le_bytes([low, middle, high, 0]) >> (index % 4 * 6)) as u8 & 0x3f
}

/// Raises a register of a dense string to at least `rank`. Returns whether it changed.
fn raise(packed: &mut [u8], index: usize, rank: u8) -> bool {
    let held = register(packed, index);
    // Flip only the bits that differ, which leaves the neighbouring registers intact.
    let flipped = u32::from(held ^ rank.max(held)) << (index % 4 * 6);
    let bytes = packed[index / 4 * 3..][..3].iter_mut();
    bytes
        .zip(flipped.to_le_bytes())
        .for_each(|(byte, bits)| *byte ^= bits);
    rank > held
}

/// The register and the rank of an element. The hash is Appleby's MurmurHash64A with Redis's seed.
fn register_and_rank(element: &[u8]) -> (usize, u8) {
    let times = |number: u64| number.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |number: u64| number ^ (number >> 47);
    let (words, tail) = element.as_chunks();
    let mut hash = 0xadc8_3b19 ^ times(element.len() as u64);
    for word in words {
        hash = times(hash ^ times(fold(times(u64::from_le_bytes(*word)))));
    }
    if !tail.is_empty() {
        let last_word = tail
            .iter()
            .rfold(0_u64, |word, byte| (word << 8) | u64::from(*byte));
        hash = times(hash ^ last_word);
    }
    hash = fold(times(fold(hash)));

    // The added bit limits the rank to `RANK_MAX` if all 50 hash bits are zero.
    let zeros = ((hash >> INDEX_BITS) | (1 << (RANK_MAX - 1))).trailing_zeros();
    (hash as usize % REGISTERS, zeros as u8 + 1)
}

/// Adds the cost of `PFADD` or `PFMERGE` to `estimate`. Replicas must agree on it, so these numbers
/// are part of the log's format.
pub(super) fn estimate<'a>(estimate: &mut Estimate<'a>, key: &'a [u8], change: BitChange<'a>) {
    // Each new element adds at most three bytes to a sparse string, by splitting a run, unless the
    // string becomes dense.
    let (steps, growth) = match change {
        BitChange::Observe { elements } => {
            let needs_dense = elements
                .iter()
                .any(|element| register_and_rank(element).1 > SPARSE_RANK_MAX);
            let growth = HEADER_BYTES + 3 * elements.len();
            (
                elements.len() * VISIT,
                if needs_dense { DENSE_BYTES } else { growth },
            )
        }
        _ => ((1 + change.sources().len()) * PASS, DENSE_BYTES),
    };
    estimate.spend(steps + PASS / 2);
    estimate.put_string(key, DENSE_BYTES, growth.min(DENSE_BYTES));
}

/// Applies `PFADD`. The outcome is 1 if the key was created or a register changed, and otherwise 0.
pub(super) fn observe(
    store: &mut Store,
    key: &[u8],
    elements: Strings<'_>,
) -> Result<Outcome, WrongType> {
    let held = store.string(key, store.clock())?;
    let updates = elements.iter().map(register_and_rank);
    let mut is_changed = held.is_none();

    // A dense string is edited in place.
    if let Some(Ok((DENSE, _))) = held.map(body) {
        store.edit_string(key, DENSE_BYTES, |string| {
            let (header, packed) = string.split_at_mut(HEADER_BYTES);
            updates.for_each(|(index, rank)| is_changed |= raise(packed, index, rank));
            // A change makes the cached count stale.
            header[HEADER_BYTES - 1] |= u8::from(is_changed) << 7;
            is_changed
        });
        return Ok(count(is_changed.into()));
    }

    // A sparse or missing string is unpacked, updated, and encoded again.
    let mut union = match Union::of(held.as_slice()) {
        Ok(union) => union,
        Err(text) => return Ok(Outcome::Failed(text.into())),
    };
    for (index, rank) in updates {
        is_changed |= rank > union.ranks[index];
        union.ranks[index] = rank.max(union.ranks[index]);
    }
    if is_changed {
        union.store(store, key);
    }
    Ok(count(is_changed.into()))
}

/// Applies `PFMERGE`. The destination's own value is part of the union.
pub(super) fn merge(
    store: &mut Store,
    key: &[u8],
    sources: Strings<'_>,
) -> Result<Outcome, WrongType> {
    let keys = once(key).chain(sources.iter());
    let strings = keys.filter_map(|key| store.string(key, store.clock()).transpose());
    Ok(match Union::of(&strings.collect::<Result<Vec<_>, _>>()?) {
        Ok(union) => {
            union.store(store, key);
            Outcome::Done
        }
        Err(text) => Outcome::Failed(text.into()),
    })
}

/// Answers `PFCOUNT`.
pub(super) fn answer(strings: &[&[u8]], encoder: &mut Encoder<'_>) {
    if encoder.spend((1 + strings.len()) * PASS) {
        match Union::of(strings) {
            Ok(union) => encoder.integer(union.count() as i64),
            Err(text) => encoder.error(text),
        }
    }
}
