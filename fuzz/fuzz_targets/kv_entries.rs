//! A cargo-fuzz target. `kv::chaos::fuzz::kv_entries` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    kv::chaos::fuzz::kv_entries(data);
});

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("kv_entries", |data| _ = kv::chaos::fuzz::kv_entries(data));
}
