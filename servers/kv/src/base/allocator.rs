//! Makes glibc's allocator return large blocks to the system.
//!
//! Initially glibc returns every block above 128 KiB. But when such a block is freed, it raises the
//! threshold to that block's size, and retains up to twice as much per thread. Each snapshot needs
//! a few large blocks, so a server would hold tens of megabytes permanently. Safe Rust can pin the
//! threshold only through the environment at program start.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

const BOUNDS: [&str; 2] = ["MALLOC_MMAP_THRESHOLD_", "MALLOC_TRIM_THRESHOLD_"];

/// Above the longest value and the usual record of the journal, whose memory is better used again.
const BOUND_BYTES: usize = 2 * 1024 * 1024;

/// Re-executes this program with fixed allocator thresholds, unless the environment already sets
/// one. Call it first. If it fails, the program continues unchanged.
pub fn fix_bounds() {
    let is_glibc = cfg!(all(target_os = "linux", target_env = "gnu"));
    if !is_glibc || BOUNDS.iter().any(|name| env::var_os(name).is_some()) {
        return;
    }
    let mut words = env::args_os();
    if let (Ok(program), Some(name)) = (env::current_exe(), words.next()) {
        let bounds = BOUNDS.map(|name| (name, BOUND_BYTES.to_string()));
        // glibc would keep any number of small freed blocks aside, and then merge them all in one call.
        let own = env::var("GLIBC_TUNABLES").map(|it| format!(":{it}"));
        let tunables = format!("glibc.malloc.mxfast=0{}", own.unwrap_or_default());
        let _ = Command::new(program)
            .arg0(name)
            .args(words)
            .envs(bounds)
            .env("GLIBC_TUNABLES", tunables)
            // A snapshot is loaded on another thread, into the memory that the old map has left.
            .env("MALLOC_ARENA_MAX", "1")
            .exec();
    }
}
