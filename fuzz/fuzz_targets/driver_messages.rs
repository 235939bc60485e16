//! A cargo-fuzz target. `raft_fuzz::driver_messages` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::driver_messages(data));

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("driver_messages", raft_fuzz::driver_messages);
}
