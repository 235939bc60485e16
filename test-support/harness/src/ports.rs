//! The ports 7001 to 7003, on which the examples of `raft-driver` listen.

use std::fs::File;
use std::{env, io};

/// Waits until no other test uses these ports, and keeps others away until the result is dropped.
///
/// # Errors
///
/// The lock file cannot be opened or locked.
pub fn reserve() -> io::Result<File> {
    let path = env::temp_dir().join("raft-driver-example-ports.lock");
    // Another user may own the file. Reading is enough to lock it.
    let file = File::create(&path).or_else(|_| File::open(&path))?;
    file.lock()?;
    Ok(file)
}
