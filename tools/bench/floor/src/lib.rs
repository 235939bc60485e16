//! Baseline: the minimum cost of a durable write by two of three processes.
//!
//! The leader sends a request to both followers, writes it itself, and answers the client after the
//! first acknowledgement. A write is one sector, written directly and synchronously into a zeroed
//! file. There is no protocol, no checksum and no state. [`Batches`] is the baseline for long
//! commands, and [`Spread`] is how the benchmarks print a comparison.

mod batches;
mod disk;
mod figures;

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;

use anyhow::{Result, ensure};
use rustix::event::{PollFd, PollFlags, poll};

pub use batches::Batches;
pub use disk::Disk;
pub use figures::{Spread, figure};

/// The number of requests that a lagging follower's buffer can hold.
const REQUESTS_MAX: usize = 64;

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
        Disk::create(directory, REQUESTS_MAX * REQUEST_BYTES)?,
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
    let mut disk = Disk::create(directory, REQUESTS_MAX * REQUEST_BYTES)?;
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
