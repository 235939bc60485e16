//! Keeps the snapshot from which a start has dropped data, until an operator releases it.
//!
//! The snapshot stays under its name, so keeping it takes no time and no free space. A small file
//! beside it, whose name ends in `.keep`, exempts it from pruning, also after a restart.

use std::io;

use node_io::{Directory as _, file};

use super::Storage;
use crate::server::prelude::*;

const ENDING: &str = ".keep";
const TEXT: &str = "The program has ignored a field of the snapshot with this name. The node keeps \
                    that snapshot until this file is removed.\n";

/// Whether a snapshot is kept, according to the `names` of all files.
pub(super) fn is_kept(snapshot: &str, names: &[String]) -> bool {
    names
        .iter()
        .any(|name| name.strip_suffix(ENDING) == Some(snapshot))
}

/// Keeps a snapshot in place of any that was kept before, and logs where it is.
pub(crate) fn keep(storage: &mut Storage, snapshot: &str) {
    let name = storage.real_name(snapshot);
    match mark(storage, snapshot) {
        Ok(()) => node_io::log!(
            warn,
            "the data that this start has dropped stays in {name} in the data directory, which can \
             be restored like a backup; remove {name}{ENDING} once it is no longer needed"
        ),
        Err(error) => node_io::log!(
            error,
            "the data that this start has dropped is in {name} in the data directory, which cannot \
             be kept ({error}); copy that file before the next snapshot replaces it"
        ),
    }
}

fn mark(storage: &mut Storage, snapshot: &str) -> io::Result<()> {
    let marker = format!("{snapshot}{ENDING}");
    let names = storage.names()?;
    if !names.contains(&marker) {
        file::replace(storage, &marker, TEXT.as_bytes())?;
    }
    for other in names {
        // A marker that cannot be removed only keeps a second snapshot.
        if let Some(earlier) = other.strip_suffix(ENDING)
            && other != marker
            && storage.remove(&other).is_ok()
        {
            let name = storage.real_name(earlier);
            node_io::log!(warn, "{name}, which an earlier start has kept, is released");
        }
    }
    Ok(())
}
