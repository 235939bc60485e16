//! Computes the [digest](crate::server::format::digest) of a frozen state.

use std::io::{self, BufWriter, Write};

use crate::server::format::digest::Hashes;
use crate::server::format::digest::shape::Shape;
use crate::server::storage::Storage;
use crate::server::{Digest, Frozen};
use crate::state::fnv1a;

/// Hashes a state with the application's `digest` function, or else hashes its snapshot.
pub(crate) fn of<T: Frozen>(
    state: T,
    digest: Option<Digest<T>>,
    storage: &Storage,
) -> io::Result<Hashes> {
    if digest.is_none()
        && let Some(hashes) = state.hash_structure(&|| storage.check())
    {
        return hashes;
    }

    let mut out = BufWriter::new(HashWriter {
        hash: fnv1a(None, &[]),
        storage,
    });
    digest.unwrap_or(T::write)(state, &mut out)?;
    let hash = out.into_inner()?.hash;
    Ok(Hashes {
        content: hash,
        ordered: hash,
        // `DIGEST` promises equal bytes for equal states. A streamed snapshot does not.
        shape: digest.map(|_| Shape::default()),
    })
}

/// Hashes the bytes that are written to it. Writes fail once the node stops.
struct HashWriter<'a> {
    hash: u64,
    /// Used only to notice that the node has stopped.
    storage: &'a Storage,
}

impl Write for HashWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.storage.check()?;
        self.hash = fnv1a(Some(self.hash), bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
