//! A state at one moment, and the bytes of its snapshot.
//!
//! To *freeze* a state is to capture it, so that another thread can write the snapshot while
//! commands go on. [`Frozen`] is such a captured state, and [`Streamed`] is one for a database.

use std::io::{self, BufRead, Cursor, Read, Write};
use std::{any, fmt};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::lossy;
use crate::server::format::codec::{self, Ignored, Outline, Source};
use crate::server::format::digest::{Hashes, Occasion, structure};

/// How a snapshot is written. It is `pub` only because a hidden constant of [`Frozen`] has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    /// It is one MessagePack value.
    Serde,
    /// It is [`Streamed`], so the application has said which bytes are equal for equal states.
    Streamed,
    /// The application implements `Frozen` itself.
    Unknown,
}

/// A state at one moment, as it is written to a snapshot and read from one. Both happen on another
/// thread, concurrently with `apply`. Every type that serde reads and writes implements this trait.
pub trait Frozen: Sized + Send + 'static {
    /// What the node knows about the bytes that `write` gives.
    #[doc(hidden)]
    const ENCODING: Encoding = Encoding::Unknown;

    /// Hashes the state by its structure, if serde writes it. It ends early once `check` fails.
    #[doc(hidden)]
    fn hash_structure(
        &self,
        _occasion: Occasion,
        _check: &dyn Fn() -> io::Result<()>,
    ) -> Option<io::Result<Hashes>> {
        None
    }

    /// Writes the bytes that members compare, if the state machine has no `DIGEST`.
    #[doc(hidden)]
    fn write_compared(self, out: &mut dyn Write) -> io::Result<()> {
        self.write(out)
    }

    /// Describes a serialized part that later commands can change, if the state has one.
    #[doc(hidden)]
    fn shared_part(&self) -> Option<String> {
        None
    }

    /// Writes the whole state. `out` is buffered.
    ///
    /// # Errors
    ///
    /// After an error the node abandons this snapshot, reports the error, and keeps its log.
    /// Pass an error of `out` on with its kind, by which the node recognises a full disk.
    fn write(self, out: &mut dyn Write) -> io::Result<()>;

    /// Reads what [`write`](Self::write) wrote. A node also calls it to check its own snapshots
    /// before it drops the log for them.
    ///
    /// # Errors
    ///
    /// The bytes are not a snapshot of this type.
    fn read(snapshot: SnapshotReader) -> io::Result<Self>;
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Frozen for T {
    const ENCODING: Encoding = Encoding::Serde;

    fn hash_structure(
        &self,
        occasion: Occasion,
        check: &dyn Fn() -> io::Result<()>,
    ) -> Option<io::Result<Hashes>> {
        Some(structure::hash(self, occasion, check))
    }

    fn shared_part(&self) -> Option<String> {
        Outline::of(self).shared_part()
    }

    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        codec::write(&self, out)?;
        lossy::note_written(self);
        Ok(())
    }

    fn read(snapshot: SnapshotReader) -> io::Result<T> {
        codec::read_state(snapshot.bytes, snapshot.searched_bytes_max)
            .map_err(|error| with_advice(error, any::type_name::<T>(), snapshot.is_own))
            .inspect(lossy::note_read)
    }
}

/// Which bytes of a [`Streamed`] snapshot the node asks for.
#[derive(Clone, Copy)]
enum Wanted {
    Snapshot,
    Digest,
}

/// A function that writes one of the two.
type Export = Box<dyn FnOnce(Wanted, &mut dyn Write) -> io::Result<()> + Send>;

/// A snapshot that is never in memory as a whole, for a state on disk. `freeze` creates it from a
/// function that writes the bytes, and `restore` reads them. Before `restore`, only their checksums
/// are verified.
///
/// The members [compare](super::StateMachine::DIGEST) their states, so choose the constructor that
/// fits your bytes. **A wrong choice makes healthy members differ, and so stops them.**
/// `testing::check_state` finds it.
///
/// | The snapshot is | Constructor |
/// |---|---|
/// | the same for equal states, such as all rows in the order of their keys | [`canonical`](Self::canonical) |
/// | anything else, such as a file of pages | [`with_digest`](Self::with_digest) |
///
/// The functions run on another thread while commands go on, so they need a view of the state that
/// does not change. Pass the writer's errors on with their kind, by which the node recognises a
/// full disk and gives up its reserve.
///
/// The node may drop a snapshot without writing it, on any of its threads, for example at a
/// shutdown. A transaction whose drop needs an async runtime has to enter that runtime itself.
pub struct Streamed(Stream);

enum Stream {
    /// Created by `freeze`, and not written yet.
    Export(Export),
    /// Opened from stored bytes, for `restore`.
    Import(SnapshotReader),
}

