//! The encoding of users' values: MessagePack with field names.
//!
//! It describes itself, so `serde_json::Value`, untagged enums and fields with a default work, and a
//! changed type gives an error instead of other values.

use std::io::{self, BufWriter, ErrorKind, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::prelude::*;

/// Decoding recurses, and a command is also decoded on its caller's stack.
const DEPTH_MAX: usize = 256;

/// The text may quote a user's data, so it is escaped and cut.
#[cold]
fn invalid(error: impl ToString) -> io::Error {
    let text = error.to_string();
    let text: String = text.escape_debug().take(500).collect();
    io::Error::new(ErrorKind::InvalidData, text)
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

pub(super) fn write(value: &impl Serialize, out: &mut dyn Write) -> io::Result<()> {
    // The encoder makes a call for each number, which this keeps from being a dynamic one.
    let mut out = BufWriter::new(out);
    rmp_serde::encode::write_named(&mut out, value).map_err(invalid)?;
    out.flush()
}

pub(super) fn read<T: DeserializeOwned>(from: impl Read) -> io::Result<T> {
    use rmp_serde::decode::Error;
    rmp_serde::from_read(from).map_err(|error| match error {
        Error::InvalidMarkerRead(error) | Error::InvalidDataRead(error) => error,
        error => io::Error::new(ErrorKind::Unsupported, invalid(error).to_string()),
    })
}
