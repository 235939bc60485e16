#![forbid(unsafe_code)]
//! Fuzz targets for untrusted peer input, corrupt journals, and driver calls in unusual orders.
//!
//! Each target is an ordinary function of bytes, so a fuzzer's findings can be replayed anywhere:
//!
//! | target | input | invariants |
//! |---|---|---|
//! | [`raft_messages`] | operations on a running group | per-node invariants; group invariants until a frame is forged |
//! | [`driver_messages`] | driver messages, clients and time for nodes of `raft-driver` | no node stops, and each client has one outcome |
//! | [`server_frames`] | frames, forwarded commands and snapshot files for a cluster of `raft_driver::server` | no node panics, spins or floods its peers |
//! | [`host_frames`] | packets, restarts and an operator's calls for three hosts of many groups | the same |
//! | [`wire_decode`] | a frame | decoding is total, and accepts one encoding of each message |
//! | [`raft_restore`] | a journal | it is refused, or restores a working node |
//! | [`raft_window`] | operations on a log | the ring buffer matches a list |
//! | [`raft_values`] | a value, or settings | values survive a round trip; accepted settings work |
//! | [`service_calls`] | policies, then outcomes of calls to a service | nothing is sent too late, no timer runs for ever, the shared variants agree |
//! | [`coordination_calls`] | inputs for locks, transactions, elections, sagas and deadlocks | a refused input changes nothing; no decision is revoked, no timer runs for ever |
//! | [`replica_exchanges`] | changes, states and deltas of CRDTs; frames of a reconciliation | joins are commutative, associative and idempotent; a refused input changes nothing; honest frames give exactly the difference |
//! | [`replication_calls`] | inputs for quorum registers, a chain and a causal broadcast | a refused input changes nothing; no timer runs for ever, no machine sends more than its bound |
//! | [`session_table`] | a table, and commands of sessions | nothing is executed twice, or for another's nonce; a snapshot changes nothing, an enlarged table no answer |
//! | [`paxos_frames`] | operations on a group that agrees on a log | no member panics or sends without end; an honest group decides the same |
//! | [`paxos_messages`] | messages to a synod and a register | the same, and each message has one encoding |
//! | [`paxos_journal`] | a journal, then operations | it is refused, or restores a working node |
//! | [`egalitarian_calls`] | operations on a group of Egalitarian Paxos, with forged frames and records | no member panics or sends without end; a refused frame changes nothing; an honest group agrees and catches up |
//! | [`paxos_nodes`] | calls, restarts, and damaged frames and records for nodes of `paxos-driver` | no node panics or floods its peers; before any damage none stops, and all agree |
//! | [`pbft_frames`] | operations on a group of four in which one member is Byzantine, and damaged journals | the honest members still agree; a refused input changes nothing |
//! | [`chain_calls`] | forks, votes and damaged messages for proof of work and Casper FFG | a refusal changes nothing; events lead to the head; no final checkpoint is left; a voter signs no evidence |
//! | [`slot_handoffs`] | steps of moves between shards | a refused step changes nothing; no claim goes back; a snapshot restores the same state |
//! | [`quorum_sets`] | voters, votes, indexes | a naive count agrees |
//! | [`clock_stamps`] | stamps and versions | they are parsed or refused, have one encoding, and corrupt no clock |
//! | [`clock_values`] | operations on clocks | a model without overflow agrees |
//! | [`swim_frames`] | operations on a SWIM group | a refused frame changes nothing; an honest group converges |
//! | [`time_servers`] | operations on an NTP client, and answers | a refused answer changes nothing; none is trusted further than it may be |
//! | [`journal_files`] | calls of node-io's journal and faults of its disk, then damage or a forged field | no acknowledged batch is missing without an error; what is refused is unchanged |
//! | [`flash_journal`] | calls of flashlog on a modelled chip, with torn words and cancellations, then a flipped bit or forged fields | no acknowledged record is missing without an error; no panic, and no access outside the range |
//! | [`snapshot_files`] | chunks of a snapshot, damage, then reads | a read gives the written bytes or an error |
//! | [`peer_handshakes`] | histories of node-io's handshake and framing, with forged bytes | no panic; without forgery no foreign or rolled-back node is heard, and no healthy one stops |
//! | [`link_fragments`] | lost, repeated, reordered and invented fragments | only messages that were sent are delivered; leftovers block no later one |
//! | [`link_sealed`] | sealed frames that are lost, changed and replayed, and power cuts | no nonce is used twice; no message is delivered twice or on another route; the nodes find each other again |
//! | [`runner_boards`] | calls of three async runners, lost messages and power cuts, then forged messages and records | no panic; before a forgery no runner stops, and no acknowledged command is lost |
//! | [`settings_sync`] | writes of replication-driver, lost and forged messages, forged records, and rolled-back flash | a replica is what its flash holds; a refused call changes nothing; all converge to the latest writes |
//! | [`files_frames`] | frames for a server of files: commands, queries and chunk files | no panic; each chunk has one owner; a refused command changes no object; a changed file is noticed |
//! | [`kv_resp`] | what a client sends to the servers in `examples` | split input parses like the whole, in bounded memory |
//! | `kv_entries`, `kv_snapshots`, `kv_backups`, `kv_scripts`, `kv_shards`, with `--features kv` | log entries, files and Lua for kv; see `kv::chaos::fuzz` | they are refused, or leave replicas equal and a map that can be saved and loaded |
//!
//! [`raft_messages`] reads its input as a list of operations on a running group of three: deliver a
//! valid, corrupt or forged frame, advance time, complete or fail a write, crash, restart, propose,
//! read, transfer leadership, change the membership, compact. After every operation the affected
//! node is checked against the invariants that hold whatever its peers send. Until a frame is
//! forged, the group-wide invariants are checked too.
//!
//! A forged frame is a Byzantine fault. A node that trusts its peers may then commit an entry that
//! they did not agree on, but it must still not panic, stop, or violate its local invariants.
//!
//! ```text
//! cargo xtask corpus unpack raft_messages                              into fuzz/corpus-work, which git ignores
//! cargo +nightly fuzz run raft_messages fuzz/corpus-work/raft_messages -- -max_total_time=1800
//! cargo test --manifest-path fuzz/Cargo.toml                           replay the committed inputs on any compiler
//! cargo run --release --manifest-path fuzz/Cargo.toml --bin raft_messages -- FILE ...      replay these
//! ```
//!
//! Corpus inputs with descriptive names reproduce bugs that were found or planted in raft-core.
//! That crate's `tests/hostile.rs` describes most of them.

