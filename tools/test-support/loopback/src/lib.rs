//! Ports on loopback, [child processes](process) and a [proxy], for the nodes of demos and tests.
//!
//! A [`Process`] is one run of a program, which is driven by lines. A [`Node`] is restarted and has
//! a log file, and a [`Cluster`] has nodes in a scratch directory. [`Wait`] polls for a condition.
//! A [`network`] of proxies partitions the nodes. The feature `tokio` adds the methods for
//! asynchronous callers.
//!
//! A node's port is unbound before the node starts and while it is down, so a probe does not show
//! that it is taken. Each process therefore reserves whole blocks of ports, by keeping the first
//! port of each block bound until it exits.

#![forbid(unsafe_code)]

pub mod network;
mod node;
pub mod process;
pub mod proxy;
#[cfg(target_os = "linux")]
mod subnet;
mod wait;
#[cfg(target_os = "linux")]
mod wall_clock;

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

pub use node::{Cluster, Node};
pub use process::Process;
#[cfg(target_os = "linux")]
pub use subnet::Subnet;
pub use wait::Wait;
#[cfg(target_os = "linux")]
pub use wall_clock::WallClocks;

/// The blocks lie below the range that port 0 and outgoing connections draw from.
const FIRST_PORT: u16 = 10_000;
const BLOCKS: u16 = 220;
const BLOCK_LEN: u16 = 100;

/// An address that is free for TCP and UDP. No other call gets it while this process runs, not
/// even a call in another process.
///
/// # Errors
///
/// No port is free.
pub fn free_address() -> io::Result<SocketAddr> {
    static BLOCKS_HELD: Mutex<Blocks> = Mutex::new(Blocks::NONE);
    let mut blocks = BLOCKS_HELD.lock().unwrap_or_else(PoisonError::into_inner);
    blocks.free_address()
}

/// Copies the files and folders in `from` into `to`, which is created if it is missing. It skips
/// sockets, and a file that a running node removes meanwhile.
pub fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (source, copy) = (from.join(&name), to.join(&name));
        if source.is_dir() {
            copy_directory(&source, &copy)?;
        } else if source.is_file()
            && let Err(error) = fs::copy(&source, copy)
            && source.exists()
        {
            return Err(error);
        }
    }
    Ok(())
}

struct Blocks {
    reservations: Vec<UdpSocket>,
    unused: Range<u16>,
}

impl Blocks {
    const NONE: Self = Self {
        reservations: Vec::new(),
        unused: 0..0,
    };

    fn free_address(&mut self) -> io::Result<SocketAddr> {
        let is_free = |it: &SocketAddr| {
            TcpListener::bind(it).map(release).is_ok() && UdpSocket::bind(it).is_ok()
        };
        loop {
            if let Some(found) = self.unused.by_ref().map(address).find(is_free) {
                return Ok(found);
            }
            self.reserve()?;
        }
    }

    fn reserve(&mut self) -> io::Result<()> {
        // The nodes of the process that ran before this one may still be shutting down.
        let begin = std::process::id() as usize % usize::from(BLOCKS);
        let blocks = (0..BLOCKS).cycle().skip(begin).take(BLOCKS.into());
        for first in blocks.map(|block| FIRST_PORT + block * BLOCK_LEN) {
            if let Ok(reservation) = UdpSocket::bind(address(first)) {
                self.reservations.push(reservation);
                self.unused = first + 1..first + BLOCK_LEN;
                return Ok(());
            }
        }
        Err(io::Error::other("no free port on loopback"))
    }
}

/// Frees a port at once. If another thread has just forked, its child has a copy of the socket
/// until its `exec`, and closing alone would leave that copy listening.
fn release(listener: TcpListener) {
    #[cfg(unix)]
    let _ = std::net::TcpStream::from(std::os::fd::OwnedFd::from(listener))
        .shutdown(std::net::Shutdown::Both);
    #[cfg(not(unix))]
    drop(listener);
}

fn address(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_probed_port_is_free_although_a_copy_of_its_socket_is_open() {
        let address = free_address().unwrap();
        let probe = TcpListener::bind(address).unwrap();
        let _in_a_child = probe.try_clone().unwrap();
        release(probe);
        TcpListener::bind(address).unwrap();
    }

    #[test]
    fn two_processes_never_choose_the_same_port() {
        let mut processes = [Blocks::NONE; 2];
        let mut given = std::collections::BTreeSet::new();
        for _ in 0..2 * BLOCK_LEN {
            for process in &mut processes {
                assert!(given.insert(process.free_address().unwrap()));
            }
        }
    }
}
