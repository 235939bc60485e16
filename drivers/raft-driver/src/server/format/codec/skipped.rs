//! Tells whether a value that a type ignores has any data.
//!
//! A new program sends its new fields with every command, also while it does not use them. Those
//! values are nil, false, zero or empty, and an old program loses nothing by ignoring them.

use std::fmt;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

/// A value that was read without its type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Skipped {
    /// It is nil, false, zero or empty.
    Empty,
    /// It is the name of one of the two fields of a `Duration`.
    DurationField,
    Data,
}

impl Skipped {
    /// Reads a field that the struct `owner` ignores. A struct with serde's `tag` writes its own
    /// name as a field, and never reads it, so that name counts as empty.
    pub(super) fn field_of<'de, D: Deserializer<'de>>(
        owner: &'static str,
        from: D,
    ) -> Result<Self, D::Error> {
        from.deserialize_any(AnyValue { owner })
    }

    const fn empty_if(is_empty: bool) -> Self {
        if is_empty { Self::Empty } else { Self::Data }
    }
}

impl<'de> Deserialize<'de> for Skipped {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::field_of("", from)
    }
}

/// Whether a text is the number zero, as decimal types write it: `0`, `0.00` or `-0.00`.
pub(crate) fn is_zero(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let fraction = digits.strip_prefix("0.");
    digits == "0" || fraction.is_some_and(|it| it.bytes().all(|digit| digit == b'0'))
}

struct AnyValue {
    owner: &'static str,
}

impl<'de> Visitor<'de> for AnyValue {
    type Value = Skipped;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Skipped, E> {
        Ok(Skipped::Empty)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Skipped, E> {
        Ok(Skipped::empty_if(!value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Skipped, E> {
        Ok(Skipped::empty_if(value == 0))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Skipped, E> {
        Ok(Skipped::empty_if(value == 0))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Skipped, E> {
        Ok(Skipped::empty_if(value == 0.0))
    }

    fn visit_str<E>(self, value: &str) -> Result<Skipped, E> {
        Ok(match value {
            _ if value.is_empty() || value == self.owner || is_zero(value) => Skipped::Empty,
            "secs" | "nanos" => Skipped::DurationField,
            _ => Skipped::Data,
        })
    }

    /// A number of 128 bits is encoded as 16 bytes.
    fn visit_bytes<E>(self, value: &[u8]) -> Result<Skipped, E> {
        Ok(Skipped::empty_if(value.is_empty() || value == [0; 16]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Skipped, A::Error> {
        let mut is_empty = true;
        while let Some(IgnoredAny) = items.next_element()? {
            is_empty = false;
        }
        Ok(Skipped::empty_if(is_empty))
    }

    /// A struct cannot be told from a map, whose keys are data even if their values are zero. The
    /// exception is a `Duration` of zero.
    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Skipped, A::Error> {
        let mut is_empty = true;
        while let Some(entry) = entries.next_entry::<Skipped, Skipped>()? {
            is_empty &= entry == (Skipped::DurationField, Skipped::Empty);
        }
        Ok(Skipped::empty_if(is_empty))
    }

    /// The decoder presents a MessagePack extension type as a newtype.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<Skipped, D::Error> {
        IgnoredAny::deserialize(from).map(|IgnoredAny| Skipped::Data)
    }
}
