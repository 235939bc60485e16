//! A cargo-fuzz target. `kv::chaos::fuzz::kv_snapshots` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    kv::chaos::fuzz::kv_snapshots(data);
});

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("kv_snapshots", |data| {
        _ = kv::chaos::fuzz::kv_snapshots(data)
    });
}
