//! Small files that are replaced atomically, with a format version and a checksum.
//!
//! A file is written under a temporary name, synced, and renamed. [`replace`] does that for plain
//! bytes. [`store`] and [`load`] handle a *checked file*, which consists of the line
//! `node-io NAME 1`, the contents, and the line `checksum XXXXXXXX` with the CRC-32 of all that
//! precedes it.

use std::ops::Range;

use crate::{Directory, Error};

/// The format version of every file that this release writes.
const VERSION: u32 = 1;
/// The length of a checked file's last line.
const TRAILER_BYTES: usize = "checksum 00000000\n".len();

/// Replaces a file atomically and durably: after a power cut it has the old or the new contents.
///
/// # Errors
///
/// The disk is full or failed. The file has the old or the new contents.
pub fn replace(directory: &mut dyn Directory, name: &str, bytes: &[u8]) -> Result<(), Error> {
    let temporary = temporary(name);
    let written = directory.write(&temporary, 0, bytes);
    let written = written.map_err(Error::io(name));
    let published = written.and_then(|()| publish(directory, &temporary, name));
    if published.is_err() {
        // Best effort: a leftover file only wastes space.
        let _ = directory.remove(&temporary);
    }
    published
}

/// Gives a complete file its final name: syncs it, renames it, and syncs the directory.
///
/// # Errors
///
/// The disk is full or failed. `to` has the old or the new contents.
pub fn publish(directory: &mut dyn Directory, from: &str, to: &str) -> Result<(), Error> {
    // A sync may create a missing file, which would then replace a good one.
    if directory.len(from).map_err(Error::io(from))?.is_none() {
        return Err(Error::io(from)(std::io::ErrorKind::NotFound.into()));
    }
    directory.sync(from).map_err(Error::io(to))?;
    directory.rename(from, to).map_err(Error::io(to))?;
    directory.sync_names().map_err(Error::io(to))
}

/// Reads a whole file. Returns `None` if it does not exist.
///
/// # Errors
///
/// It cannot be read.
pub fn read(directory: &mut dyn Directory, name: &str) -> Result<Option<Vec<u8>>, Error> {
    let Some(len) = directory.len(name).map_err(Error::io(name))? else {
        return Ok(None);
    };
    let len = usize::try_from(len).map_err(|_| Error::damaged(name, 0, "it is too long"))?;
    let mut bytes = vec![0; len];
    let read = directory.read(name, 0, &mut bytes);
    read.map_err(Error::io(name))?;
    Ok(Some(bytes))
}

/// Adds the header and the checksum to `contents`, and [replaces](replace) the file with them.
///
/// # Errors
///
/// As [`replace`].
pub fn store(directory: &mut dyn Directory, name: &str, contents: &[u8]) -> Result<(), Error> {
    let mut bytes = [header(name).as_bytes(), contents].concat();
    bytes.extend(trailer(&bytes).into_bytes());
    replace(directory, name, &bytes)
}

/// Verifies a checked file and returns its contents, or `None` if it does not exist. The contents
/// are durable, even if a process was killed while it stored them.
///
/// # Errors
///
/// It cannot be read, is damaged, or has a newer format.
pub fn load(directory: &mut dyn Directory, name: &str) -> Result<Option<Vec<u8>>, Error> {
    let Some(bytes) = read(directory, name)? else {
        return Ok(None);
    };
    check_header(name, name, &bytes)?;

    let (checked, found) = bytes.split_at(bytes.len().saturating_sub(TRAILER_BYTES));
    match checked.get(header(name).len()..) {
        Some(contents) if found == trailer(checked).as_bytes() => {
            // A process that was killed in `store` may have left the rename unsynced.
            directory.sync_names().map_err(Error::io(name))?;
            Ok(Some(contents.to_vec()))
        }
        Some(_) | None => Err(Error::damaged(name, 0, "its checksum is wrong")),
    }
}

/// The last line of a checked file, given all the bytes before that line.
fn trailer(bytes: &[u8]) -> String {
    format!("checksum {:08x}\n", crc32fast::hash(bytes))
}

/// The name of a file while it is incomplete.
pub(crate) fn temporary(name: &str) -> String {
    format!("{name}.tmp")
}

/// Fills a part of a file with zeros, in writes of `step` bytes.
pub(crate) fn write_zeros(
    directory: &mut dyn Directory,
    name: &str,
    part: Range<u64>,
    step: u64,
) -> std::io::Result<()> {
    let zeros = vec![0; step as usize];
    let end = part.end;
    part.step_by(step as usize)
        .try_for_each(|at| directory.write(name, at, &zeros[..step.min(end - at) as usize]))
}

/// The first line of a file. `kind` names its format: the file's own name for a checked file, or
/// for example `snapshot`.
pub(crate) fn header(kind: &str) -> String {
    format!("node-io {kind} {VERSION}\n")
}

/// Parses the format version in a file's first line. Returns `None` if `bytes` do not begin with a
/// header of this `kind`.
fn version(kind: &str, bytes: &[u8]) -> Option<u32> {
    let rest = bytes.strip_prefix(format!("node-io {kind} ").as_bytes())?;
    let digits = rest.get(..rest.iter().position(|byte| *byte == b'\n')?)?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Checks that `bytes` begin with the header of this kind and version. Errors name `file`.
pub(crate) fn check_header(file: &str, kind: &str, bytes: &[u8]) -> Result<(), Error> {
    match version(kind, bytes) {
        Some(VERSION) => Ok(()),
        Some(version) if version > VERSION => {
            let file = file.to_owned();
            Err(Error::NewerFormat { file, version })
        }
        Some(_) | None => Err(Error::damaged(file, 0, "its first line is wrong")),
    }
}

/// Reads enough of a file to hold its first line. A missing file gives no bytes.
pub(crate) fn head(directory: &mut dyn Directory, name: &str) -> Result<Vec<u8>, Error> {
    let Some(len) = directory.len(name).map_err(Error::io(name))? else {
        return Ok(Vec::new());
    };
    let mut head = vec![0; len.min(64) as usize];
    let read = directory.read(name, 0, &mut head);
    read.map_err(Error::io(name))?;
    Ok(head)
}

/// Whether a file exists and its header names this kind, in any version.
pub(crate) fn is_kind(
    directory: &mut dyn Directory,
    name: &str,
    kind: &str,
) -> Result<bool, Error> {
    Ok(version(kind, &head(directory, name)?).is_some())
}

/// Removes the first `LEN` bytes from `rest` and returns them, or `None` if it is too short.
pub(crate) fn take<const LEN: usize>(rest: &mut &[u8]) -> Option<[u8; LEN]> {
    let (bytes, tail) = rest.split_first_chunk()?;
    *rest = tail;
    Some(*bytes)
}
