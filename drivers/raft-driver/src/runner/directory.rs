//! The journal of a runner on a computer with a file system, such as a gateway in a group of
//! microcontrollers (*boards*): one checksummed file, replaced atomically at each write.
//!
//! The file holds the records of a journal on flash, each after its length in four bytes, little
//! endian. It is as small as a board's journal, so replacing it costs no more than appending would.

use node_io::{Directory, Error, file};

use super::storage::{Open, Records};
use super::{Storage, opaque};
use crate::Stored;

const FILE: &str = "runner-journal";

/// Storage in a data directory such as [`node_io::Folder`], for a host that joins a group of
/// boards. Each write blocks the runner's thread until it is synced.
pub struct InDirectory<D>(pub D);

opaque!([D] InDirectory<D>, "InDirectory");

impl<D: Directory> Storage for InDirectory<D> {
    type Error = Error;
}

impl<D: Directory> Open<Error> for InDirectory<D> {
    type Journal<'a>
        = sealed::File<'a>
    where
        D: 'a;

    const IS_BLOCKING: bool = true;

    async fn open(
        &mut self,
        _: &mut [u8],
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<Self::Journal<'_>, Error> {
        let bytes = file::load(&mut self.0, FILE)?.unwrap_or_default();
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            // Split off the length prefix, and then a record of that length.
            let split = rest.split_first_chunk();
            let split = split
                .and_then(|(len, rest)| rest.split_at_checked(u32::from_le_bytes(*len) as usize));
            let (record, later) = split.ok_or(Error::damaged(FILE, 0, "a record is cut short"))?;
            each(record);
            rest = later;
        }

        let directory = &mut self.0;
        // After a crash, the last replacement may be visible without being durable, so store the
        // file again.
        file::store(directory, FILE, &bytes)?;
        Ok(sealed::File { directory, bytes })
    }
}

/// The trait `Open` needs its journal type to be `pub`. This module keeps it out of the API.
mod sealed {
    /// An open journal, with a copy of the file's content.
    pub struct File<'a> {
        pub(super) directory: &'a mut dyn super::Directory,
        pub(super) bytes: Vec<u8>,
    }
}

impl Records<Error> for sealed::File<'_> {
    async fn append(&mut self, parts: &[&[u8]]) -> Result<Stored, Error> {
        push(&mut self.bytes, parts)?;
        file::store(self.directory, FILE, &self.bytes).map(Stored::Done)
    }

    async fn rewrite(&mut self, records: &[&[&[u8]]]) -> Result<Stored, Error> {
        self.bytes.clear();
        for parts in records {
            push(&mut self.bytes, parts)?;
        }
        file::store(self.directory, FILE, &self.bytes).map(Stored::Done)
    }
}

/// Appends one record, made of these parts, with its length prefix.
fn push(bytes: &mut Vec<u8>, parts: &[&[u8]]) -> Result<(), Error> {
    let record = parts.concat();
    let len = u32::try_from(record.len()).map_err(|_| Error::Misuse("WINDOW exceeds 4 GiB"))?;
    bytes.extend(len.to_le_bytes().into_iter().chain(record));
    Ok(())
}
