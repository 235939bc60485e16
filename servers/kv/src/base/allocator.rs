//! Makes glibc's allocator return large blocks to the system.
//!
//! Initially glibc returns every block above 128 KiB. But when such a block is freed, it raises the
//! threshold to that block's size, and retains up to twice as much per thread. Each snapshot needs
//! a few large blocks, so a server would hold tens of megabytes permanently. Safe Rust can pin the
//! threshold only through the environment at program start.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

const THRESHOLD_VARIABLES: [&str; 2] = ["MALLOC_MMAP_THRESHOLD_", "MALLOC_TRIM_THRESHOLD_"];

/// Blocks above this size go back to the system when they are freed. Ordinary values and journal
/// records are smaller, and their memory is better reused.
const THRESHOLD_BYTES: usize = 2 * 1024 * 1024;

/// Re-executes this program with fixed allocator thresholds, unless the environment already sets
/// one. Call it first. If it fails, the program continues unchanged.
pub fn pin_thresholds() {
    let is_glibc = cfg!(all(target_os = "linux", target_env = "gnu"));
    // The variables are also set after the re-execution, so it happens only once.
    if !is_glibc
        || THRESHOLD_VARIABLES
            .iter()
            .any(|name| env::var_os(name).is_some())
    {
        return;
    }

    let mut arguments = env::args_os();
    if let (Ok(program), Some(name)) = (env::current_exe(), arguments.next()) {
        let thresholds = THRESHOLD_VARIABLES.map(|name| (name, THRESHOLD_BYTES.to_string()));
        // Turn off the fast bins, where glibc would keep any number of small freed blocks and then
        // merge them all in one call.
        let existing = env::var("GLIBC_TUNABLES").map(|value| format!(":{value}"));
        let tunables = format!("glibc.malloc.mxfast=0{}", existing.unwrap_or_default());
        let _ = Command::new(program)
            .arg0(name)
            .args(arguments)
            .envs(thresholds)
            .env("GLIBC_TUNABLES", tunables)
            // With one arena, the thread that loads a snapshot reuses the memory of the old map.
            .env("MALLOC_ARENA_MAX", "1")
            .exec();
    }
}
