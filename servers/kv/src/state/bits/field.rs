//! `BITFIELD`: integers of 1 to 64 bits at any offset of a string.
//!
//! One request has any number of subcommands, each with its own type and offset. `command`
//! validates them with `parse`, and `BitRead` and `BitChange` execute them with `read` and `write`.
//! Arithmetic uses `i128`, which holds every result before the overflow mode is applied.

use core::ops::Range;

use super::command::offset;
use super::{is_set, set};
use crate::state::command::{CommandError, integer, is, signed};
use crate::state::operation::Strings;
use crate::state::store::Outcome;

const NO_TYPE: CommandError = CommandError::Other(
    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
);

/// A subcommand with its operand: `GET`, `SET` or `INCRBY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

/// How to handle a result that does not fit its field.
#[derive(Clone, Copy, Debug)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

/// One `GET`, `SET` or `INCRBY` subcommand, with the `OVERFLOW` mode in effect for it.
#[derive(Debug)]
pub(super) struct Field {
    /// The field's bit offsets in the string.
    bits: Range<usize>,
    is_signed: bool,
    action: Action,
    overflow: Overflow,
}

/// Parses the subcommands. The log holds them as text and replicas parse them again, so the
/// accepted syntax is part of the log's format.
pub(super) fn parse(words: Strings<'_>) -> Result<Vec<Field>, CommandError> {
    let mut words = words.iter();
    let mut fields = Vec::new();
    let mut overflow = Overflow::Wrap;
    while let Some(name) = words.next() {
        let mut next = || words.next().ok_or(CommandError::Syntax);
        if is(name, "OVERFLOW") {
            overflow = match next()?.to_ascii_uppercase().as_slice() {
                b"WRAP" => Overflow::Wrap,
                b"SAT" => Overflow::Saturate,
                b"FAIL" => Overflow::Fail,
                _ => return Err("Invalid OVERFLOW type specified".into()),
            };
            continue;
        }

        let type_name = next()?;
        let position = next()?;
        // An invalid number is reported last, after any error in the type or the offset.
        let action = match name.to_ascii_uppercase().as_slice() {
            b"GET" => Ok(Action::Get),
            b"SET" => signed(next()?).map(Action::Set),
            b"INCRBY" => signed(next()?).map(Action::Add),
            _ => return Err(CommandError::Syntax),
        };

        // As in Redis, `u64` is not allowed, because a reply is a signed 64-bit integer.
        let (is_signed, width) = match type_name
            .split_first()
            .map(|(sign, rest)| (*sign, integer(rest)))
        {
            Some((b'i', Some(width @ 1..=64))) => (true, width),
            Some((b'u', Some(width @ 1..=63))) => (false, width),
            _ => return Err(NO_TYPE),
        };
        // An offset with the prefix `#` counts fields of this width instead of bits.
        let start = match position.strip_prefix(b"#") {
            Some(index) => offset(index, width)?,
            None => offset(position, 1)?,
        } as usize;
        let bits = start..start.saturating_add(width as usize);
        fields.push(Field {
            bits,
            is_signed,
            action: action?,
            overflow,
        });
    }
    Ok(fields)
}

impl Field {
    pub(super) fn writes(&self) -> bool {
        self.action != Action::Get
    }

    /// Wraps `number` into the field's range, keeping its low bits.
    fn wrap(&self, number: i128) -> i128 {
        let min_value = self.min_value();
        let modulus = 1 << self.bits.len();
        (number - min_value).rem_euclid(modulus) + min_value
    }

    /// The minimum value of the field's type.
    fn min_value(&self) -> i128 {
        // -2^(width - 1) for a signed field, and 0 for an unsigned one.
        -i128::from(self.is_signed) << (self.bits.len() - 1)
    }

    /// Reads the field, most significant bit first.
    fn get(&self, bytes: &[u8]) -> i128 {
        let push = |number, offset| number << 1 | i128::from(is_set(bytes, offset));
        self.wrap(self.bits.clone().fold(0, push))
    }

    /// The field's value after the action, or `None` if it overflows under `OVERFLOW FAIL`.
    fn next(&self, current: i128) -> Option<i128> {
        let number = match self.action {
            Action::Get => current,
            Action::Set(number) if self.is_signed => number.into(),
            // In an unsigned field, Redis treats a negative number as a very large one.
            Action::Set(number) => number.cast_unsigned().into(),
            Action::Add(number) => current + i128::from(number),
        };
        match self.overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            // One below the minimum wraps around to the maximum.
            Overflow::Saturate => {
                Some(number.clamp(self.min_value(), self.wrap(self.min_value() - 1)))
            }
            Overflow::Fail => Some(number).filter(|number| *number == self.wrap(*number)),
        }
    }
}

/// The length in bytes that the writing subcommands pad the string to, even those that fail.
pub(super) fn written_len(words: Strings<'_>) -> usize {
    let writes = parse(words).into_iter().flatten().filter(Field::writes);
    writes
        .map(|field| field.bits.end.div_ceil(8))
        .max()
        .unwrap_or(0)
}

/// Executes subcommands that are all `GET`.
pub(super) fn read(words: Strings<'_>, bytes: &[u8]) -> Outcome {
    let fields = parse(words).into_iter().flatten();
    Outcome::Array(
        fields
            .map(|field| Outcome::Integer(field.get(bytes) as i64))
            .collect(),
    )
}

/// Executes the subcommands on a string that is padded to [`written_len`]. Returns their replies,
/// and whether the string changed.
pub(super) fn write(words: Strings<'_>, bytes: &mut [u8]) -> (Outcome, bool) {
    let mut is_changed = false;
    let replies = parse(words).into_iter().flatten().map(|field| {
        let current = field.get(bytes);
        let Some(next) = field.next(current) else {
            // The subcommand has overflowed under `OVERFLOW FAIL`, and its reply is null.
            return Outcome::Refused;
        };
        is_changed |= next != current;
        for (shift, offset) in field.bits.clone().rev().enumerate() {
            set(bytes, offset, (next >> shift) & 1 == 1);
        }
        // `SET` replies with the old value, and `INCRBY` with the new one.
        Outcome::Integer(match field.action {
            Action::Get | Action::Set(_) => current as i64,
            Action::Add(_) => next as i64,
        })
    });
    (Outcome::Array(replies.collect()), is_changed)
}
