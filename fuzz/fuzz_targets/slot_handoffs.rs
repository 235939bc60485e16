//! A cargo-fuzz target. `raft_fuzz::slot_handoffs` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::slot_handoffs(data));

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("slot_handoffs", raft_fuzz::slot_handoffs);
}
