//! A cargo-fuzz target. `raft_fuzz::link_fragments` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::link_fragments(data));

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("link_fragments", raft_fuzz::link_fragments);
}
