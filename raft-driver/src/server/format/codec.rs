//! Encodes the application's commands, answers and snapshots as MessagePack with field names.
//!
//! The format is self-describing, so `serde_json::Value` and fields with a default work. But serde
//! loses data in three ways without an error, and this module reports them:
//!
//! - A struct ignores the fields that it does not have. [`decoder`] names them.
//! - An enum reads a variant that it does not have as its `#[serde(other)]`. [`variant`] names it.
//! - A `Some` whose content is encoded as nil is read back as `None`. [`encoder`] counts those.
//!
//! serde presents a `Vec<u8>` as a sequence of numbers, which is slow and half as long again. So
//! [`encode_command`] writes such a sequence as a byte string where the type cannot tell the
//! difference. Answers and snapshots keep the plain encoding, since members compare its digest.
//!
//! A snapshot is read by the application's own code, through `Frozen`, which has no way to return
//! what it has ignored. So `read` leaves that with its thread, for [`watch`].
//!
//! The application's types are compiled again for each type of serializer and deserializer that
//! they meet. So the wrappers never hand a value to rmp-serde directly, however deep it is: that
//! second path would make the code of those types almost half as large again.

mod decoder;
mod encoder;
mod skipped;
mod variant;

use std::cell::RefCell;
use std::fmt;
use std::io::{self, BufWriter, ErrorKind, Read, Write};

use rmp_serde::config::BytesMode;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::server::prelude::*;
use crate::server::report::error::invalid_data;
use decoder::Findings;
pub(crate) use encoder::NilSomes;
#[cfg(feature = "testing")]
pub(crate) use skipped::Skipped;

/// The deepest nesting of sequences, maps and structs in a command or an answer. Decoding is
/// recursive, and a command is also decoded on the stack of the thread that submits it.
const COMMAND_DEPTH_MAX: usize = 256;
/// The same limit for a snapshot, which is decoded on a thread of the node.
const SNAPSHOT_DEPTH_MAX: usize = 1024;
/// The deepest nesting that a new command may have. It also counts the enums around those
/// containers, which rmp-serde's limit does not. A stored value may be deeper.
const NEW_COMMAND_DEPTH_MAX: usize = 2 * COMMAND_DEPTH_MAX;
/// The number of different fields that are reported of one value.
const FIELDS_MAX: usize = 16;

/// A field or a variant of one of the application's types.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Field {
    /// The name of the struct or the enum.
    owner: &'static str,
    name: String,
    pub(crate) kind: FieldKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FieldKind {
    Field,
    Variant,
}

impl Field {
    /// The name may come from a file, so it is escaped and truncated.
    #[cold]
    fn new(owner: &'static str, name: &str) -> Self {
        let name = name.escape_debug().take(100).collect();
        let kind = FieldKind::Field;
        Field { owner, name, kind }
    }

    #[cold]
    fn variant(owner: &'static str, name: &str) -> Self {
        Field {
            kind: FieldKind::Variant,
            ..Field::new(owner, name)
        }
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            FieldKind::Field => "field",
            FieldKind::Variant => "variant",
        };
        write!(f, "the {kind} `{}` of `{}`", self.name, self.owner)
    }
}

/// Adds a field to a list, unless the list has it or is full.
fn add_field(fields: &mut Vec<Field>, field: Field) {
    if fields.len() < FIELDS_MAX && !fields.contains(&field) {
        fields.push(field);
    }
}

std::thread_local! {
    /// The variants, and the fields with a value, that the types which read snapshots do not have.
    static IGNORED: RefCell<Vec<Field>> = RefCell::default();
}

/// Calls `run`, and also returns what `read` has ignored on this thread meanwhile.
pub(crate) fn watch<T>(run: impl FnOnce() -> T) -> (T, Vec<Field>) {
    let outer = IGNORED.take();
    let result = run();
    (result, IGNORED.replace(outer))
}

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
fn decode_into<T: DeserializeOwned>(bytes: &[u8], findings: &Findings) -> io::Result<T> {
    let mut from = rmp_serde::Deserializer::from_read_ref(bytes);
    from.set_max_depth(COMMAND_DEPTH_MAX);
    decoder::deserialize(&mut from, findings).map_err(invalid)
}

