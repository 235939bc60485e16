//! Small texts in the data directory, each replaced as a whole: after a crash the old one is there or the new one.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// A text; empty if there is none of this name.
///
/// # Errors
/// What the file system says.
pub(crate) fn read(directory: &Path, name: &str) -> io::Result<String> {
    match fs::read_to_string(directory.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        read => read,
    }
}

/// Replaces a text; the new one is durable when this returns.
///
/// # Errors
/// What the file system says; the old text is still there.
pub(crate) fn write(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    let part = directory.join(format!("{name}.tmp"));
    let mut file = File::create(&part)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&part, directory.join(name))?;
    File::open(directory)?.sync_all()
}
