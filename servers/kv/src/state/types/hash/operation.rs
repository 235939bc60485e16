//! The changes to a hash, and their layout in the log.
//!
//! The parsers in `command` build a [`HashChange`], the log entry adds the key, and `Hash::change`
//! applies it on every replica.

use crate::state::operation::{Strings, layout};

/// A change to a hash. A missing key counts as an empty hash, and an empty hash is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashChange<'a> {
    /// Sets fields (`HSET`, `HMSET`).
    Set {
        /// Fields and their values, alternating.
        pairs: Strings<'a>,
        /// Whether the reply is the number of new fields (`HSET`) rather than `OK` (`HMSET`).
        is_counted: bool,
    },
    /// Sets a field unless it exists (`HSETNX`).
    SetNew {
        /// The field.
        field: &'a [u8],
        /// Its value.
        value: &'a [u8],
    },
    /// Removes fields (`HDEL`).
    Delete {
        /// The fields.
        fields: Strings<'a>,
    },
    /// Adds to the integer in a field (`HINCRBY`).
    Add {
        /// The field; a missing one counts as 0.
        field: &'a [u8],
        /// The increment.
        by: i64,
    },
    /// Adds to the decimal number in a field (`HINCRBYFLOAT`).
    AddDecimal {
        /// The field; a missing one counts as 0.
        field: &'a [u8],
        /// The increment, as the client wrote it.
        by: &'a [u8],
    },
}

// The encoding: the number of each variant, and the order of its fields. It must never change.
layout!(enum HashChange<'a> {
    1 Set { pairs, is_counted }
    2 SetNew { field, value }
    3 Delete { fields }
    4 Add { field, by }
    5 AddDecimal { field, by }
});