/// Decodes a stored command or answer, and also returns the fields that its type has ignored.
#[inline]
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<(T, Vec<Field>)> {
    let findings = Findings::default();
    let value = decode_into(bytes, &findings)?;
    Ok((value, findings.ignored.into_inner()))
}

/// Appends a command that is not in the log yet, and returns it as the members will decode it.
///
/// A type that asks the decoder for a sequence gets a byte string as a sequence of numbers, and so
/// reads the same value from both encodings. A type that accepts any value gets the byte string
/// itself, and might take it for text or for another variant. Such a command keeps the plain
/// encoding, which is also tried after any error.
///
/// # Errors
///
/// The command is longer than `bytes_max`, is nested too deeply, or cannot be written or read back.
/// What was written of it stays in `out`.
#[inline]
pub(crate) fn encode_command<T: Serialize + DeserializeOwned>(
    command: &T,
    bytes_max: usize,
    out: &mut Vec<u8>,
) -> io::Result<T> {
    let start = out.len();
    let mut mode = BytesMode::ForceIterables;
    loop {
        let findings = Findings::of_new_command();
        let into = rmp_serde::Serializer::new(&mut *out).with_struct_map();
        let written = command.serialize(&mut into.with_bytes(mode));
        let bytes = out.get(start..).unwrap_or_default();
        let decoded = match written {
            Ok(()) if bytes.len() <= bytes_max => decode_into(bytes, &findings),
            Ok(()) => Err(invalid("it is too long")),
            Err(error) => Err(invalid(error)),
        };
        if mode == BytesMode::Normal || (decoded.is_ok() && !findings.has_untyped_bytes.get()) {
            return decoded;
        }
        out.truncate(start);
        mode = BytesMode::Normal;
    }
}

/// Decodes a value without its own type. Each enum then counts as a level of nesting too.
#[cfg(feature = "testing")]
pub(crate) fn decode_untyped<'a, T: serde::Deserialize<'a>>(bytes: &'a [u8]) -> io::Result<T> {
    let mut from = rmp_serde::Deserializer::from_read_ref(bytes);
    from.set_max_depth(2 * SNAPSHOT_DEPTH_MAX);
    T::deserialize(&mut from).map_err(invalid)
}

/// Encodes a value into a stream, such as a snapshot file. An I/O error is passed on as it is.
pub(crate) fn write(value: &impl Serialize, out: &mut dyn Write) -> io::Result<NilSomes> {
    use rmp_serde::encode::Error;
    // The encoder writes each number separately. The buffer saves a dynamic call for each of them.
    let mut out = BufWriter::new(out);
    let mut into = rmp_serde::Serializer::new(&mut out).with_struct_map();
    let nil_somes = encoder::serialize(value, &mut into).map_err(|error| match error {
        Error::InvalidValueWrite(error) => error.into(),
        error => invalid(error),
    })?;
    out.flush()?;
    Ok(nil_somes)
}

/// Decodes a value from a stream. An I/O error is passed on as it is. Data that does not fit the
/// type is `Unsupported`.
pub(crate) fn read<T: DeserializeOwned>(from: impl Read) -> io::Result<T> {
    use rmp_serde::decode::Error;
    let mut from = rmp_serde::Deserializer::new(from);
    from.set_max_depth(SNAPSHOT_DEPTH_MAX);
    let findings = Findings::default();
    let value = decoder::deserialize(&mut from, &findings).map_err(|error| match error {
        Error::InvalidMarkerRead(error) | Error::InvalidDataRead(error) => error,
        error => io::Error::new(ErrorKind::Unsupported, invalid(error).to_string()),
    })?;

    for field in findings.ignored.into_inner() {
        IGNORED.with_borrow_mut(|ignored| add_field(ignored, field));
    }
    Ok(value)
}

#[cfg(test)]
mod tests;
