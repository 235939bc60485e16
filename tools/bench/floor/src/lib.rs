//! Baseline: the minimum cost of a durable write by two of three processes.
//!
//! The leader sends a request to both followers, writes it itself, and answers the client after the
//! first acknowledgement. A write is one sector, written directly and synchronously into a zeroed
//! file. There is no protocol, no checksum and no state. [`Batches`] is the baseline for long
//! commands.

mod batches;

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use rustix::event::{PollFd, PollFlags, poll};

pub use batches::Batches;

const FILE_BYTES: u64 = 16 << 20;
const ALIGNMENT: usize = 4096;
/// The number of requests that a lagging follower's buffer can hold.
const REQUESTS_MAX: usize = 64;

struct Disk<const REQUEST_BYTES: usize> {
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

impl<const REQUEST_BYTES: usize> Disk<REQUEST_BYTES> {
    fn create(directory: &Path) -> Result<Self> {
        let mut zeroed = tempfile::NamedTempFile::new_in(directory)?;
        io::copy(&mut io::repeat(0).take(FILE_BYTES), &mut zeroed)?;
        zeroed.as_file().sync_all()?;
        let file = direct(OpenOptions::new().write(true)).open(zeroed.path());
        let mut disk = Self {
            file: file.context("the directory allows no direct writes; choose one on a disk")?,
            memory: vec![0; 2 * ALIGNMENT + REQUESTS_MAX * REQUEST_BYTES],
            sector_bytes: 512,
            offset: 0,
        };
        if disk.write(1).is_err() {
            disk.sector_bytes = ALIGNMENT;
        }
        Ok(disk)
    }

    fn buffer(&mut self) -> &mut [u8] {
        let start = self.memory.as_ptr().align_offset(ALIGNMENT);
        &mut self.memory[start..][..REQUESTS_MAX * REQUEST_BYTES]
    }

    /// Makes the first bytes of the buffer durable.
    fn write(&mut self, len: usize) -> Result<()> {
        let start = self.memory.as_ptr().align_offset(ALIGNMENT);
        let sectors = &self.memory[start..][..len.next_multiple_of(self.sector_bytes)];
        let written = rustix::io::pwrite(&self.file, sectors, self.offset)?;
        ensure!(written == sectors.len(), "a short write");
        self.offset = (self.offset + written as u64) % (FILE_BYTES / 2);
        Ok(())
    }
}

fn accept(listener: &TcpListener) -> Result<TcpStream> {
    let (stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Runs the leader. It prints its port, at which two followers and then the clients connect.
///
/// # Errors
/// The disk allows no direct writes, or a connection fails.
pub fn lead<const REQUEST_BYTES: usize>(directory: &Path, answer: &[u8]) -> Result<()> {
    thread::spawn(|| {
        io::stdin().lines().for_each(drop);
        std::process::exit(0);
    });
    let (mut disk, listener) = (
        Disk::<REQUEST_BYTES>::create(directory)?,
        TcpListener::bind("127.0.0.1:0")?,
    );
    println!("{}", listener.local_addr()?.port());
    let mut followers = [accept(&listener)?, accept(&listener)?];
    println!();
    let (mut sent, mut acknowledged) = (0, [0; 2]);
    loop {
        let mut client = accept(&listener)?;
        while (client.read_exact(&mut disk.buffer()[..REQUEST_BYTES])).is_ok() {
            for follower in &mut followers {
                follower.write_all(&disk.buffer()[..REQUEST_BYTES])?;
            }
            sent += 1;
            disk.write(REQUEST_BYTES)?;
            while !acknowledged.contains(&sent) {
                let mut polled = followers
                    .each_ref()
                    .map(|it| PollFd::new(it, PollFlags::IN));
                poll(&mut polled, None)?;
                let ready = polled.map(|it| !it.revents().is_empty());
                for at in (0..2).filter(|at| ready[*at]) {
                    let len = followers[at].read(&mut [0; REQUESTS_MAX])?;
                    ensure!(len > 0, "a follower has ended");
                    acknowledged[at] += len;
                }
            }
            client.write_all(answer)?;
        }
    }
}

/// Acknowledges each request with one byte, until the leader ends.
///
/// # Errors
/// The disk allows no direct writes, or a connection fails.
pub fn follow<const REQUEST_BYTES: usize>(directory: &Path, leader: &str) -> Result<()> {
    let mut disk = Disk::<REQUEST_BYTES>::create(directory)?;
    let mut leader = TcpStream::connect(leader)?;
    leader.set_nodelay(true)?;
    while let Ok(len @ 1..) = leader.read(disk.buffer()) {
        let whole = len.next_multiple_of(REQUEST_BYTES);
        leader.read_exact(&mut disk.buffer()[len..whole])?;
        disk.write(whole)?;
        leader.write_all(&[0; REQUESTS_MAX][..whole / REQUEST_BYTES])?;
    }
    Ok(())
}
