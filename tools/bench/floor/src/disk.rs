//! The cheapest durable log: whole sectors, written directly and synchronously into a zeroed file.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

const FILE_BYTES: u64 = 16 << 20;
const ALIGNMENT: usize = 4096;

/// A file without a name, which is overwritten in a circle and never read.
pub struct Disk {
    file: File,
    memory: Vec<u8>,
    sector_bytes: usize,
    offset: u64,
}

#[cfg(target_os = "linux")]
fn direct(options: &mut OpenOptions) -> &mut OpenOptions {
    use rustix::fs::OFlags;
    let flags = (OFlags::DIRECT | OFlags::DSYNC).bits().cast_signed();
    std::os::unix::fs::OpenOptionsExt::custom_flags(options, flags)
}

#[cfg(not(target_os = "linux"))]
fn direct(options: &mut OpenOptions) -> &mut OpenOptions {
    options
}

impl Disk {
    /// Zeroes a file in `directory`, for writes of at most `buffer_bytes`.
    ///
    /// # Errors
    /// The disk is full, or allows no direct writes.
    pub fn create(directory: &Path, buffer_bytes: usize) -> Result<Self> {
        let mut zeroed = tempfile::NamedTempFile::new_in(directory)?;
        io::copy(&mut io::repeat(0).take(FILE_BYTES), &mut zeroed)?;
        zeroed.as_file().sync_all()?;
        let file = direct(OpenOptions::new().write(true)).open(zeroed.path());
        let mut disk = Self {
            file: file.context("the directory allows no direct writes; choose one on a disk")?,
            memory: vec![0; 2 * ALIGNMENT + buffer_bytes],
            sector_bytes: 512,
            offset: 0,
        };
        if disk.write(1).is_err() {
            disk.sector_bytes = ALIGNMENT;
        }
        Ok(disk)
    }

    /// The place for the bytes of the next write.
    pub fn buffer(&mut self) -> &mut [u8] {
        let start = self.memory.as_ptr().align_offset(ALIGNMENT);
        let len = self.memory.len() - 2 * ALIGNMENT;
        &mut self.memory[start..][..len]
    }

    /// Makes the first `len` bytes of the buffer durable, with one system call.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write(&mut self, len: usize) -> Result<()> {
        let start = self.memory.as_ptr().align_offset(ALIGNMENT);
        let sectors = &self.memory[start..][..len.next_multiple_of(self.sector_bytes)];
        let written = rustix::io::pwrite(&self.file, sectors, self.offset)?;
        ensure!(written == sectors.len(), "a short write");
        self.offset = (self.offset + written as u64) % (FILE_BYTES / 2);
        Ok(())
    }
}
