//! A cargo-fuzz target. `raft_fuzz::host_frames` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::host_frames(data));

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("host_frames", raft_fuzz::host_frames);
}
