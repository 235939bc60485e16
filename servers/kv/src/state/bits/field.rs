//! `BITFIELD`: whole numbers of 1 to 64 bits at any offset of a string.

use core::ops::Range;

use super::command::offset;
use super::{is_set, set};
use crate::state::command::{CommandError, integer, is};
use crate::state::operation::Strings;
use crate::state::store::Outcome;

const NO_TYPE: CommandError = CommandError::Other(
    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

/// What becomes of a number that does not fit.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

/// One subcommand.
pub(super) struct Field {
    bits: Range<usize>,
    is_signed: bool,
    action: Action,
    overflow: Overflow,
}

/// Replicas parse the words again, so what this accepts is part of the log's format.
pub(super) fn parse(words: Strings<'_>) -> Result<Vec<Field>, CommandError> {
    let (mut words, mut fields, mut overflow) = (words.iter(), Vec::new(), Overflow::Wrap);
    while let Some(name) = words.next() {
        let mut next = || words.next().ok_or(CommandError::Syntax);
        if is(name, "OVERFLOW") {
            overflow = match next()?.to_ascii_uppercase().as_slice() {
                b"WRAP" => Overflow::Wrap,
                b"SAT" => Overflow::Saturate,
                b"FAIL" => Overflow::Fail,
                _ => return Err(CommandError::Other("Invalid OVERFLOW type specified")),
            };
            continue;
        }
        let (kind, place) = (next()?, next()?);
        let number = |word| integer(word).ok_or(CommandError::NotAnInteger);
        let action = match name.to_ascii_uppercase().as_slice() {
            b"GET" => Ok(Action::Get),
            b"SET" => number(next()?).map(Action::Set),
            b"INCRBY" => number(next()?).map(Action::Add),
            _ => return Err(CommandError::Syntax),
        };
        let (is_signed, width) = match kind
            .split_first()
            .map(|(sign, rest)| (*sign, integer(rest)))
        {
            Some((b'i', Some(width @ 1..=64))) => (true, width),
            Some((b'u', Some(width @ 1..=63))) => (false, width),
            _ => return Err(NO_TYPE),
        };
        let start = match place.strip_prefix(b"#") {
            Some(index) => offset(index, width)?,
            None => offset(place, 1)?,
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

    /// The number of this field's type that has the same low bits.
    fn wrap(&self, number: i128) -> i128 {
        let (least, len) = (self.least(), 1 << self.bits.len());
        (number - least).rem_euclid(len) + least
    }

    fn least(&self) -> i128 {
        -i128::from(self.is_signed) << (self.bits.len() - 1)
    }

    fn get(&self, bytes: &[u8]) -> i128 {
        let push = |number, offset| number << 1 | i128::from(is_set(bytes, offset));
        self.wrap(self.bits.clone().fold(0, push))
    }

    /// What the field holds afterwards, unless it overflows and must not.
    fn next(&self, held: i128) -> Option<i128> {
        let number = match self.action {
            Action::Get => held,
            Action::Set(number) if self.is_signed => number.into(),
            // Redis takes a negative number for a very large one.
            Action::Set(number) => number.cast_unsigned().into(),
            Action::Add(number) => held + i128::from(number),
        };
        match self.overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(number.clamp(self.least(), self.wrap(self.least() - 1))),
            Overflow::Fail => Some(number).filter(|number| *number == self.wrap(*number)),
        }
    }
}

/// The length that the writes pad a string to, even those that fail.
pub(super) fn written_len(words: Strings<'_>) -> usize {
    let writes = parse(words).into_iter().flatten().filter(Field::writes);
    writes
        .map(|field| field.bits.end.div_ceil(8))
        .max()
        .unwrap_or(0)
}

pub(super) fn read(words: Strings<'_>, bytes: &[u8]) -> Outcome {
    let fields = parse(words).into_iter().flatten();
    Outcome::Array(
        fields
            .map(|field| Outcome::Integer(field.get(bytes) as i64))
            .collect(),
    )
}

/// Carries out the subcommands on a padded string, and says whether they have changed it.
pub(super) fn write(words: Strings<'_>, bytes: &mut [u8]) -> (Outcome, bool) {
    let mut is_changed = false;
    let replies = parse(words).into_iter().flatten().map(|field| {
        let held = field.get(bytes);
        let Some(next) = field.next(held) else {
            return Outcome::Refused;
        };
        is_changed |= next != held;
        for (shift, offset) in field.bits.clone().rev().enumerate() {
            set(bytes, offset, (next >> shift) & 1 == 1);
        }
        Outcome::Integer(match field.action {
            Action::Get | Action::Set(_) => held as i64,
            Action::Add(_) => next as i64,
        })
    });
    (Outcome::Array(replies.collect()), is_changed)
}
