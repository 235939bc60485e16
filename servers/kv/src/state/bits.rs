//! Bitmaps and HyperLogLogs. As in Redis, both are strings, which these commands edit in place.
//!
//! Bit 0 is the highest bit of the first byte, and a string is followed by zeros without end.

mod command;
mod field;
mod hyperloglog;

use core::iter::once;
use core::ops::Range;

use resp::decode::Args;
use resp::encode::Encoder;

use crate::base::budget::{ITEM, scan};
use crate::base::timestamp::Timestamp;
use crate::state::answer::{self, limited};
use crate::state::operation::{DecodeError, Layout, Strings, layout};
use crate::state::store::{Estimate, Outcome, STRING_BYTES_MAX, Store, WrongType, count};
pub(crate) use command::COMMANDS;

/// A change to a string as a bitmap or a HyperLogLog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BitChange<'a> {
    /// `SETBIT`.
    Set {
        /// Which bit.
        offset: u32,
        /// Its new value.
        bit: bool,
    },
    /// `BITFIELD` with at least one write.
    Fields {
        /// Its subcommands, as the client wrote them.
        words: Strings<'a>,
    },
    /// `BITOP`.
    Combine {
        /// What to do with each bit.
        operator: Operator,
        /// The keys of the operands.
        sources: Strings<'a>,
    },
    /// `PFADD`.
    Observe {
        /// What is to be counted.
        elements: Strings<'a>,
    },
    /// `PFMERGE`.
    Merge {
        /// The keys whose elements are to be counted too.
        sources: Strings<'a>,
    },
}

layout!(enum BitChange<'a> {
    1 Set { offset, bit }
    2 Fields { words }
    3 Combine { operator, sources }
    4 Observe { elements }
    5 Merge { sources }
});

/// What `BITOP` does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// `AND`.
    And,
    /// `OR`.
    Or,
    /// `XOR`.
    Xor,
    /// `NOT`, of one source.
    Not,
}

layout!(enum Operator { 1 And {} 2 Or {} 3 Xor {} 4 Not {} });

/// A read of a string as a bitmap or a HyperLogLog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BitRead<'a> {
    /// `GETBIT`.
    Get(u32),
    /// `BITCOUNT`.
    Count(Span),
    /// `BITPOS`, of this value.
    Find(bool, Span),
    /// `BITFIELD` without a write: its subcommands.
    Fields(Strings<'a>),
    /// `PFCOUNT`: the other keys.
    Distinct(Args<'a>),
}

/// Positions from a first to a last one, which count from the end if they are negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    first: i64,
    last: Option<i64>,
    /// The bits of one position: 1 or 8.
    unit: usize,
}

impl Span {
    /// Its bits in a string, as Redis clamps them.
    fn bits(self, bytes: &[u8]) -> Range<usize> {
        let len = bytes.len() * 8 / self.unit;
        let place = |position: i64| match limited(position.unsigned_abs(), len) {
            distance if position < 0 => len - distance,
            distance => distance,
        };
        let (start, end) = (
            place(self.first),
            len.min(place(self.last.unwrap_or(-1)) + 1),
        );
        start.min(end) * self.unit..end * self.unit
    }
}

impl<'a> BitChange<'a> {
    /// The other keys that it reads.
    pub(crate) fn sources(&self) -> Strings<'a> {
        match *self {
            Self::Combine { sources, .. } | Self::Merge { sources } => sources,
            Self::Set { .. } | Self::Fields { .. } | Self::Observe { .. } => Strings::from(&[][..]),
        }
    }

    pub(crate) const fn event(&self) -> &'static str {
        match self {
            Self::Set { .. } | Self::Fields { .. } => "setbit",
            Self::Combine { .. } => "set",
            Self::Observe { .. } | Self::Merge { .. } => "pfadd",
        }
    }

    /// These numbers are part of the log's format.
    pub(crate) fn estimate(self, estimate: &mut Estimate<'a>, key: &'a [u8]) {
        match self {
            Self::Set { offset, .. } => estimate.pad_string(key, offset as usize / 8 + 1),
            Self::Fields { words } => {
                estimate.spend(words.len() * ITEM / 4);
                estimate.pad_string(key, field::written_len(words));
            }
            Self::Combine { sources, .. } => {
                let lens = || sources.iter().map(|source| estimate.string_len(source));
                let (all, longest) = (
                    lens().fold(0, usize::saturating_add),
                    lens().max().unwrap_or(0),
                );
                estimate.spend_on_key(scan(all).saturating_add(longest));
                estimate.cost.copies += 1;
                estimate.put_string(key, longest, longest);
            }
            Self::Observe { .. } | Self::Merge { .. } => hyperloglog::estimate(estimate, key, self),
        }
    }

    pub(crate) fn apply(self, store: &mut Store, key: &[u8]) -> Result<Outcome, WrongType> {
        match self {
            Self::Set { offset, bit } => pad(store, key, offset as usize / 8 + 1, |bytes| {
                let before = is_set(bytes, offset as usize);
                set(bytes, offset as usize, bit);
                (count(before.into()), before != bit)
            }),
            Self::Fields { words } => pad(store, key, field::written_len(words), |bytes| {
                field::write(words, bytes)
            }),
            Self::Combine { operator, sources } => combine(store, key, operator, sources),
            Self::Observe { elements } => hyperloglog::observe(store, key, elements),
            Self::Merge { sources } => hyperloglog::merge(store, key, sources),
        }
    }
}

