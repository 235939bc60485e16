//! Changes that edit a string, or move or copy a value of any type to another key.
//!
//! A [`ValueChange`] is the payload of `Change::Value`, which also names the key to edit, rename or
//! copy. `Store::change_value` applies it.

use super::layout::layout;

/// A change that is based on a key's current value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueChange<'a> {
    /// Adds to the decimal number in a string; a missing key counts as 0 (`INCRBYFLOAT`).
    AddDecimal {
        /// The amount to add, as the client wrote it.
        by: &'a [u8],
    },
    /// Overwrites a part of a string, which is padded with zeros if it is too short (`SETRANGE`).
    Overwrite {
        /// The offset of the first byte to overwrite.
        offset: u64,
        /// The new bytes.
        part: &'a [u8],
    },
    /// Moves the value and its expiry to another key (`RENAME`, `RENAMENX`).
    Rename {
        /// The destination key.
        to: &'a [u8],
        /// Whether an existing destination is overwritten.
        replaces: bool,
    },
    /// Copies the value and its expiry to another key (`COPY`).
    Copy {
        /// The destination key.
        to: &'a [u8],
        /// Whether an existing destination is overwritten.
        replaces: bool,
    },
}

// The encoding in the log: the number of each variant, and the order of its fields.
layout!(enum ValueChange<'a> {
    1 AddDecimal { by }
    2 Overwrite { offset, part }
    3 Rename { to, replaces }
    4 Copy { to, replaces }
});
