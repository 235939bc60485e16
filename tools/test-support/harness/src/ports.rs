//! Free ports for tests, and locks for those that must listen on fixed ports.

use std::fs::File;
use std::net::SocketAddr;
use std::{env, io};

/// An address on loopback that is free for TCP and UDP, and that no other test or demo gets.
///
/// # Panics
///
/// No port is free.
#[must_use]
pub fn free_address() -> SocketAddr {
    loopback::free_address().expect("a free port on loopback")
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
