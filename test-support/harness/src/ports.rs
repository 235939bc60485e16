//! Free ports for tests, and locks for those that must listen on fixed ports.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::{env, io, iter, process};

const FIRST_PORT: u16 = 10_000;
const PORTS: u16 = 22_000;

/// An address on loopback that was free for TCP and UDP just now, and that no other test of this
/// program gets.
///
/// It is below the range that port 0 and outgoing connections draw from, where another socket could
/// take it while its node is down.
///
/// # Panics
///
/// No port is free.
#[must_use]
pub fn free_address() -> SocketAddr {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    // Test programs that run at the same time begin far apart.
    let begin = process::id().wrapping_mul(7919);
    let next = || begin.wrapping_add(GIVEN.fetch_add(1, Ordering::Relaxed)) % u32::from(PORTS);
    iter::repeat_with(next)
        .take(PORTS.into())
        .filter_map(|offset| u16::try_from(offset).ok())
        .map(|offset| SocketAddr::from((Ipv4Addr::LOCALHOST, FIRST_PORT + offset)))
        .find(|it| TcpListener::bind(it).is_ok() && UdpSocket::bind(it).is_ok())
        .expect("a free port on loopback")
}

/// The ports 7001 to 7003, on which the examples of `raft-driver` listen.
pub const DRIVER_EXAMPLES: &str = "raft-driver-example-ports";

/// Waits until no other test uses the named ports, and holds them until the result is dropped.
///
/// # Errors
///
/// The lock file cannot be opened or locked.
pub fn reserve(name: &str) -> io::Result<File> {
    let path = env::temp_dir().join(format!("{name}.lock"));
    // Another user may own the file. Reading is enough to lock it.
    let file = File::create(&path).or_else(|_| File::open(&path))?;
    file.lock()?;
    Ok(file)
}
