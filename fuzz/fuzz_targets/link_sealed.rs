//! A cargo-fuzz target. `raft_fuzz::link_sealed` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::link_sealed(data));

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("link_sealed", raft_fuzz::link_sealed);
}
