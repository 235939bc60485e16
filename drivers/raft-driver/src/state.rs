//! The [`State`] trait that applications implement, and the snapshot writer and reader.
//!
//! This is the state machine of the `no_std` [`Node`](crate::Node). Servers use the traits of the
//! module `server` instead. A snapshot is streamed through a [`Sink`] and a [`Source`], so it need
//! not fit into memory.

use raft_core::{Entry, EntryId};

/// A replicated state machine. The effect of a command must follow from the state and the command
/// alone: every member applies the same commands in the same order, and all must reach the same
/// state and the same answers.
///
/// So it must not depend on the clock, on randomness or on the iteration order of a `HashMap`.
/// `simulator::contract::examine_state` is a conformance test for implementations, and running
/// members [compare their states](crate::Node::is_outvoted).
///
/// A group stores the default state with which it has begun. So a new `Default` changes only groups
/// that are created later.
#[doc(alias("StateMachine", "FSM"))]
pub trait State: Default {
    /// The result of a command, which its client receives.
    type Answer;
    /// The format that [`save`](State::save) writes. Raise it when an update changes those bytes,
    /// because only members with the same version compare their states. It is not stored.
    const VERSION: u8 = 0;

    /// Applies a committed command.
    fn apply(&mut self, command: &Entry<'_>) -> Self::Answer;

    /// Writes all of the state. Equal states must give equal bytes.
    fn save(&self, out: &mut Sink<'_>);

    /// Reads what [`save`](State::save) wrote. Returns `None` if the bytes are not a valid state.
    ///
    /// It must read every byte, or [skip the rest](Source::skip_rest). The node refuses a new or
    /// received snapshot with unread bytes, because a field would be lost.
    fn load(from: &mut Source<'_>) -> Option<Self>;

    /// The running checksum of a snapshot, which all members must compute in the same way.
    ///
    /// `before` is the checksum of the preceding bytes. Only the low 32 bits of the final value are
    /// used. The default is 64-bit FNV-1a: override it only for an existing group that uses
    /// another.
    fn checksum(before: Option<u64>, bytes: &[u8]) -> u64 {
        fnv1a(before, bytes)
    }
}

/// Continues the 64-bit FNV-1a hash `before`, or begins one if that is `None`. The constants are
/// FNV's prime and offset basis. Not inlined, to save code size: it has many callers.
#[inline(never)]
pub(crate) fn fnv1a(before: Option<u64>, bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes
        .iter()
        .fold(before.unwrap_or(0xcbf2_9ce4_8422_2325), step)
}

/// Small writes are buffered up to this many bytes.
const BUFFER_BYTES: usize = 128;
/// How many bytes a [`Source`] asks its disk for at a time.
const READ_BYTES: usize = if cfg!(feature = "std") {
    1 << 20
} else {
    BUFFER_BYTES
};

/// The writer of a snapshot, which takes its bytes in chunks of any length.
#[doc(alias = "SnapshotWriter")]
pub struct Sink<'a> {
    last: EntryId,
    /// Small writes that have not been passed to `out` yet.
    gathered: heapless::Vec<u8, BUFFER_BYTES>,
    /// Writes bytes to the disk.
    out: &'a mut dyn FnMut(&[u8]),
}

impl<'a> Sink<'a> {
    pub(crate) const fn new(last: EntryId, out: &'a mut dyn FnMut(&[u8])) -> Self {
        let gathered = heapless::Vec::new();
        Sink {
            last,
            gathered,
            out,
        }
    }

    /// The last log entry that the snapshot covers. If the state is saved only to be compared, the
    /// term is zero.
    #[must_use]
    pub const fn last(&self) -> EntryId {
        self.last
    }

    /// Appends these bytes to the snapshot.
    pub fn put(&mut self, bytes: &[u8]) {
        if self.gathered.extend_from_slice(bytes).is_err() {
            self.flush_gathered();
            // Bytes that do not fit into the empty buffer bypass it.
            if self.gathered.extend_from_slice(bytes).is_err() {
                (self.out)(bytes);
            }
        }
    }

    /// Writes the buffered bytes out. Call it after the last `put`.
    pub(crate) fn flush_gathered(&mut self) {
        if !self.gathered.is_empty() {
            (self.out)(&self.gathered);
            self.gathered.clear();
        }
    }
}

/// The reader of a snapshot.
#[doc(alias = "SnapshotReader")]
pub struct Source<'a> {
    /// The number of bytes that the state machine has not taken yet.
    left: u64,
    /// The number of bytes not yet read from the disk.
    unread: u64,
    /// The read buffer. Its bytes in `from..to` are not taken yet.
    #[cfg(not(feature = "std"))]
    chunk: [u8; READ_BYTES],
    #[cfg(feature = "std")]
    chunk: Vec<u8>,
    from: usize,
    to: usize,
    read: &'a mut dyn FnMut(&mut [u8]) -> bool,
}

impl<'a> Source<'a> {
    /// `read` fills its argument with the next bytes, and returns whether it could.
    pub(crate) const fn new(size: u64, read: &'a mut dyn FnMut(&mut [u8]) -> bool) -> Self {
        Source {
            left: size,
            unread: size,
            #[cfg(not(feature = "std"))]
            chunk: [0; READ_BYTES],
            #[cfg(feature = "std")]
            chunk: Vec::new(),
            from: 0,
            to: 0,
            read,
        }
    }

