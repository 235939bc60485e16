//! Computes the [digest](crate::server::format::digest) of a frozen state.

use std::io::{self, BufWriter, Write};

use crate::server::format::digest::shape::Shape;
use crate::server::format::digest::{Hashes, Occasion};
use crate::server::state::Encoding;
use crate::server::{Digest, Frozen};
use crate::state::fnv1a;

/// Hashes a state with the application's `digest` function, or else as its snapshot says. It ends
/// early once `check` fails.
pub(crate) fn of<T: Frozen>(
    state: T,
    digest: Option<Digest<T>>,
    occasion: Occasion,
    check: &dyn Fn() -> io::Result<()>,
) -> io::Result<Hashes> {
    if digest.is_none()
        && let Some(hashes) = state.hash_structure(occasion, check)
    {
        return hashes;
    }

    let mut out = BufWriter::new(HashWriter {
        hash: fnv1a(None, &[]),
        check,
    });
    let by_default = match occasion {
        Occasion::Comparison => T::write_compared,
        Occasion::FirstState => T::write,
    };
    digest.unwrap_or(by_default)(state, &mut out)?;
    let hash = out.into_inner()?.hash;
    // These two promise equal bytes for equal states.
    let is_canonical = digest.is_some() || T::ENCODING == Encoding::Streamed;
    Ok(Hashes {
        content: hash,
        ordered: hash,
        shape: is_canonical.then(Shape::default),
    })
}

/// Hashes the bytes that are written to it. Writes fail once `check` does.
struct HashWriter<'a> {
    hash: u64,
    check: &'a dyn Fn() -> io::Result<()>,
}

impl Write for HashWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.check)()?;
        self.hash = fnv1a(Some(self.hash), bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
