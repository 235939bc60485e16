//! [`Layout`], the binary encoding of the fields of log entries, snapshots and messages between
//! shards. Types implement it with the `layout!` macro.
//!
//! Numbers are little-endian. The length of a string or of `Strings` comes first as LEB128, and
//! that of a `Vec` as 8 bytes. A flag is 0 or 1, as is the byte before an optional value. A struct
//! or a pair is its fields in order; an enum prefixes them with its variant number (1 byte).

use super::DecodeError;
use crate::base::timestamp::Timestamp;

/// A value with exactly one encoding.
pub(crate) trait Layout<'a>: Sized {
    /// Appends the encoding.
    fn put(&self, out: &mut Vec<u8>);

    /// Decodes a value from the front of `rest`, and advances `rest` past it.
    fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError>;
}

/// Implements [`Layout`] from one list of a type's fields and variant numbers, so that encoding and
/// decoding cannot disagree. The list defines the stored format.
macro_rules! layout {
    (struct $type:ty { $($field:ident),* }) => {
        const _: () = {
            use $crate::state::operation::{DecodeError, Layout};

            impl<'a> Layout<'a> for $type {
                fn put(&self, out: &mut Vec<u8>) {
                    $(self.$field.put(out);)*
                }

                fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
                    Ok(Self { $($field: Layout::take(rest)?),* })
                }
            }
        };
    };
    (enum $type:ty { $($number:literal $variant:ident { $($field:ident),* })* }) => {
        const _: () = {
            use $crate::state::operation::{DecodeError, Layout};

            impl<'a> Layout<'a> for $type {
                fn put(&self, out: &mut Vec<u8>) {
                    match self {
                        $(Self::$variant { $($field),* } => {
                            out.push($number);
                            $($field.put(out);)*
                        })*
                    }
                }

                fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
                    match <u8 as Layout>::take(rest)? {
                        $($number => Ok(Self::$variant { $($field: Layout::take(rest)?),* }),)*
                        unknown => Err(DecodeError::Flags(unknown)),
                    }
                }
            }
        };
    };
}
pub(crate) use layout;

/// Implements [`Layout`] for integers, as fixed-width little-endian.
macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Layout<'_> for $type {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_le_bytes());
            }

            #[inline]
            fn take(rest: &mut &[u8]) -> Result<Self, DecodeError> {
                let (bytes, tail) = rest.split_first_chunk().ok_or(DecodeError::Truncated)?;
                *rest = tail;
                Ok(Self::from_le_bytes(*bytes))
            }
        }
    )*};
}
numbers!(u8, u16, u32, u64, i64);

impl Layout<'_> for Timestamp {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(rest: &mut &[u8]) -> Result<Self, DecodeError> {
        u64::take(rest).map(Self)
    }
}

impl Layout<'_> for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take(rest: &mut &[u8]) -> Result<Self, DecodeError> {
        match u8::take(rest)? {
            0 => Ok(false),
            1 => Ok(true),
            unknown => Err(DecodeError::Flags(unknown)),
        }
    }
}

impl<'a, T: Layout<'a>> Layout<'a> for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
        bool::take(rest)?.then(|| T::take(rest)).transpose()
    }
}

/// Checks that bytes are UTF-8. The only texts that are encoded are the addresses of nodes, hence
/// the error.
pub(crate) fn text(bytes: &[u8]) -> Result<&str, DecodeError> {
    str::from_utf8(bytes).map_err(|_| DecodeError::Address)
}

impl Layout<'_> for Box<str> {
    fn put(&self, out: &mut Vec<u8>) {
        self.as_bytes().put(out);
    }

    fn take(rest: &mut &[u8]) -> Result<Self, DecodeError> {
        text(Layout::take(rest)?).map(Self::from)
    }
}

impl<'a, T: Layout<'a>> Layout<'a> for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
        (0..u64::take(rest)?).map(|_| T::take(rest)).collect()
    }
}

impl<'a, A: Layout<'a>, B: Layout<'a>> Layout<'a> for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
        Ok((A::take(rest)?, B::take(rest)?))
    }
}
