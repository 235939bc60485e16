//! The committed inputs, replayed on any compiler.

use std::fs;
use std::path::Path;

fn replay(name: &str, target: fn(&[u8])) {
    let inputs = harness::corpus::committed(name);
    assert!(!inputs.is_empty(), "an empty corpus proves nothing");
    for (file, data) in inputs {
        // If it fails, `cargo xtask corpus unpack` writes the input to this path.
        println!("fuzz/corpus-work/{name}/{file}");
        target(&data);
    }
}

/// `servers/kv/tests/fuzz.rs` replays these.
const IN_KV: [&str; 5] = [
    "kv_backups.rs",
    "kv_entries.rs",
    "kv_scripts.rs",
    "kv_shards.rs",
    "kv_snapshots.rs",
];

macro_rules! corpora {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            replay(stringify!($name), raft_fuzz::$name);
        })*

        /// A target whose corpus is not replayed here would rot.
        #[test]
        fn every_target_is_here() {
            let here = [$(concat!(stringify!($name), ".rs")),*];
            let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz_targets");
            for entry in fs::read_dir(folder).expect("the targets") {
                let name = entry.expect("readable").file_name();
                let name = name.to_string_lossy();
                assert!(here.contains(&&*name) || IN_KV.contains(&&*name), "{name}");
            }
        }
    };
}

corpora! {
    files_frames host_frames
    clock_stamps clock_values coordination_calls driver_messages flash_journal journal_files kv_resp paxos_frames paxos_journal paxos_messages pbft_frames peer_handshakes quorum_sets raft_messages
    chain_calls egalitarian_calls link_fragments link_sealed raft_restore raft_values raft_window replica_exchanges replication_calls runner_boards
    paxos_nodes server_frames service_calls session_table settings_sync slot_handoffs snapshot_files swim_frames time_servers wire_decode
}
