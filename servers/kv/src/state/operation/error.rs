//! Errors from decoding a log entry. Snapshots and the messages between shards use the same
//! encoding for their fields, and so the same errors.

use core::error::Error;
use core::fmt;

/// Why an operation cannot be decoded. The entry is from a newer release, or has corruption that no
/// checksum caught.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The bytes end too early.
    Truncated,
    /// No operation has this kind (opcode), or a transaction must not contain it.
    Kind(u8),
    /// A byte of flags, or the number of an enum's variant, has this unknown value.
    Flags(u8),
    /// A length or count is not in its shortest form, exceeds 32 bits, or is invalid for its field.
    Length,
    /// Extra bytes follow the operation.
    Trailing,
    /// An address is not UTF-8.
    Address,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated => formatter.write_str("the operation ends too early"),
            Self::Kind(kind) => write!(formatter, "operation of unknown kind {kind}"),
            Self::Flags(flags) => write!(formatter, "operation with unknown options {flags:#010b}"),
            Self::Length => formatter.write_str("malformed length in an operation"),
            Self::Trailing => formatter.write_str("bytes after the end of an operation"),
            Self::Address => formatter.write_str("an address in an operation is not UTF-8"),
        }
    }
}

impl Error for DecodeError {}
