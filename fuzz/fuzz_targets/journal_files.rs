//! A cargo-fuzz target. `raft_fuzz::journal_files` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::journal_files(data));

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("journal_files", raft_fuzz::journal_files);
}