impl Streamed {
    /// A snapshot whose bytes `write` produces. Equal states must give equal bytes, on every member
    /// and CPU. Raise `VERSION` when those bytes change.
    #[doc(alias("new", "deterministic"))]
    pub fn canonical(
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Self {
        Streamed(Stream::Export(Box::new(|_, out| write(out))))
    }

    /// A snapshot of `view`, which is usually a read transaction. The node calls only one of the
    /// two functions. `write` produces the snapshot, whose bytes may differ between members.
    /// `digest` writes what the members compare, and follows the rules of
    /// [`canonical`](Self::canonical). The node hashes those bytes, and does not store them.
    pub fn with_digest<V: Send + 'static>(
        view: V,
        write: impl FnOnce(V, &mut dyn Write) -> io::Result<()> + Send + 'static,
        digest: impl FnOnce(V, &mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Self {
        Streamed(Stream::Export(Box::new(|wanted, out| match wanted {
            Wanted::Snapshot => write(view, out),
            Wanted::Digest => digest(view, out),
        })))
    }

    fn export(self, wanted: Wanted, out: &mut dyn Write) -> io::Result<()> {
        match self.0 {
            Stream::Export(write) => write(wanted, out),
            Stream::Import(mut reader) => io::copy(&mut reader, out).map(drop),
        }
    }

    /// The bytes of the snapshot.
    ///
    /// # Errors
    ///
    /// The snapshot comes straight from `freeze`, as in a unit test, and its `write` function has
    /// failed.
    pub fn into_reader(self) -> io::Result<SnapshotReader> {
        match self.0 {
            Stream::Import(reader) => Ok(reader),
            Stream::Export(write) => {
                let mut bytes = Vec::new();
                write(Wanted::Snapshot, &mut bytes)?;
                Ok(SnapshotReader::from_bytes(0, bytes))
            }
        }
    }
}

impl Frozen for Streamed {
    const ENCODING: Encoding = Encoding::Streamed;

    fn write_compared(self, out: &mut dyn Write) -> io::Result<()> {
        self.export(Wanted::Digest, out)
    }

    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        self.export(Wanted::Snapshot, out)
    }

    fn read(snapshot: SnapshotReader) -> io::Result<Self> {
        Ok(Streamed(Stream::Import(snapshot)))
    }
}

impl fmt::Debug for Streamed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Streamed").finish_non_exhaustive()
    }
}

/// Writes a frozen state so that equal states give equal bytes, on every member and CPU. See
/// [`DIGEST`](super::StateMachine::DIGEST).
pub type Digest<T> = fn(T, &mut dyn Write) -> io::Result<()>;

/// A reader of a snapshot's bytes. It returns only bytes whose checksum it has verified.
pub struct SnapshotReader {
    pub(in crate::server) version: u8,
    /// Whether this process has just written the snapshot, so that no type can have changed.
    pub(crate) is_own: bool,
    /// A longer state is not searched for the fields that serde hides.
    pub(in crate::server) searched_bytes_max: u64,
    bytes: Source,
}

impl SnapshotReader {
    pub(in crate::server) fn new(bytes: impl Read + Send + 'static) -> Self {
        SnapshotReader {
            version: 0,
            is_own: false,
            searched_bytes_max: u64::MAX,
            bytes: codec::source(bytes),
        }
    }

    /// A snapshot in memory, for a unit test of [`upgrade`](super::StateMachine::upgrade).
    #[must_use]
    pub fn from_bytes(version: u8, bytes: Vec<u8>) -> Self {
        let reader = Self::new(Cursor::new(bytes));
        SnapshotReader { version, ..reader }
    }

    /// The [`VERSION`](super::StateMachine::VERSION) of the program that wrote it.
    #[must_use]
    pub const fn version(&self) -> u8 {
        self.version
    }

    /// Reads the next value, as serde has written it.
    ///
    /// # Errors
    ///
    /// The file is damaged, or the bytes are not of this type. A field that `T` does not have is
    /// an error too, unless its value is nil, false, zero or empty.
    pub fn value<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        codec::read(&mut self.bytes)
            .map_err(|error| with_advice(error, any::type_name::<T>(), self.is_own))
    }
}

/// Adds what to do to an error for a snapshot that does not fit the type `name`.
fn with_advice(error: io::Error, name: &str, is_own: bool) -> io::Error {
    if error.kind() != io::ErrorKind::Unsupported || Ignored::cause_of(&error).is_some() {
        return error;
    }
    let advice = if is_own {
        "serde cannot read some values that it writes, such as an `IpAddr` or a `u128` under \
         `tag`, `untagged` or `flatten`, so remove that value or change its type"
    } else {
        "if that type has changed, give its new fields `#[serde(default)]`, or raise `VERSION` and \
         read the old one in `upgrade`"
    };
    io::Error::new(error.kind(), format!("it is no {name}: {error}; {advice}"))
}

impl Read for SnapshotReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.bytes.read(into)
    }

    fn read_exact(&mut self, into: &mut [u8]) -> io::Result<()> {
        self.bytes.read_exact(into)
    }
}

impl BufRead for SnapshotReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.bytes.fill_buf()
    }

    fn consume(&mut self, len: usize) {
        self.bytes.consume(len);
    }
}

impl fmt::Debug for SnapshotReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("SnapshotReader");
        fields
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

#[test]
fn a_snapshot_is_read_in_large_blocks_however_little_the_state_asks_for() {
    struct Blocks;

    impl Read for Blocks {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            assert!(into.len() >= 64 << 10, "a read of {} bytes", into.len());
            Ok(into.len())
        }
    }

    SnapshotReader::new(Blocks).read_exact(&mut [0]).unwrap();
}
