//! A cargo-fuzz target. `raft_fuzz::files_frames` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::files_frames(data));

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("files_frames", raft_fuzz::files_frames);
}
