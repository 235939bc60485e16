//! Encodes the application's commands, answers and snapshots as MessagePack with field names.
//!
//! The format is self-describing. So `serde_json::Value`, untagged enums and fields with a default
//! work, and data of a type that has since changed gives an error instead of wrong values.

use std::io::{self, BufWriter, ErrorKind, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::invalid_data;
use super::prelude::*;

/// The deepest nesting that `decode` accepts. Decoding is recursive, and a command is also decoded
/// on the stack of the thread that submits it.
const DEPTH_MAX: usize = 256;

/// An `InvalidData` error. The message may quote a user's data, so it is escaped and truncated.
#[cold]
fn invalid(error: impl ToString) -> io::Error {
    let text = error.to_string();
    let text: String = text.escape_debug().take(500).collect();
    invalid_data(text)
}

#[inline]
pub(crate) fn encode(value: &impl Serialize, out: &mut Vec<u8>) -> io::Result<()> {
    rmp_serde::encode::write_named(out, value).map_err(invalid)
}

#[inline]
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
    decoder.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut decoder).map_err(invalid)
}

/// Encodes a value into a stream, such as a snapshot file.
pub(super) fn write(value: &impl Serialize, out: &mut dyn Write) -> io::Result<()> {
    // The encoder writes each number separately. The buffer saves a dynamic call for each of them.
    let mut out = BufWriter::new(out);
    rmp_serde::encode::write_named(&mut out, value).map_err(invalid)?;
    out.flush()
}

/// Decodes a value from a stream. An I/O error is passed on as it is. Data that does not fit the
/// type is `Unsupported`.
pub(super) fn read<T: DeserializeOwned>(from: impl Read) -> io::Result<T> {
    use rmp_serde::decode::Error;
    rmp_serde::from_read(from).map_err(|error| match error {
        Error::InvalidMarkerRead(error) | Error::InvalidDataRead(error) => error,
        error => io::Error::new(ErrorKind::Unsupported, invalid(error).to_string()),
    })
}
