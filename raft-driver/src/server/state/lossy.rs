//! Tells whether a state loses a `Some` in its snapshot, for `Alarm::SnapshotLossy`.
//!
//! The encoder counts each `Some` that it writes as nil. Most types read that as `None`, but one
//! with `deserialize_with` may not, and only its own code can tell. So such a state is read back,
//! and its values are counted again. A state without them costs nothing here.
//!
//! `Frozen::write` has no way to return the finding, so it is left with the thread, for [`watch`].

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::SnapshotReader;
use crate::server::format::codec::{self, NilSomes};
use crate::server::prelude::*;

std::thread_local! {
    /// The largest state that may be read back. It is zero outside of `watch`.
    static BYTES_MAX: Cell<u64> = const { Cell::new(0) };
    static LOST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Calls `run`, and returns where a state that it has written loses a `Some`, such as "the field
/// `latest` of `State`". A state of more than `bytes_max` is taken to lose each `Some` of nil.
pub(crate) fn watch(bytes_max: u64, run: impl FnOnce()) -> Option<String> {
    LOST.take();
    BYTES_MAX.set(bytes_max);
    run();
    BYTES_MAX.set(0);
    LOST.take()
}

/// Writes the state once more, and drops it.
type Rewrite = Box<dyn FnOnce(&mut dyn Write) -> io::Result<NilSomes>>;
/// Reads a state, and counts its values.
type Recount = fn(SnapshotReader) -> io::Result<NilSomes>;

/// Notes which of the values in `written` a state loses. It is not generic, so it is compiled once.
#[cold]
pub(super) fn check(written: &NilSomes, rewrite: Rewrite, recount: Recount) {
    let read_back = || {
        let mut buffer = Buffer(Vec::new());
        rewrite(&mut buffer)?;
        recount(SnapshotReader::from_bytes(0, buffer.0))
    };
    // A state that cannot be read back keeps nothing. Its failure must not end a `verify`.
    let (kept, _) = codec::watch(|| catch_unwind(AssertUnwindSafe(read_back)));
    let kept = kept.ok().and_then(Result::ok).unwrap_or_default();
    LOST.set(LOST.take().or_else(|| written.first_missing_in(&kept)));
}

/// A writer that refuses more than [`BYTES_MAX`].
struct Buffer(Vec<u8>);

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if (self.0.len() + bytes.len()) as u64 > BYTES_MAX.get() {
            return Err(ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
