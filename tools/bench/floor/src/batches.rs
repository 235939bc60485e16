//! Baseline: what three members must do to replicate long commands, without a protocol.
//!
//! The leader sends the commands in flight to both followers over TCP, at most 1 MiB at once. Each
//! member computes their CRC-32, writes them into a zeroed file, syncs it, and applies them.
//! Nothing else touches the bytes. The members are threads of this process.

use std::fs::File;
use std::hint::black_box;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;

use anyhow::{Result, ensure};

const FILE_BYTES: usize = 32 << 20;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Whole blocks are written, so that the file system need not read any.
const BLOCK_BYTES: usize = 4096;
/// A batch begins with its length.
const HEADER_BYTES: usize = size_of::<usize>();

/// Reads a command, and returns what it adds to the state.
type Apply = fn(&[u8]) -> u64;

struct Member {
    file: File,
    offset: usize,
    /// The current batch, with its header.
    buffer: Vec<u8>,
    command_bytes: usize,
    apply: Apply,
    state: u64,
}

impl Member {
    fn new(directory: &Path, command_bytes: usize, apply: Apply) -> Result<Self> {
        let mut file = tempfile::tempfile_in(directory)?;
        // After larger writes, the page cache would write larger units back.
        (0..FILE_BYTES / BLOCK_BYTES).try_for_each(|_| file.write_all(&[0; BLOCK_BYTES]))?;
        file.sync_all()?;
        Ok(Member {
            file,
            offset: 0,
            buffer: vec![0; BATCH_BYTES_MAX + BLOCK_BYTES],
            command_bytes,
            apply,
            state: 0,
        })
    }

    /// Stores and applies the batch in the first `len` bytes of the buffer.
    fn commit(&mut self, len: usize) -> io::Result<()> {
        black_box(crc32fast::hash(&self.buffer[..len]));
        let blocks = &self.buffer[..len.next_multiple_of(BLOCK_BYTES)];
        if self.offset + blocks.len() > FILE_BYTES {
            self.offset = 0;
        }
        if rustix::io::pwrite(&self.file, blocks, self.offset as u64)? < blocks.len() {
            return Err(io::Error::other("a short write"));
        }
        self.offset += blocks.len();
        self.file.sync_data()?;
        let commands = self.buffer[HEADER_BYTES..len].chunks(self.command_bytes);
        self.state = commands.map(self.apply).fold(self.state, u64::wrapping_add);
        Ok(())
    }

    /// Answers each batch with the state, until the connection fails or ends.
    fn follow(mut self, mut leader: TcpStream) -> io::Result<()> {
        leader.set_nodelay(true)?;
        loop {
            let received = leader.read(&mut self.buffer)?;
            let Some(header) = self.buffer[..received].first_chunk() else {
                return Ok(());
            };
            let len = usize::from_le_bytes(*header);
            leader.read_exact(&mut self.buffer[received..len])?;
            self.commit(len)?;
            leader.write_all(&self.state.to_le_bytes())?;
        }
    }
}

/// A leader and two followers, which end when this is dropped.
pub struct Batches {
    leader: Member,
    followers: [TcpStream; 2],
}

impl Batches {
    /// Starts members with files in `directory`. Every command is `command`, and a member's state
    /// is the wrapping sum of what `apply` returns.
    ///
    /// # Errors
    /// The command is empty or longer than 1 MiB, or a file or a connection fails.
    pub fn start(directory: &Path, command: &[u8], apply: Apply) -> Result<Self> {
        ensure!(
            (1..=BATCH_BYTES_MAX).contains(&command.len()),
            "a command has 1 byte to 1 MiB"
        );
        let member = || Member::new(directory, command.len(), apply);
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let start_follower = || {
            let (follower, leader) = (member()?, TcpStream::connect(listener.local_addr()?)?);
            // If the follower fails, the leader finds its connection closed.
            thread::spawn(move || follower.follow(leader));
            crate::accept(&listener)
        };
        let followers = [start_follower()?, start_follower()?];
        let mut leader = member()?;
        for place in leader.buffer[HEADER_BYTES..].chunks_exact_mut(command.len()) {
            place.copy_from_slice(command);
        }
        Ok(Batches { leader, followers })
    }

    /// Replicates commands in batches of at most `in_flight`, and returns the members' states.
    ///
    /// # Errors
    /// A file or a connection fails.
    pub fn write(&mut self, in_flight: usize, commands: usize) -> Result<[u64; 3]> {
        let leader = &mut self.leader;
        let batch_max = in_flight.clamp(1, BATCH_BYTES_MAX / leader.command_bytes);
        let mut answers = [leader.state.to_le_bytes(); 2];
        for first in (0..commands).step_by(batch_max) {
            let len = HEADER_BYTES + batch_max.min(commands - first) * leader.command_bytes;
            leader.buffer[..HEADER_BYTES].copy_from_slice(&len.to_le_bytes());
            for follower in &mut self.followers {
                follower.write_all(&leader.buffer[..len])?;
            }
            leader.commit(len)?;
            for (follower, answer) in self.followers.iter_mut().zip(&mut answers) {
                follower.read_exact(answer)?;
            }
        }
        let [second, third] = answers.map(u64::from_le_bytes);
        Ok([leader.state, second, third])
    }
}