    /// How many bytes are left.
    #[must_use]
    pub const fn left(&self) -> u64 {
        self.left
    }

    /// Fills `into` with the next bytes. Returns `None` if fewer are left, or if the disk cannot
    /// read them.
    pub fn take(&mut self, into: &mut [u8]) -> Option<()> {
        self.left = self.left.checked_sub(into.len() as u64)?;
        // Copy from the buffer, and refill it whenever it is empty.
        let mut rest = into;
        while !rest.is_empty() {
            if self.from == self.to {
                self.fill_from(0)?;
            }
            let ready = self.chunk.get(self.from..self.to)?;
            let len = ready.len().min(rest.len());
            let (front, back) = rest.split_at_mut_checked(len)?;
            front
                .iter_mut()
                .zip(ready)
                .for_each(|(target, byte)| *target = *byte);
            self.from += len;
            rest = back;
        }
        Some(())
    }

    /// Reads the next bytes from the disk into the buffer at `start`. A `start` of zero replaces
    /// the buffer's contents. Returns `None` at the end of the snapshot, or if the read fails.
    fn fill_from(&mut self, start: usize) -> Option<()> {
        let len = usize::try_from(self.unread).map_or(READ_BYTES, |len| len.min(READ_BYTES));
        let end = start.checked_add(len)?;
        #[cfg(feature = "std")]
        self.chunk.resize(end, 0);
        let chunk = self.chunk.get_mut(start..end)?;
        if len == 0 || !(self.read)(chunk) {
            self.left = 0;
            self.unread = 0;
            return None;
        }
        self.unread -= len as u64;
        self.from = self.from.min(start);
        self.to = end;
        Some(())
    }

    /// Discards the rest of the snapshot, for a state that ignores those bytes on purpose.
    pub fn skip_rest(&mut self) {
        while self.fill_from(0).is_some() {}
    }

    /// Reads the next `L` bytes. Returns `None` in the same cases as [`take`](Self::take).
    pub fn array<const L: usize>(&mut self) -> Option<[u8; L]> {
        let mut bytes = [0; L];
        self.take(&mut bytes).map(|()| bytes)
    }
}

#[cfg(feature = "std")]
mod with_std {
    use std::convert::Infallible;
    use std::io::{ErrorKind, Read, Result, Write};

    use postcard::ser_flavors::Flavor;
    use serde::Serialize;
    use serde::de::DeserializeOwned;

    use super::{Sink, Source};

    impl Write for Sink<'_> {
        fn write(&mut self, bytes: &[u8]) -> Result<usize> {
            self.put(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> Result<()> {
            Ok(())
        }
    }

    /// Passes postcard's bytes to a sink.
    struct Writer<'a, 'b>(&'a mut Sink<'b>);

    impl Flavor for Writer<'_, '_> {
        type Output = ();
        type PushError = Infallible;
        type FinalizeError = Infallible;

        fn try_extend(&mut self, bytes: &[u8]) -> core::result::Result<(), Infallible> {
            self.0.put(bytes);
            Ok(())
        }

        fn try_push(&mut self, byte: u8) -> core::result::Result<(), Infallible> {
            self.try_extend(&[byte])
        }

        fn finalize(self) -> core::result::Result<(), Infallible> {
            Ok(())
        }
    }

    impl Read for Source<'_> {
        fn read(&mut self, into: &mut [u8]) -> Result<usize> {
            let left = usize::try_from(self.left()).unwrap_or(usize::MAX);
            let len = into.len().min(left);
            let part = into.get_mut(..len).unwrap_or_default();
            let taken = self.take(part).map(|()| len);
            taken.ok_or_else(|| ErrorKind::UnexpectedEof.into())
        }
    }

    impl Sink<'_> {
        /// Adds a value in the format of `postcard`. [`Source::value`] reads it. A type that needs
        /// a self-describing format, such as `serde_json::Value`, is written but cannot be read
        /// back, and the node stops when it notices that.
        ///
        /// # Panics
        ///
        /// If the value has a part that cannot be written: a map that does not know its length.
        #[expect(clippy::expect_used, reason = "documented above, and only with `std`")]
        pub fn value(&mut self, value: &impl Serialize) {
            postcard::serialize_with_flavor(value, Writer(self)).expect("a state can be written");
        }
    }

    impl Source<'_> {
        /// Reads the next value, as [`Sink::value`] wrote it. Returns `None` if the bytes are not
        /// such a value, and then nothing is left to read. The first call reads the rest of the
        /// snapshot into memory.
        pub fn value<T: DeserializeOwned>(&mut self) -> Option<T> {
            // `left` stays zero if any step below fails.
            let left = core::mem::take(&mut self.left);
            // A type may borrow strings while it is decoded, so its bytes have to be in one slice.
            self.chunk
                .try_reserve_exact(usize::try_from(self.unread).ok()?)
                .ok()?;
            while self.unread > 0 {
                self.fill_from(self.to)?;
            }

            let bytes = self.chunk.get(self.from..self.to)?;
            let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
            let len = bytes.len() - rest.len();
            self.left = left.checked_sub(len as u64)?;
            self.from += len;
            Some(value)
        }
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Sink<'_> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Sink {{ last: {}, .. }}", self.last);
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Source<'_> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Source {{ left: {}, .. }}", self.left);
    }
}