/// Lets `edit` work on a string of at least `len` bytes, and say whether it has changed it.
fn pad(
    store: &mut Store,
    key: &[u8],
    len: usize,
    edit: impl FnOnce(&mut [u8]) -> (Outcome, bool),
) -> Result<Outcome, WrongType> {
    store.string(key, store.clock())?;
    let mut outcome = Outcome::TooLong(STRING_BYTES_MAX);
    if len <= STRING_BYTES_MAX {
        store.edit_string(key, len, |bytes| {
            let is_changed;
            (outcome, is_changed) = edit(bytes);
            is_changed
        });
    }
    Ok(outcome)
}

fn combine(
    store: &mut Store,
    key: &[u8],
    operator: Operator,
    sources: Strings<'_>,
) -> Result<Outcome, WrongType> {
    let held = |source| Ok(store.string(source, store.clock())?.unwrap_or_default());
    let operands: Vec<&[u8]> = sources.iter().map(held).collect::<Result<_, _>>()?;
    let lens = operands.iter().map(|bytes| bytes.len());
    let len = lens.clone().max().unwrap_or(0);
    let ones = match operator {
        Operator::And | Operator::Not => lens.min().unwrap_or(0),
        Operator::Or | Operator::Xor => 0,
    };
    let mut result = vec![0; len];
    result[..ones].fill(u8::MAX);
    for operand in operands {
        let pairs = result.iter_mut().zip(operand);
        match operator {
            Operator::And => pairs.for_each(|(byte, other)| *byte &= other),
            Operator::Or => pairs.for_each(|(byte, other)| *byte |= other),
            Operator::Xor | Operator::Not => pairs.for_each(|(byte, other)| *byte ^= other),
        }
    }
    match len {
        0 => _ = store.remove(key),
        _ => store.put(key, &result, None),
    }
    Ok(count(len))
}

impl BitRead<'_> {
    pub(crate) fn answer(
        self,
        store: &Store,
        key: &[u8],
        now: Timestamp,
        encoder: &mut Encoder<'_>,
    ) -> Result<(), WrongType> {
        let held = store.string(key, now)?;
        let bytes = held.unwrap_or_default();
        match self {
            Self::Get(offset) => encoder.count(is_set(bytes, offset as usize).into()),
            Self::Count(Span {
                first,
                last: Some(last),
                ..
            }) if last < first && first < 0 => encoder.count(0),
            Self::Find(bit, _) if held.is_none() => encoder.integer(-i64::from(bit)),
            Self::Count(span) | Self::Find(_, span)
                if !encoder.spend(scan(span.bits(bytes).len() / 8)) => {}
            Self::Count(span) => encoder.count(ones(bytes, span.bits(bytes))),
            Self::Find(bit, span) => {
                let bits = span.bits(bytes);
                let beyond =
                    Some(bits.end).filter(|_| !bit && span.last.is_none() && !bits.is_empty());
                match find(bytes, bits, bit).or(beyond) {
                    Some(offset) => encoder.count(offset),
                    None => encoder.integer(-1),
                }
            }
            Self::Fields(words) if !encoder.spend(words.len() * ITEM / 4) => {}
            Self::Fields(words) => answer::write(&field::read(words, bytes), encoder),
            Self::Distinct(others) => {
                let keys = once(key).chain(others.iter());
                let strings = keys.filter_map(|key| store.string(key, now).transpose());
                hyperloglog::answer(&strings.collect::<Result<Vec<_>, _>>()?, encoder);
            }
        }
        Ok(())
    }
}

fn is_set(bytes: &[u8], offset: usize) -> bool {
    bytes
        .get(offset / 8)
        .is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

fn set(bytes: &mut [u8], offset: usize, bit: bool) {
    if is_set(bytes, offset) != bit {
        bytes[offset / 8] ^= 0x80 >> (offset % 8);
    }
}

/// Divides bits of a string into the whole words among them, and the bits before and behind those.
fn split(bytes: &[u8], bits: Range<usize>) -> (Range<usize>, &[[u8; 8]], Range<usize>) {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let (words, _) = bytes[start / 8..bits.end / 8].as_chunks();
    (bits.start..start, words, start + 64 * words.len()..bits.end)
}

fn ones(bytes: &[u8], bits: Range<usize>) -> usize {
    let (before, words, behind) = split(bytes, bits);
    let in_words = words
        .iter()
        .map(|word| u64::from_be_bytes(*word).count_ones() as usize);
    in_words.sum::<usize>() + before.chain(behind).filter(|it| is_set(bytes, *it)).count()
}

fn find(bytes: &[u8], bits: Range<usize>, bit: bool) -> Option<usize> {
    let (before, words, behind) = split(bytes, bits);
    let other = [if bit { 0 } else { u8::MAX }; 8];
    let skipped = words.iter().take_while(|word| **word == other).count();
    let rest = before.end + 64 * skipped..behind.end;
    before.chain(rest).find(|it| is_set(bytes, *it) == bit)
}
