//! The fuzz corpora: one tar archive for each target, `fuzz/corpus/TARGET.tar`.
//!
//! `cargo xtask corpus` changes them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

/// The inputs of one target, by file name.
pub type Inputs = BTreeMap<String, Vec<u8>>;

/// The committed inputs of a target.
///
/// # Panics
///
/// Its archive is missing or damaged.
#[must_use]
pub fn committed(target: &str) -> Inputs {
    let path = format!("../../../fuzz/corpus/{target}.tar");
    let archive = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path));
    let inputs = archive.and_then(|archive| unpack(&archive));
    inputs.unwrap_or_else(|error| panic!("the corpus of {target}: {error}"))
}

/// Reads an archive.
///
/// # Errors
///
/// It is damaged, or has an entry that is not a file at its top level.
pub fn unpack(archive: &[u8]) -> io::Result<Inputs> {
    let mut inputs = Inputs::new();
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        let name = entry.path()?.to_string_lossy().into_owned();
        let is_plain = Path::new(&name).file_name() == Some(name.as_ref());
        if !is_plain || !entry.header().entry_type().is_file() {
            return Err(io::Error::other(format!("{name} is not a plain file")));
        }
        entry.read_to_end(inputs.entry(name).or_default())?;
    }
    Ok(inputs)
}

/// Makes an archive whose bytes depend only on the names and contents of the inputs.
///
/// It is not compressed, so that git can store a new version as a small delta.
///
/// # Errors
///
/// A name is longer than 100 bytes.
pub fn pack(inputs: &Inputs) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, input) in inputs {
        let mut header = tar::Header::new_ustar();
        header.set_path(name)?;
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(input.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_cksum();
        archive.append(&header, input.as_slice())?;
    }
    archive.into_inner()
}