// Code that is built for fuzzing calls libFuzzer, so the tests have to link it too.
#[cfg(fuzzing)]
use libfuzzer_sys as _;

mod chain_calls;
mod clock_stamps;
mod clock_values;
mod coordination_calls;
mod egalitarian_calls;
mod files_frames;
mod host;
mod host_frames;
mod invent;
mod journal_files;
mod kv_resp;
mod paxos;
mod paxos_nodes;
mod pbft_frames;
mod quorum_sets;
mod raft_restore;
mod raft_values;
mod raft_window;
mod replica_exchanges;
mod replication_calls;
mod saga_calls;
mod server_frames;
mod service_calls;
mod session_table;
mod slot_handoffs;
mod snapshot_files;
mod swim_frames;
mod time_servers;
mod wire_decode;
mod world;

pub use chain_calls::chain_calls;
pub use clock_stamps::clock_stamps;
pub use clock_values::clock_values;
pub use coordination_calls::coordination_calls;
pub use egalitarian_calls::egalitarian_calls;
pub use files_frames::files_frames;
pub use harness::bytes::Bytes;
pub use harness::driver_messages::driver_messages;
pub use harness::flash_histories::flash_journal;
pub use harness::link_histories::{link_fragments, link_sealed};
pub use harness::peer_histories::peer_handshakes;
pub use harness::runner_histories::runner_boards;
pub use harness::settings_histories::settings_sync;
pub use host_frames::host_frames;
pub use journal_files::journal_files;
pub use kv_resp::kv_resp;
pub use paxos::{paxos_frames, paxos_journal, paxos_messages};
pub use paxos_nodes::paxos_nodes;
pub use pbft_frames::pbft_frames;
pub use quorum_sets::quorum_sets;
pub use raft_restore::raft_restore;
pub use raft_values::raft_values;
pub use raft_window::raft_window;
pub use replica_exchanges::replica_exchanges;
pub use replication_calls::replication_calls;
pub use server_frames::server_frames;
pub use service_calls::service_calls;
pub use session_table::session_table;
pub use slot_handoffs::slot_handoffs;
pub use snapshot_files::snapshot_files;
pub use swim_frames::swim_frames;
pub use time_servers::time_servers;
pub use wire_decode::wire_decode;
pub use world::World;

/// Replays the files that are named on the command line.
///
/// # Panics
///
/// If a file cannot be read, or its input fails the target.
pub fn replay(name: &str, target: fn(&[u8])) {
    let mut replayed = 0;
    for path in std::env::args().skip(1) {
        target(&std::fs::read(&path).expect("a readable file"));
        replayed += 1;
    }
    println!(
        "{replayed} inputs for {name} replayed; docs/fuzzing.md says how to look for new ones"
    );
}

/// The operations per input: more would only make each input slower, not reach further.
const OPERATIONS_MAX: usize = 400;

/// Drives a group of three by `data`.
///
/// # Panics
///
/// If a node panics, stops or violates an invariant.
pub fn raft_messages(data: &[u8]) {
    play(data);
}

fn play(data: &[u8]) -> World {
    let mut bytes = Bytes::new(data);
    let mut world = World::trio();
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        operate(&mut world, operation, &mut bytes);
    }
    world.check_everyone();
    world
}

fn operate(world: &mut World, operation: u8, bytes: &mut Bytes<'_>) {
    match operation {
        // In places that older inputs hardly use, so that those go on meaning what they mean.
        167 | 191 => return world.read(bytes),
        215 => return world.transfer(bytes),
        _ => {}
    }
    match operation % 24 {
        0 | 1 => world.deliver(bytes),
        2 => world.deliver_twice(bytes),
        3 => world.lose(bytes),
        4 | 5 => world.deliver_damaged(bytes),
        6 => world.deliver_raw(bytes),
        7 | 8 => world.deliver_invented(bytes),
        9 => world.tick(bytes),
        10 => world.persist(bytes),
        11 => world.persist_begin(bytes),
        12 => world.persist_end(bytes),
        13 => world.persist_fail(bytes),
        14 => world.crash(bytes),
        15 => world.propose(bytes),
        16 => world.reconfigure(bytes),
        17 => world.compact(bytes),
        18 => world.transmit(bytes),
        19 => world.apply(bytes),
        20 => world.settle(),
        21 => world.run(bytes),
        22 => world.store_pieces(bytes),
        _ => world.nudge(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::play;

    #[test]
    fn reads_and_handovers_in_the_corpus_get_somewhere() {
        let world = play(&harness::corpus::committed("raft_messages")["reads"]);
        assert!(world.answered >= 10, "{}", world.answered);
        let world = play(&harness::corpus::committed("raft_messages")["transfer"]);
        assert!(world.handovers >= 3, "{}", world.handovers);
    }
}
