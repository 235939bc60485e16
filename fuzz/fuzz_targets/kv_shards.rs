//! A cargo-fuzz target. `kv::chaos::fuzz::kv_shards` describes its input,
//! and docs/fuzzing.md explains how to run it.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    kv::chaos::fuzz::kv_shards(data);
});

#[cfg(not(fuzzing))]
fn main() {
    raft_fuzz::replay("kv_shards", |data| _ = kv::chaos::fuzz::kv_shards(data));
}
